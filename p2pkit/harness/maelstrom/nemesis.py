"""Maelstrom's nemeses: each alternates between a random fault and none."""

from collections.abc import Iterator, Sequence
from operator import attrgetter
from typing import Any

from p2pkit.cluster.control.journal import Entry
from p2pkit.cluster.control.run import ClusterRun
from p2pkit.cluster.injection.installed_rules import InstalledRules
from p2pkit.cluster.injection.kinds import FAULTS
from p2pkit.cluster.injection.schedule import ScheduleRunner, Step
from p2pkit.core import Rng
from p2pkit.faults import OneWayCut, Partition, Rule

NEMESES = ("partition", "kill", "pause")


class Outage(Step, frozen=True):
    """A step that names nodes by their ids, and whose partitions spare the services.

    `names` are the ids of all nodes. With `is_ring`, `args` are all nodes in a circle,
    and each reaches only the nearest majority.
    """

    names: tuple[str, ...] = ()
    is_ring: bool = False

    def __str__(self) -> str:
        who = ", ".join(self.names[arg] for arg in self.args)
        what = f"{self.do} {who}"
        if self.is_ring:
            what = f"partition into overlapping majorities along the ring {who}"
        elif self.do == "cut":
            what = f"partition {who} from the other nodes"
        return f"{self.at_s:.3f} s: {what}, for {self.lasts_s:.3g} s"

    def begin(self, run: ClusterRun) -> None:
        """Inject the fault now, and schedule its end."""
        if self.do != "cut":
            super().begin(run)
            return
        chosen = [run.records[node].address for node in self.args]
        others = {record.address for record in run.records[: len(self.names)]} - set(
            chosen
        )
        rules: list[Rule] = [Partition([chosen, others])]
        if self.is_ring:
            size = len(chosen)
            reach = (len(chosen) // 2 + 1) // 2
            rules = [
                OneWayCut(
                    [address], (chosen * 2)[index + reach + 1 : index + size - reach]
                )
                for index, address in enumerate(chosen)
            ]
        ScheduleRunner(run, [(self.lasts_s, InstalledRules(run, rules).remove)])


class ManualChange(Step, frozen=True):
    """A change that the user made in the live view; `args` holds its text."""

    @classmethod
    def of(cls, entry: Entry, names: Sequence[str], began_s: float) -> ManualChange:
        """Describe a call in the cluster's journal; `names` are those of its nodes."""

        def named(value: Any) -> str:
            if isinstance(value, (list, tuple)):
                return f"[{', '.join(map(named, value))}]"
            return names[value] if type(value) is int else str(value)

        # Keyword arguments hold the changes; positional ones, what is unchanged.
        arguments = [f"{name}={value}" for name, value in entry.kwargs.items()] or map(
            named, entry.args
        )
        do = entry.function.__name__
        return cls(max(0.0, entry.before.at_s - began_s), do, (", ".join(arguments),))

    @property
    def nodes(self) -> tuple[int, ...]:
        """No nodes: the step is drawn above all of them."""
        return ()

    @property
    def ends_s(self) -> float:
        """The same as `at_s`: a manual fault is ended by another manual change."""
        return self.at_s

    def __str__(self) -> str:
        return f"{self.at_s:.3f} s: by hand: {self.do}({self.args[0]})"


def draw_outages(
    rng: Rng,
    kinds: Sequence[str],
    names: tuple[str, ...],
    interval_s: float,
    until_s: float,
) -> list[Outage]:
    """Draw the faults of a run, in order of time; all have ended at `until_s`."""
    size = len(names)
    outages = list[Outage]()
    minority = max(1, (size - 1) // 2)
    for kind in (name for name in NEMESES if name in kinds):
        for at_s, lasts_s in _fault_periods(rng, interval_s, until_s):
            if kind == "partition":
                shapes = [1, max(1, (size - 1) // 3), size // 2] + [size] * (size > 3)
                who = rng.sample(range(size), rng.choice(shapes))
                is_ring = len(who) == size
                args = tuple(who if is_ring else sorted(who))
                if size > 1:
                    outages.append(Outage(at_s, "cut", args, lasts_s, names, is_ring))
                continue
            down = {
                outage.args[0]
                for outage in outages
                if FAULTS[outage.do].takes_node_down
                and outage.at_s <= at_s + lasts_s
                and at_s <= outage.ends_s
            }
            victims = rng.choice([1, minority, size // 2 + 1, size])
            who = sorted(set(rng.sample(range(size), victims)) - down)
            outages += [Outage(at_s, kind, (node,), lasts_s, names) for node in who]
    return sorted(outages, key=attrgetter("at_s"))


def _fault_periods(
    rng: Rng, interval_s: float, until_s: float
) -> Iterator[tuple[float, float]]:
    """Yield the start and duration of each fault; the first leaves time to recover."""
    at_s = rng.uniform(0.0, min(interval_s, until_s / 2))
    latest_s = (at_s + until_s) / 2
    while at_s < until_s:
        lasts_s = min(rng.uniform(0.0, 2 * interval_s), latest_s - at_s)
        yield at_s, lasts_s
        at_s = at_s + lasts_s + rng.uniform(0.0, 2 * interval_s)
        latest_s = until_s
