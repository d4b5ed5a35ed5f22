"""A mistake in a protocol's timers, a property or a plan is named for what it is."""

from functools import partial

import pytest

from p2pkit.core import LabError, Message, MsgpackCodec, Operation, Protocol
from p2pkit.harness import Nemesis, Register, Step, Trial, converges, last_write


class Ping(Message, frozen=True):
    pass


class Store(Protocol):
    codec = MsgpackCodec(Ping)

    def read(self):
        read = Operation("read")
        self.ctx.after(0.01, lambda: read.finish(0))
        return read

    def write(self, value):
        self.ctx.send(self.contacts[0], Ping())

    def receive(self, sender, message):
        pass


store = partial(Trial, Store, {"read": None})


async def coroutine():
    pass


def generator():
    yield


async def async_generator():
    yield


def with_timer(callback):
    class Ticking(Store):
        def tick(self):
            self.ctx.after(0.01, callback)

    return Trial(Ticking, {"tick": None}, [])


@pytest.mark.parametrize("callback", [coroutine, generator, async_generator])
def test_a_timer_whose_body_would_never_run_crashes_its_node(callback):
    for given in callback, partial(callback), lambda: callback():
        [wrong] = with_timer(given).play(0).wrong

        assert f"{callback.__name__} would never run" in wrong.detail


def test_a_timer_may_return_a_value():
    assert with_timer(lambda: (x for x in "ab")).play(0).holds


@pytest.mark.parametrize("wrap", [iter, reversed, lambda x: {"k": [(y for y in x)]}])
def test_converges_compares_iterators_by_their_items(wrap):
    assert store([converges(lambda node: wrap([node.read()]))]).play(0).holds

    [wrong] = store([converges(lambda node: wrap([node.name]))]).play(0).wrong

    assert "['n01']" in wrong.detail


@pytest.mark.parametrize(
    "idle",
    [
        Step(1.0, "restart", (1,)),
        Step(0.6, "pause", ("n00",), 0.1),
        Step(0.5, "kill", (0,), 0.1),
        Step(1.0, "cut", (0, 1, 2), 0.1),
        Step(1.0, "delay", (0, 1, 0.5)),
        Step(1.0, "repeat", ("n00", 1, 0.5)),
    ],
    ids=str,
)
def test_a_planned_fault_without_effect_is_inconclusive(idle):
    plan = [Step(0.1, "call", (0, "write", 0)), Step(0.101, "delay", (0, 1, 0.1))]
    plan += [Step(0.5, "kill", (0,)), Step(0.8, "restart", (0,)), idle]

    found = store([], plan=plan).seeds(2, processes=1)

    assert found.outcome == "inconclusive"
    assert found.reason.startswith(f"In every seed, '{idle}' had no effect.")


@pytest.mark.parametrize(
    "invariant",
    [last_write(Register(0)), lambda run: run.now() <= 4 or run[0].read() == 0],
)
def test_an_invariant_that_waits_is_a_usage_error(invariant):
    plan = [Step(0.1, "call", (0, "write", 0))]

    with pytest.raises(LabError, match="an invariant cannot wait"):
        store([lambda run: run[0].read() == 0], always=[invariant], plan=plan).play(0)


def test_a_late_step_keeps_the_name_of_its_node():
    trial = store([], plan=[Step(9e5, "kill", ("n01",))], chaos=Nemesis())

    assert "s: kill n01'" in trial.seeds(1).limits
