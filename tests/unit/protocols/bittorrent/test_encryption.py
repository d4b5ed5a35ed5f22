"""The encrypted handshake succeeds however the stream is segmented."""

from __future__ import annotations

import random

import pytest

from p2pkit.core import RemoteProtocolError
from p2pkit.systems.bittorrent.protocol import messages as m
from p2pkit.systems.bittorrent.protocol.encryption import PeerStream
from tests.one_swarm_peer import META, THEIR_ID

CODEC = m.PeerCodec()
HELLO = m.Handshake(META.infohash, THEIR_ID)
SAID = [m.Have(7), m.Piece(1, 0, b"lecture" * 100)]


class End:
    """One end of a stream, with a stub node that answers the peer's handshake."""

    def __init__(self, seed: int, name: bytes = META.infohash) -> None:
        self.stream, self.rng, self.name = (
            PeerStream().start(),
            random.Random(seed),
            name,
        )
        self.heard: list[m.Message] = []
        self.inbox, self.out = bytearray(), bytearray()
        self.greeted = False

    def send(self, message: m.Message) -> None:
        self.out += self.stream.wrap(CODEC.encode(message))

    def whisper(self) -> None:
        chance = self.rng.randbytes(20 + self.rng.randrange(512))
        self.send(m.Secret(bytes(20) + self.name, chance))

    def receive(self, data: bytes) -> None:
        self.inbox += data
        for payload in self.stream.split(self.inbox):
            message = CODEC.decode(payload)
            if isinstance(message, m.Secret):
                self.whisper()
                continue
            if not self.heard and not self.greeted:
                self.send(HELLO)
            self.heard.append(message)


def talk(one: End, other: End, step: int) -> bytes:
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
def test_both_ends_hear_all_and_nobody_else_sees_what(step: int, seed: int) -> None:
    caller, called = End(seed), End(seed + 100)
    caller.greeted = True
    caller.whisper()
    caller.send(HELLO)

    seen = talk(caller, called, step)
    for one in (caller, called):
        for message in SAID:
            one.send(message)
    talk(caller, called, step)

    assert called.heard == caller.heard == [HELLO, *SAID]
    assert b"BitTorrent" not in seen
    assert META.infohash not in seen


def test_who_does_not_know_the_torrent_is_refused() -> None:
    caller, called = End(1), End(2, name=b"x" * 20)
    caller.whisper()
    caller.send(HELLO)

    with pytest.raises(RemoteProtocolError, match="another torrent"):
        talk(caller, called, 1000)


def test_noise_is_refused_after_as_much_as_padding_may_be() -> None:
    called, rng = End(2), random.Random(7)

    called.receive(b"\xff" + rng.randbytes(95))
    with pytest.raises(RemoteProtocolError, match="another key"):
        called.receive(rng.randbytes(600))


def test_open_words_stay_open() -> None:
    caller, called = End(1), End(2)
    caller.greeted = True
    caller.send(HELLO)

    assert b"BitTorrent" in talk(caller, called, 10)
    assert caller.heard == called.heard == [HELLO]
    assert caller.stream.wrap(CODEC.encode(m.Secret())) == b""
