"""Tolerances between measured and published values, and the benchmark tables."""

import pytest

from p2pkit.classroom.published import (
    Tolerance,
    experiment,
    gossip,
    rounding_error,
    row,
    table,
)
from p2pkit.core import LabError

TENTH = Tolerance(0.1, 0.1)


@pytest.mark.parametrize(
    ("value", "ok"), [(0.89, False), (0.91, True), (1.09, True), (1.11, False)]
)
def test_ten_percent_tolerance_accepts_only_values_within_it(value, ok):
    assert row("x", "y", [value] * 3, 1.0, "paper", TENTH).ok is ok


@pytest.mark.parametrize(
    ("value", "ok"), [(9.9, False), (10.0, True), (11.5, True), (11.6, False)]
)
def test_tolerance_can_be_one_sided_and_absolute(value, ok):
    gate = Tolerance(0.0, 1.5, is_share=False)

    assert row("x", "y", [value] * 3, 10.0, "paper", gate).ok is ok


def test_sampling_error_widens_the_tolerance():
    wide, narrow = [0.5, 0.9], [0.7, 0.7]

    assert row("x", "y", wide, 1.0, "paper", TENTH).ok is True
    assert row("x", "y", narrow, 1.0, "paper", TENTH).ok is False
    assert row("x", "y", narrow, 1.0, "paper", TENTH, floor=0.25).ok is True


def test_an_interval_is_two_standard_errors_on_either_side():
    one = row("x", "y", [1.0, 2.0, 3.0, 4.0])

    assert one.measured == 2.5
    assert one.error == pytest.approx(2 * 1.2909944 / 2)
    assert one.ok is None


@pytest.mark.parametrize(
    ("printed", "half"),
    [("0.18", 0.005), ("33", 0.5), ("4e-6", 5e-7), ("3.1e-2", 5e-4), ("0.20", 0.005)],
)
def test_rounding_error_is_half_a_unit_of_the_last_digit(printed, half):
    assert rounding_error(printed) == pytest.approx(half)


def test_variant_name_is_parsed_into_settings():
    settings = gossip.settings_of("pull-blind-coin-noreset-inturn")

    assert settings == {
        "mode": "pull",
        "feedback": False,
        "forget": "coin",
        "reset": False,
        "stagger": 1.0,
        "synchronous": False,
    }


@pytest.mark.parametrize("variant", ["pull-shout", "", "endgames"])
def test_rejects_an_unknown_word_in_a_benchmark_variant_name(variant):
    with pytest.raises(LabError, match="unknown variant keyword"):
        list(gossip.rows(variant))


def test_benchmark_requires_at_least_two_runs():
    with pytest.raises(LabError, match="at least 2 runs"):
        list(gossip.rows(runs=1))


def test_benchmark_accepts_parameters_without_published_results():
    rows = list(gossip.rows("blind-counter", sites=50, k=[2, 9], runs=3))

    assert len({one.setting for one in rows}) == 2
    assert not [one for one in rows if one.source.startswith("Demers")]


def test_benchmark_rows_convert_to_a_table():
    rows = gossip.rows("push-feedback-counter", sites=50, k=2, runs=3)

    shown = table(rows)

    assert list(shown.quantity) == [
        "residue s", "traffic m", "t_last", "t_ave", "residue s",
    ]  # fmt: skip


def test_unknown_experiment_error_lists_the_choices():
    with pytest.raises(LabError, match=r"there are .*gossip"):
        experiment("gosip")
