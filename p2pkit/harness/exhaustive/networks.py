"""Network models: which messages may arrive next.

None has a step that loses a message: a lost message is one that is never delivered.
"""

from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

from p2pkit.harness.exhaustive.node import Message

InFlight = tuple[Any, ...]
"""The state of a network."""


class Delivery(NamedTuple):
    """A possible step of a network, and its state afterward."""

    kind: str  # "receive", "receive late" or "hold"
    message: Message
    after: InFlight


class AnyOrder:
    """Delivers any message at any time, at most once; its state is a sorted tuple."""

    empty: InFlight = ()

    def send(self, state: InFlight, sent: Sequence[Message]) -> InFlight:
        """Return the state after some messages are sent."""
        return tuple(sorted((*state, *sent)))

    def deliveries(self, state: InFlight) -> Iterator[Delivery]:
        """Yield the steps that the network can take."""
        for index, message in enumerate(state):
            if not index or message != state[index - 1]:
                yield Delivery("receive", message, state[:index] + state[index + 1 :])

    def is_urgent(self, state: InFlight) -> bool:
        """Return whether the next step must be one of the network."""
        return False

    def undelivered(self, state: InFlight) -> Sequence[Message]:
        """Return the messages that have not arrived yet."""
        return state


class Duplicating(AnyOrder):
    """Delivers any message that was ever sent, any number of times.

    Its state is those messages, and those of them that have not arrived yet. Keeping
    the latter multiplies the states, so that is done only if it `tracks_arrivals`.
    """

    empty: InFlight = frozenset(), frozenset()

    def __init__(self, *, tracks_arrivals: bool) -> None:
        self._tracks_arrivals = tracks_arrivals
        # Many states have the same messages, and share one set and its sorted list.
        self._sets: dict[frozenset[Message], frozenset[Message]] = {}
        self._deliveries: dict[InFlight, list[Delivery]] = {}

    def send(self, state: InFlight, sent: Sequence[Message]) -> InFlight:
        """Return the state after some messages are sent."""
        ever, waiting = state
        if self._tracks_arrivals:
            waiting = self._shared(waiting.union(sent))
        elif ever.issuperset(sent):
            return state
        return self._shared(ever.union(sent)), waiting

    def deliveries(self, state: InFlight) -> Iterator[Delivery]:
        """Yield the steps that the network can take."""
        if state not in self._deliveries:
            ever, waiting = state
            self._deliveries[state] = [
                Delivery("receive", message, (ever, self._shared(waiting - {message})))
                for message in sorted(ever)
            ]
        return iter(self._deliveries[state])

    def undelivered(self, state: InFlight) -> Sequence[Message]:
        """Return the messages that have not arrived yet."""
        return sorted(state[1])

    def _shared(self, messages: frozenset[Message]) -> frozenset[Message]:
        return self._sets.setdefault(messages, messages)


class Prompt(AnyOrder):
    """Delivers messages at once and in order, except a few that arrive at any time.

    Its state is the queue, the late messages, and how many more may be held back.
    """

    def __init__(self, late: int) -> None:
        self.empty = (), (), late

    def send(self, state: InFlight, sent: Sequence[Message]) -> InFlight:
        """Return the state after some messages are sent."""
        return (*state[0], *sent), *state[1:]

    def deliveries(self, state: InFlight) -> Iterator[Delivery]:
        """Yield the steps that the network can take."""
        queue, late, left = state
        if queue:
            yield Delivery("receive", queue[0], (queue[1:], late, left))
        if queue and left:
            held = super().send(late, queue[:1])
            yield Delivery("hold", queue[0], (queue[1:], held, left - 1))
        for _, message, others in super().deliveries(late):
            yield Delivery("receive late", message, (queue, others, left))

    def is_urgent(self, state: InFlight) -> bool:
        """Return whether the next step must be one of the network."""
        return bool(state[0])

    def undelivered(self, state: InFlight) -> Sequence[Message]:
        """Return the messages that have not arrived yet."""
        return *state[0], *state[1]
