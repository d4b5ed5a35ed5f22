"""Noise XX: in three messages, two peers agree on keys and authenticate each other.

    -> e
    <- e, ee, s, es
    -> s, se

What it shows: ``e`` and ``s`` send an ephemeral and a static key; two letters mix a
Diffie-Hellman secret, of the dialer's key and the listener's, into all later keys.
libp2p adds a signature of the static key by the key that the peer id names.
Source: Perrin, "The Noise Protocol Framework", sections 5 and 7.5; "noise-libp2p".
Read next: ``yamux.py``.
"""

import hmac
from hashlib import sha256

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.asymmetric import x25519
from cryptography.hazmat.primitives.ciphers.aead import ChaCha20Poly1305

from p2pkit.core import RemoteProtocolError, Rng
from p2pkit.systems.ipfs.protocol.libp2p.encoding import Fields, protobuf
from p2pkit.systems.ipfs.protocol.libp2p.identity import Identity, peer_id, verify

PROTOCOL_NAME = b"Noise_XX_25519_ChaChaPoly_SHA256"
PATTERN = (("e",), ("e", "ee", "s", "es"), ("s", "se"))
SIGNATURE_PREFIX = b"noise-libp2p-static-key:"
KEY_BYTES = 32
TAG_BYTES = 16
MAX_PLAIN_BYTES = 0xFFFF - TAG_BYTES


class Cipher:
    """A key and a nonce counter, so dropped or replayed messages are detected."""

    def __init__(self, key: bytes) -> None:
        self._aead = ChaCha20Poly1305(key)
        self._count = -1

    def encrypt(self, plain: bytes, context: bytes = b"") -> bytes:
        return self._aead.encrypt(self._nonce(), plain, context)

    def decrypt(self, sealed: bytes, context: bytes = b"") -> bytes:
        try:
            return self._aead.decrypt(self._nonce(), sealed, context)
        except InvalidTag as error:
            raise RemoteProtocolError("decryption failed") from error

    def _nonce(self) -> bytes:
        self._count += 1
        return bytes(4) + self._count.to_bytes(8, "little")


class Handshake:
    """One side of the handshake; the dialer starts, and turns follow `steps`."""

    def __init__(self, identity: Identity, rng: Rng, *, is_dialer: bool) -> None:
        self.identity = identity
        self.is_dialer = is_dialer
        self.steps = list(PATTERN)
        self.peer_id = ""  # the remote peer's, once authenticated
        new_key = x25519.X25519PrivateKey.from_private_bytes
        self._local_keys = {name: new_key(rng.randbytes(KEY_BYTES)) for name in "es"}
        self._remote: dict[str, bytes] = {}
        self._chain = PROTOCOL_NAME  # chaining key: mixes all secrets so far
        self._hash = sha256(PROTOCOL_NAME).digest()  # hash of the transcript so far
        self._cipher: Cipher | None = None

    def write(self) -> bytes:
        message = proof = b""
        for token in self.steps.pop(0):
            if len(token) == 2:
                self._mix_key(token)
                continue
            key = self._local_keys[token].public_key().public_bytes_raw()
            message += self._seal(key)
            if token == "s":
                signature = self.identity.sign(SIGNATURE_PREFIX + key)
                proof = protobuf((1, self.identity.public), (2, signature))
        return message + self._seal(proof)

    def read(self, message: bytes) -> None:
        for token in self.steps.pop(0):
            if len(token) == 2:
                self._mix_key(token)
                continue
            end = KEY_BYTES + (TAG_BYTES if self._cipher else 0)
            self._remote[token] = self._open(message[:end])
            message = message[end:]
        proof = Fields(self._open(message))
        if "s" in self._remote:
            verify(proof.blob(1), proof.blob(2), SIGNATURE_PREFIX + self._remote["s"])
            self.peer_id = peer_id(proof.blob(1))

    def split(self) -> tuple[Cipher, Cipher]:
        """Return the ciphers for sending and for receiving."""
        first, second = map(Cipher, _hkdf(self._chain, b""))
        return (first, second) if self.is_dialer else (second, first)

    def _mix_key(self, token: str) -> None:
        ours, theirs = tuple(token if self.is_dialer else reversed(token))
        try:
            public = x25519.X25519PublicKey.from_public_bytes(self._remote[theirs])
            secret = self._local_keys[ours].exchange(public)
        except ValueError as error:
            raise RemoteProtocolError("unusable key") from error
        self._chain, key = _hkdf(self._chain, secret)
        self._cipher = Cipher(key)

    def _seal(self, plain: bytes) -> bytes:
        sealed = self._cipher.encrypt(plain, self._hash) if self._cipher else plain
        self._hash = sha256(self._hash + sealed).digest()
        return sealed

    def _open(self, sealed: bytes) -> bytes:
        plain = self._cipher.decrypt(sealed, self._hash) if self._cipher else sealed
        self._hash = sha256(self._hash + sealed).digest()
        return plain


def _hkdf(chain: bytes, secret: bytes) -> tuple[bytes, bytes]:
    key = hmac.digest(chain, secret, "sha256")
    first = hmac.digest(key, b"\x01", "sha256")
    return first, hmac.digest(key, first + b"\x02", "sha256")
