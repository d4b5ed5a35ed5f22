"""The layers of an onion: each can be removed by one relay, and names only the next.

A layer is a one-time X25519 public key and a ChaCha20-Poly1305 ciphertext. The message
is padded, so an onion's size reveals how many layers are left, but nothing else. Tor
and Sphinx hide that too. Keys come from the run's seeded generator and protect nothing.
Read next: ``onion.py``.
"""

from collections.abc import Sequence
from typing import NamedTuple

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.asymmetric import x25519
from cryptography.hazmat.primitives.ciphers.aead import ChaCha20Poly1305
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from p2pkit.core import LocalProtocolError, RemoteProtocolError, Rng

KEY_BYTES = 32

MAX_MESSAGE_BYTES = 512
"""Maximum message length, to which all are padded; about one Tor cell."""

# Commands, in a layer's first byte, for the node that removes the layer.
FORWARD = b"F"
DELIVER = b"D"
PUBLISH = b"P"

# Nonces. Constants are safe, since a key encrypts once in each direction.
OUT_NONCE = bytes(12)
BACK_NONCE = bytes(11) + b"\x01"


class Layer(NamedTuple):
    """The decrypted contents of one onion layer."""

    command: bytes
    next_key: bytes  # the public key of the next hop; empty in the last layer
    content: bytes  # the next hop's onion, or the message
    key: bytes  # shared with the sender, for the receipt


class KeyPair:
    """An X25519 key pair, drawn from a node's generator."""

    def __init__(self, rng: Rng) -> None:
        drawn = rng.randbytes(KEY_BYTES)
        self._secret = x25519.X25519PrivateKey.from_private_bytes(drawn)
        self.public = self._secret.public_key().public_bytes_raw()

    def agree(self, other: bytes) -> bytes:
        """Return the key shared with the owner of a public key (Diffie-Hellman)."""
        try:
            public = x25519.X25519PublicKey.from_public_bytes(other)
            shared = self._secret.exchange(public)
        except ValueError as error:
            raise RemoteProtocolError("a peer's public key is invalid") from error
        both = b"".join(sorted([self.public, other]))
        return HKDF(SHA256(), KEY_BYTES, salt=None, info=both).derive(shared)


def wrap(
    path: Sequence[bytes], command: bytes, message: bytes, rng: Rng
) -> tuple[bytes, list[bytes]]:
    """Encrypt a message for a path of public keys, from the last hop to the first.

    Returns the onion, and the key shared with each hop.

    Examples
    --------
    >>> rng = Rng(1)
    >>> relay, bob = KeyPair(rng), KeyPair(rng)
    >>> onion, _ = wrap([relay.public, bob.public], DELIVER, b"hello", rng)
    >>> peel(bob, peel(relay, onion).content).content
    b'hello'
    """
    if len(message) > MAX_MESSAGE_BYTES:
        reason = (
            f"a message of {len(message)} bytes does not fit an onion: send at most "
            f"{MAX_MESSAGE_BYTES}"
        )
        raise LocalProtocolError(reason)
    plain = command + len(message).to_bytes(2) + message.ljust(MAX_MESSAGE_BYTES, b"\0")
    onion = b""
    keys = list[bytes]()
    for hop in reversed(path):
        once = KeyPair(rng)
        keys.insert(0, once.agree(hop))
        onion = once.public + encrypt(keys[0], OUT_NONCE, plain)
        plain = FORWARD + hop + onion
    return onion, keys


def peel(own: KeyPair, onion: bytes) -> Layer:
    """Remove the outer layer; raise `RemoteProtocolError` if it does not decrypt."""
    key = own.agree(onion[:KEY_BYTES])
    plain = decrypt(key, OUT_NONCE, onion[KEY_BYTES:])
    command = plain[:1]
    rest = plain[1:]
    if command == FORWARD:
        return Layer(command, rest[:KEY_BYTES], rest[KEY_BYTES:], key)
    if command not in (DELIVER, PUBLISH) or len(rest) != 2 + MAX_MESSAGE_BYTES:
        raise RemoteProtocolError("malformed onion layer")
    return Layer(command, b"", rest[2 : 2 + int.from_bytes(rest[:2])], key)


def encrypt(key: bytes, nonce: bytes, plain: bytes) -> bytes:
    """Return the ciphertext, with its 16-byte authentication tag."""
    return ChaCha20Poly1305(key).encrypt(nonce, plain, None)


def decrypt(key: bytes, nonce: bytes, data: bytes) -> bytes:
    """Return the plaintext; raise `RemoteProtocolError` if the tag is wrong."""
    try:
        return ChaCha20Poly1305(key).decrypt(nonce, data, None)
    except InvalidTag as error:
        raise RemoteProtocolError("layer does not decrypt") from error
