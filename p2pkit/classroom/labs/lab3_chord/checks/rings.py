"""Simulated rings whose members join, crash and look up keys, in virtual time."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any

from p2pkit.classroom.labs.check import Case
from p2pkit.classroom.labs.lab3_chord import wire
from p2pkit.classroom.labs.lab3_chord.checks.intervals import owner_of, successors_of
from p2pkit.core.driver import seeded
from p2pkit.faults import Constant, Link
from p2pkit.harness import (
    Act,
    Fate,
    Finding,
    Overlay,
    Rate,
    Run,
    Scenario,
    play_whole,
    ramp,
)

# Simulated rings whose members join, crash and look up keys, in virtual time.

SPACING_S = 2.0
"""Seconds between sequential joins."""

CLOSE_ROUNDS = 12
"""Stabilization rounds allowed for the ring to close after eight concurrent joins; the
reference solution took at most 5 in 40 runs of 12 to 64 members."""

HEAL_ROUNDS = 20
"""Rounds allowed for the ring to close after a crash; the reference solution took at
most 6 in 40 runs of 24 to 64 members. With 2 % packet loss, 32 such runs were closed
after 20 rounds, and with 60 lookups each, one lookup in all found a wrong owner."""

SETTLE_S = 2.5
"""Seconds allowed for the last lookups of a run, including retries."""


@dataclass(frozen=True)
class JoinPlan:
    """The ids and the join schedule of a ring's members."""

    ids: tuple[int, ...]  # ids of the members, in order of joining
    one_by_one: int  # how many join sequentially; the rest then join at once

    @property
    def joined_s(self) -> float:
        """The time at which the last member starts to join."""
        return SPACING_S * self.one_by_one

    def scenario(self, case: Case, seed: int, lasts_s: float) -> Scenario:
        """Return a scenario with only the joins: no lookups and no faults."""
        rng = seeded(seed, "joins")
        count = len(self.ids)
        base = min(self.one_by_one, count)
        starts = {i: SPACING_S * min(i, base) for i in range(count)}
        joins = {
            i: tuple(rng.sample(range(min(i, base)), min(3, i, base)))
            for i in range(1, count)
        }
        loss = case.given.get("loss", 0.0)
        return Scenario(
            nodes=count,
            seed=seed,
            config=wire.config_of(case),
            joins=joins,
            starts_s=starts,
            ids=self.ids,
            lasts_s=lasts_s,
            link=Link(latency=Constant(0.01), loss=loss),
        )


def join_plan(case: Case, seed: int) -> JoinPlan:
    """Return a join plan for a case, in which the last eight join concurrently."""
    rng = seeded(seed, "ids")
    count = case["nodes"]
    ids = tuple(rng.sample(range(1 << case["bits"]), count))
    return JoinPlan(ids, max(1, count - 8))


def pick_victims(plan: JoinPlan, length: int, seed: int) -> list[int]:
    """Return the members to crash: `length` - 1 adjacent ones and some scattered.

    The first member survives, and no successor list loses all of its entries.
    """
    order = sorted(range(len(plan.ids)), key=lambda number: plan.ids[number])
    turn = order.index(0) + 1 + seeded(seed, "victims").randrange(len(order) // 4)
    order = order[turn:] + order[:turn]
    chosen = order[2 : 2 + length - 1]
    alone = order[2 + length + 2 :: 5]
    return [number for number in [*chosen, *alone] if number != 0]


@dataclass
class RingObservation:
    """A run, and the observations made on its ring."""

    run: Run
    # When the ring closed, and when it first broke, in seconds since the start
    closed_s: float | None = None
    broke_s: float | None = None


def is_closed(run: Run, alive: Sequence[int] = ()) -> bool:
    """Return whether each live member's successor is the next live member.

    `alive` defaults to the run's live nodes. Pass it for a run on sockets, where no
    node is alive once the sockets are closed.
    """
    ids = run.scenario.ids
    alive = alive or run.alive
    after = successors_of(ids[number] for number in alive)
    return all(
        run.ask(number, "table")["successor"] == after[ids[number]] for number in alive
    )


def grow_ring(ring: type[Any], case: Case, seed: int) -> RingObservation:
    """Run the joins until the ring is closed or the time limit is reached."""
    plan = join_plan(case, seed)
    closed_s: float | None = None
    broke_s: float | None = None

    def look(run: Run) -> bool:
        nonlocal closed_s, broke_s
        now_s = run.journal.now()
        if now_s > plan.joined_s:
            if is_closed(run):
                closed_s = now_s
        elif broke_s is None and not _is_connected(run, plan, now_s):
            broke_s = now_s
        return closed_s is not None

    run = play_whole(
        ring, plan.scenario(case, seed, plan.joined_s + CLOSE_ROUNDS), look
    )
    look(run)
    return RingObservation(run, closed_s, broke_s)


def has_closed(ring: RingObservation) -> bool:
    return ring.closed_s is not None


def _is_connected(run: Run, plan: JoinPlan, now_s: float) -> bool:
    """Return whether one successor cycle holds all but the most recent joiners."""
    old = [i for i in range(plan.one_by_one) if SPACING_S * i < now_s - 5 * SPACING_S]
    number_of = {node_id: number for number, node_id in enumerate(plan.ids)}
    met = {0}
    here = 0
    for _ in plan.ids:
        here = number_of.get(run.ask(here, "table")["successor"], 0)
        met.add(here)
        if here == 0:
            break
    return here == 0 and met.issuperset(old)


def stable_s(plan: JoinPlan, case: Case) -> float:
    """Return when the ring is closed, and all fingers have been refreshed twice."""
    config = wire.config_of(case)
    return plan.joined_s + CLOSE_ROUNDS + 2 * config.fix_s * config.bits


def run_lookups(
    protocol: type[Any], case: Case, seed: int, at_s: float, lookups: int,
    crash_s: float | None = None, look: Callable[[Run], bool] | None = None,
) -> Run:  # fmt: skip
    """Run the joins, crash some members at `crash_s`, and let the others look up."""
    plan = join_plan(case, seed)
    rng = seeded(seed, "lookups")
    dead = [] if crash_s is None else pick_victims(plan, case["successors"], seed)
    fates = tuple(Fate(crash_s or 0.0, number, "kill") for number in dead)
    alive = [number for number in range(case["nodes"]) if number not in dead]
    acts = tuple(
        Act(
            at_s + 0.02 * i,
            rng.choice(alive),
            "locate",
            (rng.randrange(1 << case["bits"]),),
        )
        for i in range(lookups)
    )
    lasts_s = at_s + 0.02 * lookups + SETTLE_S
    scenario = plan.scenario(case, seed, lasts_s).but(acts=acts, fates=fates)
    return play_whole(protocol, scenario, look)


def run_crashes(lasting: type[Any], case: Case, seed: int) -> RingObservation:
    """Grow a ring, crash some members, wait, and run lookups on the survivors."""
    crash_s = stable_s(join_plan(case, seed), case)
    closed = list[float]()

    def look(run: Run) -> bool:
        # Packet loss may reopen the ring briefly, so record only the first closing.
        now_s = run.journal.now()
        if now_s > crash_s and not closed and is_closed(run):
            closed.append(now_s)
        return False

    run = run_lookups(lasting, case, seed, crash_s + HEAL_ROUNDS, 60, crash_s, look)
    return RingObservation(run, min(closed, default=None))


def full_lists(run: Run, length: int) -> float:
    """Return the share of live members with a full, correct successor list."""
    order = sorted(run.scenario.ids[number] for number in run.alive)
    full = 0
    for number in run.alive:
        place = order.index(run.scenario.ids[number])
        right = (order[place + 1 :] + order[:place])[:length]
        full += run.ask(number, "table")["successors"][: len(right)] == right
    return full / len(run.alive)


def count_correct(run: Run, acts: Sequence[int] = (), alive: Sequence[int] = ()) -> int:
    """Return how many lookups found the true owner among the live members."""
    ids = [run.scenario.ids[number] for number in alive or run.alive]
    located = {(node, event.tag): event for _, node, event in run.events(wire.Located)}
    right = 0
    for act in acts or range(len(run.scenario.acts)):
        asked = run.scenario.acts[act]
        event = located.get((run.scenario.name(asked.node), run.results.get(act, 0)))
        key = asked.args[0]
        right += (
            event is not None and event.key == key and event.owner == owner_of(key, ids)
        )
    return right


def wrong_lookup(runs: Sequence[Run]) -> Run:
    """Return a run, set to show a lookup that missed the owner, or else the last."""
    for run in runs:
        for number, act in enumerate(run.scenario.acts):
            if not count_correct(run, [number]):
                run._show_case(act)
                return run
    runs[-1]._show_case(runs[-1].scenario.acts[-1])
    return runs[-1]


def mean_hops(run: Run) -> float:
    """Return the mean number of `Find` messages per lookup, from the journal."""
    ids = run.scenario.ids
    acts = run.scenario.acts
    asked = {(ids[act.node], run.results.get(i)) for i, act in enumerate(acts)}
    finds = sum(
        (entry.message.asker.id, entry.message.tag) in asked
        for entry in run.journal.of("sent", wire.Find)
    )
    return finds / len(acts)


def ring_overlay(run: Run, alive: Sequence[int] = ()) -> Overlay:
    """Return a picture of the members around the ring at the end of a run."""
    ids = run.scenario.ids
    alive = alive or run.alive
    number_of = {node_id: number for number, node_id in enumerate(ids)}
    after = successors_of(ids[number] for number in alive)
    groups = {}
    links = []
    for _, number in sorted(number_of.items()):
        name = run.scenario.name(number)
        if number not in alive:
            groups[name] = "crashed"
            continue
        got = run.ask(number, "table")["successor"]
        groups[name] = "right" if got == after[ids[number]] else "wrong successor"
        if got in number_of:
            links.append((name, run.scenario.name(number_of[got])))
    title = "Members around the ring, each with its successor at the end"
    return Overlay(title, groups, tuple(links))


def rate_finding(claim: str, rate: Rate, hint: str, weight: float) -> Finding:
    share = ramp(rate.successes / rate.trials, 0.5, 1.0)
    return Finding(
        claim,
        1.0 if rate.is_enough else min(0.5, share),
        f"{rate.needed} of {rate.planned} runs",
        str(rate),
        hint,
        weight,
    )
