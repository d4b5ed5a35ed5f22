"""Storm detection: stop a simulation whose events multiply or never let time pass."""

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from p2pkit.sim.simulation import Simulation

_LIMIT: ContextVar[int | None] = ContextVar("max_events_hz", default=None)


class Storm(Exception):  # no P2PError: code that tolerates a timeout must not catch it
    """A simulation exceeded its event limit; the message names the cause."""


@contextmanager
def event_limit(max_events_hz: int) -> Iterator[None]:
    """Limit the events per virtual second of simulations created inside the block."""
    with _LIMIT.set(max_events_hz):
        yield


class StormGuard:
    """Counts the events of one simulation, if an `event_limit` applies to it."""

    def __init__(self) -> None:
        self._limit = _LIMIT.get()
        self._since_s = 0.0
        self._events = 0

    def count(self, simulation: Simulation, events: int) -> None:
        """Raise `Storm` if too many events ran within a second, or are waiting."""
        if self._limit is None:
            return
        now_s = simulation.now()
        if now_s - self._since_s >= 1.0:
            self._since_s = now_s
            self._events = 0
        self._events += events
        if self._events > self._limit:
            excess = f"more than {self._limit:,} events within one virtual second"
        elif simulation.scheduler.in_flight > self._limit:
            excess = f"more than {self._limit:,} messages and timers pending"
        else:
            return
        reason = (
            f"At {now_s:.3f} s: {excess}. {_describe_cause(simulation, self._limit)}"
        )
        raise Storm(reason)


def _describe_cause(simulation: Simulation, limit: int) -> str:
    sent = Counter[str]()
    for node in simulation.nodes.values():
        sent.update(
            {kind: tally.messages for kind, tally in node.counters.sent.items()}
        )
    causes = [
        f"Nodes sent {messages:,} {kind} messages: check that forwarding stops."
        for kind, messages in sent.most_common(1)
        if messages > limit // 10
    ]
    if call := simulation.scheduler.next_timer():
        call = getattr(call, "func", call)  # of a partial
        name = getattr(call, "__qualname__", repr(call))
        causes.append(f"The next timer calls {name}: check that its delay is above 0.")
    return " ".join(causes)
