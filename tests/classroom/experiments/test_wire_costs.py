"""Wire cost of four broadcast methods: ledgers balance, and flooding is exact."""

import pytest

from p2pkit.classroom.experiments import wire_costs
from p2pkit.core import LocalProtocolError
from tests.support.sizes import large

pytestmark = pytest.mark.sockets


NEWS = bytes(200)


@pytest.mark.slow
@pytest.mark.parametrize("way", ["flooding", "dht", large("gossip"), large("plumtree")])
def test_each_broadcast_method_reaches_all_nodes_and_byte_counts_add_up(way):
    ledger = wire_costs.captured(way, NEWS, nodes=8).ledger()

    cost = wire_costs.summary(ledger, NEWS, nodes=8)
    assert ledger.residue_bytes == 0, str(ledger)
    assert cost["per_useful"] > 1
    assert cost["wire_bytes"] > cost["said_bytes"] >= 7 * len(NEWS)
    if way == "flooding":
        assert cost["messages"] == 2 * 16 - 8 + 1


def test_rejects_an_unknown_broadcast_method():
    with pytest.raises(LocalProtocolError, match="one of flooding, gossip, plumtree"):
        wire_costs.captured("shouting", NEWS)
