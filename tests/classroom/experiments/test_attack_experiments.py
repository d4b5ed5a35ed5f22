"""An eclipse attack on one key: before, during and after, with and without defenses."""

import pytest

from p2pkit.classroom.experiments.attack_experiments import (
    AFTER,
    BEFORE,
    DEFENSES,
    DURING,
    Sample,
    Siege,
    besiege,
    liars,
    phases,
)
from p2pkit.classroom.published.attacks import rows
from p2pkit.core import LabError
from tests.support.sizes import large, thorough

pytestmark = pytest.mark.sockets


OTHER = Siege(value=b"another page", attackers=24, reads=20)


@pytest.mark.slow
@pytest.mark.parametrize("k", [8, large(20)])
def test_eclipse_blocks_all_reads_until_it_ends(k: int) -> None:
    found = phases(11, OTHER, k=k)

    assert [found[one].success for one in (BEFORE, DURING, AFTER)] == [1.0, 0.0, 1.0]
    assert [found[one].contamination for one in (BEFORE, DURING, AFTER)] == [0, 1, 0]
    assert found[DURING].spent > 0


@pytest.mark.slow
@pytest.mark.parametrize("loss", [0.05, large(0.0)])
def test_defenses_keep_reads_working_at_low_cost(loss: float) -> None:
    siege = Siege(value=b"another page", attackers=24, reads=20, loss=loss)
    plain = phases(12, siege)

    found = phases(12, siege, **DEFENSES)

    assert plain[DURING].success <= 0.1
    assert all(one.success >= 0.95 for one in found.values())
    assert found[DURING].contamination <= 1 / 8
    assert found[DURING].asked <= 1.5 * plain[BEFORE].asked
    assert found[DURING].sent <= 1.5 * plain[BEFORE].sent


@pytest.mark.slow
def test_value_stored_before_the_attack_is_readable_until_expiry() -> None:
    siege = Siege(attackers=24, reads=20, samples=4)

    curve = [one for one in besiege(13, siege) if one.phase != AFTER]

    assert [one.phase for one in curve] == [BEFORE] * 4 + [DURING] * 4
    assert curve[4].contamination == 1.0
    assert curve[4].success >= 0.75  # a quarter in, replicas still exist
    assert curve[7].success == 0.0


@pytest.mark.slow
def test_same_seed_gives_the_same_attack() -> None:
    small = Siege(nodes=16, attackers=8, reads=5)

    assert phases(7, small) == phases(7, small)
    assert phases(7, small) != phases(8, small)


@pytest.mark.slow
def test_contamination_grows_with_the_number_of_attackers() -> None:
    def contamination(attackers: int) -> float:
        siege = Siege(nodes=16, attackers=attackers, reads=5)
        return sum(phases(seed, siege)[DURING].contamination for seed in (7, 8)) / 2

    assert contamination(1) < contamination(12) == 1.0


@thorough
def test_benchmark_rows_meet_their_targets() -> None:
    judged = [one for one in rows("siege", attackers=24, runs=2) if one.ok is not None]

    assert len(judged) == 7
    assert all(one.ok for one in judged)


def test_unknown_variant_error_lists_the_variants() -> None:
    with pytest.raises(LabError, match="; there are siege, switches"):
        list(rows("sieges"))


# One process per node, and the replicas must expire once in each of the two networks.
@thorough
@pytest.mark.timeout(240)
def test_attack_on_64_processes_blocks_reads_only_without_defenses() -> None:
    siege = Siege(carrier="real", processes=64, reads=40, expire_s=8.0)

    off, on = _samples_until_attack(siege), _samples_until_attack(siege, **DEFENSES)

    assert off[BEFORE].success >= 0.95
    assert off[DURING].success <= 0.1
    assert on[DURING].success >= 0.95
    assert on[DURING].asked <= 1.5 * off[BEFORE].asked
    assert on[DURING].sent <= 1.5 * off[BEFORE].sent


def _samples_until_attack(siege: Siege, **settings: object) -> dict[str, Sample]:
    looks = besiege(7, siege, **settings)
    found = {one.phase: one for one in (next(looks), next(looks))}
    looks.close()
    return found


# A query forwarded along a single route would succeed with probability (1 - 0.5) ** 3.
@pytest.mark.slow
def test_iterative_lookup_tolerates_randomly_placed_liars() -> None:
    found = [liars(seed, 0.5, nodes=48, lookups=20) for seed in (7, 8, 9)]

    assert sum(found) / 3 >= 0.9
