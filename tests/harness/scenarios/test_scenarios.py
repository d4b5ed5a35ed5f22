"""Running scenarios: steps, faults, limits on runaway nodes, and determinism."""

import _thread
import threading
import time
from typing import Any

import pytest

from p2pkit.cluster import Cluster
from p2pkit.core import LabError, Settings
from p2pkit.faults import Constant, Link
from p2pkit.harness import (
    Act,
    Cut,
    Fate,
    LocalSubject,
    NodeAt,
    Scenario,
    StudentError,
    play,
    play_on_sockets,
    play_whole,
    same_again,
)
from tests.harness.echo import SPEC, Echo, EchoConfig, Ping, Pong
from tests.harness.quorum import Quorum


def protocol(kind: type[Any] = Echo) -> type[Any]:
    return LocalSubject({"Echo": kind}).protocol("Echo", SPEC)


def scenario(**changes: Any) -> Scenario:
    base = Scenario(
        nodes=4,
        seed=7,
        config=EchoConfig(),
        acts=(Act(0.0, 0, "poke", (5,)),),
        lasts_s=1.0,
    )
    return base.but(**changes)


def test_journal_records_every_message_and_the_run_its_events() -> None:
    run = play_whole(protocol(), scenario())

    assert run.journal.counts() == {"Ping": 3, "Pong": 3}
    assert run.ask(0, "count") == 3
    assert [node for _, node, _ in run.events(SPEC.events[0])] == ["n1", "n2", "n3"]
    assert run.last_events()[-1] == "T=0.020 n0 <- n3: Pong(number=5)"


@pytest.mark.slow
@pytest.mark.parametrize("run_it", [play, play_on_sockets])
def test_cluster_protocol_also_runs_in_a_scenario(run_it: Any) -> None:
    acts = (Act(0.1, 0, "write", (5,)), Act(0.3, 2, "read"), Act(0.3, 1, "write", (0,)))
    asked = Scenario(nodes=3, seed=7, config=Settings(), acts=acts, lasts_s=0.5)

    run = run_it(Quorum, asked)

    assert (run.results[0], run.results[1]) == (None, 5)
    assert "a value is 1 or more" in str(run.failure)


def test_lab_protocol_also_runs_in_a_cluster() -> None:
    with Cluster(protocol(), 4, seed=7, carrier="virtual", progress="none") as cluster:
        cluster.at(0.5, "cut", 3)
        cluster[0].poke(5)
        cluster.advance(1.0)
        cluster[0].poke(6)
        cluster.advance(1.0)

        assert cluster[0].count() == 3 + 2
        assert [one.verb for one in cluster.history] == ["poke", "poke", "count"]


def test_same_scenario_gives_the_same_journal() -> None:
    one, other = (play_whole(protocol(), scenario()) for _ in range(2))

    assert [str(entry) for entry in one.journal.entries] == [
        str(entry) for entry in other.journal.entries
    ]


def test_links_determine_the_neighbors() -> None:
    run = play_whole(protocol(), scenario(links=[(0, 1), (2, 3)]))

    assert run.journal.first_heard(Ping).keys() == {"n1"}


def test_partition_drops_crossing_messages_until_it_heals() -> None:
    cut = Cut(0.0, 0.5, ((0, 1), (2, 3)))
    acts = (Act(0.1, 0, "poke", (1,)), Act(0.6, 0, "poke", (2,)))

    run = play_whole(protocol(), scenario(cuts=(cut,), acts=acts))

    assert run.journal.count("heard", Ping) == 1 + 3
    assert run.journal.count("lost") == 2


def test_killed_node_ignores_calls_and_restarts_without_state() -> None:
    fates = (Fate(0.1, 0, "kill"), Fate(0.2, 0, "start"))
    acts = (Act(0.0, 0, "poke", (1,)), Act(0.15, 0, "poke", (2,)))

    run = play_whole(protocol(), scenario(fates=fates, acts=acts))

    assert run.journal.count("sent", Ping) == 3
    assert run.ask(0, "count") == 0


def test_argument_can_be_a_placeholder_for_an_address() -> None:
    class Aimed(Echo):
        def poke(self, peer: Any) -> None:
            self.ctx.send(tuple(peer), Ping(1))

    acts = (Act(0.0, 0, "poke", (NodeAt(2),)),)

    run = play_whole(protocol(Aimed), scenario(acts=acts))

    assert run.journal.first_heard(Ping).keys() == {"n2"}


class Storm(Echo):
    """Answers a Pong with a Ping, so the exchange never ends."""

    def receive(self, sender: Any, message: Any) -> None:
        answer = Pong(1) if isinstance(message, Ping) else Ping(1)
        self.ctx.send(sender, answer)


class Spinning(Echo):
    """Sets a zero-delay timer over and over."""

    def poke(self, number: int) -> None:
        self.ctx.after(0.0, lambda: self.poke(number))


def test_message_storm_is_aborted_and_reported() -> None:
    stormy = scenario(lasts_s=1e6, most_messages=5_000)

    assert play(protocol(Storm), stormy).was_cut_short
    with pytest.raises(LabError, match="cut short after 5,000 messages"):
        play_whole(protocol(Storm), stormy)


def test_zero_delay_timer_loop_is_aborted_and_reported() -> None:
    with pytest.raises(LabError, match="Is a delay 0"):
        play_whole(protocol(Spinning), scenario(most_messages=1_000))


def test_node_error_shows_the_students_source_lines() -> None:
    class Broken(Echo):
        def receive(self, sender: Any, message: Any) -> None:
            self.nothing += 1  # type: ignore[attr-defined]

    with pytest.raises(StudentError, match=r"Broken\.receive raised") as told:
        play_whole(protocol(Broken), scenario())

    assert "self.nothing += 1" in told.value.own_lines


def test_same_scenario_runs_on_sockets() -> None:
    lossless = scenario(link=Link(latency=Constant(0.001)), lasts_s=5.0)

    run = play_on_sockets(
        protocol(), lossless, lambda run: run.journal.count("heard", Pong) == 3
    )

    assert run.failure is None
    assert run.ask(0, "count") == 3
    assert set(run.journal.first_heard(Ping)) == {"n1", "n2", "n3"}


def test_an_interrupt_ends_a_scenario_on_sockets() -> None:
    presses = [_thread.interrupt_main]

    def press_once(_) -> bool:
        if presses:
            presses.pop()()
        return False

    with pytest.raises(KeyboardInterrupt):
        play_on_sockets(protocol(), scenario(lasts_s=3600.0), press_once)


def stall(seconds):
    threading.Event().wait(seconds)


def compute(seconds):
    until_s = time.process_time() + seconds
    while time.process_time() < until_s:
        pass


@pytest.mark.slow
@pytest.mark.parametrize(
    ("delay", "pongs"), [(threading.Event().wait, 1), (compute, 0)]
)
def test_time_on_sockets_counts_computing_but_not_stalls(delay, pongs):
    class Delayed(Echo):
        def receive(self, sender, message):
            if isinstance(message, Ping):
                delay(0.4)
            super().receive(sender, message)

    short = scenario(nodes=2, link=Link(latency=Constant(0.02)), lasts_s=0.3)

    run = play_on_sockets(protocol(Delayed), short)

    assert run.ask(0, "count") == pongs


def test_dependence_on_set_order_is_detected() -> None:
    class Unordered(Echo):
        def poke(self, number: int) -> None:
            for peer in set(self.view):
                self.ctx.send(peer, Ping(number))

    wide = scenario(nodes=12)

    assert same_again(protocol(), wide).holds
    found = same_again(protocol(Unordered), wide)
    assert not found.holds
    assert "differ first in" in found.measured


def test_use_of_the_random_module_is_detected() -> None:
    import random

    class Gambling(Echo):
        def poke(self, number: int) -> None:
            self.ctx.send(random.choice(self.view), Ping(number))

    found = same_again(protocol(Gambling), scenario(nodes=60))

    assert not found.holds


def test_determinism_check_fails_if_nothing_is_sent() -> None:
    class Mute(Echo):
        def poke(self, number: int) -> None:
            pass

    found = same_again(protocol(Mute), scenario(nodes=12))

    assert not found.holds
    assert found.measured == "there was nothing to compare"


def test_determinism_check_fails_if_the_second_run_sends_nothing() -> None:
    seen: dict[object, bool] = {}

    class MuteLater(Echo):
        def poke(self, number: int) -> None:
            if seen.setdefault(number, self.ctx.me.address[0].startswith("127.1.")):
                super().poke(number)
            seen[number] = False

    asked = scenario(nodes=12)
    first = play_whole(protocol(MuteLater), asked)

    assert not same_again(protocol(MuteLater), asked, first).holds


def test_later_faults_do_not_mask_a_nodes_original_error() -> None:
    class Fails(Echo):
        def receive(self, sender: Any, message: Any) -> None:
            raise ValueError(message)

    fates = (Fate(0.5, 1, "pause"), Fate(0.6, 1, "resume"), Fate(0.7, 1, "kill"))

    run = play(protocol(Fails), scenario(fates=fates))

    assert "ValueError" in str(run.failures["n1"])
