"""The rule by which hops are counted, and its use on the requests of an operation.

A message is one hop beyond the message on which it was sent. An answer has the hop of
its request. What a timer sends, such as a retransmission, follows whatever set that
timer. Nodes apply this to their `Step` records, and ``calls/hops.py`` to a cause log.
"""

from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import NamedTuple

from msgspec.structs import replace

from p2pkit.core.addresses import Contact, Id
from p2pkit.core.events import Step


class Trigger(NamedTuple):
    """The reply on which a node acts; by default, the call itself."""

    step: int = 0  # the number of its request, from 1
    hop: int = 0

    @property
    def next_hop(self) -> int:
        """The hop of a request that is sent on it."""
        return self.hop + 1

    def reply_to(self, step: int) -> Trigger:
        """Return the reply to the request with this number, which was sent on it."""
        return Trigger(step, self.next_hop)


CALL = Trigger()


class RequestLog:
    """The requests of a public ``async`` call, and the reply on which it now acts."""

    def __init__(self) -> None:
        self.steps: list[Step] = []
        self.replies: dict[int, tuple[object, ...]] = {}  # their fields, by step
        self.responders: dict[object, int] = {}  # first step, by id and by address
        self.trigger = CALL

    def result_step(self, result: object) -> int:
        """Return the number of the step whose reply gave a result; 0 if not known."""
        closest = result[0] if isinstance(result, list) and result else result
        if isinstance(closest, Id | tuple):
            with suppress(KeyError, TypeError):  # it names no peer that has answered
                return self.responders[closest]
        if isinstance(result, bytes | str | list | tuple | dict):
            for number, fields in self.replies.items():
                if any(field is result for field in fields):
                    return number
        number = self.trigger.step
        if not number or self.steps[number - 1].hop != self.trigger.hop:
            return 0
        # A node that gathers replies acts on the last, whichever held the result.
        parent = self.steps[number - 1].parent
        gathered = [n for n in self.replies if self.steps[n - 1].parent == parent]
        return number if gathered[0] == number else 0


def forwarded_steps(ids: Sequence[int], began_s: float, now_s: float) -> list[Step]:
    """Return the steps of one request that these peers have passed on in turn.

    Its origin cannot see when each got it, so equal times mark the steps as one.
    """
    return [
        Step(peer, hop, began_s, now_s, "answered", tuple(ids[hop : hop + 1]), hop - 1)
        for hop, peer in enumerate(ids, start=1)
    ]


def continued(earlier: Sequence[Step], later: Sequence[Step]) -> tuple[Step, ...]:
    """Return the steps of two lookups; the second began on the first's last reply."""
    last = last_answer(earlier)
    hops = earlier[last - 1].hop if last else 0
    moved = (
        replace(
            step,
            hop=hops + step.hop,
            parent=len(earlier) + step.parent if step.parent else last,
        )
        for step in later
    )
    return *earlier, *moved


def last_answer(steps: Sequence[Step]) -> int:
    """Return the number of the step that was answered last; 0 if none was."""
    answers = (
        (step.ended_s, step.hop, number)
        for number, step in enumerate(steps, start=1)
        if step.outcome == "answered"
    )
    return max(answers, default=(0,))[-1]


def step_of_peer(steps: Sequence[Step], peer: Contact) -> int:
    """Return the number of the step that found the peer that a lookup returns, or 0."""
    answered = {n: x for n, x in enumerate(steps, start=1) if x.outcome == "answered"}
    for number, step in answered.items():
        if step.peer == peer.id:
            return number
    # Else a reply has named it; which one is certain only if it asked one at a time.
    is_sequential = len({step.parent for step in answered.values()}) == len(answered)
    return last_answer(steps) if is_sequential else 0


def hops_to_reach(arrivals: Iterable[tuple[object, int]]) -> int:
    """Return the most hops after which a node was first reached; 0 if none was.

    `arrivals` has the receiver and the hop of each message, earliest first.
    """
    first_hops: dict[object, int] = {}
    for node, hop in arrivals:
        first_hops.setdefault(node, hop)
    return max(first_hops.values(), default=0)


def hops_to_result(steps: Sequence[Step]) -> int | None:
    """Return the hops to the peer that gave a result; None if no step is marked so."""
    step = next((step for step in steps if step.is_result), None)
    if step is None:
        return None
    while step.parent and steps[step.parent - 1].peer == step.peer:
        step = steps[step.parent - 1]  # a further exchange brings no peer nearer
    return step.hop
