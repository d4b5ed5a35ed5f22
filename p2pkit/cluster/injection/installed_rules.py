"""Fault rules that are in effect in a running cluster, such as a partition."""

from collections import Counter
from collections.abc import Iterable, Sequence
from typing import Self

from p2pkit.cluster.control.journal import record_calls
from p2pkit.cluster.control.run import ClusterRun
from p2pkit.cluster.options import require_rules
from p2pkit.core import ClusterError, brief
from p2pkit.faults import Flapping, Link, Partition, Rule


class InstalledRules:
    """Fault rules that apply to all nodes until `remove`, or the end of a ``with``."""

    def __init__(self, run: ClusterRun, rules: Iterable[Rule]) -> None:
        self._run = run
        self.rules = require_rules(rules)
        require_no_escape(run.spawned_names(), self.rules, None)
        run.rules += self.rules
        self._is_removed = False
        run.apply_fault_plan()
        self._label = ", ".join(type(rule).__name__ for rule in self.rules)
        run.frame_builder.begin_note(self, self._label)

    @record_calls
    def remove(self) -> None:
        """Remove these rules from all nodes; does nothing if already removed."""
        left = list(self._run.rules)
        installed = () if self._is_removed else self.rules
        for rule in installed:
            # Only its last copy: an outer block may have installed the same object.
            for index in [i for i, other in enumerate(left) if other is rule][-1:]:
                del left[index]
        self._is_removed = True
        if len(left) != len(self._run.rules):
            self._run.rules = tuple(left)
            self._run.apply_fault_plan()
        self._run.frame_builder.end_note(self)

    def __enter__(self) -> Self:
        if self._is_removed or {*map(id, self.rules)} - {*map(id, self._run.rules)}:
            reason = f"{self} was removed: repeat the call that made it, after `with`"
            raise ClusterError(reason)
        return self

    def __exit__(self, *error: object) -> None:
        self.remove()

    def __repr__(self) -> str:
        return f"<Installed: {self._label}>"


def partition(run: ClusterRun, groups: Sequence[Iterable[int]]) -> InstalledRules:
    """Partition the nodes, given by index, into groups that cannot communicate.

    Raises `ClusterError` if a node is in two groups, or if fewer than two groups are
    non-empty.
    """
    try:
        members = [[run.record_of(index) for index in group] for group in groups]
    except TypeError:
        example = "[[0, 1], [2, 3]]"
        reason = f"groups are lists of nodes, as in {example}, not {brief(groups)}"
        raise ClusterError(reason) from None
    if sum(map(bool, members)) < 2:
        reason = (
            "a partition needs at least two groups: name the other nodes as a "
            "second group"
        )
        raise ClusterError(reason)
    names = Counter(node.name for group in members for node in group)
    if twice := sorted(name for name, times in names.items() if times > 1):
        reason = f"{twice[0]} is in two groups: put each node in at most one group"
        raise ClusterError(reason)
    rule = Partition([[node.address for node in group] for group in members])
    return InstalledRules(run, [rule])


def require_no_escape(
    programs: list[str], rules: Iterable[Rule], link: Link | None
) -> None:
    """Raise `ClusterError` if network faults would miss what these programs send.

    A partition misses nothing: it names nodes, and a program is in no group.
    """
    plain = [rule.rule if isinstance(rule, Flapping) else rule for rule in rules]
    has_rules = not all(isinstance(rule, Partition) for rule in plain)
    if programs and (has_rules or link not in (None, Link())):
        reason = (
            "network faults cannot be applied to what spawned programs send "
            f"({', '.join(programs)}): run them as nodes with p2pkit.harness.Server, "
            "or pass exempt=True to spawn to apply faults only to what nodes send"
        )
        raise ClusterError(reason)


def heal(run: ClusterRun) -> None:
    """Remove all fault rules; the link model stays."""
    run.rules = ()
    run.apply_fault_plan()
    run.frame_builder.end_notes(InstalledRules)
