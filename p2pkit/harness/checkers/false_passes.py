"""Runs in which the properties hold for the wrong reason, and so show nothing."""

import dis
import inspect
import re
from collections.abc import Iterable, Iterator
from functools import lru_cache
from typing import Any

from p2pkit.core import Record
from p2pkit.core.trace import kept
from p2pkit.observe.verdict import Verdict

NETWORK_ERROR = re.compile(r"Connect|Timeout|BrokenPipe|EOF|IncompleteRead|gaierror")
"""Matches the classes of error with which a fault may end a task of a right program."""

TaskErrors = dict[str, list[Record]]
"""The `BackgroundError` records of a run, by the error's class and line."""


@lru_cache(maxsize=16)
def _has_own_state(protocol: Any) -> bool:
    members = (member for base in protocol.__mro__ for member in vars(base).values())
    methods = filter(inspect.isfunction, members)
    steps = (step for method in methods for step in dis.get_instructions(method))
    assigned = (step.argval for step in steps if step.opname == "STORE_ATTR")
    return hasattr(protocol, "state") or "state" in assigned


class StateReads:
    """Watches `Node.state`, which a property may mistake for the protocol's state."""

    def __init__(self, protocol: Any) -> None:
        self.protocol = protocol
        self.is_read = False
        self.is_compared = False  # with a value that it can have
        self.is_miscompared = False

    @property
    def is_mistaken(self) -> bool:
        """Whether a property read it, and did not treat it as what it is."""
        return self.is_miscompared or (self.is_read and not self.is_compared)

    @property
    def advice(self) -> str:
        """What to do about a mistaken read."""
        return (
            "a property read node.state, which is 'alive', 'paused' or 'dead': "
            f"for {self.protocol.__name__}.state, use node.inspect()['state']"
        )

    def __call__(self, state: str) -> str:
        """Return the state, watched if the protocol has a `state` of its own."""
        if not _has_own_state(self.protocol):
            return state
        self.is_read = True
        watched = _WatchedState(state)
        watched.reads = self
        return watched


class _WatchedState(str):
    """A node's state that notices a comparison with a value that it never has."""

    reads: StateReads
    __hash__ = str.__hash__

    def __eq__(self, other: object) -> bool:
        is_possible = str(other) in ("alive", "paused", "dead", "None")
        self.reads.is_miscompared |= not is_possible
        self.reads.is_compared |= is_possible and not isinstance(other, _WatchedState)
        return super().__eq__(other)

    def __ne__(self, other: object) -> bool:
        return not self == other


def task_errors(trace: Iterable[Record]) -> TaskErrors:
    """Return the expected errors that ended tasks of an asyncio program."""
    errors: TaskErrors = {}
    for record in kept(trace):
        event: Any = record.event
        if type(event).__name__ == "BackgroundError":
            name = f"{event.error.partition(':')[0]} {event.where}".strip()
            errors.setdefault(name, []).append(record)
    return errors


def dead_tasks(
    protocol: type[Any], errors: TaskErrors, nodes: int, calm_until_s: float
) -> Iterator[Verdict]:
    """Yield an inconclusive verdict for each error of a task that nothing explains.

    Network errors count only if they came before any fault and at most once per node,
    as a task per connection or per message may die of them often.
    """
    for name, records in errors.items():
        kind = name.partition(" ")[0]
        expected = (error.__name__ for error in protocol.expected_errors)
        is_excused = kind != "OSError" and kind in expected
        if NETWORK_ERROR.search(kind):
            is_excused |= len(records) > nodes
            is_excused |= records[-1].at_s >= calm_until_s
        if not is_excused:
            detail = (
                f"A task of {records[0].node} died of {name}. If that is harmless, "
                "name the error's own class in the adapter's expected_errors."
            )
            yield Verdict("background tasks keep running", 0, 0, detail)
