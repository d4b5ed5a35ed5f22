"""A NAT table is bounded, but never evicts an active flow."""

from random import Random

import pytest

from p2pkit.faults import nat

INSIDE, PEER = ("10.0.1.2", 7), ("198.18.0.1", 7)


@pytest.fixture(params=nat.KINDS)
def router(request, monkeypatch):
    monkeypatch.setattr(nat, "MAX_FLOWS", 8)
    return nat.Nat(nat.Home(request.param, "198.18.1.1", (INSIDE,)))


def test_active_flow_keeps_its_port_while_other_flows_expire(router):
    rng = Random(7)
    outside = router.outbound(INSIDE, PEER, 0, rng)

    for i in range(1, 20):
        assert router.outbound(INSIDE, ("198.18.2.1", i), 20 * i, rng)
        assert router.inbound(PEER, outside[1], 20 * i) == INSIDE

    assert router.outbound(INSIDE, PEER, 400, rng) == outside


def test_full_nat_table_rejects_new_flows_until_old_ones_expire(router):
    rng = Random(7)
    outside = router.outbound(INSIDE, PEER, 0, rng)

    left = [router.outbound(INSIDE, ("198.18.2.1", i), 1, rng) for i in range(1, 20)]

    assert left[-1] is None
    assert router.inbound(PEER, outside[1], 2) == INSIDE
    assert router.outbound(INSIDE, PEER, 2, rng) == outside
    assert router.outbound(INSIDE, ("198.18.2.1", 19), 31, rng)


def test_rejects_an_unknown_type():
    with pytest.raises(ValueError, match=r"one of full-cone, .* not 'cone'"):
        nat.Nat(nat.Home("cone", "198.18.1.1", (INSIDE,)))
