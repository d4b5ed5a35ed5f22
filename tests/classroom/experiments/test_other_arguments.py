"""The lectures' experiments give a right result or a clear error for other sizes."""

import pytest

from p2pkit.classroom.experiments import settled_cluster
from p2pkit.classroom.experiments import swim_experiments as swim
from p2pkit.classroom.experiments.broadcast_experiments import cost
from p2pkit.classroom.experiments.routers import keep_alive
from p2pkit.core import P2PError
from p2pkit.faults import Constant, Link
from p2pkit.protocols import Floodsub, Storage
from p2pkit.systems.bittorrent.experiments import spread, steady_interest
from p2pkit.systems.storage.experiments import fill, outage


@pytest.mark.parametrize(
    ("run", "cause"),
    [
        (lambda: swim.ghost(4, 1), "at least 6 members, not 4"),
        (lambda: swim.forged(5, 1), "at least 6 members, not 5"),
        (lambda: swim.outsider(3, 1), "at least 4 members, not 3"),
        (lambda: swim.death(1, 1), "at least 2 members, not 1"),
        (lambda: swim.first_detection(1, 1, 1), "at least 2 members, not 1"),
        (lambda: swim.slow_members(2, 3, 1), "from 0 to 2, not 3"),
        (lambda: spread(4, 1000, free_riders=5), "free_riders"),
        (lambda: steady_interest(1, 500_000), "more leechers"),
    ],
)
def test_a_network_that_is_too_small_is_named_as_the_cause(run, cause):
    with pytest.raises(P2PError, match=cause):
        run()


def test_no_slow_member_causes_no_false_death():
    assert swim.slow_members(8, 0, 1) == {"false": 0, "false_at_healthy": 0}


def test_lossy_accepts_a_period_for_full_exchanges():
    assert swim.lossy(4, 0, 5, 1, push_pull_s=2)["suspected"] == 0


def test_death_outwaits_a_long_suspicion():
    times = swim.death(2, 1, suspicion_mult=250)

    assert times["dead_s"] - times["suspected_s"] == pytest.approx(250)


def test_cost_outwaits_a_slow_broadcast():
    link = Link(latency=Constant(0.5))
    with settled_cluster(Floodsub, 30, 1, topology="ring", link=link) as ring:
        for node in ring:
            node.subscribe("news")
        ring.advance(5)
        flood = cost(ring, lambda: ring[0].publish("news", b"x"))

    assert (flood["reached"], flood["payloads"]) == (30, 31)


@pytest.mark.slow
def test_failed_calls_do_not_shift_later_ones_into_an_open_hole():
    assert keep_alive(40, calls=100)[0] == pytest.approx(30 / 40, abs=0.03)


def test_swarm_bound_counts_the_downloads_of_free_riders():
    assert spread(4, 100_000, 100_000, free_riders=3).bound_s == 2


def test_outage_refuses_to_wait_for_a_repair_that_never_starts():
    with settled_cluster(Storage, 9, 1, k=4, n=8, repair_at=6) as store:
        values = fill(store, 4, 100)
        with pytest.raises(P2PError, match="repair_at=7, not 6"):
            outage(store, values, kill=1)
