"""Names the timers and tasks whose messages the count of some operations leaves out."""

from collections.abc import Sequence
from itertools import chain

from p2pkit.scenes.joined_log import Cause, JoinedLog, LoggedMessage, cause_of
from p2pkit.scenes.membership import Membership


def uncounted(
    log: JoinedLog, memberships: Sequence[Membership]
) -> tuple[set[str], int]:
    """Return the titles of the timers and tasks that may have sent for operations.

    Also return how many messages with other causes were sent while they lasted.
    """
    causes = set[Cause]().union(*(members.sole_causes for members in memberships))
    nodes = set[str]().union(*(members.nodes for members in memberships))
    if not all(members.parents for members in memberships):
        nodes.update(log.standing)  # any node may fetch what a call has left behind
    standing = chain.from_iterable(log.standing.get(node, ()) for node in nodes)
    titles = {entry.kind for entry in standing if cause_of(entry) not in causes}
    if not titles:
        return titles, 0
    counted = set[LoggedMessage]().union(*(members.parents for members in memberships))
    began_s = min(members.began_s for members in memberships)
    ended_s = max(members.watched_until_s for members in memberships)
    others = sum(
        began_s <= message.sent.at_s <= ended_s and message not in counted
        for message in chain.from_iterable(log.sends.values())
    )
    if not others and all(members.is_carried for members in memberships):
        titles.clear()  # events have shown that all their messages were copies
    return titles, others
