"""Balance and disruption, checked against closed forms and published figures."""

from math import sqrt

import pytest

from p2pkit.classroom.experiments.hashing_experiments import (
    WAYS,
    moved,
    names,
    ring_balance,
)
from p2pkit.core import LocalProtocolError
from p2pkit.protocols.hashing import (
    Jump,
    Maglev,
    Modulo,
    Rendezvous,
    Ring,
    balance,
    disruption,
    loads,
    some_keys,
)
from tests.support.sizes import large


def test_equal_key_shares_have_zero_load_imbalance():
    even = balance(dict.fromkeys("abcd", 5))

    assert (even.std, even.least, even.p1, even.p99, even.most) == (0, 1, 1, 1, 1)


def test_load_balance_reports_the_1st_and_99th_percentile_shares():
    shares = {str(number): float(number) for number in range(101)}

    found = balance(shares)

    assert (found.least, found.p1) == (0, 1 / 50)
    assert (found.p99, found.most) == (99 / 50, 2)


def test_measures_reject_empty_input():
    with pytest.raises(LocalProtocolError, match="nothing was shared"):
        balance(loads(Ring("ab"), []))
    with pytest.raises(LocalProtocolError, match="at least one"):
        disruption(Ring("ab"), Ring("abc"), [])
    with pytest.raises(LocalProtocolError, match="at least 2 nodes"):
        ring_balance(nodes=1)


def test_shuffled_key_share_counts_only_moves_between_surviving_nodes():
    keys = [0, 1, 2, 3, 4, 5]  # by remainder: abab ab, then abc abc

    found = disruption(Modulo("ab"), Modulo("abc"), keys)

    # 2 and 5 went to c; 3 and 4 changed between a and b.
    assert (found.moved, found.shuffled) == (4 / 6, 2 / 6)


def test_unchanged_placement_moves_no_keys():
    for way in WAYS:
        found = disruption(way("abc"), way("abc"), some_keys(100, seed=7))

        assert (found.moved, found.shuffled) == (0, 0)


@pytest.mark.slow
@pytest.mark.parametrize("nodes", [100, large(1000)])
def test_ring_imbalance_falls_as_inverse_square_root_of_points(nodes):
    # 60 (or 6) rings, so that the mean of the std is known to about 2.5 %.
    for row in ring_balance(nodes, (1, 10, 50), seeds=range(6000 // nodes)):
        assert row["std"] == pytest.approx(row["exact"], rel=0.10), row
        assert row["exact"] == pytest.approx(row["theory"], rel=0.01)


@pytest.mark.slow
@pytest.mark.parametrize("rings", [2, large(6)])
def test_a_thousand_points_give_three_percent_imbalance(rings):
    (row,) = ring_balance(100, [1000], seeds=range(rings))

    assert row["std"] == pytest.approx(0.0315, rel=0.10)


@pytest.mark.slow
@pytest.mark.parametrize("points", [(1, 10), large((100,))])
def test_share_percentiles_match_the_beta_distribution(points):
    scipy_stats = pytest.importorskip("scipy.stats")
    for row in ring_balance(1000, points, seeds=range(3)):
        v = row["points"]
        low, high = scipy_stats.beta.ppf([0.005, 0.995], v, 999 * v) * 1000

        # Some 15 shares of 3,000 lie beyond each end.
        assert row["low"] == pytest.approx(low, rel=0.15, abs=0.003), row
        assert row["high"] == pytest.approx(high, rel=0.10), row


@pytest.mark.slow
@pytest.mark.parametrize("nodes", [10, large(40)])
@pytest.mark.parametrize(
    ("way", "settings"),
    [(Ring, {"points": 1000}), (Rendezvous, {}), (Jump, {})],
)
def test_adding_a_node_moves_the_minimum_number_of_keys(way, settings, nodes):
    found = moved(way, nodes, keys=4000, seeds=range(5), **settings)

    assert found["added"] == pytest.approx(1 / (nodes + 1), rel=0.10)
    assert found["shuffled_added"] == 0


@pytest.mark.slow
def test_jump_hash_moves_one_key_in_eleven_for_an_eleventh_bucket():
    found = moved(Jump, 10, keys=20_000, seeds=range(5))

    assert found["added"] == pytest.approx(1 / 11, rel=0.02)


@pytest.mark.parametrize("nodes", [10, 40])
def test_modulo_hashing_keeps_only_one_in_n_plus_one_keys_in_place(nodes):
    found = moved(Modulo, nodes, keys=4000, seeds=range(5))

    assert found["added"] == pytest.approx(nodes / (nodes + 1), rel=0.02)


@pytest.mark.slow
@pytest.mark.parametrize(("way", "times"), [(Ring, 1), (Rendezvous, 1), (Jump, 2)])
@pytest.mark.parametrize("keys", [1000, large(4000)])
def test_removing_a_node_moves_its_keys_and_twice_as_many_with_jump_hash(
    way, times, keys
):
    found = moved(way, 20, keys=keys, seeds=range(10))

    assert found["removed"] == pytest.approx(times / 20, rel=0.10)
    assert (found["shuffled_removed"] == 0) == (times == 1)


@pytest.mark.slow
def test_maglev_moves_few_keys_between_surviving_nodes():
    found = moved(Maglev, 20, keys=4000, seeds=range(2))

    assert 0 < found["shuffled_added"] < 0.02
    assert 0 < found["shuffled_removed"] < 0.02
    assert found["added"] - found["shuffled_added"] == pytest.approx(1 / 21, rel=0.10)


@pytest.mark.slow
@pytest.mark.parametrize("way", [Modulo, Rendezvous, Jump, Maglev])
def test_load_varies_no_more_than_with_random_placement(way):
    nodes, keys = 20, 20_000
    random_std = sqrt((nodes - 1) / keys)  # multinomial std / mean

    found = balance(loads(way(names(nodes, 7)), some_keys(keys, 7)))

    # Maglev's and modulo's inherent imbalance, 1 slot in 3,277, is negligible.
    assert found.std < 2 * random_std
    assert found.most < 1 + 4 * sqrt(nodes / keys)


def test_different_seeds_give_different_rings():
    assert not set(names(5, 1)) & set(names(5, 2))
    assert ring_balance(9, (3,), (1,)) == ring_balance(9, (3,), (1,))
    assert ring_balance(9, (3,), (1,)) != ring_balance(9, (3,), (2,))
