"""Each request of a searched node times out on its own."""

import pytest

from p2pkit.core import MsgpackCodec, Protocol, Reply, Request, RequestTimeout
from p2pkit.harness import Trial
from p2pkit.harness.exhaustive.bounds import Bounds
from p2pkit.harness.exhaustive.results import replay_steps


class Ping(Request, frozen=True):
    pass


class Pong(Reply, frozen=True):
    pass


class Prober(Protocol):
    """A reply after another probe's timeout raises `KeyError`."""

    codec = MsgpackCodec(Ping, Pong)

    def __init__(self, ctx, config):
        super().__init__(ctx, config)
        self.replies = {}
        self.timeouts = 0

    async def probe(self):
        self.replies.setdefault("peer", 0)
        try:
            await self.ask(self.contacts[0], Ping(), timeout_s=0.2)
        except RequestTimeout:
            self._on_timeout()
        else:
            self.replies["peer"] += 1

    def _on_timeout(self):
        self.replies.clear()

    def receive(self, sender, message):
        return Pong()


class CountsTimeouts(Prober):
    def _on_timeout(self):
        self.timeouts += 1
        assert self.timeouts < 2


def probing(protocol):
    return Trial(protocol, {"probe": None}, [], nodes=2)


def explore(protocol, **bounds):
    return probing(protocol).explore(calls=[(0, "probe")] * 2, within_s=1000, **bounds)


@pytest.mark.parametrize("bounds", [{}, {"until_s": 0.2, "tick_s": 0.2}])
def test_one_request_times_out_and_a_later_one_is_answered(bounds):
    *_, timeout, reply = explore(Prober, **bounds).counterexample.steps

    assert "request timeout, after 0.2 s, for its Ping to n01 in step 1" in timeout
    assert "the reply to its Ping to n01 in step 2; raises KeyError" in reply
    assert "killed" not in reply


def test_requests_that_expire_at_one_moment_count_as_one_timer():
    assert len(explore(CountsTimeouts, timers=1).counterexample.steps) == 3


def test_a_request_does_not_expire_with_an_earlier_one():
    class Hedged(Prober):
        async def probe(self):
            request = self.ask(self.contacts[0], Ping(), timeout_s=2)
            assert (await self.first([request, self.sleep(1)])).error is None

    assert explore(Hedged, timers=2)


def test_the_timer_of_an_error_that_has_been_read_is_not_counted():
    class Reads(Prober):
        async def probe(self):
            failed = self._fail()
            failed.exception()
            await self.sleep(60)
            raise KeyError

        async def _fail(self):
            raise ValueError

    assert "KeyError" in explore(Reads, timers=1).counterexample.verdict.detail


def test_a_stored_run_of_version_1_replays_with_one_timer_for_all_requests():
    call = "('call', 0, ('probe', ()), ())"
    run = Bounds(nodes=2), [call, call, "('timer', 0, (0,), ())"]

    assert not replay_steps(probing(CountsTimeouts), *run, 1)[0]
    assert replay_steps(probing(CountsTimeouts), *run, 2)[0]
