"""A blocking wrapper of libtorrent, a third-party BitTorrent client, for notebooks.

It speaks the Mainline DHT, as our Kademlia does, so it joins a cluster as it would the
public DHT. It listens on loopback and knows only the peers that it is given.
libtorrent has no build after Python 3.13, so it runs in a process of its own.
"""

import ast
import os
import shutil
import subprocess
import sys
import threading
import weakref
from pathlib import Path
from queue import Empty, SimpleQueue
from typing import IO, Any

from p2pkit.core import Address, Id, LabError, format_address
from p2pkit.core.errors import Closing
from p2pkit.core.libraries import load, python_command

TIMEOUT_S = 20.0
"""Timeout for any operation of the client."""

SCRIPT = Path(__file__).with_name("libtorrent_process.py")
PYTHON_VARIABLE = "P2PKIT_LIBTORRENT_PYTHON"
PYTHON_VERSIONS = ">=3.11,<3.14"
REQUIREMENT = "libtorrent>=2.0.11,<2.2"

OTHER_PYTHON = (
    f"set {PYTHON_VARIABLE} to a Python that has libtorrent, such as Debian's with "
    "python3-libtorrent, or Homebrew's with libtorrent-rasterbar."
)


def _own_python() -> Path:
    program = "Scripts/python.exe" if sys.platform == "win32" else "bin/python"
    return Path.home() / ".p2pkit" / "libtorrent" / program


def _why_no_libtorrent(python: str | Path) -> str:
    command = [str(python), "-E", "-c", "import libtorrent"]
    try:
        run = subprocess.run(command, input=b"", capture_output=True, timeout=TIMEOUT_S)
    except (OSError, subprocess.TimeoutExpired) as error:
        return str(error)
    if run.returncode == 0:
        return ""
    lines = run.stderr.decode(errors="replace").strip().splitlines()
    return lines[-1] if lines else f"exit status {run.returncode}"


def _wheel_advice() -> str:
    """Say what to do about a wheel that is installed, and does not load."""
    if sys.platform == "win32":  # the wheel needs MSVCP140.dll, and does not bring it
        return "It needs Microsoft's Visual C++ Redistributable: install that."
    return f"Its wheel does not work on this machine: {OTHER_PYTHON}"


def set_up_libtorrent() -> None:
    """Install libtorrent into an environment of its own, unless another is chosen."""
    if os.environ.get(PYTHON_VARIABLE):
        return
    uv = load("uv", "clients").find_uv_bin()
    python = _own_python()
    environment = python.parents[1]
    if _why_no_libtorrent(python):
        if environment.exists():
            shutil.rmtree(environment)  # uv refuses one whose Python was uninstalled
        # Without --quiet, uv advises the user to activate this environment.
        create = [uv, "venv", "--quiet", "--no-project", "--python", PYTHON_VERSIONS]
        if subprocess.run([*create, environment], check=False).returncode:
            reason = (
                "uv could not create an environment with Python 3.11 to 3.13, for the "
                "reason above. libtorrent has no build for a later one. If uv can "
                "neither find nor download such a Python, install 3.13 beside yours, "
                f"put it on the PATH, and run this again. Or {OTHER_PYTHON}"
            )
            raise LabError(reason)

    install = [uv, "pip", "install", "--python", python, "--no-build", REQUIREMENT]
    if subprocess.run(install, check=False).returncode:
        reason = (
            "uv could not install libtorrent, for the reason above. If there is no "
            f"wheel for this machine, {OTHER_PYTHON} Otherwise check the network. uv "
            "does not read pip's settings, so if your packages come from a mirror, set "
            "UV_DEFAULT_INDEX to its URL and run this again, or let pip finish with: "
            f'{python_command()} -m pip --python "{python}" install '
            f'--only-binary :all: "{REQUIREMENT}"'
        )
        raise LabError(reason)

    if why := _why_no_libtorrent(python):
        reason = f"libtorrent does not load in {python} ({why}). {_wheel_advice()}"
        raise LabError(reason)


def libtorrent_python() -> str:
    """Return the path of a Python that has libtorrent, or raise `LabError`; offline."""
    chosen = os.environ.get(PYTHON_VARIABLE)
    python = chosen or str(_own_python())
    advice = f"To set it up, run: {python_command()} -m p2pkit setup-libtorrent"
    if chosen:
        advice = f"Set {PYTHON_VARIABLE} to a Python that has it, or unset that."
    elif not os.path.exists(python):
        reason = f"libtorrent is not installed. {advice}"
        raise LabError(reason)
    if why := _why_no_libtorrent(python):
        if not chosen and why.startswith("ImportError"):  # so it is installed
            advice = _wheel_advice()
        reason = f"libtorrent does not load in {python} ({why}). {advice}"
        raise LabError(reason)
    return python


class TorrentClient(Closing):
    """A libtorrent session that joins the DHT on construction and leaves on `close`.

    Run ``p2pkit setup-libtorrent`` once before, or set ``P2PKIT_LIBTORRENT_PYTHON`` to
    a Python that has libtorrent.

    Parameters
    ----------
    bootstrap : Address
        A node to join through, such as ``cluster.addresses[0]``.

    Raises
    ------
    LabError
        If libtorrent is not installed, or no node answers at that address.
    """

    def __init__(self, bootstrap: Address) -> None:
        try:
            python = libtorrent_python()
        except LabError as error:
            reason = f"The step with libtorrent is skipped and costs no points: {error}"
            raise LabError(reason) from None
        where = format_address(bootstrap)
        self._process = subprocess.Popen(
            [python, "-E", str(SCRIPT), where],  # -E: not our PYTHONPATH
            bufsize=0,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
        )
        self._stop = weakref.finalize(self, _stop, self._process)
        self._number = 0
        self._lines: SimpleQueue[str] = SimpleQueue()
        pipe = self._process.stdout, self._lines
        threading.Thread(target=_read_lines, args=pipe, daemon=True).start()
        try:
            self._version, self._port = self._wait(f"join through {where}")
        except BaseException:
            self.close()
            raise

    @property
    def version(self) -> str:
        """The libtorrent version, such as ``2.0.11``."""
        return str(self._version)

    @property
    def address(self) -> Address:
        """The address that the client listens on."""
        return "127.0.0.1", int(self._port)

    def put(self, value: bytes) -> Id:
        """Store an immutable item, and return its key."""
        item: object = value
        if isinstance(item, bytearray):  # it has no literal
            item = bytes(item)
        return Id.parse(self._call("put", item))

    def get(self, key: Id) -> Any:
        """Return the immutable item stored under `key`; None if it finds none."""
        return self._call("get", Id.parse(key).to_bytes(20, "big"))

    def announce(self, infohash: Id, port: int) -> None:
        """Start announcing a torrent at `port`; completion is not reported."""
        self._call("announce", Id.parse(infohash).to_bytes(20, "big"), int(port))

    def get_peers(self, infohash: Id) -> list[Address]:
        """Return the first peers that the client's DHT lookup finds for a torrent."""
        return list(self._call("get_peers", Id.parse(infohash).to_bytes(20, "big")))

    def close(self) -> None:
        """Leave the DHT, and end the client's process."""
        self._stop()

    def __repr__(self) -> str:
        return f"<TorrentClient: libtorrent {self.version}>"

    def _call(self, operation: str, *arguments: Any) -> Any:
        self._number += 1
        request = f"{(self._number, operation, arguments)!a}\n"
        try:
            ast.literal_eval(request)
        except SyntaxError, ValueError:
            reason = f"libtorrent cannot {operation} {arguments[0]!r}: pass bytes"
            raise LabError(reason) from None
        assert self._process.stdin is not None
        try:
            self._process.stdin.write(request.encode())
        except OSError, ValueError:  # the pipe is broken or closed
            reason = f"libtorrent cannot {operation}: it has ended; start a new client"
            raise LabError(reason) from None
        return self._wait(operation)

    def _wait(self, what: str) -> Any:
        """Return the result of the latest request, skipping replies to earlier ones."""
        last_line = "no message"
        try:
            while line := self._lines.get(timeout=TIMEOUT_S):
                number, _, reply = line.partition(" ")
                if number == str(self._number):
                    result, error = ast.literal_eval(reply)
                    if not error:
                        return result
                    reason = f"libtorrent cannot {what}: {error}"
                    raise LabError(reason)
                last_line = line.strip()
        except Empty:
            reason = (
                f"libtorrent did not {what} within {TIMEOUT_S:g} s: is a cluster "
                "running, and is the address that of one of its nodes?"
            )
            raise LabError(reason) from None
        self.close()
        reason = (
            f"libtorrent cannot {what}: it has ended with status "
            f"{self._process.returncode} ({last_line}); start a new client"
        )
        raise LabError(reason)


def _read_lines(output: IO[bytes], lines: SimpleQueue[str]) -> None:
    """Queue each line, and then an empty one: on Windows, a pipe has no timeout."""
    with output:
        for line in output:
            lines.put(line.decode(errors="replace"))
    lines.put("")


def _stop(process: subprocess.Popen[bytes]) -> None:
    assert process.stdin is not None
    process.stdin.close()
    process.kill()
    process.wait()
