"""The overlay graph as the hosts report it: nodes, external peers, edges, changes."""

from collections.abc import Callable
from typing import Any

from p2pkit.cluster.telemetry import reporter as telemetry
from p2pkit.core import Address, Contact, format_address
from p2pkit.observe.frames import DownloadProgress, Link, NodeFrame
from p2pkit.observe.meters import ATTACKER, VICTIM

MAX_EXTERNAL_PEERS = 1_000
"""Maximum external peers shown; edges to further ones are omitted."""


_TOTALS = "sent", "received", "sent_bytes", "received_bytes"


class Member:
    """A node of this cluster."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.id = 0
        self.is_attacker = False
        # Its host may report before it is registered
        self.address: Address | None = None
        self.state: Any = "dead"
        self.last_update: telemetry.NodeUpdate | None = None
        # Out-edge counts; two contacts may be one node
        self.edge_counts: dict[Link, int] = {}

    def is_other(self, node_id: int, address: Address) -> bool:
        """Return whether these are of another node that has or had this one's name."""
        return node_id != self.id and address != self.address

    def frame(self) -> NodeFrame | None:
        """Return the node's entry in a live frame; None until it has an address."""
        if self.address is None:
            return None
        quantities = {"degree": float(len(self.edge_counts))}
        role = ""
        if (update := self.last_update) is not None:
            role = update.role
            quantities["degree"] += update.unlisted if self.state != "dead" else 0
            quantities |= {name: float(getattr(update, name)) for name in _TOTALS}
        if self.is_attacker and role != VICTIM:
            role = ATTACKER
        return NodeFrame(self.name, self.id, self.address, self.state, role, quantities)


class ExternalPeer:
    """A peer outside the cluster, and the number of edges to it."""

    def __init__(self, contact: Contact) -> None:
        self.contact = contact
        self.edge_count = 0


class Members(dict[str, Member]):
    """The cluster's nodes by name, each created on first access."""

    def __missing__(self, name: str) -> Member:
        member = self[name] = Member(name)
        return member


class OverlayTracker:
    """The overlay's nodes and edges, and what changed since the last `changes`."""

    def __init__(self, names: Names) -> None:
        self.names = names
        self.members = Members()
        self._external: dict[str, ExternalPeer] = {}
        self._changed: dict[str, None] = {}
        self._removed: dict[str, None] = {}
        self._edges: dict[Link, bool] = {}  # added (True) or removed (False)
        self._holdings: dict[str, DownloadProgress] = {}

    def add_node(
        self, name: str, node_id: int, address: Address, is_attacker: bool = False
    ) -> None:
        """Register a node; it counts as dead until its state is set."""
        self.names.add(name, node_id, address)
        member = self.members[name]
        if member.address and member.is_other(node_id, address):
            for other in self.members.values():  # drop edges to the node it replaces
                for edge in [edge for edge in other.edge_counts if edge[1] == name]:
                    self._drop(other, edge)
        member.id = node_id
        member.address = address
        member.is_attacker = is_attacker
        self._changed[name] = None

    def rename(self, old: str, new: str) -> None:
        """Replace a dead node with one of another name, which inherits its in-edges."""
        former = self.members.pop(old)
        assert former.address is not None
        self._changed.pop(old, None)
        self._removed[old] = None
        self._removed.pop(new, None)
        self.add_node(new, former.id, former.address)
        for member in self.members.values():
            for edge in [edge for edge in member.edge_counts if edge[1] == old]:
                renamed = member.name, new, edge[2]
                member.edge_counts[renamed] = member.edge_counts[edge]
                self._record_edge(renamed, is_there=True)
                self._drop(member, edge)

    def set_state(self, name: str, state: str) -> bool:
        """Set a node's state; return whether it changed. Death removes its edges."""
        member = self.members.get(name)
        if member is None or member.state == state:
            return False
        member.state = state
        self._changed[name] = None
        if state == "dead":
            self._unlink_all(member)
        return True

    def apply_update(self, news: telemetry.HostUpdate) -> None:
        """Apply a host's update of its nodes and edges."""
        for node in news.nodes:
            member = self.members[node.name]
            if node.is_fresh:
                self._unlink_all(member)
            # A process that crashed may have reported more than its successor knows.
            if (last := member.last_update) is not None:
                for field in _TOTALS:
                    setattr(
                        node, field, max(getattr(node, field), getattr(last, field))
                    )
            member.last_update = node
            self._changed[node.name] = None
        for name, kind, contact in news.edges(news.unlinked):
            self._unlink(self.members[name], kind, contact)
        for name, kind, contact in news.edges(news.linked):
            self._link(self.members[name], kind, contact)
        self._holdings.update(news.holdings)

    def name_or_add(self, address: Address) -> str:
        """Return the name of the node at an address, adding it if it is external."""
        name = self.names.of_address(address)
        if name not in self.members:
            self._add_external(name, Contact(0, address))
        return name

    def changes(self) -> dict[str, Any]:
        """Return what changed since the last call, as the parts of a frame."""
        nodes = (self._node_frame(name) for name in self._changed)
        parts = {
            "nodes": tuple(node for node in nodes if node is not None),
            "gone": tuple(self._removed),
            "linked": tuple(edge for edge, is_new in self._edges.items() if is_new),
            "unlinked": tuple(e for e, is_new in self._edges.items() if not is_new),
            "holdings": self._holdings,
        }
        self._changed = {}
        self._removed = {}
        self._edges = {}
        self._holdings = {}
        return parts

    def clear(self) -> None:
        """Discard the hosts' updates, and mark all nodes as changed."""
        for member in self.members.values():
            member.last_update = None
            member.edge_counts = {}
        self._external.clear()
        self.changes()
        self._changed = dict.fromkeys(self.members)

    def _node_frame(self, name: str) -> NodeFrame | None:
        if name in self.members:
            return self.members[name].frame()
        if name in self._external:
            contact = self._external[name].contact
            return NodeFrame(name, contact.id, contact.address, "foreign")
        return None

    def _link(self, member: Member, kind: str, contact: Contact) -> None:
        name = self.names.of_contact(contact)
        if name == member.name or self._has_departed(name, contact):
            return
        if name not in self.members and not self._add_external(name, contact):
            return
        edge = (member.name, name, kind)
        uses = member.edge_counts[edge] = member.edge_counts.get(edge, 0) + 1
        if uses == 1:
            if name in self._external:
                self._external[name].edge_count += 1
            self._record_edge(edge, is_there=True)

    def _unlink(self, member: Member, kind: str, contact: Contact) -> None:
        edge = (member.name, self.names.of_contact(contact), kind)
        if self._has_departed(edge[1], contact):
            return
        uses = member.edge_counts.get(edge, 0)
        if uses > 1:
            member.edge_counts[edge] = uses - 1
        elif uses:
            self._drop(member, edge)

    def _has_departed(self, name: str, contact: Contact) -> bool:
        now = self.members.get(name)
        return now is not None and now.is_other(contact.id, contact.address)

    def _unlink_all(self, member: Member) -> None:
        for edge in list(member.edge_counts):
            self._drop(member, edge)

    def _drop(self, member: Member, edge: Link) -> None:
        del member.edge_counts[edge]
        self._record_edge(edge, is_there=False)
        if (foreign := self._external.get(edge[1])) is not None:
            foreign.edge_count -= 1
            if not foreign.edge_count:
                self._remove_external(edge[1])

    def _record_edge(self, edge: Link, *, is_there: bool) -> None:
        """Record an added or removed edge; the two cancel out within one frame."""
        if self._edges.get(edge, is_there) != is_there:
            del self._edges[edge]
        else:
            self._edges[edge] = is_there
        self._changed[edge[0]] = None

    def _add_external(self, name: str, contact: Contact) -> bool:
        """Add an external peer, evicting one without edges if the table is full."""
        if (known := self._external.get(name)) is not None:
            if contact.id and contact.id != known.contact.id:
                known.contact = contact
                self._changed[name] = None
            return True
        if len(self._external) >= MAX_EXTERNAL_PEERS:
            spare = (
                peer_name
                for peer_name, peer in self._external.items()
                if not peer.edge_count
            )
            if (oldest := next(spare, None)) is None:
                return False
            self._remove_external(oldest)
        self._external[name] = ExternalPeer(contact)
        self._removed.pop(name, None)
        self._changed[name] = None
        return True

    def _remove_external(self, name: str) -> None:
        del self._external[name]
        self._changed.pop(name, None)
        self._removed[name] = None


class Names:
    """Maps ids and addresses to node names; an external peer's name is its address."""

    def __init__(self) -> None:
        self._by_id: dict[int, str] = {}
        self._by_address: dict[Address, str] = {}
        self._addresses: dict[str, Address] = {}
        # Resolves NAT addresses
        self.node_at: Callable[[Address], Address] | None = None
        self._by_host: dict[str, str | None] = {}

    def add(self, name: str, node_id: int, address: Address) -> None:
        self._by_id[node_id] = self._by_address[address] = name
        self._addresses[name] = address
        if self._by_host.setdefault(address[0], name) != name:
            self._by_host[address[0]] = None  # several nodes share this host

    def address_of(self, name: str) -> Address | None:
        """Return the address of the cluster's node with this name, or None."""
        return self._addresses.get(name)

    def of_id(self, node_id: int) -> str | None:
        """Return the name of the cluster's node with this id, or None."""
        return self._by_id.get(node_id)

    def find(self, peer: Address | int) -> str | None:
        """Return the name of the node with exactly this address or id, or None."""
        return self.of_id(peer) if isinstance(peer, int) else self._by_address.get(peer)

    def of_address(self, address: Address) -> str:
        """Return the name of the node that sends from an address.

        An outgoing stream uses an ephemeral port, so an unknown port is attributed to
        the host's node if the host has only one.
        """
        if self.node_at is not None:
            address = self.node_at(address)
        name = self._by_address.get(address) or self._by_host.get(address[0])
        return name or format_address(address)

    def of_contact(self, contact: Contact) -> str:
        """Return the name of the node that a contact refers to.

        The id takes precedence: one address may serve several ids, as in an attack.
        """
        name = self._by_id.get(contact.id) or self._by_address.get(contact.address)
        return name or format_address(contact.address)
