"""Peer ids and multiaddresses: a peer is named by its public key.

What it shows: no authority assigns these names, and a peer proves its own by a
signature.
Source: libp2p specifications, "Peer Ids and Keys" and "Addressing".
Read next: ``multistream.py``.
"""

import re
from contextlib import suppress
from hashlib import sha256
from ipaddress import ip_address
from typing import NamedTuple, Self

from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, padding, rsa
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import load_der_public_key

from p2pkit.core import Address, LocalProtocolError, RemoteProtocolError, parse_address
from p2pkit.core.errors import brief
from p2pkit.systems.ipfs.protocol.libp2p import encoding

# the other two key types, RSA and ECDSA, are in DER
ED25519 = 1
SECP256K1 = 2
MAX_INLINE_BYTES = 42  # keys up to this length are inlined in the peer id
KEY_CID = b"\x01\x72"  # version 1, codec libp2p-key
IP4 = b"\x04"
IP6 = b"\x29"
TCP = b"\x06"

_MULTIADDRESS = re.compile(r"/ip[46]/([^/]+)/tcp/(\d+)(?:/(?:p2p|ipfs)/(\w+))?/?")


class Identity:
    """The local node's Ed25519 key pair, derived from a 32-byte secret."""

    def __init__(self, secret: bytes) -> None:
        key = ed25519.Ed25519PrivateKey.from_private_bytes(secret)
        self.sign = key.sign
        raw = key.public_key().public_bytes_raw()
        self.public = encoding.protobuf((1, ED25519), (2, raw))
        self.peer_id = peer_id(self.public)


def peer_id(public: bytes) -> str:
    """Return the multihash of a public key, in base 58."""
    if len(public) <= MAX_INLINE_BYTES:
        return encoding.to_base58(b"\x00" + encoding.prefix_length(public))
    return encoding.to_base58(b"\x12" + encoding.prefix_length(sha256(public).digest()))


def read_peer_id(text: str) -> str:
    """Convert a peer id, in base 58 or as the CID of a libp2p key, to base 58."""
    if not text or text.startswith(("Qm", "1")):
        return text
    base = text[0].lower()
    rest = text[1:]
    data = b""
    with suppress(ValueError):  # rejected below
        if base in ("b", "k", "z"):
            data = encoding.BASES[base](rest if base == "b" else rest[:200])
    if not data.startswith(KEY_CID):
        reason = (
            f"{brief(text)} is not a peer id: one begins with 12D3, Qm, bafz or k51"
        )
        raise LocalProtocolError(reason)
    return encoding.to_base58(data.removeprefix(KEY_CID))


def verify(public: bytes, signature: bytes, data: bytes) -> None:
    """Raise `RemoteProtocolError` unless the signature of `data` is valid."""
    try:
        match _load_public_key(encoding.Fields(public)):
            case ed25519.Ed25519PublicKey() as key:
                key.verify(signature, data)
            case ec.EllipticCurvePublicKey() as key:
                key.verify(signature, data, ec.ECDSA(SHA256()))
            case rsa.RSAPublicKey() as key:
                key.verify(signature, data, padding.PKCS1v15(), SHA256())
            case _:
                raise RemoteProtocolError("unknown key type")
    except (InvalidSignature, UnsupportedAlgorithm, ValueError) as error:
        raise RemoteProtocolError("signature verification failed") from error


def _load_public_key(key: encoding.Fields) -> object:
    kind = key.number(1)
    data = key.blob(2)
    if kind == ED25519:
        return ed25519.Ed25519PublicKey.from_public_bytes(data)
    if kind == SECP256K1:
        return ec.EllipticCurvePublicKey.from_encoded_point(ec.SECP256K1(), data)
    return load_der_public_key(data)


class Multiaddress(NamedTuple):
    """A peer's listen address and expected peer id; an empty id matches any peer.

    >>> print(Multiaddress.parse("[::1]:4001"))
    /ip6/::1/tcp/4001
    """

    address: Address
    peer_id: str = ""

    @classmethod
    def parse(cls, text: str) -> Self:
        """Parse ``/ip4/HOST/tcp/PORT/p2p/ID`` or ``HOST:PORT``."""
        if "/" not in text:
            return cls(parse_address(text.strip()))
        if not (match := _MULTIADDRESS.fullmatch(text.strip())):
            reason = (
                f"{brief(text)} cannot be dialed: give the peer's plain TCP address, "
                "such as /ip4/127.0.0.1/tcp/4001/p2p/12D3Koo..."
            )
            raise LocalProtocolError(reason)
        host = f"[{match[1]}]" if ":" in match[1] else match[1]
        return cls(parse_address(f"{host}:{match[2]}"), read_peer_id(match[3] or ""))

    def __str__(self) -> str:
        host, port = self.address
        who = self.peer_id and f"/p2p/{self.peer_id}"
        return f"/ip{ip_address(host).version}/{host}/tcp/{port}{who}"


def pack_address(address: Address) -> bytes:
    """Return a multiaddress in its binary form."""
    host = ip_address(address[0])
    kind = IP4 if host.version == 4 else IP6
    return kind + host.packed + TCP + address[1].to_bytes(2)


def tcp_port(packed: bytes) -> int:
    """Return the port of a binary multiaddress; 0 unless it is plain TCP."""
    is_ip = (packed[:1], len(packed)) in ((IP4, 8), (IP6, 20))
    return int.from_bytes(packed[-2:]) if is_ip and packed[-3:-2] == TCP else 0
