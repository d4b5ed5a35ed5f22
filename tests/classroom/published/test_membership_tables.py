"""The rows of `p2pkit bench swim` and `p2pkit bench broadcast`, at small sizes."""

import pytest

from p2pkit.classroom.experiments import swim_experiments
from p2pkit.classroom.published import broadcast, swim
from p2pkit.core import LabError
from tests.support.sizes import large

SMALL = {
    "first-detection": {"sites": 8, "runs": 150},
    "in-turn": {"sites": 6, "runs": 30},
    "false-alarms": {"sites": 16, "loss": 0.2, "k": (0, 2)},
    "load": {"sites": (8, 24), "runs": 2},
    "suspicion": {"sites": (5, 20), "runs": 2},
    "confirmations": {"k": (1, 4)},
    "copies": {},
    "spread": {"sites": 32, "runs": 2},
    "presets": {},
    "lifeguard": {"sites": 16, "runs": 3},
}
"""Parameters other than the published ones."""


SLOW = ("false-alarms", "lifeguard")


def checked_rows(rows):
    return [one for one in rows if one.ok is not None]


def test_every_swim_variant_is_covered():
    assert set(SMALL) == set(swim.VARIANTS)


@pytest.mark.slow
@pytest.mark.parametrize(
    "variant", [large(one) if one in SLOW else one for one in SMALL]
)
def test_swim_benchmarks_pass_with_other_parameters(variant):
    rows = checked_rows(swim.rows(variant, seed=7, **SMALL[variant]))

    assert rows
    assert [one for one in rows if not one.ok] == []


@pytest.mark.slow
@pytest.mark.parametrize("variant", ["overlay", large("survival"), large("tree")])
def test_broadcast_benchmarks_pass_at_other_sizes(variant):
    asked = {"share": 0.6} if variant == "survival" else {}

    rows = checked_rows(broadcast.rows(variant, 300, runs=2, **asked))

    assert rows
    assert [one for one in rows if not one.ok] == []


@pytest.mark.slow
def test_doubling_the_loss_exceeds_the_false_alarm_tolerance():
    few = next(swim.rows("false-alarms", 8, 0, 0.05, seed=7))
    many = next(swim.rows("false-alarms", 8, 0, 0.10, seed=7))

    least, most = few.gate.span(few.published)
    assert few.ok
    assert many.low > most > least


@pytest.mark.parametrize("table", [swim, broadcast])
def test_rejects_unknown_variant_and_too_few_runs(table):
    with pytest.raises(LabError, match="no variant is called 'shout'; there are"):
        list(table.rows("shout"))
    with pytest.raises(LabError, match="at least 2 runs"):
        list(table.rows(runs=1))


def test_partition_experiment_samples_at_the_start_of_each_second():
    seen = swim_experiments.halves(
        8, 7, cut_s=3, whole_s=40, seconds=60, dead_probe_s=1.0
    )

    assert len(seen) == 60
    assert set(seen[:4]) == {7}  # the partition starts at second 3
    assert seen[40] == 3  # it heals at second 40, too recently for any node to notice
    assert seen[42] > 3
    assert seen[-1] == 7
