"""Data model of the attack matrix: attacks, their outcomes, and tolerances."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Literal, NamedTuple

from p2pkit.classroom.experiments import require_no_crash
from p2pkit.classroom.published import Row
from p2pkit.core import Counters, Record, Targets
from p2pkit.core.driver import seeded
from p2pkit.faults import Constant, Link, Plan
from p2pkit.sim import SimNode, Simulation

NO_ATTACK = "no attack"
NO_DEFENSE = "no defense"

MIN_HARM = 0.05
"""Floor on the baseline harm, so that an attack cannot pass by doubling zero."""

MAX_HARMLESS = 1.1
"""Maximum harm of an attack listed as harmless, relative to the baseline."""


class HarmLimit(NamedTuple):
    """A bound that the mean harm must stay above or below."""

    side: Literal["above", "below"]
    value: float


class Outcome(NamedTuple):
    """One run: the harm done, and what the attacker and the honest nodes spent."""

    harm: float
    attacker_cost: float
    honest_cost: float


@dataclass(frozen=True)
class Attack:
    """An attack and the defenses to test it against: one row of the attack matrix."""

    system: str
    name: str
    harm: str  # what is measured
    run: Callable[..., Outcome]  # takes (seed, attacked, **settings)
    off: Mapping[str, Any] = field(default_factory=dict)  # settings without a defense
    # The changes to those settings that each defense makes
    defenses: Mapping[str, Mapping[str, Any]] = field(default_factory=dict)
    # The defenses that must remove most of the harm; without one,
    # docs/attacks_reference.md explains why there is none
    effective: Sequence[str] = ()
    attackers: Sequence[type] = ()  # the attacker classes that the runs use
    units: tuple[str, str] = ("kB", "kB")  # of both costs; empty: not measured
    is_harmless: bool = False  # the protocol needs no defense against it

    @property
    def cases(self) -> list[str]:
        """The names of the configurations to run: the baselines and each defense."""
        return [NO_ATTACK, NO_DEFENSE, *self.defenses]

    def measure(self, case: str, seed: int) -> Outcome:
        """Run the experiment once in one configuration from `cases`."""
        changes = {} if case in (NO_ATTACK, NO_DEFENSE) else self.defenses[case]
        return self.run(seed, case != NO_ATTACK, **{**self.off, **changes})

    def limit(self, case: str, harm: Mapping[str, float]) -> HarmLimit | None:
        """Return the bound on one configuration's mean harm, given every one's mean."""
        normal = harm[NO_ATTACK]
        if case == NO_DEFENSE:
            if self.is_harmless:
                return HarmLimit("below", MAX_HARMLESS * normal)
            return HarmLimit("above", 2 * max(normal, MIN_HARM))
        if case in self.effective:
            return HarmLimit("below", (normal + harm[NO_DEFENSE]) / 2)
        return None


@dataclass(frozen=True, kw_only=True)
class Cell(Row):
    """An attack against one defense: `quantity` names it, `measured` is the harm."""

    attack: str
    harm: str  # what is measured
    attacker_cost: float
    honest_cost: float
    units: tuple[str, str]
    limit: HarmLimit | None

    @property
    def ok(self) -> bool | None:
        """Whether the mean harm, regardless of its uncertainty, is within its limit."""
        if self.limit is None:
            return None
        side, value = self.limit
        return self.measured > value if side == "above" else self.measured < value

    def columns(self) -> tuple[str, str, str]:
        """Return the cost to the attacker, the cost to honest nodes, and the limit."""
        costs = zip((self.attacker_cost, self.honest_cost), self.units, strict=True)
        attacker, honest = (
            f"{format_number(x)} {unit}" if unit else "-" for x, unit in costs
        )
        limit = self.limit and f"{self.limit.side} {format_number(self.limit.value)}"
        return attacker, honest, limit or "-"


def format_number(value: float) -> str:
    """Format a number with a precision that suits its magnitude.

    Examples
    --------
    >>> tuple(map(format_number, (0.0, 0.126, 13.64, 5310.4)))
    ('0', '0.13', '13.6', '5,310')
    """
    is_whole = value >= 100 or round(value, 9) % 1 == 0
    decimals = 0 if is_whole else 1 if value >= 10 else 2
    return f"{value:,.{decimals}f}"


def sent_kb(counters: Iterable[Counters]) -> float:
    """Return the total payload in kilobytes that the given counters show as sent."""
    return (
        sum(
            tally.payload_bytes
            for counter in counters
            for tally in counter.sent.values()
        )
        / 1e3
    )


class AttackNetwork:
    """Honest nodes and attackers in one confined simulation, linked by the caller.

    Unlike a `Cluster` it hands out the protocol objects, so that an experiment can
    remove a defense for which there is no setting.
    """

    def __init__(self, seed: int) -> None:
        self.trace: list[Record] = []
        plan = Plan((), Link(latency=Constant(0.02)))
        self.sim = Simulation(seed=seed, faults=plan, on_record=self.trace.append)
        self.honest = list[SimNode]()
        self.attackers = list[SimNode]()
        self._targets = Targets()
        self.sim.confine(self._targets)

    def add(self, kind: Any, *, attacks: bool = False, **settings: Any) -> Any:
        """Return the protocol object of a new node."""
        number = len(self.sim.nodes)
        listen = (f"127.1.{number}.1", 7000)
        self._targets.add(listen)
        config = kind.Config.of(**settings)
        node = self.sim.add(f"n{number:02}", kind, listen, config=config)
        (self.attackers if attacks else self.honest).append(node)
        return node.protocol

    def outcome(self, harm: float) -> Outcome:
        """Return an `Outcome` with the traffic so far; raise if a node crashed."""
        require_no_crash(self.trace)
        sides = self.attackers, self.honest
        return Outcome(harm, *(sent_kb(x.counters for x in side) for side in sides))


def join_all(
    arena: AttackNetwork, nodes: list[Any], seed: int, contacts: int = 1
) -> None:
    """Let each node join through some of those before it."""
    rng = seeded(seed, "contacts")
    addresses = [node.ctx.me.address for node in nodes]
    for number, node in enumerate(nodes):
        node.bootstrap(rng.sample(addresses[:number], min(number, contacts)))
        arena.sim.advance(0.1)
    arena.sim.advance(3)


def attackers_share(arena: AttackNetwork) -> Outcome:
    """Return an outcome whose harm is the attackers' share of all received bytes."""
    taken, honest = (
        sum(
            tally.payload_bytes
            for node in side
            for tally in node.counters.received.values()
        )
        for side in (arena.attackers, arena.honest)
    )
    return arena.outcome(taken / (taken + honest))
