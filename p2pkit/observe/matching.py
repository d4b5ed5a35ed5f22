"""Matches each receipt or loss of a message with its send.

Messages carry no id of ours, so they are recognized by their payload. Among equal ones,
such as retransmissions, the observer rates how well each fits what it saw. Order breaks
a tie: a receipt ends the oldest message, and a loss at the sender ends the newest.
"""

from collections.abc import Callable, Hashable, Iterable

type Fit[Message] = Callable[[Message], float]
"""Rates how well a message fits a receipt or a loss, from `IMPOSSIBLE` to `EXACT`.
A predicate will do, since False is 0 and True is 1."""

IMPOSSIBLE = 0.0
POSSIBLE = 0.5
EXACT = 1.0


class Matcher[Message]:
    """The messages that were sent, and not yet seen to arrive or to be lost.

    A `key` is a payload, or anything else that a send and its receipt have in common.
    `in_flight` has the messages of each key, oldest first, and `count` their total.
    Both are for reading only.
    """

    def __init__(self) -> None:
        self.in_flight: dict[Hashable, list[Message]] = {}
        self.count = 0

    def add(self, key: Hashable, message: Message) -> None:
        """Add a message that was just sent."""
        self.in_flight.setdefault(key, []).append(message)
        self.count += 1

    def candidates(self, key: Hashable, fit: Fit[Message]) -> list[Message]:
        """Return the messages that fit best, oldest first."""
        rated = [(fit(message), message) for message in self.in_flight.get(key, ())]
        best = max((rating for rating, _ in rated), default=IMPOSSIBLE)
        if best == IMPOSSIBLE:
            return []
        return [message for rating, message in rated if rating == best]

    def match_oldest(self, key: Hashable, fit: Fit[Message]) -> Message | None:
        """Remove and return the oldest of the `candidates`; None if there is none."""
        return self._match(key, self.in_flight.get(key, ()), fit)

    def match_newest(self, key: Hashable, fit: Fit[Message]) -> Message | None:
        """Remove and return the newest of the `candidates`; None if there is none."""
        return self._match(key, reversed(self.in_flight.get(key, ())), fit)

    def expire(self, is_overdue: Callable[[Message], bool]) -> list[Message]:
        """Remove and return the messages that are no longer expected to arrive."""
        overdue = [
            (key, message)
            for key, messages in self.in_flight.items()
            for message in messages
            if is_overdue(message)
        ]
        for key, message in overdue:
            self._remove(key, message)
        return [message for _, message in overdue]

    def _match(
        self, key: Hashable, messages: Iterable[Message], fit: Fit[Message]
    ) -> Message | None:
        """Remove and return the first of the messages that fit best."""
        match = None
        best = IMPOSSIBLE
        for message in messages:
            rating = fit(message)
            if rating and rating > best:
                match = message
                best = rating
                if best == EXACT:  # a flood has thousands of equal messages
                    break
        if match is not None:
            self._remove(key, match)
        return match

    def _remove(self, key: Hashable, message: Message) -> None:
        messages = self.in_flight[key]
        # By identity: an equal message may be in flight too.
        del messages[
            next(index for index, other in enumerate(messages) if other is message)
        ]
        self.count -= 1
        if not messages:
            del self.in_flight[key]
