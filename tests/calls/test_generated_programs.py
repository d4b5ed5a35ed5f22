"""The summary and the cost of a call equal what a random program knows about itself."""

import pytest

from p2pkit import Cluster, measure_cost
from p2pkit.scenes.director import director
from tests.calls.generated_programs import (
    Witness,
    disturb,
    load,
    looks_like_gossip,
    seeds,
    told,
    truth,
)
from tests.calls.summaries import watched


def summary_when_complete(cluster):
    """Return the first summary that claims to be final; None if the call is silent."""
    while cluster.now() < 200:
        report = director(cluster).latest_report()
        if report and report.summary.title == "run" and report.is_complete:
            return report.summary
        cluster.advance(0.5)
    return None


@pytest.mark.slow
@pytest.mark.parametrize("seeds", seeds(100, 2000, 50))
def test_the_summary_has_the_programs_messages_hops_and_losses(seeds):
    for seed in seeds:
        with watched(Witness, 6) as cluster:
            first, second = load(cluster, seed)
            disturb(cluster, seed, 1)
            cluster.begin(0, "run", "first", first)
            cluster.advance(0.3)
            cluster.run.call(seed % 6, "run", ("second", second), {})
            summary = summary_when_complete(cluster)
            cluster.advance(60)
            expected = truth(cluster, "first")

        assert (told(summary) if summary else []) == expected, seed
        assert not summary or summary.notes == [summary.uncounted] != [""], seed


@pytest.mark.slow
@pytest.mark.sockets
@pytest.mark.parametrize("seeds", seeds(2, 100, 2))
def test_the_cost_has_the_programs_packets(seeds):
    for seed in seeds:
        options = {"processes": 2, "seed": seed, "progress": "none", "pace": 0.1}
        with Cluster(Witness, 6, **options) as cluster:
            first, second = load(cluster, seed)
            disturb(cluster, seed, 0.1)
            other = cluster.begin(seed % 6, "run", "second", second)
            with measure_cost(cluster) as cost:
                cluster[0].run("first", first)
            summary = (report := director(cluster).latest_report()) and report.summary
            other.result(60)
            cluster.advance(1)  # time for any message that the count has missed
            expected = truth(cluster, "first")
            is_ambiguous = looks_like_gossip(cluster, "first")

        payloads = [bytes(packet) for packet in cost.packets]
        assert len(payloads) == sum(not is_lost for *_, is_lost in expected), seed
        assert all(b"first" in payload for payload in payloads), seed
        assert is_ambiguous or not cost.is_lower_bound, seed
        assert "Incomplete" not in repr(cost), seed
        if expected:
            assert told(summary) == expected, seed
            assert summary.cost.parts == cost.parts
