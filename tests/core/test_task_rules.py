"""The rules for ``async`` methods hold however a method is written."""

from random import Random

import pytest

from p2pkit import Cluster
from p2pkit.classroom.sandbox.child import ChildContext
from p2pkit.core import (
    Contact,
    Dropped,
    Id,
    MsgpackCodec,
    Operation,
    RemoteProtocolError,
    Reply,
    Settings,
)
from p2pkit.harness.exhaustive.fingerprint import Fingerprinter
from p2pkit.harness.scenarios.mock_neighbors import OWN_ADDRESS, OneNode
from p2pkit.harness.scenarios.scenario import ProtocolSpec
from p2pkit.harness.scenarios.student_protocol import examined
from tests.core.async_nodes import (
    BIG_KEY,
    Base,
    Get,
    Note,
    result_of,
    started,
)


def warnings_of(method):
    with started(type("Subject", (Base,), {method.__name__: method})) as cluster:
        getattr(cluster[0], method.__name__)()
        cluster.advance(15)
        assert cluster[0].state == "alive"
        return [record.event.what for record in cluster.trace.of(Dropped)]


async def checks_all_calls(self):
    return all(self.ask(peer, Get()) for peer in self.contacts)


async def forgets_in_the_second_phase(self):
    await self.get(Id(1))
    return len([self.get(Id(2)), self.get(Id(3))])


async def sleeps_instead(self):
    calls = [self.ask(peer, Get()) for peer in self.contacts]
    await self.sleep(1)
    return all(calls)


async def also_sets_a_timer(self):
    self.ctx.after(1, self.tick)
    return all(self.ask(peer, Get()) for peer in self.contacts)


async def also_stores_much(self):
    self.values = list(range(50_000))
    return all(self.ask(peer, Get()) for peer in self.contacts)


async def leaves_it_to_a_timer(self):
    call = self.get(Id(1))
    self.ctx.after(1, call.cancel)


async def forgets_a_quorum(self):
    return bool(self.quorum([self.ask(peer, Get()) for peer in self.contacts], 1))


async def returns_before_it_awaits(self):
    request = self.ask(self.contacts[1], Get())
    return None if self.contacts else await request


@pytest.mark.parametrize(
    "method",
    [
        checks_all_calls,
        forgets_in_the_second_phase,
        sleeps_instead,
        also_sets_a_timer,
        also_stores_much,
        leaves_it_to_a_timer,
        forgets_a_quorum,
        returns_before_it_awaits,
    ],
)
def test_a_method_that_uses_none_of_its_calls_gets_a_warning(method):
    [warning] = warnings_of(method)

    assert f"{method.__name__} never awaits (line " in warning


async def keeps_its_calls(self):
    self.rounds = {1: [self.ask(peer, Get()) for peer in self.contacts]}


async def returns_its_calls(self, is_inner=False):
    if is_inner:
        return [self.get(Id(1))]
    return await self.gather(await self.returns_its_calls(True))


async def fills_its_argument(self, calls=None):
    if calls is not None:
        return calls.append(self.get(Id(1)))
    calls = []
    await self.fills_its_argument(calls)
    return await self.gather(calls)


async def cancels_its_call(self):
    call = self.get(Id(1))
    call.cancel()


async def polls_its_calls(self):
    calls = [self.ask(peer, Get()) for peer in self.contacts]
    await self.sleep(1)
    return all(call.done for call in calls)


async def keeps_it_in_a_closure(self):
    call = self.get(Id(1))
    self.is_ready = lambda: call.done


CALLS = {}


async def keeps_it_in_a_global(self):
    CALLS["latest"] = self.get(Id(1))


async def leaves_it_to_another_task(self):
    call = self.get(Id(1))

    async def collect():
        await self.sleep(1)
        await call

    self.spawn(collect())


async def stores_much_and_has_a_spare_call(self):
    self.values = list(range(50_000))
    calls = [self.get(Id(1)), self.wait_for(self.sleep(5), 1)]
    await calls[0]


async def calls_receive(self):
    self.receive(self.contacts[0], Get())


@pytest.mark.parametrize(
    "method",
    [
        keeps_its_calls,
        returns_its_calls,
        fills_its_argument,
        cancels_its_call,
        polls_its_calls,
        keeps_it_in_a_closure,
        keeps_it_in_a_global,
        leaves_it_to_another_task,
        stores_much_and_has_a_spare_call,
        calls_receive,
    ],
)
def test_correct_code_gets_no_warning(method):
    assert warnings_of(method) == []


@pytest.mark.parametrize("is_forwarded", [False, True])
def test_the_reply_to_a_sent_request_is_reported(is_forwarded):
    def run(self):
        via = self.contacts[1] if is_forwarded else None
        self.ctx.send(self.contacts[0], Get(via=via))

    assert warnings_of(run) == ["its reply to a Get that came from ctx.send"]


class Election(Base):
    """Its handler wakes the waiting method first, and counts the vote afterwards."""

    votes = 0

    async def collect(self, waits_with, is_indirect):
        self.votes = 0
        self.is_indirect = is_indirect
        for peer in self.contacts:
            self.ctx.send(peer, Get())
        seen = []
        while self.votes < len(self.contacts):
            self.voted = Operation("voted")
            if waits_with:
                await getattr(self, waits_with)([self.voted])
            await self.voted
            seen.append(self.votes)
        return seen

    async def _wake(self):
        self.voted.finish(None)

    def receive(self, sender, message):
        if isinstance(message, Get):
            self.ctx.send(sender, Note())
            return
        if self.is_indirect:
            self._wake()
        else:
            self.voted.finish(None)
        self.votes += 1


@pytest.mark.parametrize(
    "carrier",
    ["virtual", pytest.param("real", marks=[pytest.mark.sockets, pytest.mark.slow])],
)
def test_a_method_continues_between_its_handler_and_the_next_message(carrier):
    with Cluster(Election, 4, carrier=carrier, progress="none") as cluster:
        cluster.wait_ready()
        for waits_with in ("", "first", "gather"):
            assert cluster[0].collect(waits_with, False) == [1, 2, 3]
            assert cluster[0].collect(waits_with, True) == [1, 2, 3]


class Echo(Base):
    async def listen(self):
        while True:
            self.heard = Operation("heard")
            await self.heard
            self.ctx.send(self.sender, Note())

    def receive(self, sender, message):
        self.heard.finish(None)
        self.sender = sender


LAB_ECHO = examined(Echo, ProtocolSpec(Echo.codec, Settings, ("listen",), (), (Note,)))


@pytest.mark.parametrize("kind", [Echo, LAB_ECHO])
def test_mock_neighbors_see_what_a_woken_method_sends(kind):
    node = OneNode(kind, Settings())
    node.ask("listen")

    for peer in node.neighbors:
        assert [said.to for said in node.hear(peer, Note())] == [peer]


def test_a_sandboxed_method_continues_before_the_next_message():
    ctx = ChildContext(Contact(0, OWN_ADDRESS), Random(1), lambda: 0.0, Echo.codec)
    node = LAB_ECHO(ctx, Settings())
    node.listen()
    peers = [("127.0.0.1", 1), ("127.0.0.1", 2)]

    for peer in peers:
        node.receive(peer, Note())

    assert [effect.to for effect in ctx.effects if hasattr(effect, "to")] == peers


def test_a_method_continues_before_the_public_call_that_wakes_it_returns():
    class Gate(Base):
        async def wait(self):
            self.opened = Operation("opened")
            await self.opened
            self.seen = self.reason

        def open(self):
            self.opened.finish(None)
            self.reason = "asked"

    with started(Gate) as cluster:
        cluster.begin(0, "wait")
        cluster[0].open()

        assert cluster[0].inspect()["seen"] == "asked"


@pytest.mark.parametrize("collection", [list, set])
def test_first_takes_the_call_that_ended_first(collection):
    async def run(self):
        delays = {self.sleep(delay): delay for delay in (3, 1, 5, 4, 2)}
        await self.sleep(6)
        return [delays.pop(await self.first(collection(delays))) for _ in range(5)]

    assert result_of(run) == ([1, 2, 3, 4, 5], 6)


def test_gather_lists_the_results_of_a_set_in_the_order_of_their_ends():
    async def run(self):
        return await self.gather({self.get(Id(key)) for key in range(8)})

    assert result_of(run)[0] == list(range(8))


def test_a_search_tells_states_apart_by_the_order_of_their_ends():
    def digest(*order):
        operations = [Operation("vote") for _ in order]
        for index in order:
            operations[index].finish(None)
        return Fingerprinter().digest(operations)

    assert digest(0, 1) == digest(0, 1) != digest(1, 0)


class Peers(Reply, frozen=True):
    best: Contact | None
    others: tuple[Contact, ...]
    key: Id = BIG_KEY


@pytest.mark.parametrize("node_id", [5, Id(5), BIG_KEY, int(BIG_KEY), 2**255])
def test_a_message_carries_contacts(node_id):
    codec = MsgpackCodec(Peers, Note)
    contact = Contact(node_id, ("127.0.0.1", 1))

    data = codec.encode(Peers(contact, [contact]))

    assert codec.decode(data) == Peers(contact, (contact,))
    with pytest.raises(RemoteProtocolError):
        codec.decode(data.replace(b"address", b"unknown"))
