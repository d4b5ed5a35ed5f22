"""Wrappers around third-party libraries: optional extras, bencoding, cryptography."""

from __future__ import annotations

from collections.abc import Callable
from importlib import import_module
from pathlib import Path
from typing import Any

import bencode2

from p2pkit.core.errors import RemoteProtocolError

# Extras: optional dependencies, imported on demand.


def install_line(extra: str) -> str:
    """Return the pip command that installs an extra, in a checkout or elsewhere."""
    checkout = Path(__file__).resolve().parents[2]
    if (checkout / "pyproject.toml").is_file():
        return f'python -m pip install -e ".[{extra}]" in the folder of p2pkit'
    return f'python -m pip install "p2pkit[{extra}]"'


def load(module: str, extra: str) -> Any:
    """Import an optional dependency.

    `module` is a name such as ``pandas`` or ``pyvis.network``, and `extra` the p2pkit
    extra that provides it, such as ``view``. If it is missing, raises
    `ModuleNotFoundError` with installation instructions.
    """
    try:
        return import_module(module)
    except ModuleNotFoundError as error:
        if error.name != module.partition(".")[0]:
            raise
        reason = (
            f"this needs {error.name}, which is not installed here: "
            f"{install_line(extra)}"
        )
        raise ModuleNotFoundError(reason, name=error.name) from error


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


def siphash(key: bytes, data: bytes) -> bytes:
    """Return the 8-byte SipHash-2-4 of `data` under a 16-byte key."""
    digest: bytes = import_module("siphash24").siphash24(data, key=key).digest()
    return digest


# Signatures and RC4: wrappers around the `cryptography` library.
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
    except (InvalidSignature, ValueError):
        return False
    return True


SECP256K1_ORDER = 0xFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFEBAAEDCE6AF48A03BBFD25E8CD0364141


def ecdsa_public_key(secret: bytes) -> bytes:
    """Return the 33-byte public key of a secret on Bitcoin's curve, secp256k1."""
    from cryptography.hazmat.primitives.asymmetric import ec
    from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

    key = ec.derive_private_key(int.from_bytes(secret), ec.SECP256K1()).public_key()
    return key.public_bytes(Encoding.X962, PublicFormat.CompressedPoint)


def ecdsa_sign(secret: bytes, digest: bytes) -> bytes:
    """Return a deterministic (RFC 6979), low-s ECDSA signature in DER."""
    from cryptography.hazmat.primitives.asymmetric import ec, utils
    from cryptography.hazmat.primitives.hashes import SHA256

    key = ec.derive_private_key(int.from_bytes(secret), ec.SECP256K1())
    scheme = ec.ECDSA(utils.Prehashed(SHA256()), deterministic_signing=True)
    r, s = utils.decode_dss_signature(key.sign(digest, scheme))
    return utils.encode_dss_signature(r, min(s, SECP256K1_ORDER - s))


def ecdsa_verify(public: bytes, signature: bytes, digest: bytes) -> bool:
    """Return whether a signature of a 32-byte digest is valid for a secp256k1 key."""
    from cryptography.exceptions import InvalidSignature
    from cryptography.hazmat.primitives.asymmetric import ec, utils
    from cryptography.hazmat.primitives.hashes import SHA256

    try:
        key = ec.EllipticCurvePublicKey.from_encoded_point(ec.SECP256K1(), public)
        key.verify(signature, digest, ec.ECDSA(utils.Prehashed(SHA256())))
    except (InvalidSignature, ValueError):
        return False
    return True


def rc4(key: bytes) -> Callable[[bytes], bytes]:
    """Return a function that encrypts or decrypts a stream with RC4, chunk by chunk.

    As in BitTorrent, the first 1,024 keystream bytes are dropped: they leak the key.
    """
    from cryptography.hazmat.decrepit.ciphers.algorithms import ARC4
    from cryptography.hazmat.primitives.ciphers import Cipher

    cipher = Cipher(ARC4(key), mode=None).encryptor()
    cipher.update(bytes(1024))
    return cipher.update
