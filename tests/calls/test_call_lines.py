"""The lines on what a call leaves uncounted, on a silent call, and on a rumor."""

import pytest

from p2pkit import Cluster, measure_cost, protocols, textbook, watch
from p2pkit.calls.summary_text import duration_text
from p2pkit.core import (
    Heard,
    Message,
    MsgpackCodec,
    P2PError,
    Protocol,
    as_maintenance,
    as_queue_worker,
    current_cause,
    working_for,
)
from p2pkit.core.description import Description
from p2pkit.scenes.director import director
from tests.calls.summaries import final_report, watched
from tests.view.command_runner import CommandRunner


class Write(Message, frozen=True):
    pass


class Writer(Protocol):
    codec = MsgpackCodec(Write)

    def write(self):
        self.ctx.send(self.contacts[0], Write())

    def count(self):
        return 7

    def refuse(self):
        raise P2PError("not today")

    def tick(self):
        self.ctx.after(1, self.tick)

    def renew(self):
        self.write()
        as_maintenance(self.ctx.after(1, self.renew))

    def renew_in_background(self):
        self.write()
        as_maintenance(self.spawn(self._keep_renewing()))

    async def _keep_renewing(self):
        while True:
            await self._pause_and_write()

    async def _pause_and_write(self):
        await self.sleep(1)
        self.write()

    def once(self):
        self.ctx.after(0.5, self.write)

    async def slow_write(self):
        self.write()
        await self.sleep(1)

    def receive(self, sender, message):
        pass


def test_only_a_timer_at_the_caller_or_at_a_reached_node_is_named():
    named = []
    for index in range(3):
        with watched(Writer, 3) as cluster:
            cluster.run.call(index, "tick", (), {})
            cluster[0].write()
            summary = final_report(cluster).summary
        named.append("Not counted: messages of the timer tick" in summary.sentence)
        assert not summary.is_lower_bound

    assert named == [True, True, False]


def test_a_timer_that_has_fired_before_the_end_is_named():
    with watched(Writer, 2) as cluster:
        cluster.run.call(0, "once", (), {})
        cluster[0].slow_write()

        assert "timer write (1 other message" in final_report(cluster).summary.sentence


@pytest.mark.parametrize("wait_s", [0, 5, 90])
@pytest.mark.parametrize("method", ["renew", "renew_in_background"])
def test_a_call_does_not_count_the_maintenance_that_it_starts(method, wait_s):
    with watched(Writer, 2) as cluster:
        getattr(cluster[0], method)()
        cluster.advance(wait_s)
        summary = final_report(cluster).summary

    assert (len(summary.messages), summary.notes) == (1, [])


@pytest.mark.parametrize(
    ("wait_s", "is_replaced", "reason"),
    [
        (10, False, "when the cluster closed"),
        (90, False, "at the time limit"),
        (10, True, "when the next call began"),
    ],
)
def test_a_call_that_is_read_after_the_close_says_what_cut_it_short(
    wait_s, is_replaced, reason
):
    class Endless(Writer):
        def repeat(self):
            self.write()
            self.ctx.after(1, self.repeat)

    with watched(Endless, 2) as cluster:
        cluster[0].repeat()
        follower = director(cluster).follower
        cluster.advance(wait_s)
        if is_replaced:
            cluster[1].write()

    assert (
        f"Incomplete: it was still active {reason}." in follower.report().summary.notes
    )


def test_maintenance_that_sends_the_same_class_leaves_a_count_complete():
    class Beating(Writer):
        def beat(self):
            self.write()
            as_maintenance(self.ctx.after(0.1, self.beat))

    with watched(Beating, 2) as cluster:
        cluster.run.call(1, "beat", (), {})
        cluster[0].slow_write()
        summary = final_report(cluster).summary

    assert (len(summary.messages), summary.notes, summary.is_lower_bound) == (
        1,
        [],
        False,
    )


def test_rejects_a_function_in_place_of_its_timer():
    with pytest.raises(TypeError, match=r"ctx\.after"):
        as_maintenance(print)


def test_causes_that_are_no_numbers_get_a_note():
    class Mistaken(Writer):
        def share(self):
            as_queue_worker(self.ctx.after(1, self.write), lambda: ["item"])
            self.write()

    with watched(Mistaken, 2) as cluster:
        cluster[0].share()
        [note] = final_report(cluster).summary.notes

    assert "causes() raised TypeError: each must be a number" in note


def test_a_subclass_inherits_what_is_maintenance_but_its_own_timer_is_named():
    class Cached(protocols.Kademlia):
        description = Description()
        tick = Writer.tick

    notes = []
    with watched(Cached, 4) as cluster:
        for _ in range(2):
            cluster[0].lookup(1)
            notes.append(final_report(cluster).summary.uncounted)
            cluster.run.call(1, "tick", (), {})

    assert notes[0] == ""
    assert "messages of the timer tick." in notes[1]


class Flusher(Writer):
    def __init__(self, ctx, config):
        super().__init__(ctx, config)
        self._queue = []
        as_queue_worker(self.spawn(self._flush()), lambda: self._queue)

    def enqueue(self, count):
        self._queue += [current_cause(self.ctx)] * count

    async def _flush(self):
        while True:
            await self.sleep(0.05)
            if self._queue:
                with working_for(self.ctx, self._queue.pop(0)):
                    self.write()


@pytest.mark.sockets
@pytest.mark.slow
def test_a_cost_waits_for_its_own_part_of_a_background_methods_queue():
    with Cluster(Flusher, 2, 1, progress="none").wait_ready() as cluster:
        cluster[0].enqueue(5)
        with measure_cost(cluster, source="tap") as cost:
            cluster[0].enqueue(3)

    assert (len(cost.packets), cost.notes, cost.is_lower_bound) == (3, [], False)


@pytest.mark.parametrize(
    "backend",
    [{"carrier": "virtual"}, pytest.param({"processes": 1}, marks=pytest.mark.sockets)],
)
def test_a_silent_call_gets_a_line_and_leaves_the_route(backend):
    with Cluster(Writer, 2, progress="none", **backend).wait_ready() as cluster:
        view = watch(cluster, where="still")
        cluster[1].count()
        assert "count sent no message; it returned 7." in view.still().svg()
        cluster[0].write()
        final_report(cluster)
        assert "count" not in repr(view.still())
        with pytest.raises(P2PError):
            cluster[1].refuse()
        still = view.still()

    assert repr(still).startswith("<Still: n00's write reached 1 of 1 other")
    assert "n01's refuse sent no message; it failed (not today)." in repr(still)
    assert "step-1" in still.html()


def test_a_live_view_tells_of_a_silent_call_and_of_the_timer_at_its_node():
    with Cluster(Writer, 2, carrier="virtual").wait_ready() as cluster:
        session = CommandRunner(cluster).session
        cluster[0].once()
        session.catch_up()
        assert "n00's once sent no message so far" in session.silent_line()
        cluster[0].count()
        session.catch_up()

        assert "7. Not counted: messages of the timer write" in session.silent_line()
        assert director(cluster).latest_report() is None
        session.close()


@pytest.mark.parametrize("kind", [textbook.Rumor, protocols.Rumor])
def test_a_rumor_is_told_by_its_text_and_its_time_to_spread(kind):
    with watched(kind, 12) as cluster:
        cluster[3].publish(b"news")
        sentence = final_report(cluster).summary.sentence

    first, *_, last = cluster.trace.of(Heard)
    took = duration_text(last.at_s - first.at_s)
    assert sentence.endswith(f"; “news” took {took} to spread.")


class Relay(Writer):
    """Passes all writes on together, shortly after the first of them."""

    waiting = 0

    async def write_to(self, address, delay_s):
        await self.sleep(delay_s)
        self.ctx.send(address, Write())
        await self.sleep(1)

    def receive(self, sender, message):
        self.waiting += 1
        if self.waiting == 1 and self.ctx.me.address == self.relay:
            self.arm()

    def choose(self, address):
        self.relay = address

    def arm(self):
        self.ctx.after(0.2, self.flush)

    def flush(self):
        for _ in range(self.waiting):
            self.write()

    def write_later(self, address):
        as_maintenance(self.ctx.after(0.4, lambda: self.ctx.send(address, Write())))


class AsyncRelay(Relay):
    def arm(self):
        self.spawn(self._linger())

    async def _linger(self):
        await self.sleep(0.2)
        self.flush()


@pytest.mark.parametrize(
    ("kind", "title"),
    [(Relay, "the timer flush"), (AsyncRelay, "the background method _linger")],
)
def test_work_that_begins_and_ends_during_a_call_is_named(kind, title):
    with watched(kind, 3) as cluster:
        relay = cluster[1].address
        for index in range(3):
            cluster.run.call(index, "choose", (relay,), {})
        cluster.run.call(2, "write_later", (relay,), {})
        cluster[0].write_to(relay, 0.5)
        summary = final_report(cluster).summary

    assert f"messages of {title} (3 other messages" in summary.uncounted
