"""Chooses the contacts of nodes whose class sets `rejoins_neighbors`.

Such a node links to each contact that answers, and both keep the link. A node that
restarts drops its links to dead nodes, which link to it again when they return.
"""

from collections import defaultdict
from collections.abc import Sequence

from p2pkit.cluster.control.members import NodeRecord
from p2pkit.faults import Partition, Rule


class LastingLinks:
    """The links that the contacts given so far have made."""

    def __init__(self, records: Sequence[NodeRecord]) -> None:
        self._records = records
        self._links = defaultdict[int, set[int]](set)  # by the node that has this end

    def contacts(
        self, index: int, drawn: Sequence[int], rules: Sequence[Rule]
    ) -> list[int]:
        """Return a joining node's running neighbors, and note its links.

        If it can reach fewer neighbors than were `drawn` at random, those fill up.
        """
        records = self._records
        partitions = [rule for rule in rules if isinstance(rule, Partition)]

        def can_reach(peer: int) -> bool:
            ends = records[index].address, records[peer].address
            return not any(partition._separates(*ends) for partition in partitions)

        running = [x for x in sorted(self._links[index]) if records[x].state != "dead"]
        # Across a partition, a link lasts only if the peer still has its end.
        kept = [x for x in running if can_reach(x) or index in self._links[x]]
        missing = max(0, len(drawn) - sum(map(can_reach, kept)))
        strangers = [x for x in drawn if x not in running][:missing]
        self._links[index] = {*kept, *filter(can_reach, strangers)}
        for peer in list(self._links[index]):
            self._links[peer].add(index)
        return kept + strangers

    def forget(self, index: int) -> None:
        """Forget the links of a node that a new one replaces."""
        for peer in self._links.pop(index, ()):
            self._links[peer].discard(index)
