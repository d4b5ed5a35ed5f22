"""The kinds of fault that a `Step` can inject, each with its properties."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from enum import Enum, auto
from functools import partial
from math import inf
from typing import Any, ClassVar

from p2pkit.cluster.backends.external import NO_CLOCK_FAULT, is_external
from p2pkit.cluster.control.run import ClusterRun
from p2pkit.cluster.injection.installed_rules import InstalledRules, partition
from p2pkit.core import Address, ClusterError, Rng
from p2pkit.faults import Flapping, OneWayCut, Partition
from p2pkit.faults.plan import Impairment

EndFault = Callable[[], None]
"""A function that ends a fault."""

FLAP_S = 0.2
"""The length of each on and off interval of a flapping partition."""

PROBABILITY_RANGE = 0.1, 0.6, 0.0, 1.0
SECONDS_RANGE = 0.1, 1.0, 0.0, 60.0
PACE_RANGE = 0.3, 3.0, 0.01, 100.0
STEP_RANGE = -10.0, 10.0, -1e9, 1e9


class Pool(Enum):
    """A group of faults from which a `Nemesis` draws one, by their weights."""

    OUTAGE = auto()  # the faults of nearly every seed
    REBOOT = auto()  # a crash with an immediate restart
    STALE = auto()  # old messages of one type arrive
    LINK = auto()
    POWER = auto()
    CLOCK_RATE = auto()
    CLOCK_STEP = auto()
    CORRUPTION = auto()
    ANY = auto()  # a few further faults, at rare signals


class Fault:
    """A kind of fault: how to inject it, and what the harness needs to know about it.

    To add a kind, subclass the closest one (`Cut` for a partition), set `name` and
    `says`, override `begin` and the properties that differ, and decorate the class with
    `register`. It is then valid in a `Step` and an `Aim`, and `Chaos` and `Nemesis`
    draw it under the parameters that `chaos_option` and `nemesis_option` name. A kind
    that they draw changes the faults of existing seeds, and so does reordering the
    classes or their ranks.
    """

    name: str = ""  # the ``do`` of a step
    says: str = ""  # its description: ``{0}`` is the nodes, ``{1}`` the magnitude

    # Its arguments.
    nodes: int | None = 0  # number of affected nodes; any if None
    needs_distinct_nodes = False  # whether the two ends of its link must differ
    # The magnitude's range for random draws, then its allowed range
    magnitude: tuple[float, float, float, float] | None = None

    # Its effect on nodes.
    takes_node_down = False  # whether the node is down during the fault
    crashes_node = False  # whether the node loses its memory
    restarts_node = False
    needs_disk = False  # whether the node's unsynced writes must be tracked
    waits_for_sync = False  # whether it strikes in a later sync, or never
    is_outage = False  # whether a node is down or cut off for the whole duration

    # Its effect on messages.
    acts_on_network = False
    loses_messages = False  # between running nodes
    loss_reasons: tuple[str, ...] = ()  # losses that a timeline need not highlight
    reschedules_messages = False  # those in flight on one link; it has no duration
    copies_messages = False  # those in flight
    sets_latency = False  # whether its magnitude is the latency of every link
    socket_substitute: str | None = None  # the closest kind that needs no virtual time

    # How it is drawn at random.
    chaos_option = ""  # the parameter of `Chaos` that counts it; by default its name
    nemesis_option = ""  # that of `Nemesis` which enables it; by default its name
    weights: ClassVar[Mapping[Pool, int]] = {}  # relative to the others in each pool
    rank: float = inf  # its place in a pool; ties are in order of registration
    long_outage_rank = 0  # its place among a seed's long outages; 0 if it is not one
    may_be_brief = False  # whether a `Nemesis` sometimes ends it at once

    def __init__(self) -> None:
        self.chaos_option = self.chaos_option or self.name
        self.nemesis_option = self.nemesis_option or self.name

    def begin(self, run: ClusterRun, *args: Any, **unused: Any) -> EndFault | None:
        """Inject the fault, given its nodes and magnitude; return what ends it."""
        raise NotImplementedError

    def require(self, args: Sequence[Any]) -> None:
        """Raise `ClusterError` unless a step's arguments are valid for this fault."""
        counted = ["", "a node", "a sender and a receiver"]
        takes = ["some nodes" if self.nodes is None else counted[self.nodes]]
        nodes = args[: self.nodes]
        rest = args[len(nodes) :]
        is_right = len(nodes) >= (1 if self.nodes is None else self.nodes)
        if self.magnitude is None:
            is_right &= not rest
        else:
            *_, least, most = self.magnitude
            takes.append(f"a number from {least:g} to {most:g}")
            is_right &= len(rest) == 1 and least <= rest[0] <= most
        if not is_right:
            reason = f"{self.name} takes {' and '.join(filter(None, takes))}"
            raise ClusterError(reason)

    def require_support(self, run: ClusterRun) -> None:
        """Raise `ClusterError` if a run's nodes or backend cannot have this fault."""

    def ends(self, earlier: Fault) -> bool:
        """Return whether this fault ends an earlier one that took its node down."""
        if earlier.waits_for_sync:  # the node may still be running
            return True
        if earlier.crashes_node:
            return self.restarts_node
        return self.crashes_node

    def aimed_amount(self, rng: Rng, delay_s: float, recovery_s: float) -> float | None:
        """Return the magnitude for a `Nemesis`; with None, each hit draws its own.

        `delay_s` is a delay on the scale of the protocol's recovery time, `recovery_s`.
        """
        return None


FAULTS: dict[str, Fault] = {}
"""The registered kinds of fault by name, in the order in which a `Chaos` draws them."""

_NO_FAULT = Fault()


def register[Kind: type[Fault]](kind: Kind) -> Kind:
    """Add a kind of fault to `FAULTS`; a class decorator."""
    if kind.name in ("", "call", *FAULTS):
        reason = f"{kind.__name__} needs a name of its own, not {kind.name!r}"
        raise ClusterError(reason)
    FAULTS[kind.name] = kind()
    return kind


def properties_of(do: str) -> Fault:
    """Return the kind of a step; a call or another action has no property set."""
    return FAULTS.get(do, _NO_FAULT)


# Faults of one node.


class Crash(Fault):
    """A fault that ends a node's process, and restarts the node at its own end."""

    nodes = 1
    takes_node_down = True
    crashes_node = True
    is_outage = True
    loss_reasons = "no listener", "sender is dead"
    may_be_brief = True


@register
class Kill(Crash):
    """A crash that keeps the node's saved state."""

    name = "kill"
    says = "kill {0}"
    weights = {Pool.OUTAGE: 3, Pool.REBOOT: 1, Pool.ANY: 3}
    rank = 4
    long_outage_rank = 3

    def begin(self, run: ClusterRun, node: int) -> EndFault | None:
        return _kill(run, node, keep_state=True)


@register
class Wipe(Crash):
    """A crash that loses the node's saved state."""

    name = "wipe"
    says = "kill {0} and lose its disk"
    weights = {Pool.OUTAGE: 2, Pool.REBOOT: 1, Pool.ANY: 2}
    rank = 6

    def begin(self, run: ClusterRun, node: int) -> EndFault | None:
        return _kill(run, node, keep_state=False)


def _kill(run: ClusterRun, node: int, *, keep_state: bool) -> EndFault | None:
    record = run.record_of(node)
    if record.state == "dead" and not record.away_state:
        return None
    run.kill(record)
    if not keep_state:
        record.disk = None
    restarts = record.restarts
    return lambda: run.rejoin(record, run.rng) if record.restarts == restarts else None


@register
class Power(Crash):
    """A power failure, which loses unsynced writes."""

    name = "power"
    says = "cut the power of {0}"
    needs_disk = True
    nemesis_option = "power"
    weights = {Pool.POWER: 1}

    def begin(self, run: ClusterRun, node: int) -> EndFault | None:
        if run.record_of(node).state == "dead":
            return None
        disk = _durability(run, node)
        end: EndFault = disk.cut_power(run, node, at_sync=self.waits_for_sync)
        return end

    def require_support(self, run: ClusterRun) -> None:
        if not (run.is_virtual and _durability(run, 0)):
            reason = (
                f"{self.name} needs virtual time, and nodes that keep their state in "
                "files and define no save(): a harness.DiskNode, or an AsyncioNode in "
                "a Trial"
            )
            raise ClusterError(reason)


@register
class Tear(Power):
    """A power failure in the middle of a sync."""

    name = "tear"
    says = "cut the power of {0} in a sync"
    waits_for_sync = True
    may_be_brief = False


def _durability(run: ClusterRun, node: int) -> Any:
    """Return what tracks a node's unsynced writes, as for a `DiskNode`; else None."""
    carrier: Any = run.carrier
    protocol = carrier.simulation.nodes[run.record_of(node).name].protocol
    return getattr(protocol, "_durability", None)


@register
class Restart(Fault):
    """The restart of a dead node."""

    name = "restart"
    says = "restart {0}"
    nodes = 1
    restarts_node = True

    def begin(self, run: ClusterRun, node: int) -> None:
        if run.record_of(node).state == "dead":
            run.rejoin(run.record_of(node), run.rng)


@register
class Pause(Fault):
    """A frozen node, which keeps its memory."""

    name = "pause"
    says = "pause {0}"
    nodes = 1
    takes_node_down = True
    is_outage = True
    weights = {Pool.OUTAGE: 1, Pool.ANY: 1}
    rank = 5
    long_outage_rank = 2

    def begin(self, run: ClusterRun, node: int) -> EndFault | None:
        record = run.record_of(node)
        if record.state != "alive":
            return None
        run.pause(record)
        pauses = record.pauses  # a later pause has its own end

        def resume() -> None:
            if record.state == "paused" and record.pauses == pauses:
                run.resume(record)

        return resume


@register
class Slow(Fault):
    """A delay of the messages from and to one node."""

    name = "slow"
    says = "delay messages from and to {0} by {1:g} s"
    nodes = 1
    magnitude = SECONDS_RANGE
    acts_on_network = True
    weights = {Pool.ANY: 2}
    rank = 9

    def begin(self, run: ClusterRun, node: int, by_s: float) -> EndFault:
        slow = Impairment("latency", by_s, run.record_of(node).address)
        return InstalledRules(run, [slow]).remove

    def aimed_amount(self, rng: Rng, delay_s: float, recovery_s: float) -> float:
        return round(delay_s, 3)


class ClockFault(Fault):
    """A fault of one node's clock."""

    nodes = 1

    def require_support(self, run: ClusterRun) -> None:
        if is_external(run.task.protocol_class):
            raise ClusterError(NO_CLOCK_FAULT)


@register
class ClockRate(ClockFault):
    """A clock that runs fast or slow."""

    name = "clock"
    says = "the clock of {0} runs {1:g} times as fast"
    magnitude = PACE_RANGE
    weights = {Pool.CLOCK_RATE: 1, Pool.ANY: 3}
    rank = 11

    def begin(self, run: ClusterRun, node: int, pace: float) -> EndFault:
        record = run.record_of(node)
        key = object()

        def set_rate(ended: object = None) -> None:
            record.clock_rates.pop(ended, None)
            if run.carrier.is_up(record.host):  # a new process has a new clock
                run.set_clock_rate(record, [1.0, *record.clock_rates.values()][-1])

        record.clock_rates[key] = pace
        set_rate()
        return partial(set_rate, key)


@register
class ClockStep(ClockFault):
    """A clock that jumps forward or back."""

    name = "clock_step"
    says = "step the clock of {0} by {1:+g} s"
    magnitude = STEP_RANGE
    weights = {Pool.CLOCK_STEP: 1}

    def begin(self, run: ClusterRun, node: int, by_s: float) -> EndFault:
        record = run.record_of(node)
        restarts = record.restarts

        def step(by_s: float) -> None:
            # A restart has reset the clock.
            if record.state != "dead" and record.restarts == restarts:
                run.carrier.begin(record.host, "clock_step", record.name, by_s)

        step(by_s)
        return partial(step, -by_s)

    def aimed_amount(self, rng: Rng, delay_s: float, recovery_s: float) -> float:
        return round(rng.choice((-1, 1)) * recovery_s * 2 ** rng.uniform(-2, 10), 3)


# Partitions.


class Disconnection(Fault):
    """A fault that drops all messages on some links."""

    nodes: int | None = None
    is_outage = True
    acts_on_network = True
    loses_messages = True
    loss_reasons: tuple[str, ...] = ("partition",)


@register
class CutLink(Disconnection):
    """One link that is cut both ways."""

    name = "cut_link"
    says = "cut the link from {way} and back"
    nodes = 2
    needs_distinct_nodes = True
    nemesis_option = "cut"
    weights = {Pool.LINK: 1}

    def begin(self, run: ClusterRun, a: int, b: int) -> EndFault:
        return partition(run, [[a], [b]]).remove


@register
class MuteLink(Disconnection):
    """One link that is cut from the first node to the second."""

    name = "mute_link"
    says = "drop messages from {way}"
    nodes = 2
    loss_reasons = ("one-way partition",)
    nemesis_option = "mute"
    weights = {Pool.LINK: 1}

    def begin(self, run: ClusterRun, source: int, to: int) -> EndFault:
        ends = ([run.record_of(node).address] for node in (source, to))
        return InstalledRules(run, [OneWayCut(*ends)]).remove


@register
class Cut(Disconnection):
    """A partition between some nodes and all others."""

    name = "cut"
    says = "cut {0} off"
    chaos_option = "cut"
    nemesis_option = "cut"
    weights = {Pool.OUTAGE: 1, Pool.ANY: 1}
    rank = 2
    long_outage_rank = 1

    def begin(self, run: ClusterRun, *nodes: int) -> EndFault:
        return InstalledRules(run, [Partition(_split_addresses(run, nodes))]).remove


@register
class Mute(Disconnection):
    """A one-way partition from some nodes to all others."""

    name = "mute"
    says = "drop messages from {0} to the others"
    loss_reasons = ("one-way partition",)
    weights = {Pool.OUTAGE: 1, Pool.ANY: 1}
    rank = 3
    long_outage_rank = 4

    def begin(self, run: ClusterRun, *nodes: int) -> EndFault:
        return InstalledRules(run, [OneWayCut(*_split_addresses(run, nodes))]).remove


@register
class Flap(Disconnection):
    """An intermittent partition."""

    name = "flap"
    says = "cut {0} off intermittently"
    is_outage = False  # messages pass in every other interval

    def begin(self, run: ClusterRun, *nodes: int) -> EndFault:
        rule = Flapping(Partition(_split_addresses(run, nodes)), FLAP_S)
        return InstalledRules(run, [rule]).remove


@register
class Sever(Cut):
    """A partition that also drops the messages in flight."""

    name = "sever"
    says = "cut {0} off, and drop the messages in flight"
    chaos_option = "sever"  # `Chaos` has no such parameter, so it draws none
    weights = {Pool.OUTAGE: 10, Pool.ANY: 3}
    rank = 1
    long_outage_rank = 0

    def begin(self, run: ClusterRun, *nodes: int) -> EndFault:
        if run.is_virtual:  # on loopback, almost nothing is in flight
            ours, theirs = _split_addresses(run, nodes)
            for sources, targets in (ours, theirs), (theirs, ours):
                for entry in _in_flight(run, sources, targets):
                    _scheduler(run).withdraw(entry, "partition")
        return super().begin(run, *nodes)


def _split_addresses(run: ClusterRun, nodes: Iterable[int]) -> tuple[set[Address], ...]:
    """Return the addresses of some nodes, and those of all others."""
    ours = {run.record_of(node).address for node in nodes}
    return ours, {record.address for record in run.records} - ours


# Faults of the messages in flight on one link.


@register
class Delay(Fault):
    """A late delivery of the messages in flight."""

    name = "delay"
    says = "hold the messages in flight from {way} for {1:g} s"
    nodes = 2
    magnitude = SECONDS_RANGE
    acts_on_network = True
    reschedules_messages = True
    socket_substitute = "reordering"
    nemesis_option = "reordering"
    weights = {Pool.STALE: 1, Pool.ANY: 6}
    rank = 7

    def begin(self, run: ClusterRun, source: int, to: int, by_s: float) -> None:
        a, b = run.record_of(source), run.record_of(to)
        scheduler = _scheduler(run)
        if not (entries := _in_flight(run, {a.address}, {b.address})):
            run.idle_delays.add((scheduler.now_s, self.name, a.index, b.index))
        if self.copies_messages:  # copies of copies would multiply
            entries = list({id(entry[4]): entry for entry in entries}.values())
        for entry in entries:
            at_s, _, target, sender, data = entry
            if not self.copies_messages:
                scheduler.withdraw(entry)
            due_s = max(at_s, scheduler.now_s + by_s)
            scheduler.deliver_at(due_s, target, sender, data)

    def aimed_amount(self, rng: Rng, delay_s: float, recovery_s: float) -> float:
        return round(delay_s, 3)


@register
class Repeat(Delay):
    """A second delivery of the messages in flight."""

    name = "repeat"
    says = "deliver the messages in flight from {way} again {1:g} s later"
    copies_messages = True
    socket_substitute = "duplication"
    nemesis_option = "duplication"
    weights = {Pool.STALE: 1, Pool.ANY: 3}
    rank = 8


def _in_flight(
    run: ClusterRun, sources: set[Address], targets: set[Address]
) -> list[Any]:
    """Return the datagrams in flight from `sources` to `targets`."""
    entries = _scheduler(run).deliveries()
    return [entry for entry in entries if entry[3] in sources and entry[2] in targets]


def _scheduler(run: ClusterRun) -> Any:
    if not run.is_virtual:
        reason = (
            "messages in flight can be delayed or repeated only in virtual time: on "
            "real sockets use slow, reordering or duplication"
        )
        raise ClusterError(reason)
    carrier: Any = run.carrier
    return carrier.simulation.scheduler


# Faults of every link.


class Degradation(Fault):
    """A fault that degrades every link; its name is the field of `Link` it changes."""

    magnitude = PROBABILITY_RANGE
    acts_on_network = True

    def begin(self, run: ClusterRun, amount: float) -> EndFault:
        return InstalledRules(run, [Impairment(self.name, amount)]).remove


@register
class Loss(Degradation):
    """Random packet loss."""

    name = "loss"
    says = "{1:.0%} of messages are lost"
    loses_messages = True
    weights = {Pool.ANY: 2}
    rank = 10


@register
class Latency(Degradation):
    """A slow network."""

    name = "latency"
    says = "messages take {1:g} s"
    magnitude = SECONDS_RANGE
    sets_latency = True


@register
class Duplication(Degradation):
    """Random duplicates of messages."""

    name = "duplication"
    says = "{1:.0%} of messages are duplicated"


@register
class Reordering(Degradation):
    """Random reordering of messages."""

    name = "reordering"
    says = "{1:.0%} of messages are reordered"


@register
class Corruption(Degradation):
    """Random bit flips in messages."""

    name = "corruption"
    says = "{1:.0%} of messages have a bit flipped"
    weights = {Pool.CORRUPTION: 1, Pool.ANY: 1}
    rank = 12
