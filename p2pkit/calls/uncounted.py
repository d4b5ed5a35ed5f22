"""Names the timers and tasks whose messages the count of some operations leaves out."""

from collections.abc import Sequence
from itertools import chain

from p2pkit.calls.call_log import CallLog
from p2pkit.calls.joined_log import Cause, JoinedLog, LoggedMessage, cause_of


def uncounted(log: JoinedLog, call_logs: Sequence[CallLog]) -> tuple[set[str], int]:
    """Return the titles of the timers and tasks that may have sent for operations.

    Also return how many messages with other causes were sent while they lasted.
    """
    causes = set[Cause]().union(*(call_log.sole_causes for call_log in call_logs))
    nodes = set[str]().union(*(call_log.nodes for call_log in call_logs))
    if not all(call_log.parents for call_log in call_logs):
        nodes.update(log.standing)  # any node may fetch what a call has left behind
    standing = chain.from_iterable(log.standing.get(node, ()) for node in nodes)
    titles = {entry.kind for entry in standing if cause_of(entry) not in causes}
    if not titles:
        return titles, 0
    counted = set[LoggedMessage]().union(*(call_log.parents for call_log in call_logs))
    began_s = min(call_log.began_s for call_log in call_logs)
    ended_s = max(call_log.watched_until_s for call_log in call_logs)
    others = sum(
        began_s <= message.sent.at_s <= ended_s and message not in counted
        for message in chain.from_iterable(log.sends.values())
    )
    if not others and all(call_log.is_carried for call_log in call_logs):
        titles.clear()  # events have shown that all their messages were copies
    return titles, others
