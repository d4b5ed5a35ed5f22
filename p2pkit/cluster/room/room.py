"""`Room`, the lecturer's end: a cluster that admits guests."""

from typing import TYPE_CHECKING, Any
from weakref import WeakSet

from p2pkit.cluster.cluster import Cluster, Node, NodeSelector
from p2pkit.cluster.room.addresses import parse_listen
from p2pkit.cluster.room.admission import require_datagram_class
from p2pkit.cluster.room.reruns import Reruns
from p2pkit.cluster.room.seating import Seating
from p2pkit.core import Address, ClusterError, parse_address
from p2pkit.core.errors import close_on_error
from p2pkit.observe import Snapshot

if TYPE_CHECKING:
    import networkx as nx

_REFUSED_OPTIONS = (
    "bootstrap",
    "carrier",
    "converged",
    "launcher",
    "network",
    "peer_sampling",
    "processes",
    "routers",
)

_rooms: Reruns[Room] = Reruns()
_all_rooms: WeakSet[Room] = WeakSet()  # also those of scripts and of other cells


class Room(Cluster):
    """A `Cluster` whose nodes students take over from their laptops, as a `Guest`.

    It starts at once. Its nodes run `protocol_class` until a student takes their seat,
    and then have her name: ``room.kill("Mia")``. All traffic passes through this
    machine, so views, faults, captures and oracles work as for any cluster. When its
    cell runs again, the new room replaces it.

    Parameters
    ----------
    protocol_class : type
        The class of the free seats, which must use datagrams.
    nodes : int, optional
        The number of seats, as for `Cluster`.
    listen : str, optional
        ``HOST:PORT`` at which guests connect, where ``HOST`` is this machine's address
        in their network. Default: a free port on loopback, for this machine alone.
    **options
        Settings of the protocol, and options of `Cluster` such as ``topology``.

    Raises
    ------
    ClusterError
        If the class uses streams, an option does not fit, or the address is in use.

    Examples
    --------
    ::

        room = Room(textbook.Kademlia, nodes=40, listen="192.168.1.10:7070")
        watch(room)
    """

    _seating: Seating | None = None

    def __init__(
        self,
        protocol_class: type[Any],
        nodes: int | None = None,
        *,
        listen: str = "127.0.0.1:0",
        **options: Any,
    ) -> None:
        require_datagram_class(protocol_class)
        address = parse_listen(listen)
        if refused := [name for name in _REFUSED_OPTIONS if name in options]:
            reason = (
                "a room runs on this machine's sockets, in one process and apart from "
                f"other peers: leave out {refused[0]}="
            )
            raise ClusterError(reason)
        super().__init__(protocol_class, nodes, 1, **options)
        with close_on_error(self):
            if len(self) < 2:
                reason = f"a room needs at least 2 nodes, not {len(self)}"
                raise ClusterError(reason)
            for earlier in _rooms.earlier():
                if earlier._listens_at(address):
                    earlier.close()
            _require_no_room_at(address)
            self._seating = Seating(self.run, address)
        _rooms.add(self)
        _all_rooms.add(self)

    @property
    def address(self) -> str:
        """The ``HOST:PORT`` at which guests connect."""
        return self._seats.address

    @property
    def code(self) -> str:
        """The code that admits a guest, and by which her laptop recognizes the room."""
        code: str = self._seats.code
        return code

    @property
    def students(self) -> list[Node]:
        """The students' nodes, in the order in which they came."""
        return [self[index] for index in self._seats.students()]

    def add(self, nodes: int = 1) -> list[Node]:
        """Add free seats, and return their nodes; see `Cluster.add`."""
        if self._options.overlay is not None:
            reason = (
                f"this room's {len(self)} seats form a fixed topology, which does not "
                "grow: open a new room with more nodes"
            )
            raise ClusterError(reason)
        added: list[Node] = super().add(nodes)
        self._seats.publish()
        return added

    def kill(self, index: NodeSelector) -> None:
        """Crash nodes, see `Cluster.kill`; one that is away does not come back."""
        nodes = self._select(index)
        with self._seats.ending(nodes):
            super().kill([node.index for node in nodes])

    def stop(self, index: NodeSelector) -> None:
        """Stop nodes, see `Cluster.stop`; one that is away does not come back."""
        nodes = self._select(index)
        with self._seats.ending(nodes):
            super().stop([node.index for node in nodes])

    def details(self, index: int) -> dict[str, Any]:
        """Return the result of a node's ``inspect()``, see `Cluster.details`."""
        self._refresh(self.run.record_of(index).name)
        return super().details(index)

    def snapshot(self, details: bool = False) -> Snapshot:
        """Return each node's neighbors and counters, see `Cluster.snapshot`."""
        self._refresh()
        return super().snapshot(details)

    def graph(self, *, plain: bool = False) -> "nx.DiGraph[str]":
        """Return the current overlay graph, see `Cluster.graph`."""
        self._refresh()
        return super().graph(plain=plain)

    def restart(self, index: NodeSelector, keep_state: bool = True) -> None:
        """Restart nodes, see `Cluster.restart`; a student's begins empty."""
        for node in self._select(index):
            self._seats.require_connected(node.name)
        super().restart(index, keep_state)

    def remove(self, name: str) -> None:
        """Disconnect a student, and give her seat back to the room's own class.

        She can join again as a newcomer, unless the room is locked.
        """
        self._seats.remove(name.name if isinstance(name, Node) else name)

    def lock(self) -> None:
        """Close the room to newcomers; a student who has a seat can still rejoin."""
        self._seats.lock(is_locked=True)

    def unlock(self) -> None:
        """Admit newcomers again."""
        self._seats.lock(is_locked=False)

    def close(self) -> None:
        """Tell the guests that the room closes, and stop every node and process."""
        try:
            if self._seating is not None and self._state == "running":
                self._seating.close()
        finally:
            super().close()

    def __repr__(self) -> str:
        if self._seating is None or self._state != "running":
            return f"<Room of {len(self)} {self.protocol_class.__name__} nodes, closed>"
        entry = "locked" if self._seating.is_locked else f"code {self.code}"
        return (
            f"<Room at {self.address}, {entry}: {len(self.students)} of "
            f"{len(self)} {self.protocol_class.__name__} nodes are students'>"
        )

    def _refresh(self, name: str | None = None) -> None:
        if self._seating is not None:
            self._seats.refresh(name)

    def _listens_at(self, address: Address) -> bool:
        return self._state == "running" and parse_address(self.address) == address

    @property
    def _seats(self) -> Seating:
        assert self.run is not None  # raises if closed
        assert self._seating is not None
        return self._seating


def _require_no_room_at(address: Address) -> None:
    for room in list(_all_rooms):
        if room._listens_at(address):
            reason = (
                f"cannot open a room at {room.address}: your own "
                f"{room.protocol_class.__name__} room is still open there; close it "
                "first, as in room.close()"
            )
            raise ClusterError(reason)
