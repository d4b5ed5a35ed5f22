"""Broadcast experiments give the documented results for custom parameters."""

import pytest

from p2pkit.classroom.experiments import broadcast_experiments as experiments


@pytest.mark.slow
@pytest.mark.parametrize("way", experiments.METHODS)
def test_each_method_reaches_its_recipients_at_the_expected_cost(way):
    (row,) = experiments.compare(3, nodes=20, members=5, ways=[way])

    if way == "rumor":
        assert 10 < row["reached"] <= 20
    else:
        assert row["reached"] == (5 if way == "multicast" else 20)
    if way in ("direct", "tree"):
        assert row["payloads"] == pytest.approx(19, abs=2)
    assert row["messages"] >= row["payloads"] >= row["reached"] - 1
    assert row["kilobytes"] * 1000 >= 500 * row["payloads"]
    assert row["busiest"] <= row["payloads"]


@pytest.mark.slow
def test_overlay_survives_mass_failure_only_with_repair():
    with_repair, without = (
        experiments.mass_failure(3, 0.8, nodes=100, repair=on, settle_s=20)
        for on in (True, False)
    )

    assert with_repair["reached"] > 0.9
    assert without["reached"] < 0.6
    assert without["largest"] >= without["reached"]


@pytest.mark.slow
def test_first_broadcast_floods_and_later_ones_use_the_tree():
    rows = experiments.tree_growth(3, nodes=60, broadcasts=4, active=4)

    assert rows[0]["payloads"] == rows[0]["flood"]
    assert rows[-1]["redundancy"] < 0.1


def test_repeated_experiment_returns_one_row_per_seed():
    table = experiments.repeat(experiments.shape, [1, 2], nodes=30, active=3)

    assert list(table["seed"]) == [1, 2]
    assert (table["path"] > 1).all()
