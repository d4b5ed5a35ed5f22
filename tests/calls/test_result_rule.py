"""A reply is not taken for the result merely because it came first or last."""

import random
import time

import pytest

from p2pkit import measure_cost
from p2pkit.calls.contents import MAX_SCANS, parts_of
from p2pkit.core import Message, MsgpackCodec, Operation, Protocol, Reply, Request
from p2pkit.core.description import Description
from tests.calls.summaries import final_report, watched


class Read(Request, frozen=True):
    pass


class Entry(Reply, frozen=True):
    status: str | None
    number: int


class Reader(Protocol):
    codec = MsgpackCodec(Read, Entry)

    def set_up(self, status, number):
        self.entry = status, number

    def receive(self, sender, request):
        return Entry(*self.entry)

    async def total(self):
        return sum([(await self.ask(peer, Read())).number for peer in self.contacts])

    async def count(self):
        return len([await self.ask(peer, Read()) for peer in self.contacts])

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

    async def price_in_cents(self):
        for peer in self.contacts:
            if number := (await self.ask(peer, Read())).number:
                return 100 * number
        return None

    async def first_peer_above(self):
        for peer in self.contacts:
            if (await self.ask(peer, Read())).number > 50:
                return peer
        return None

    async def best_peer_in_turn(self):
        numbers = {x: (await self.ask(x, Read())).number for x in self.contacts}
        return max(numbers, key=numbers.get)

    async def best_peer_at_once(self):
        entries = await self.gather([self.ask(x, Read()) for x in self.contacts])
        numbers = [entry.number for entry in entries]
        return self.contacts[numbers.index(max(numbers))]


def _newest(entries):
    return max(entries, key=lambda entry: entry.number).status.upper()


def call(method, statuses, useful, numbers=(10, 70, 20, 30)):
    """Return the finders and `result_hops`; a status of "-" is None."""
    kind = type("Reader", (Reader,), {"description": Description(useful=useful)})
    with watched(kind, 5) as cluster:
        for index, number in enumerate(numbers, 1):
            status = statuses.split()[index - 1]
            cluster[index].set_up(None if status == "-" else status, number)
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


@pytest.mark.parametrize("useful", DECLARATIONS)
def test_replies_of_zero_are_misses_before_a_number_that_is_converted(useful):
    assert call("price_in_cents", "- - - -", useful, [0, 0, 21, 4]) == (["n03"], 3)


@pytest.mark.parametrize("numbers", [(10, 0, 0, 30), (10, 70, 20, 0)])
def test_a_sum_with_zeros_has_no_source(numbers):
    assert call("total", "- - - -", None, numbers) == ([], None)


@pytest.mark.parametrize("useful", DECLARATIONS)
def test_a_count_that_equals_the_replies_numbers_ends_at_the_last_reply(useful):
    assert call("count", "- - - -", useful, [4, 4, 4, 4]) == (["n04"], 4)


@pytest.mark.parametrize("useful", DECLARATIONS)
def test_a_method_that_returns_the_peer_at_which_it_stopped_leads_there(useful):
    assert call("first_peer_above", "ok ok ok ok", useful) == (["n02"], 2)


@pytest.mark.parametrize("useful", DECLARATIONS)
def test_a_method_that_returns_the_best_of_all_peers_leads_there(useful):
    assert call("best_peer_in_turn", "ok ok ok ok", useful) == (["n02"], 2)
    assert call("best_peer_at_once", "ok ok ok ok", useful) == (["n02"], 1)


class Seek(Message, frozen=True):
    origin: tuple[str, int]


class Have(Message, frozen=True):
    pass


class Fetcher(Reader):
    """Passes a query along a line, and reads from the node that reports a hit."""

    codec = MsgpackCodec(Seek, Have, Read, Entry)
    entry = None

    def receive(self, sender, message):
        if isinstance(message, Read):
            return Entry(*self.entry)
        if isinstance(message, Have):
            self._holder.finish(sender)
        elif self.entry:
            self.ctx.send(message.origin, Have())
        else:
            for peer in sorted(set(self.contacts) - {sender}):
                self.ctx.send(peer, message)
        return None

    async def fetch(self):
        self._holder = Operation("search", began_s=self.ctx.now())
        for peer in self.contacts:
            self.ctx.send(peer, Seek(self.ctx.me.address))
        return (await self.ask(await self._holder, Read())).status


@pytest.mark.parametrize("useful", DECLARATIONS)
def test_a_fetch_after_a_hit_keeps_the_querys_route_to_the_holder(useful):
    kind = type("Fetcher", (Fetcher,), {"description": Description(useful=useful)})
    with watched(kind, 5, topology=[(0, 1), (1, 2), (2, 3), (0, 4)]) as cluster:
        cluster[3].set_up("song", 1)
        cluster[0].fetch()
        summary = final_report(cluster).summary

    green = [message.target for message in summary.messages if message.leads]
    assert (green, summary.result_hops) == (["n01", "n02", "n03"], 3)


@pytest.mark.parametrize("alphabet", [b"ab", b"0123456789abcdef", bytes(range(1, 256))])
def test_many_pieces_are_found_as_by_a_scan_for_each(alphabet):
    rng = random.Random(1)
    text = bytes(rng.choices(alphabet, k=5_000))
    pieces = []
    for size in 3, 4, 9, 31, 32, 200:
        starts = [0, len(text) - size, *rng.sample(range(4_000), MAX_SCANS)]
        pieces += [text[start : start + size] for start in starts]
        pieces += [text[start : start + size - 1] + b"b" for start in starts]

    assert parts_of(text, pieces) == {piece for piece in pieces if piece in text}


def test_a_long_result_is_not_scanned_for_each_piece_that_it_lacks():
    rng = random.Random(1)
    text = rng.randbytes(4_000_000).hex()
    pieces = [rng.randbytes(16).hex().encode() for _ in range(20_000)]
    began_s = time.process_time()

    assert not parts_of(text, pieces)

    assert time.process_time() - began_s < 10  # the scans would read 160 GB
