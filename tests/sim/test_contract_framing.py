"""Driver contract for framing: each end of each stream gets a separate instance."""

import pytest

from p2pkit.core import LengthPrefix
from tests.support.contract_protocols import Talker, TalkerOfBoth


class SequencedFraming:
    """A framing that numbers each message and drops those that are out of sequence."""

    def __init__(self):
        self.plain = LengthPrefix(200_000)
        self.sent = self.heard = 0

    def start(self):
        return SequencedFraming()

    def wrap(self, payload):
        self.sent += 1
        return self.plain.wrap(bytes([self.sent]) + payload)

    def split(self, buffer):
        messages = []
        for numbered in self.plain.split(buffer):
            self.heard += 1
            if numbered[0] == self.heard:
                messages.append(numbered[1:])
        return messages


class SequencedTalker(Talker):
    framing = SequencedFraming()


class SequencedDualTalker(TalkerOfBoth):
    framing = SequencedFraming()


@pytest.mark.parametrize("kind", [SequencedTalker, SequencedDualTalker])
def test_each_stream_gets_a_separate_framing_instance(bench, kind):
    hub, *others = (bench.add(f"n0{i}", kind) for i in range(4))
    for other in others:
        other.protocol.connect(hub.me.address)
    assert bench.until(lambda: len(hub.protocol.news) == 3)
    assert bench.until(lambda: all(one.protocol.news for one in others))

    for number in range(1, 5):
        for other in others:
            other.protocol.say(hub.me.address, number)
        for peer in hub.protocol.peers():
            hub.protocol.say(peer, number)

    assert bench.until(lambda: len(hub.protocol.heard) == 12)
    assert bench.until(lambda: all(len(one.protocol.heard) == 4 for one in others))
    assert [one.protocol.numbers() for one in others] == [[1, 2, 3, 4]] * 3
