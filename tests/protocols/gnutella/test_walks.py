"""Random walkers at one servent: forwarding, checks with the origin, termination."""

import pytest

from p2pkit.protocols.gnutella import RandomWalk
from p2pkit.protocols.gnutella import messages as m
from p2pkit.protocols.gnutella.messages import vendor_message
from p2pkit.protocols.gnutella.random_walk import Walker
from p2pkit.protocols.gnutella.rules import CHECK_REPLY, CHECK_REQUEST, REPLY_FORMAT
from p2pkit.protocols.gnutella.wire import read_steps
from tests.protocols.gnutella.one_servent import (
    CODEC,
    HOME,
    OneServent,
    guid,
    hit,
    query,
    stream,
)


@pytest.fixture
def servent() -> OneServent:
    """Return a servent with three links."""
    one = OneServent(max_routes=16)
    for number in (1, 2, 3):
        one.link(number)
    one.ctx.advance(1)  # flush the initial vendor messages
    return one


class Walk:
    """A walker that arrives at a servent."""

    def __init__(self, servent: OneServent, steps: int, **fields: object) -> None:
        known = {"home": HOME, "number": 3, "most": 100, "check_every": 4, "bias": 0.0}
        self.servent = servent
        self.walker = Walker(**(known | {"steps": steps} | fields))  # type: ignore[arg-type]
        ext = servent.node.courses.write(self.walker)
        servent.deliver(stream(1), query(ttl=1, ext=ext))

    def asked(self) -> m.Vendor:
        ((to, question),) = self.servent.ctx.sent
        assert (to, question.selector) == (HOME, CHECK_REQUEST)
        self.servent.ctx.sent.clear()
        return question

    def answer(self, goes_on: bool, sender: object = HOME) -> None:
        word = vendor_message(guid(1), CHECK_REPLY, REPLY_FORMAT.pack(3, goes_on))
        message = CODEC.decode(CODEC.encode(word))
        self.servent.guard(self.servent.node.receive, sender, message)

    def forwarded(self) -> list[int]:
        """Return the forwarded walkers' step counts, checking that none went back."""
        went = []
        for to, message in self.servent.ctx.stream_messages:
            assert to != stream(1), "straight back"
            assert (message.ttl, message.hops) == (1, 0)
            went.append(self.servent.node.courses.read(message).steps)
        self.servent.ctx.stream_messages.clear()
        return went


def test_walker_is_forwarded_to_one_neighbor_other_than_its_sender(
    servent: OneServent,
) -> None:
    for _ in range(50):
        assert Walk(servent, steps=2).forwarded() == [3]


def test_random_walker_backtracks_at_a_dead_end() -> None:
    servent = OneServent()
    servent.link(1)

    Walk(servent, steps=2)

    assert [to for to, _ in servent.ctx.stream_messages] == [stream(1)]


@pytest.mark.parametrize("goes_on", [True, False])
def test_walker_checks_with_its_origin_every_fourth_step(servent, goes_on) -> None:
    walk = Walk(servent, steps=4)
    walk.asked()
    assert walk.forwarded() == []

    walk.answer(goes_on)

    assert walk.forwarded() == [5] * goes_on
    assert servent.ctx.timers == 0


def test_walker_stops_after_two_unanswered_checks(servent: OneServent) -> None:
    walk = Walk(servent, steps=4)
    walk.asked()
    servent.ctx.advance(1.1)
    walk.asked()
    servent.ctx.advance(1.1)

    walk.answer(True)

    assert walk.forwarded() == []
    assert servent.rejected == ["check reply for an unknown walker"]


def test_only_the_origin_can_tell_a_walker_to_continue(servent: OneServent) -> None:
    walk = Walk(servent, steps=4)
    walk.asked()

    walk.answer(True, sender=("127.66.6.6", 666))

    assert servent.rejected == ["check reply for an unknown walker"]
    assert walk.forwarded() == []


def test_walker_stops_at_its_step_limit(servent: OneServent) -> None:
    assert Walk(servent, steps=100).forwarded() == []


def test_origin_stops_unknown_or_expired_walkers(servent: OneServent) -> None:
    search = servent.node.search("x", rule=RandomWalk(walkers=2))
    first = servent.ctx.stream_messages[0][1]
    for name, wanted in ((first.guid, True), (guid(8), False)):
        question = vendor_message(name, CHECK_REQUEST, b"\1\0")
        servent.node.receive(HOME, CODEC.decode(CODEC.encode(question)))
        ((_, answer),) = servent.ctx.sent
        assert REPLY_FORMAT.unpack(answer.data) == (1, wanted)
        servent.ctx.sent.clear()

    asked = servent.ctx.stream_messages[0][0]
    servent.ctx.advance(61)
    servent.answer_ping(asked)
    servent.node.receive(HOME, vendor_message(first.guid, CHECK_REQUEST, b"\1\0"))

    assert search.done
    assert REPLY_FORMAT.unpack(servent.ctx.sent.pop()[1].data) == (1, False)
    servent.ctx.stream_messages.clear()


def test_walk_hits_carry_step_count_and_ignore_the_hop_limit(servent):
    walk = Walk(servent, steps=31)
    walk.forwarded()
    far = hit(ttl=1, hops=6, trailer=b"P2PK\2\x20\x20")

    servent.deliver(stream(2), far)

    assert servent.taken(stream(1)) == [far]
    servent.node.share("small world")
    answerer = OneServent()
    answerer.link(1)
    answerer.node.share("a small world")
    Walk(answerer, steps=31)
    (answer,) = answerer.taken(stream(1), m.QueryHit)
    assert (answer.ttl, answer.hops, read_steps(answer.trailer)) == (1, 0, 31)
    answerer.ctx.stream_messages.clear()


def test_a_walk_with_a_bias_prefers_neighbors_with_many_links() -> None:
    servent = OneServent()
    servent.link(1)
    servent.link(2, x_degree="1")
    servent.link(3, x_degree="50")

    walks = [Walk(servent, steps=2, bias=1.0) for _ in range(200)]

    to_large = sum(to == stream(3) for to, _ in servent.ctx.stream_messages)
    assert len(servent.ctx.stream_messages) == len(walks)
    assert to_large > 180
