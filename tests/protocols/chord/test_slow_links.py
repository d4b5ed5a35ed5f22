"""Chord on slow uplinks."""

import pytest

from p2pkit import Cluster
from p2pkit.faults import NetworkModel
from p2pkit.protocols import Chord


@pytest.mark.slow
@pytest.mark.parametrize("seed", [2, 5])
def test_concurrent_gets_of_one_reader_do_not_overload_the_holders(seed):
    modem = NetworkModel(latency_s=[[0.04]], upload_bytes_per_s=7000)
    values = [(b"%d" % number).ljust(900, b"x") for number in range(48)]
    with Cluster(Chord, 16, carrier="virtual", seed=seed, network_model=modem) as ring:
        ring.wait_ready()
        gets = [(5, "get", (ring[3].put(value),)) for value in values]

        assert ring.call_many(2 * gets, 48, return_errors=True) == 2 * values


@pytest.mark.slow
def test_value_of_overloaded_holders_is_not_reported_as_absent():
    modem = NetworkModel(latency_s=[[0.04]], upload_bytes_per_s=7000)
    with Cluster(Chord, 16, carrier="virtual", seed=4, network_model=modem) as ring:
        keys = [ring.wait_ready()[5].put(bytes([n]) * 900) for n in range(8)]
        gets = [(reader, "get", (key,)) for key in keys for reader in range(16)]
        results = ring.call_many(gets, 128, return_errors=True)

    assert None not in results
    assert any("cannot tell whether" in str(one) for one in results)
