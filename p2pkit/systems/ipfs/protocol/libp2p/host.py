"""A libp2p host: the connections of one node, indexed by peer id.

What it shows: an address says where to dial; the handshake proves who answered. Two
peers that dial each other have two connections but count as one neighbor.
Source: libp2p specifications, "Connection Establishment".
Read next: ``ipfs/protocol/bitswap.py``, which runs on top of it.
"""

from collections.abc import Callable, Sequence
from functools import partial

from p2pkit.core import Address, Operation, PeerUnreachable, RemoteProtocolError
from p2pkit.core.causes import as_maintenance
from p2pkit.core.context import StreamContext
from p2pkit.systems.ipfs.protocol.libp2p.connection import Connection
from p2pkit.systems.ipfs.protocol.libp2p.identity import Identity, Multiaddress
from p2pkit.systems.ipfs.protocol.libp2p.multistream import Noise, Select

HANDSHAKE_TIMEOUT_S = 15.0


class Host:
    """A dialer and listener that reports peer ids to `on_up` and `on_down`."""

    def __init__(
        self,
        ctx: StreamContext,
        protocols: Sequence[str],
        on_up: Callable[[str], None],
        on_down: Callable[[str], None],
    ) -> None:
        self.ctx = ctx
        self.protocols = protocols
        self.on_up, self.on_down = on_up, on_down
        self.identity = Identity(ctx.rng.randbytes(32))
        self.peers: dict[str, Connection] = {}  # the newest connection to each
        self._connections: dict[Address, Connection] = {}
        self._dials: dict[Address, list[tuple[Multiaddress, Operation[str]]]] = {}

    def dial(self, to: Multiaddress) -> Operation[str]:
        """Connect unless already connected; resolves to the peer id."""
        operation: Operation[str] = Operation("connect")
        self._dials.setdefault(to.address, []).append((to, operation))
        if (connection := self._connections.get(to.address)) is None:
            self.ctx.connect(to.address)
        elif connection.peer_id:
            self._end_dials(to.address, connection.peer_id)
        return operation

    def sending_peers(self) -> set[str]:
        """Return the peers from which a message has been partly received."""
        known = (
            connection
            for connection in self._connections.values()
            if connection.peer_id
        )
        return {connection.peer_id for connection in known if connection.is_receiving}

    def on_connected(self, remote: Address) -> None:
        is_dialer = remote in self._dials
        connection = self._connections[remote] = Connection(
            self.ctx, remote, self.identity, self.protocols, is_dialer=is_dialer
        )
        as_maintenance(
            self.ctx.after(HANDSHAKE_TIMEOUT_S, partial(self._on_deadline, connection))
        )

    def on_closed(self, remote: Address, why: str = "refused or closed") -> None:
        gone = self._connections.pop(remote, None)
        for to, operation in self._dials.pop(remote, ()):
            reason = f"no connection to {to} ({why}): is a libp2p node listening there?"
            operation.fail(PeerUnreachable(reason))
        if gone is None or self.peers.get(gone.peer_id) is not gone:
            return
        del self.peers[gone.peer_id]
        for other in self._connections.values():
            if other.peer_id == gone.peer_id:
                self.peers[gone.peer_id] = other
        if gone.peer_id not in self.peers:
            self.on_down(gone.peer_id)

    def receive(
        self, remote: Address, message: Select | Noise
    ) -> tuple[str, list[bytes]]:
        """Return the sender's peer id, if known, and the application messages."""
        if (connection := self._connections.get(remote)) is None:
            return "", []
        was_up = bool(connection.peer_id)
        try:
            messages = connection.receive(message)
            if connection.peer_id and not was_up:
                self._on_upgraded(connection)
        except RemoteProtocolError as error:
            self._close(remote, error.reason)
            raise
        return connection.peer_id, messages

    def _on_upgraded(self, connection: Connection) -> None:
        peer = connection.peer_id
        remote = connection.remote
        expected = [to.peer_id or peer for to, _ in self._dials.get(remote, ())]
        if expected and peer not in expected:
            self._end_dials(remote, peer)
            raise RemoteProtocolError("peer id mismatch")
        self.peers[peer] = connection
        self.on_up(peer)
        self._end_dials(remote, peer)

    def _end_dials(self, remote: Address, peer: str) -> None:
        for to, operation in self._dials.pop(remote, ()):
            if to.peer_id in ("", peer):
                operation.finish(peer)
            else:
                reason = f"{to} was answered by another peer, {peer}: check the address"
                operation.fail(PeerUnreachable(reason))

    def _on_deadline(self, connection: Connection) -> None:
        is_current = self._connections.get(connection.remote) is connection
        if is_current and not connection.peer_id:
            self._close(connection.remote, f"no handshake in {HANDSHAKE_TIMEOUT_S:g} s")

    def _close(self, remote: Address, why: str) -> None:
        self.ctx.close(remote)
        self.on_closed(remote, why)
