"""The attack matrix: every built-in attack against every defense that applies.

`rows` is what ``p2pkit bench attack-matrix`` prints, and `heat_map` draws them. All
runs are in virtual time, so a seed gives the same figures on any machine.
"""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing
from functools import cache
from itertools import chain, product
from statistics import fmean

from p2pkit.addons import ATTACK_MATRIX, load_all
from p2pkit.classroom.matrix import dht, groups
from p2pkit.classroom.matrix.drawing import heat_map
from p2pkit.classroom.matrix.model import Attack, Cell, Outcome
from p2pkit.classroom.published import row, select_variants
from p2pkit.harness.support.worker_processes import map_parallel

__all__ = ["Cell", "all_attacks", "heat_map", "rows"]


@cache
def all_attacks() -> list[Attack]:
    """Return all attacks, grouped by system.

    The add-ons' attacks are loaded on first use, since they import this package.
    """
    by_system: dict[str, list[Attack]] = {}
    for attack in chain(dht.ATTACKS, groups.ATTACKS, *load_all(ATTACK_MATRIX).values()):
        by_system.setdefault(attack.system.lower(), []).append(attack)
    return [*chain(*by_system.values())]


def rows(variant: str | None = None, runs: int = 6, seed: int = 7) -> Iterator[Cell]:
    """Run the matrix on all processors, and yield its cells, attack by attack.

    Parameters
    ----------
    variant : str, optional
        One system, such as ``kademlia`` or ``bitcoin``. Default: all.
    runs, seed : int
        The number of seeds behind each cell, and the first one.
    """
    attacks = all_attacks()
    known = dict.fromkeys(attack.system.lower() for attack in attacks)
    systems = select_variants(variant and variant.lower(), known, runs)
    indices = [
        i for i, attack in enumerate(attacks) if attack.system.lower() in systems
    ]
    seeds = range(seed, seed + runs)
    jobs = [(i, *run) for i in indices for run in product(attacks[i].cases, seeds)]
    finished: dict[tuple[int, str, int], Outcome] = {}
    with closing(map_parallel(_run, jobs, here_too=True)) as results:
        for number, index in enumerate(indices, 1):
            attack = attacks[index]
            while any(job not in finished for job in jobs if job[0] == index):
                done, outcome = next(results)
                finished[jobs[done]] = outcome
            outcomes = {
                case: [finished[index, case, s] for s in seeds] for case in attack.cases
            }
            yield from cells(attack, outcomes, f"[{number}/{len(indices)}] ")


def _run(job: tuple[int, str, int]) -> Outcome:
    index, case, seed = job
    return all_attacks()[index].measure(case, seed)


def cells(
    attack: Attack, outcomes: Mapping[str, Sequence[Outcome]], prefix: str = ""
) -> Iterator[Cell]:
    """Yield one attack's result against each defense, given the runs' outcomes."""
    harm = {
        case: fmean(outcome.harm for outcome in runs) for case, runs in outcomes.items()
    }
    name = f"{attack.system}: {attack.name}"
    setting = f"{prefix}{name} (harm: {attack.harm})"
    for case, some in outcomes.items():
        harms, attacker_costs, honest_costs = zip(*some, strict=True)
        yield Cell(
            setting,
            case,
            harm[case],
            row(setting, case, harms).error,
            limit=attack.limit(case, harm),
            attack=name,
            harm=attack.harm,
            attacker_cost=fmean(attacker_costs),
            honest_cost=fmean(honest_costs),
            units=attack.units,
        )
