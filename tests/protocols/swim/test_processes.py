"""SWIM among real processes: failures are detected, without false positives."""

from typing import Any

import pytest

from p2pkit import Cluster
from p2pkit.observe import membership
from p2pkit.protocols.swim import Swim, SwimConfig
from p2pkit.protocols.swim.updates import min_timeout_s
from tests.support.sizes import thorough

NODES = 64
FAST = {"probe_s": 0.5, "answer_s": 0.25, "suspicion_mult": 3, "gossip_s": 0.1}


@pytest.mark.slow
@pytest.mark.parametrize(
    "carrier", ["virtual", pytest.param("real", marks=pytest.mark.alone)]
)
def test_all_detect_a_killed_member_in_time_without_false_positives(
    carrier: str,
) -> None:
    with Cluster(
        Swim, nodes=24, processes=4, seed=7, carrier=carrier, progress="none", **FAST
    ) as cluster:
        cluster.wait_ready()
        assert membership.agreement(cluster.snapshot())

        deaths = {"n05": cluster.now()}
        cluster.kill(5)
        config = SwimConfig.of(**FAST)
        # At worst two rounds until it is probed, and then the longest suspicion.
        most_s = min_timeout_s(config, 24) * config.suspicion_max_mult
        most_s += 2 * 24 * config.probe_s

        def found(cluster: Any) -> bool:
            seen = membership.detections(cluster.trace, cluster.snapshot(), deaths)
            return len(seen) == 23 and all(one.dead_s is not None for one in seen)

        cluster.wait_until(found, most_s)

        assert membership.agreement(cluster.snapshot())
        assert membership.false_deaths(cluster.trace, cluster.snapshot(), deaths)


@thorough
@pytest.mark.alone
@pytest.mark.timeout(120)  # 64 processes, and suspicions in real time
def test_64_processes_agree_after_partition_mass_failure_and_restart() -> None:
    half = NODES // 2
    # Gossip can miss a member, and only push/pull corrects that. Its period doubles
    # above 32 members, and must be shorter than the waits below.
    timers = FAST | {"dead_probe_s": 2.0, "push_pull_s": 15.0}
    with Cluster(Swim, NODES, NODES, seed=7, progress="none", **timers) as cluster:
        cluster.wait_ready()
        with cluster.partition([range(half), range(half, NODES)]):
            cluster.wait_until(lambda c: listed(c) == {half - 1}, 60)
        cluster.wait_until(agree, 40)

        dead = range(1, NODES, 3)
        cluster.kill(dead)
        cluster.wait_until(agree, 60)
        assert len(cluster.alive) == NODES - len(dead)

        cluster.restart(1, keep_state=False)
        cluster.wait_until(agree, 40)

        # A node that lost its state is asked about members that it does not know yet.
        strangers = {"update from a non-member", "indirect ping for a non-member"}
        assert set(cluster.counters.rejected) <= {
            *strangers,
            "response to no pending request",
        }


def listed(cluster: Cluster) -> set[int]:
    """Return the distinct numbers of peers that live members list as alive."""
    alive = cluster.snapshot().alive
    return {sum(edge.kind == "member" for edge in node.edges) for node in alive}


def agree(cluster: Cluster) -> bool:
    """Whether every living member lists exactly the living ones."""
    return bool(membership.agreement(cluster.snapshot()))


@pytest.mark.slow
def test_membership_checks_describe_violations() -> None:
    with Cluster(Swim, nodes=4, carrier="virtual", seed=7, progress="none") as cluster:
        cluster.wait_ready()
        cluster.kill(2)
        verdict = membership.agreement(cluster.snapshot())
        assert not verdict
        assert "lists 1 that are not alive" in verdict.detail

        cluster.advance(60)
        wrong = membership.false_deaths(cluster.trace, cluster.snapshot())
        assert not wrong
        assert wrong.evidence["name"] == "n02"


@pytest.mark.parametrize("seed", range(3))
def test_member_that_lost_its_state_refutes_its_death_as_it_joins(seed: int) -> None:
    # Only gossip spreads the news, with enough copies to miss no member.
    gossip = {"rejoin": False, "push_pull_s": 3600.0, "retransmit_mult": 12}
    with Cluster(Swim, 8, carrier="virtual", seed=seed, **gossip) as cluster:
        cluster.wait_ready()
        cluster.kill(1)
        cluster.advance(60)
        assert agree(cluster)

        cluster.restart(1, keep_state=False)
        cluster.advance(2)

        assert agree(cluster)
