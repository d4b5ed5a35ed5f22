"""The encrypted handshake succeeds however the stream is segmented."""

import random

import pytest

from p2pkit.core import RemoteProtocolError
from p2pkit.systems.bittorrent.protocol import messages as m
from p2pkit.systems.bittorrent.protocol.encryption import PeerStream
from tests.systems.bittorrent.one_peer import META, THEIR_ID

CODEC = m.PeerCodec()
HELLO = m.Handshake(META.infohash, THEIR_ID)
MESSAGES = [m.Have(7), m.Piece(1, 0, b"lecture" * 100)]


class Endpoint:
    """One end of a stream, with a stub node that answers the peer's handshake."""

    def __init__(self, seed: int, name: bytes = META.infohash) -> None:
        self.stream, self.rng, self.name = (
            PeerStream().start(),
            random.Random(seed),
            name,
        )
        self.received: list[m.Message] = []
        self.inbox, self.out = bytearray(), bytearray()
        self.greeted = False

    def send(self, message: m.Message) -> None:
        self.out += self.stream.wrap(CODEC.encode(message))

    def start_encryption(self) -> None:
        entropy = self.rng.randbytes(20 + self.rng.randrange(512))
        self.send(m.Secret(bytes(20) + self.name, entropy))

    def receive(self, data: bytes) -> None:
        self.inbox += data
        for payload in self.stream.split(self.inbox):
            message = CODEC.decode(payload)
            if isinstance(message, m.Secret):
                self.start_encryption()
                continue
            if not self.received and not self.greeted:
                self.send(HELLO)
            self.received.append(message)


def exchange(one: Endpoint, other: Endpoint, step: int) -> bytes:
    """Deliver bytes in both directions until none are left; return all of them."""
    seen = b""
    while one.out or other.out:
        for source, target in ((one, other), (other, one)):
            data = bytes(source.out[:step])
            del source.out[:step]
            seen += data
            target.receive(data)
    return seen


@pytest.mark.parametrize("step", [1, 7, 100, 100_000])
@pytest.mark.parametrize("seed", range(5))
def test_messages_arrive_intact_and_are_encrypted_on_the_wire(
    step: int, seed: int
) -> None:
    caller, called = Endpoint(seed), Endpoint(seed + 100)
    caller.greeted = True
    caller.start_encryption()
    caller.send(HELLO)

    seen = exchange(caller, called, step)
    for one in (caller, called):
        for message in MESSAGES:
            one.send(message)
    exchange(caller, called, step)

    assert called.received == caller.received == [HELLO, *MESSAGES]
    assert b"BitTorrent" not in seen
    assert META.infohash not in seen


def test_rejects_peer_with_a_different_infohash() -> None:
    caller, called = Endpoint(1), Endpoint(2, name=b"x" * 20)
    caller.start_encryption()
    caller.send(HELLO)

    with pytest.raises(RemoteProtocolError, match="unknown infohash"):
        exchange(caller, called, 1000)


def test_rejects_random_bytes_beyond_maximum_padding() -> None:
    called, rng = Endpoint(2), random.Random(7)

    called.receive(b"\xff" + rng.randbytes(95))
    with pytest.raises(RemoteProtocolError, match="encryption key mismatch"):
        called.receive(rng.randbytes(600))


def test_plaintext_connection_stays_plaintext() -> None:
    caller, called = Endpoint(1), Endpoint(2)
    caller.greeted = True
    caller.send(HELLO)

    assert b"BitTorrent" in exchange(caller, called, 10)
    assert caller.received == called.received == [HELLO]
    assert caller.stream.wrap(CODEC.encode(m.Secret())) == b""
