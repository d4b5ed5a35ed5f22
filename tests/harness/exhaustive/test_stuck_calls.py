"""A search names the calls that never end, and no others."""

import pytest

from p2pkit.core import Lock
from p2pkit.harness import Trial
from tests.harness.exhaustive import planted


class Locking(planted.AsyncRegister):
    def __init__(self, ctx, config):
        super().__init__(ctx, config)
        self.lock = Lock()

    async def update(self):
        async with self.lock:
            await self.ask(self.contacts[0], planted.Get())


class LeaksAfterTimeout(Locking):
    async def update(self):
        await self.lock.acquire()
        await self.ask(self.contacts[0], planted.Get())
        self.lock.release()


class LeaksAndTicks(LeaksAfterTimeout):
    def bootstrap(self, contacts):
        super().bootstrap(contacts)
        self._tick()

    def _tick(self):
        self.ctx.after(30, self._tick)


class WaitsForAnHour(Locking):
    async def update(self):
        await super().update()
        await self.sleep(3600)


def explore(protocol, timers=1):
    trial = Trial(protocol, {"update": None}, [], nodes=2)
    return trial.explore(calls=[(0, "update")] * 2, timers=timers, within_s=1000)


@pytest.mark.parametrize("protocol", [LeaksAfterTimeout, LeaksAndTicks])
def test_names_a_call_that_waits_for_a_leaked_lock(protocol):
    result = explore(protocol)

    assert result.outcome == "complete"
    [stuck] = result.stuck_calls
    assert stuck.startswith("n00.update()")
    assert "request timeout" in stuck
    assert stuck in repr(result)


@pytest.mark.parametrize("protocol", [Locking, WaitsForAnHour])
def test_does_not_name_a_call_that_ends_by_itself(protocol):
    result = explore(protocol)

    assert (result.outcome, result.stuck_calls) == ("complete", ())


def test_examines_listed_calls_of_a_trial_that_has_clients():
    def client(rng):
        yield "read"

    trial = Trial(LeaksAfterTimeout, client, [lambda x: len(x.history) < 9], nodes=2)

    assert trial.explore(calls=[(0, "update")] * 2, timers=1, within_s=1000).stuck_calls


def test_a_call_that_ends_only_beyond_the_bounds_has_not_succeeded():
    result = explore(WaitsForAnHour, timers=0)

    assert result.outcome == "inconclusive"
    assert "No call succeeded" in result.reason
    assert "a successful update()" in result.never_reached


def test_does_not_name_a_call_that_a_later_call_ends():
    result = planted.lock.explore(calls=4, duplicates=False, within_s=1000)

    assert (result.outcome, result.stuck_calls) == ("complete", ())
