"""Invalid arguments raise a clear error before anything starts."""

from typing import Any

import pytest

from p2pkit import Cluster
from p2pkit.core import ClusterError
from tests.support.pinger import Pinger

pytestmark = pytest.mark.sockets


@pytest.mark.parametrize(
    ("arguments", "sentence"),
    [
        ({"nodes": "3"}, "nodes is a whole number, such as 4, not '3'"),
        ({"nodes": 3.0}, "nodes is a whole number, such as 4, not 3.0"),
        ({"nodes": 4, "processes": 2.0}, "processes is a whole number"),
        ({"port": "6881"}, "port is a whole number"),
        ({"port": -1, "addresses": "own"}, "a port is from 0 to 65535, not -1"),
        ({"port": 70_000, "addresses": "own"}, "a port is from 0 to 65535, not 70000"),
        (
            {"port": 65_530, "nodes": 17, "addresses": "shared"},
            "17 nodes that share an address .* port= at most 65519",
        ),
        ({"bootstrap": 5}, "bootstrap is a list of addresses HOST:PORT, not 5"),
        ({"run_folder": 5}, "run_folder is the path of a folder, not 5"),
    ],
)
@pytest.mark.parametrize("carrier", ["virtual", "real"])
def test_rejects_invalid_constructor_arguments(
    carrier: str, arguments: dict[str, Any], sentence: str
) -> None:
    with pytest.raises(ClusterError, match=sentence):
        Cluster(Pinger, carrier=carrier, **arguments)


@pytest.mark.parametrize(
    ("verb", "argument", "sentence"),
    [
        ("add", 240_000, "a cluster has from 1 to 240,000 nodes, not 240,002"),
        ("advance", None, "seconds is a number of seconds, such as 2.5, not None"),
        ("partition", [0, 1], r"groups are lists of nodes, .* not \[0, 1\]"),
        ("wait_until", True, "condition is a function .* not True"),
    ],
)
def test_rejects_invalid_method_arguments(
    verb: str, argument: Any, sentence: str
) -> None:
    with (
        Cluster(Pinger, nodes=2, carrier="virtual") as cluster,
        pytest.raises(ClusterError, match=sentence),
    ):
        getattr(cluster, verb)(argument)


@pytest.mark.parametrize("one", ["127.0.0.1:6881", ("127.0.0.1", 6881)])
def test_bootstrap_accepts_a_single_address(one: Any) -> None:
    assert len(Cluster(Pinger, nodes=2, bootstrap=one)) == 2


def test_shared_address_uses_ports_up_to_65535() -> None:
    with Cluster(
        Pinger, nodes=17, carrier="virtual", addresses="shared", port=65_519
    ) as cluster:
        assert cluster.addresses[-1] == ("127.0.0.1", 65_535)
        with pytest.raises(ClusterError, match="have ports for 17, not for 18"):
            cluster.add()
        assert len(cluster) == 17
