"""Wrappers around third-party libraries: optional extras, bencoding, cryptography."""

import re
import shlex
import sys
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path
from typing import Any

import bencode2

from p2pkit.core.errors import RemoteProtocolError

# Extras: optional dependencies, imported on demand.

CAPTURES = "capture,view"
"""The extras for reading packets: scapy dissects them, and pandas tabulates them."""


def _quoted(argument: str) -> str:
    """Quote an argument for this system's shell, if it needs quotes."""
    if sys.platform == "win32":
        return argument if re.fullmatch(r"[\w.:\\/-]+", argument) else f'"{argument}"'
    return shlex.quote(argument)


def python_command() -> str:
    """Return the running Python, as it is typed in a terminal."""
    return _quoted(sys.executable or "python")


def installer() -> str:
    """Return the start of a command that installs packages for the running Python.

    It names the interpreter, since `python` in the user's terminal may be another one.
    An environment that uv has made has no pip.
    """
    from shutil import which  # slow to import, and rarely needed

    python = python_command()
    if find_spec("pip") is not None:
        return f"{python} -m pip install"
    if which("uv"):
        return f"uv pip install --python {python}"
    return f"{python} -m ensurepip && {python} -m pip install"


def install_line(extra: str) -> str:
    """Return the command that installs an extra; it works in any folder."""
    checkout = Path(__file__).resolve().parents[2]
    if (checkout / "pyproject.toml").is_file():
        return f"{installer()} -e {_quoted(f'{checkout}[{extra}]')}"
    # p2pkit is on no index. pip and uv keep the installed copy, wherever it came from,
    # and add what the extra requires.
    return f"{installer()} {_quoted(f'p2pkit[{extra}]')}"


def load(module: str, extra: str = "") -> Any:
    """Import an optional dependency.

    `module` is a name such as ``pandas`` or ``pyvis.network``, and `extra` the p2pkit
    extra that provides it, if any, such as ``view``. If it is missing, raises
    `ModuleNotFoundError` with installation instructions.
    """
    try:
        return import_module(module)
    except ModuleNotFoundError as error:
        if error.name != module.partition(".")[0]:
            raise
        advice = install_line(extra) if extra else f"{installer()} {error.name}"
        reason = f"this needs {error.name}, which is not installed here: {advice}"
        raise ModuleNotFoundError(reason, name=error.name) from error


def uvloop_factory() -> Any:
    """Return the function that creates uvloop's event loop; None without uvloop."""
    try:
        return import_module("uvloop").new_event_loop
    except ImportError:
        return None


# Bencoding, BitTorrent's encoding. `bencode2` is strict: it rejects unsorted and
# repeated keys, leading zeros and trailing bytes, so each value has exactly one
# encoding and can be hashed and signed.

Bencodable = bytes | int | list["Bencodable"] | dict[bytes, "Bencodable"]
"""The values that can be bencoded: bytes, integers, lists, dicts with bytes keys."""

bencode = bencode2.bencode

bdecode_checked = bencode2.bdecode
"""Decodes trusted bytes: already validated by `bdecode`, or encoded locally."""


def bdecode(data: bytes) -> Any:
    """Decode untrusted bencoded data.

    Raises `RemoteProtocolError` if the bytes are not exactly one bencoded value.
    """
    try:
        return bencode2.bdecode(data)
    except (ValueError, RecursionError) as error:
        raise RemoteProtocolError("not bencoded") from error  # noqa: EM101, TRY003


# Signatures: wrappers around the `cryptography` library.
#
# It is imported on first use, so nodes that sign nothing do not pay for it.


def public_key(secret: bytes) -> bytes:
    """Return the 32-byte Ed25519 public key of a 32-byte secret."""
    from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

    return Ed25519PrivateKey.from_private_bytes(secret).public_key().public_bytes_raw()


def sign(secret: bytes, data: bytes) -> bytes:
    """Return the 64-byte Ed25519 signature of `data` under a 32-byte secret."""
    from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

    return Ed25519PrivateKey.from_private_bytes(secret).sign(data)


def verify(public: bytes, signature: bytes, data: bytes) -> bool:
    """Return whether an Ed25519 signature of `data` is valid for a 32-byte key."""
    from cryptography.exceptions import InvalidSignature
    from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey

    try:
        Ed25519PublicKey.from_public_bytes(public).verify(signature, data)
    except InvalidSignature, ValueError:
        return False
    return True
