"""Matches the steps that lookups recorded with the messages that were sent for them."""

from collections import defaultdict, deque
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, Any

from p2pkit.calls.joined_log import ROUNDING_S, LoggedMessage
from p2pkit.core import Record
from p2pkit.observe.frames import MAX_SKEW_S
from p2pkit.observe.paths import Hop, hops_of

if TYPE_CHECKING:
    from p2pkit.cluster.control.run import ClusterRun


def match_steps(
    run: ClusterRun, lookups: Sequence[Record], messages: Iterable[LoggedMessage]
) -> dict[LoggedMessage, Hop]:
    """Return the step of each request: one sent at its time, or a retransmission."""
    if not lookups:
        return {}
    names = {node.id: node.name for node in run.records}
    recorded = [step for lookup in lookups for step in hops_of(lookup, named=names)]
    unsent = defaultdict[tuple[str, str], deque[Hop]](deque)
    for step in sorted(recorded, key=lambda step: step.at_s):
        unsent[step.source, step.target].append(step)
    by_request: dict[Any, Hop] = {}
    matched = {}
    for message in messages:
        link = message.source, message.target
        request = link, message.sent.what
        steps = unsent[link]
        while steps and steps[0].at_s < message.sent.at_s - MAX_SKEW_S:
            steps.popleft()
        is_due = steps and steps[0].at_s <= message.sent.at_s + ROUNDING_S
        if is_due and request not in by_request:
            by_request[request] = steps.popleft()
        if request in by_request:
            matched[message] = by_request[request]
    return matched
