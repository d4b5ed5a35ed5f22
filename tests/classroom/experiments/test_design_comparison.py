"""The last lecture's workload measures the known message costs of each design."""

import pytest

from p2pkit.classroom.experiments.design_comparison import PROTOCOLS, compare, workload
from p2pkit.core import LocalProtocolError


@pytest.mark.slow
def test_every_design_finds_a_popular_file():
    rows = compare(PROTOCOLS, [1], nodes=12, copies=6, queries=3)

    assert list(rows["design"]) == list(PROTOCOLS)
    assert (rows["found"] == 1).all()


def test_a_dht_search_is_k_requests_and_their_replies():
    assert workload("DHT", 1, nodes=12, queries=3)["messages"] == 16


def test_central_index_handles_every_message_and_is_a_single_failure_point():
    assert workload("index", 1, nodes=12)["busiest"] == 1
    assert workload("index", 1, nodes=12, crash_founder=True)["found"] == 0


def test_unknown_search_architecture_name_is_rejected():
    with pytest.raises(LocalProtocolError, match="choose from index, DHT"):
        workload("dht", 1)


@pytest.mark.parametrize(
    ("conditions", "cause"),
    [
        ({"nodes": 8, "copies": 7}, "copies=7 must be from 1 to nodes - 2, which is 6"),
        ({"copies": 0}, "copies=0"),
        ({"dead": 0.95}, "of 32 nodes can crash"),
        ({"nodes": 12, "copies": 10, "dead": 0.4}, "no live node lacks the file"),
    ],
)
def test_an_impossible_workload_is_rejected_with_its_cause(conditions, cause):
    with pytest.raises(LocalProtocolError, match=cause):
        workload("index", 1, **conditions)
