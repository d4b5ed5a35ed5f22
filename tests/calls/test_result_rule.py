"""A reply is not taken for the result merely because it came first or last."""

import pytest

from p2pkit import measure_cost
from p2pkit.core import MsgpackCodec, Protocol, Reply, Request
from p2pkit.core.description import Description
from tests.calls.summaries import final_report, watched


class Read(Request, frozen=True):
    pass


class Entry(Reply, frozen=True):
    status: str
    number: int


class Reader(Protocol):
    codec = MsgpackCodec(Read, Entry)

    def set_up(self, status, number):
        self.entry = status, number

    def receive(self, sender, request):
        return Entry(*self.entry)

    async def total(self):
        return sum([(await self.ask(peer, Read())).number for peer in self.contacts])

    async def newest_in_turn(self):
        return _newest([await self.ask(peer, Read()) for peer in self.contacts])

    async def newest_at_once(self):
        requests = [self.ask(peer, Read()) for peer in self.contacts]
        return _newest(await self.gather(requests))

    async def first_hit(self):
        for peer in self.contacts:
            if (await self.ask(peer, Read())).status != "no":
                return "a node has it"
        return "missing"


def _newest(entries):
    return max(entries, key=lambda entry: entry.number).status.upper()


def call(method, statuses, useful):
    """Return the finders and `result_hops`; the second peer has the largest number."""
    kind = type("Reader", (Reader,), {"description": Description(useful=useful)})
    with watched(kind, 5) as cluster:
        for index, number in enumerate([10, 70, 20, 30], 1):
            cluster[index].set_up(statuses.split()[index - 1], number)
        with measure_cost(cluster):
            getattr(cluster[0], method)()
        summary = final_report(cluster).summary
    green = [message.target for message in summary.messages if message.leads]
    assert green == summary.finders[:1]
    return summary.finders, summary.result_hops


DECLARATIONS = [None, lambda message: isinstance(message, Entry)]


@pytest.mark.parametrize("useful", DECLARATIONS)
@pytest.mark.parametrize(
    ("method", "statuses"),
    [
        ("total", "ok ok ok ok"),
        ("newest_in_turn", "old new old old"),
        ("newest_at_once", "old new old old"),
        ("first_hit", "no no no no"),
    ],
)
def test_nothing_is_green_if_no_reply_stands_for_the_result(method, statuses, useful):
    assert call(method, statuses, useful) == ([], None)


@pytest.mark.parametrize("useful", DECLARATIONS)
@pytest.mark.parametrize(("statuses", "hop"), [("no no ok no", 3), ("no no no ok", 4)])
def test_a_short_status_is_no_part_of_the_result(statuses, hop, useful):
    assert call("first_hit", statuses, useful) == ([f"n{hop:02}"], hop)


def test_a_declaration_that_rejects_misses_decides_among_gathered_replies():
    def is_hit(message):
        return isinstance(message, Entry) and message.status != "no"

    finders, _ = call("newest_at_once", "no tea no milk", is_hit)

    assert sorted(finders) == ["n02", "n04"]
