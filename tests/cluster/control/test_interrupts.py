"""Ctrl-C and Jupyter's Interrupt end a wait, and leave the cluster as it was."""

import _thread
import signal
import sys
import threading
import time
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from itertools import count

import pytest

from p2pkit import Cluster, textbook
from p2pkit.core import Message, MsgpackCodec, Protocol
from p2pkit.core.errors import ClusterError, CrashWarning
from p2pkit.protocols import describe
from p2pkit.protocols.registry import BUILT_IN, PROTOCOLS
from p2pkit.scenes.start import start_scene
from p2pkit.sim import Simulation, interrupts
from p2pkit.view.sessions.controller import Clock

KIT = {name: PROTOCOLS[name] for name in BUILT_IN} | {
    f"textbook {name}": getattr(textbook, name) for name in textbook.__all__
}


def press_stop():
    signal.raise_signal(signal.SIGINT)


@contextmanager
def interrupted_at(call):
    """Expect the interrupt that is sent at this function call, counted from now."""
    calls = count()

    def profile(frame, event, argument):
        if event == "call" and next(calls) == call:
            sys.setprofile(None)
            press_stop()

    try:
        with pytest.raises(KeyboardInterrupt):  # noqa: PT012
            sys.setprofile(profile)
            yield
    finally:
        sys.setprofile(None)


@contextmanager
def handled_by(handler):
    before = signal.signal(signal.SIGINT, handler)
    try:
        yield
    finally:
        signal.signal(signal.SIGINT, before)


def small_scene(kind):
    scene = describe(describe(kind).scene.protocol or kind).scene
    return start_scene(kind, max(scene.min_nodes, 8), carrier="virtual")


def digests(cluster):
    return cluster.run.carrier.state(), cluster.trace.digest(), len(cluster.alive)


@pytest.mark.slow
@pytest.mark.parametrize("name", KIT)
def test_a_run_interrupted_ten_times_has_the_digest_of_an_uninterrupted_one(name):
    with small_scene(KIT[name]) as whole, small_scene(KIT[name]) as cluster:
        end_s = float(int(whole.now()) + 16)
        whole.advance(end_s - whole.now())
        for number in range(10):
            with interrupted_at(40 + 13 * number):
                cluster.advance(end_s - cluster.now())
        assert cluster.now() < end_s
        cluster.advance(end_s - cluster.now())

        assert digests(cluster) == digests(whole)


class Poke(Message, frozen=True):
    presses: int


class Presser(Protocol):
    """Presses the stop button from inside its own code."""

    codec = MsgpackCodec(Poke)
    finished = ticks = 0

    def __init__(self, ctx, config):
        super().__init__(ctx, config)
        ctx.after(1, self._tick)

    def _tick(self):
        self.ticks += 1
        self.ctx.after(1, self._tick)

    def receive(self, sender, message):
        self.in_call(message.presses)

    def in_call(self, presses):
        for _ in range(presses):
            press_stop()
        self.finished += 1

    def in_timer(self, presses):
        self.ctx.after(0.5, lambda: self.in_call(presses))

    def in_handler(self, presses):
        self.ctx.send(self.ctx.me.address, Poke(presses))

    async def in_task(self, presses):
        await self.sleep(0.5)
        self.in_call(presses)
        await self.sleep(5)

    def progress(self):
        return self.finished, self.ticks


PLACES = "in_call", "in_timer", "in_handler", "in_task"


@pytest.fixture
def cluster():
    with Cluster(Presser, 3, carrier="virtual") as cluster:
        yield cluster


def press_in(cluster, place, presses):
    cluster.call(1, place, (presses,))
    cluster.advance(10)


@pytest.mark.parametrize("place", PLACES)
def test_an_interrupt_takes_effect_right_after_the_nodes_code(cluster, place):
    with pytest.raises(KeyboardInterrupt):
        press_in(cluster, place, 1)

    assert cluster[1].progress() == (1, 0)
    assert len(cluster.alive) == 3
    assert signal.getsignal(signal.SIGINT) is signal.default_int_handler


@pytest.mark.parametrize("place", PLACES)
def test_a_second_interrupt_crashes_the_node_that_it_hits_and_names_it(cluster, place):
    with pytest.raises(KeyboardInterrupt) as raised:
        press_in(cluster, place, 2)

    (note,) = raised.value.__notes__
    assert "stopped n01 in press_stop at line" in note
    with pytest.warns(CrashWarning, match="n01 crashed: .* interrupted twice"):
        cluster.advance(3)
    assert [one.progress() for one in cluster.alive] == [(0, 3), (0, 3)]
    cluster.restart(1)
    assert len(cluster.alive) == 3


@pytest.mark.parametrize(
    ("place", "presses"), [("in_task", 1), *((place, 2) for place in PLACES)]
)
@pytest.mark.filterwarnings("ignore::p2pkit.core.errors.CrashWarning")
def test_a_rewind_does_not_run_again_what_an_interrupt_ended(cluster, place, presses):
    cluster.advance(2)
    with pytest.raises(KeyboardInterrupt):
        press_in(cluster, place, presses)
    cluster.advance(10)

    with pytest.raises(ClusterError, match=r"at 2\.\d+ s an interrupt ended a call"):
        cluster.rewind(11)
    cluster.rewind(1.5)

    assert [one.progress() for one in cluster] == [(0, 1)] * 3


def test_a_rewind_passes_an_interrupted_advance(cluster):
    with interrupted_at(60):
        cluster.advance(1e6)
    end_s = int(cluster.now()) + 5
    cluster.advance(10)

    cluster.rewind(end_s + 0.5)

    assert cluster[0].progress() == (0, end_s)


@pytest.mark.parametrize(
    "wait",
    [
        lambda cluster: cluster.wait_until(lambda _: False),
        lambda cluster: cluster.step(5),
        lambda cluster: cluster[0].in_task(0),
        lambda cluster: cluster.call_many([(0, "in_task", (0,))]),
        lambda cluster: cluster.run.carrier.simulation.advance(10),
        lambda cluster: cluster.run.carrier.simulation.run_until(lambda: False, 10),
    ],
)
def test_every_wait_in_virtual_time_ends_between_events(cluster, wait):
    cluster[1].in_timer(1)

    with pytest.raises(KeyboardInterrupt):
        wait(cluster)

    assert cluster[1].progress() == (1, 0)


def test_an_interrupt_while_an_advance_begins_frees_the_cluster(cluster):
    for call in range(2, 40):
        with interrupted_at(call):
            cluster.advance(5)

        assert not cluster.run.carrier.lock.is_owned
        assert signal.getsignal(signal.SIGINT) is signal.default_int_handler
    cluster.advance(0)
    assert {one.progress() for one in cluster} == {(0, int(cluster.now()))}


def test_a_kill_is_interrupted_before_or_after_but_never_halfway(cluster):
    nodes = cluster.run.carrier.simulation.nodes
    for call in range(2, 50):
        with interrupted_at(call):
            cluster.kill(1)

        assert cluster[1].state == nodes["n01"].state
        if cluster[1].state == "dead":
            cluster.restart(1)


def test_the_users_handler_runs_between_events_and_may_let_the_run_go_on(cluster):
    seen = []

    def handler(number, frame):
        seen.append(cluster[1].progress())

    with handled_by(handler):
        press_in(cluster, "in_timer", 1)
        assert signal.getsignal(signal.SIGINT) is handler

    assert seen == [(1, 0)]
    assert cluster[1].progress() == (1, 10)


def test_a_handler_may_replace_itself(cluster):
    with handled_by(lambda *_: signal.signal(signal.SIGINT, signal.SIG_IGN)):
        press_in(cluster, "in_timer", 1)
        press_in(cluster, "in_timer", 2)

        assert signal.getsignal(signal.SIGINT) is signal.SIG_IGN
    assert cluster[1].progress() == (2, 20)


def test_a_simulation_inside_an_event_does_not_let_the_interrupt_in():
    outer = Simulation(seed=1)
    inner = Simulation(seed=2)
    inner.scheduler.call_at(1, press_stop)
    outer.scheduler.call_at(1, lambda: inner.advance(5))

    with pytest.raises(KeyboardInterrupt):
        outer.advance(10)

    assert (outer.now(), inner.now()) == (1, 5)


def test_an_interrupt_does_not_disturb_a_thread_that_advances_time(cluster):
    with ThreadPoolExecutor(1) as thread:
        running = []

        def start_thread_and_press():
            running.append(thread.submit(cluster.advance, 3))
            press_stop()

        cluster.run.carrier.call_at(0.5, start_thread_and_press)
        with pytest.raises(KeyboardInterrupt):
            cluster.advance(10)
        running[0].result()

    assert cluster.now() == 3.5
    assert cluster[1].progress() == (0, 3)


class Spinner(Presser):
    """Loops where `Presser` would press, until a test releases it."""

    has_begun = threading.Event()
    is_released = threading.Event()

    def in_call(self, presses):
        self.has_begun.set()
        while not self.is_released.is_set():
            pass
        self.finished += 1


@pytest.fixture
def spinning():
    Spinner.has_begun.clear()
    Spinner.is_released.clear()
    with Cluster(Spinner, 3, carrier="virtual") as cluster:
        yield cluster
        Spinner.is_released.set()


def press_while_waiting(cluster, presses):
    """Call the cluster while another thread is in a `Spinner`, and press stop."""

    def profile(frame, event, argument):
        is_waiting = frame.f_code is interrupts.deferred_with.__wrapped__.__code__
        if is_waiting and event == "c_call" and argument.__name__ == "acquire":
            sys.setprofile(None)
            for _ in range(presses):
                press_stop()
            Spinner.is_released.set()

    assert Spinner.has_begun.wait(30)
    sys.setprofile(profile)
    try:
        cluster.advance(0)
    finally:
        sys.setprofile(None)


@pytest.mark.parametrize("place", ["in_timer", "in_handler", "in_task"])
def test_a_second_interrupt_ends_a_loop_that_the_play_button_reached(spinning, place):
    spinning.begin(1, place, 0)
    clock = Clock(spinning, speed=20)
    clock.run()
    ticking = threading.Thread(target=clock.pump, daemon=True)
    ticking.start()

    with pytest.raises(KeyboardInterrupt, match="a node in another thread"):
        press_while_waiting(spinning, 2)
    ticking.join(30)

    assert "The second interrupt stopped n01 in in_call at line" in clock.error
    with pytest.warns(CrashWarning, match="n01 crashed: .* interrupted twice"):
        spinning.advance(3)
    assert [one.name for one in spinning.alive] == ["n00", "n02"]
    with pytest.raises(ClusterError, match="an interrupt ended a call"):
        spinning.rewind(2)


def test_a_second_interrupt_ends_a_loop_in_another_threads_call(spinning):
    with ThreadPoolExecutor(1) as thread:
        call = thread.submit(spinning.call, 1, "in_call", (0,))
        with pytest.raises(KeyboardInterrupt):
            press_while_waiting(spinning, 2)

        with pytest.raises(ClusterError, match="stopped n01 in in_call"):
            call.result(30)
    with pytest.warns(CrashWarning, match="n01 crashed"):
        spinning.advance(1)


def test_one_interrupt_ends_the_wait_for_another_thread_and_harms_no_node(spinning):
    spinning[1].in_timer(0)
    has_stopped_waiting = threading.Event()

    def advance_and_keep_the_lock():
        with spinning.journal.lock:
            spinning.advance(3)
            return has_stopped_waiting.wait(30)

    with ThreadPoolExecutor(1) as thread:
        other = thread.submit(advance_and_keep_the_lock)
        with pytest.raises(KeyboardInterrupt):
            press_while_waiting(spinning, 1)
        has_stopped_waiting.set()

        assert other.result()
    assert spinning[1].progress() == (1, 3)


@pytest.mark.slow
@pytest.mark.sockets
def test_waits_on_sockets_end_at_an_interrupt_that_wakes_no_thread():
    with Cluster(Presser, 1, processes=1) as cluster, cluster.frames() as feed:
        cluster.pause(0)
        while feed.take(0.3):
            pass
        waits = [
            lambda: feed.take(20),
            lambda: cluster.advance(20),
            lambda: cluster.run.carrier.wait([Future()], 20),
        ]
        for wait in waits:
            deadline_s = time.monotonic() + 20
            # As ipykernel interrupts a cell on Windows.
            with pytest.raises(KeyboardInterrupt):  # noqa: PT012
                threading.Timer(0.1, _thread.interrupt_main).start()
                wait()

            assert time.monotonic() < deadline_s
