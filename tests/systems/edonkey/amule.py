"""Scenarios with aMule; `python -m tests.systems.edonkey.amule NAME FOLDER` runs one.

The process first enters a private network, so aMule can reach nothing else. The hosts
are in 10/8 because aMule ignores loopback addresses.
"""

import hashlib
import json
import os
import random
import re
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path
from threading import Event
from time import monotonic

from p2pkit.cluster.processes.private import enter_private_network

SERVER = "10.7.0.1:4661"
LIMIT_S = 120

CONFIG = """\
[eMule]
Nick=test
Port={port}
UDPEnable=0
Address={host}
MaxUpload=20000
SlotAllocation=10000
Autoconnect=0
ConnectToKad=0
NewVersionCheck=0
GeoIPEnabled=0
IPFilterAutoLoad=0
FilterLanIPs=0
KadNodesUrl=
Ed2kServersUrl=
IncomingDir={home}/Incoming
TempDir={home}/Temp
[ExternalConnect]
AcceptExternalConnections=1
ECAddress=127.0.0.1
ECPort={control}
ECPassword={password}
"""


def content(size):
    return random.Random(size).randbytes(size)


def until(condition):
    """Return the first true result; poll slowly, as conditions start processes."""
    deadline_s = monotonic() + LIMIT_S
    while not (result := condition()):
        assert monotonic() < deadline_s, f"did not hold within {LIMIT_S} s"
        Event().wait(0.5)
    return result


class Amule:
    """An unmodified amuled that shares `files` and by default logs in at our server."""

    def __init__(self, lab, number, files=(), wanted=(), log_in=True):
        self.home, self.control = lab.folder / f"amule{number}", 4710 + number
        self.incoming = self.home / "Incoming"
        self.incoming.mkdir(parents=True)
        for name, data in dict(files).items():
            (self.incoming / name).write_bytes(data)
        config = CONFIG.format(
            home=self.home,
            host=f"10.7.0.{number}",
            port=4670 + 10 * number,
            control=self.control,
            password=hashlib.md5(b"test").hexdigest(),
        )
        (self.home / "amule.conf").write_text(config)
        command, env = ["amuled", "-c", self.home], lab.env
        daemon = subprocess.Popen(command, env=env, stdout=subprocess.DEVNULL)
        lab.stack.enter_context(daemon)
        lab.stack.callback(daemon.kill)
        self.env = env
        until(lambda: len(self.shared()) == len(files))
        if not log_in:
            return
        self.run(f"add ed2k://|server|{SERVER.replace(':', '|')}|/")
        for link in wanted:  # before the login: it asks for sources once in 300 s
            self.run(f"add {link}")
        self.run("connect ed2k")
        until(lambda: "with HighID" in self.run("status"))

    def run(self, command):
        """Give the daemon a command, and return its output.

        On a busy machine, amulecmd loses about 1 in 25 logins at its own daemon, and
        then exits without having sent the command.
        """
        return until(lambda: self._output_if_logged_in(command))

    def _output_if_logged_in(self, command):
        line = ["amulecmd", "-h", "127.0.0.1", "-p", str(self.control), "-P", "test"]
        done = subprocess.run(
            [*line, "-c", command], env=self.env, capture_output=True, timeout=LIMIT_S
        )
        output = done.stdout.decode(errors="replace")
        return output if "Succeeded" in output else None

    def shared(self):
        """Return the hash of each shared file, by name."""
        found = re.findall(r"([0-9A-F]{32}) .*/(.+)", self.run("show shared"))
        return {name.strip(): digits for digits, name in found}

    def receives(self, name, data):
        path = self.incoming / name
        until(lambda: path.exists() and path.stat().st_size == len(data))
        assert path.read_bytes() == data


class Lab:
    """Our server, and the processes of one scenario."""

    def __init__(self, folder, stack):
        self.folder, self.stack = folder, stack
        self.env = {"HOME": str(folder), "LANG": "C.UTF-8", "PATH": os.environ["PATH"]}
        self.node("ready", "ed2k-server", "--listen", SERVER)

    def node(self, event, *arguments):
        from tests.systems.edonkey.helpers import next_event, started

        process = started("node", *arguments, "--allow-outside")
        return next_event(self.stack.enter_context(process), event)

    def share(self, number, name, data, *options):
        (self.folder / name).write_bytes(data)
        where = ("--listen", f"10.7.0.{number}:4662", "--bootstrap", SERVER)
        shared = ("--share", self.folder / name, *options)
        return self.node("sharing", "edonkey", *where, *shared)["link"]

    def p2pkit(self, *arguments):
        command = [sys.executable, "-m", "p2pkit", *arguments]
        command += ["--bootstrap", SERVER, "--allow-outside"]
        return json.loads(subprocess.check_output(command, timeout=4 * LIMIT_S))

    def search(self, words):
        return self.p2pkit("call", "edonkey", "search", words, "--listen", "10.7.0.9:0")


def hashes(lab):
    """Our hashes equal aMule's, below and around the part size."""
    from p2pkit.systems.edonkey.protocol import link_of

    sizes = (1_000, 9_727_999, 9_728_000, 9_728_001)
    files = {f"file {size}": content(size) for size in sizes}
    ours = {name: link_of(name, x).hash.hex().upper() for name, x in files.items()}
    assert Amule(lab, 2, files, log_in=False).shared() == ours


def downloads_from_us(lab):
    """aMule fetches 1 MB from a peer with a high id, and 1 MB by callback."""
    files = {"high.bin": content(1_000_000), "low.bin": content(1_000_001)}
    links = [
        lab.share(4, "high.bin", files["high.bin"]),
        lab.share(5, "low.bin", files["low.bin"], "--set", "firewalled=true"),
    ]
    amule = Amule(lab, 2, wanted=links)
    for name, data in files.items():
        amule.receives(name, data)


def publishes_and_searches(lab):
    """One aMule finds the file of another through our server, and downloads it."""
    data = content(300_000)
    Amule(lab, 2, {"lecture notes.bin": data})
    [found] = until(lambda: lab.search("notes"))
    second = Amule(lab, 3, wanted=[found["link"]])
    second.run("search local lecture notes")
    until(lambda: "lecture notes.bin" in second.run("results"))
    second.receives("lecture notes.bin", data)


def hashes_and_uploads(lab):
    """Our hashes equal aMule's around the part size, and we fetch three parts."""
    from p2pkit.systems.edonkey.protocol import link_of

    sizes = (9_727_999, 9_728_000, 9_728_001, 19_456_005)
    files = {f"file {size}": content(size) for size in sizes}
    links = {name: link_of(name, data) for name, data in files.items()}
    amule = Amule(lab, 2, files)
    assert amule.shared() == {name: x.hash.hex().upper() for name, x in links.items()}
    name = "file 19456005"
    until(lambda: lab.search(name))
    lab.p2pkit("get", str(links[name]), "--into", lab.folder / "got")
    assert (lab.folder / "got" / name).read_bytes() == files[name]


if __name__ == "__main__":
    enter_private_network()
    subprocess.run(["ip", "address", "add", "10.7.0.1/24", "dev", "lo"], check=True)
    with ExitStack() as stack:
        globals()[sys.argv[1]](Lab(Path(sys.argv[2]), stack))
