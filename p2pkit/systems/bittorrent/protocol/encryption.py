"""Message stream encryption, for peers that refuse plaintext connections.

What it shows: two peers agree on a secret over a public channel, and an observer
without the infohash cannot even recognize BitTorrent. This hides the protocol from the
network but does not authenticate the peer, so piece hashes are still needed.
Source: Message Stream Encryption, as clients implement it: a Diffie-Hellman key
exchange, then RC4. We try plaintext first, and encryption if the peer disconnects.
Read first: ``messages.py``. Read next: ``node.py``, which supplies the infohashes.
"""

import struct
from collections.abc import Callable, Generator
from hashlib import sha1

from p2pkit.core import RemoteProtocolError
from p2pkit.systems.bittorrent.protocol import messages as m

PRIME = int(
    "FFFFFFFFFFFFFFFFC90FDAA22168C234C4C6628B80DC1CD129024E088A67CC74020BBEA63B139B22"
    "514A08798E3404DDEF9519B3CD3A431B302B0A6DF25F14374FE1356D6D51C245E485B576625E7EC6"
    "F44C42E9A63A36210000000000090563",
    16,
)
KEY_BYTES = 96
MAX_PADDING = 512

VERIFICATION = bytes(8)
"""The verification constant, which each end decrypts first to confirm the key."""

# The crypto methods for the stream after the handshake: plaintext or RC4.
PLAINTEXT = 1
ENCRYPTED = 2

CRYPTO_HEADER = struct.Struct("!IH")
"""The crypto method field, and the length of the padding that follows."""

Cipher = Callable[[bytes], bytes]
Steps = Generator[list[bytes]]


class PeerStream:
    """The framing of one stream, which encrypts it if either end requires that.

    It runs the key exchange itself. From its node it needs only the infohashes and
    random bytes, which it requests and receives as `Secret` messages.
    """

    def __init__(self) -> None:
        self._framing = m.PeerFraming()
        self._steps: Steps | None = self._key_exchange()
        self._sent_plaintext = False  # we have sent plaintext
        self._inbox = bytearray()
        self._decrypted = bytearray()
        self._private_key = self._peer_key = (
            0  # our private key and the peer's public key
        )
        self._infohashes: list[bytes] = []
        self._pending = b""  # buffered until the key exchange allows sending
        self._encrypt: Cipher | None = None
        self._decrypt: Cipher = bytes

    def start(self) -> PeerStream:
        """Return a new framing for another stream."""
        return PeerStream()

    def resume(self) -> m.PeerFraming:
        """Return the framing for a capture, which takes no part in a key exchange."""
        return self._framing

    def wrap(self, payload: bytes) -> bytes:
        """Return the bytes to write for one message."""
        if secret := m.Secret.read(payload):
            return self._answer(secret) if self._steps is not None else b""
        data = self._framing.wrap(payload)
        if not self._private_key:
            self._sent_plaintext = True
            return data
        if self._encrypt is None:
            self._pending += data
            return b""
        return self._encrypt(data)

    def split(self, buffer: bytearray) -> list[bytes]:
        """Take the complete messages off the front of `buffer`."""
        if self._steps is not None and not self._private_key and not self._peer_key:
            if len(buffer) < len(m.HANDSHAKE_PREFIX[:4]):
                return []
            is_open = buffer.startswith(m.HANDSHAKE_PREFIX[:4]) or self._sent_plaintext
            # A length without a handshake is an error of a plain peer, not a key.
            if is_open or int.from_bytes(buffer[:4], "big") <= m.MAX_MESSAGE_BYTES:
                self._steps = None
        if self._steps is None and self._encrypt is None:
            return self._framing.split(buffer)
        self._inbox += buffer
        buffer.clear()
        if self._steps is not None:
            for messages in self._steps:
                return messages
            self._steps = None
        self._decrypted += self._decrypt(bytes(self._inbox))
        self._inbox.clear()
        return self._framing.split(self._decrypted)

    def _answer(self, secret: m.Secret) -> bytes:
        """Return our next message in the key exchange."""
        if self._private_key:
            return self._build_proof() if self._encrypt is None else self._pending
        number = secret.chance[:20]
        padding = secret.chance[20:]
        self._private_key = int.from_bytes(number, "big") | 1
        names = secret.names
        self._infohashes = [
            names[start : start + 20] for start in range(0, len(names), 20)
        ]
        return pow(2, self._private_key, PRIME).to_bytes(KEY_BYTES, "big") + padding

    def _hash(self, word: bytes, name: bytes = b"") -> bytes:
        shared = pow(self._peer_key, self._private_key, PRIME).to_bytes(
            KEY_BYTES, "big"
        )
        return sha1(word + shared + name).digest()

    def _torrent_tag(self, name: bytes) -> bytes:
        """Return a hash that identifies a torrent without revealing it to others."""
        pairs = zip(sha1(b"req2" + name).digest(), self._hash(b"req3"), strict=True)
        return bytes(left ^ right for left, right in pairs)

    def _build_proof(self) -> bytes:
        """Return the handshake step that proves we know the shared key and infohash."""
        held, self._pending = self._pending, b""
        name = held[28:48]  # the infohash in our handshake
        self._encrypt = rc4(self._hash(b"keyA", name))
        self._decrypt = rc4(self._hash(b"keyB", name))
        offer = VERIFICATION + CRYPTO_HEADER.pack(PLAINTEXT | ENCRYPTED, 0)
        body = offer + len(held).to_bytes(2, "big") + held
        return self._hash(b"req1") + self._torrent_tag(name) + self._encrypt(body)

    def _key_exchange(self) -> Steps:
        """Parse the peer's half of the key exchange; yield to wait for more data."""
        is_caller = bool(self._private_key)
        self._peer_key = int.from_bytes((yield from self._take(KEY_BYTES)), "big")
        yield [m.Secret.ASKED]
        if is_caller:
            yield from self._skip_past(self._decrypt(VERIFICATION))
            method = yield from self._read_methods()
        else:
            yield from self._skip_past(self._hash(b"req1"))
            mark = yield from self._take(20)
            name = {
                self._torrent_tag(infohash): infohash for infohash in self._infohashes
            }.get(mark)
            if name is None:
                raise RemoteProtocolError("unknown infohash")
            self._decrypt = rc4(self._hash(b"keyA", name))
            encrypt = rc4(self._hash(b"keyB", name))
            self._decrypt((yield from self._take(len(VERIFICATION))))
            methods = yield from self._read_methods()
            length = self._decrypt((yield from self._take(2)))
            first = yield from self._take(int.from_bytes(length, "big"))
            self._decrypted += self._decrypt(first)
            method = ENCRYPTED if methods & ENCRYPTED else PLAINTEXT
            self._pending = encrypt(VERIFICATION + CRYPTO_HEADER.pack(method, 0))
            self._encrypt = encrypt
        if method == PLAINTEXT:
            self._encrypt = self._decrypt = bytes
        if not is_caller:
            yield [m.Secret.ASKED, *self._framing.split(self._decrypted)]

    def _read_methods(self) -> Generator[list[bytes], None, int]:
        """Read the crypto method field, and skip the padding after it."""
        header = self._decrypt((yield from self._take(CRYPTO_HEADER.size)))
        methods, padding = CRYPTO_HEADER.unpack(header)
        self._decrypt((yield from self._take(padding)))
        return int(methods)

    def _take(self, size: int) -> Generator[list[bytes], None, bytes]:
        while len(self._inbox) < size:
            yield []
        data = bytes(self._inbox[:size])
        del self._inbox[:size]
        return data

    def _skip_past(self, mark: bytes) -> Steps:
        """Consume input through `mark`, which follows variable-length padding."""
        while (position := self._inbox.find(mark)) < 0:
            if len(self._inbox) > MAX_PADDING + len(mark):
                raise RemoteProtocolError("encryption key mismatch")
            yield []
        del self._inbox[: position + len(mark)]


def rc4(key: bytes) -> Callable[[bytes], bytes]:
    """Return a function that encrypts or decrypts a stream with RC4, chunk by chunk.

    As in BitTorrent, the first 1,024 keystream bytes are dropped: they leak the key.
    """
    from cryptography.hazmat.decrepit.ciphers.algorithms import ARC4
    from cryptography.hazmat.primitives.ciphers import Cipher

    cipher = Cipher(ARC4(key), mode=None).encryptor()
    cipher.update(bytes(1024))
    return cipher.update
