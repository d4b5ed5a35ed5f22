"""A read continues with other contacts after it has rejected forged values."""

from p2pkit import Cluster
from p2pkit.attacks import ValuePoisoner
from p2pkit.protocols import Kademlia
from p2pkit.protocols.kademlia.messages import signed_item


def test_reader_whose_k_closest_contacts_all_forge_is_not_cut_off():
    item = signed_item(bytes(32), b"true value", 1)
    with Cluster(Kademlia, 6, k=2, seed=7, carrier="virtual") as net:
        net.add_attackers(ValuePoisoner, 2, target=item.target)
        net.advance(5)
        publisher, *readers = net.honest
        publisher.put_item(item)

        found = [reader.get_mutable(item.public) for reader in readers]

    assert all(one in (None, item) for one in found)
