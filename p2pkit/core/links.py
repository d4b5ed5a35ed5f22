"""Links: a node's streams, indexed by each peer's listening address.

An incoming stream comes from an ephemeral port, so the accepting node knows the peer's
host but not its listening port. The first message on a stream, `Hello`, carries that
port. The host is taken from the stream itself, so a peer cannot impersonate another
host.
"""

from collections.abc import Callable, Container, Iterator
from functools import partial
from typing import Annotated, Any

from msgspec import Meta

from p2pkit.core.addresses import Address
from p2pkit.core.context import StreamContext
from p2pkit.core.errors import RemoteProtocolError
from p2pkit.core.events import Dropped
from p2pkit.core.message import Message

MAX_HANDSHAKES = 32
"""Maximum incoming streams awaiting their `Hello`, unless raised by `Links.expect`;
beyond it the oldest is closed."""

MAX_WAITING = 16
"""Maximum messages queued while a link opens; further ones are dropped."""

CLOSE_GRACE_S = 1.0
"""Grace period for a link's second stream after the first has closed: a peer that
closes both may have sent its last messages on either."""


class Hello(Message, frozen=True):
    """The first message on a stream: the initiator's listening port."""

    port: Annotated[int, Meta(ge=1, le=65_535)]


class Links:
    """A node's connection manager: turns stream events into per-peer callbacks.

    `ctx` is the node's context. `on_up` is called with a peer's address once messages
    can be sent to it, and `on_down` when the peer is unreachable, has closed the link
    or has died, but not after a local `close`. Once `limit` peers are linked, incoming
    streams from further peers are rejected.
    """

    def __init__(
        self,
        ctx: StreamContext,
        on_down: Callable[[Address], None],
        limit: int = 64,
        on_up: Callable[[Address], None] = lambda _: None,
    ) -> None:
        self.ctx = ctx
        self.limit = limit
        self.at_once = MAX_HANDSHAKES
        self._on_up, self._on_down = on_up, on_down
        self._streams: dict[Address, list[Address]] = {}  # by peer; at most two
        self._peers: dict[Address, Address] = {}  # by stream
        self._handshaking: dict[Address, None] = {}
        self._waiting: dict[Address, list[Any]] = {}  # queued while a link opens
        self._dialing: set[Address] = set()  # outgoing streams still connecting
        self._closing: set[Address] = set()  # outgoing streams still closing
        self._seen_idle: set[Address] = set()

    def __contains__(self, peer: Address) -> bool:
        return peer in self._streams

    def __len__(self) -> int:
        return len(self._streams)

    def __iter__(self) -> Iterator[Address]:
        return iter(list(self._streams))

    def expect(self, peers: int) -> None:
        """Raise the limits so that this many peers can connect simultaneously."""
        self.limit = max(self.limit, peers)
        self.at_once = max(self.at_once, peers)

    def open(self, peer: Address) -> None:
        """Open a link, unless there is one; `on_up` or `on_down` follows."""
        if peer in self._streams or peer in self._waiting:
            return
        self._waiting[peer] = []
        if peer not in self._closing:
            self._dial(peer)

    def send(self, peer: Address, message: Any) -> None:
        """Send one message, opening a link first if necessary."""
        if peer in self._streams:
            self.ctx.send(self._streams[peer][0], message)
            return
        self.open(peer)
        if len(self._waiting[peer]) < MAX_WAITING:
            self._waiting[peer].append(message)
        else:
            what = f"a message: {MAX_WAITING} were already waiting for a link to open"
            self.ctx.emit(Dropped(what, "send smaller bursts"))

    def close(self, peer: Address) -> None:
        """Close a link after its sent data is flushed; `on_down` is not called."""
        self._waiting.pop(peer, None)
        for stream in self._streams.pop(peer, ()):
            del self._peers[stream]
            if stream == peer:
                self._closing.add(stream)
            self.ctx.close(stream)

    def close_idle(self, keep: Container[Address]) -> None:
        """Close the links that are not in `keep` and were idle at the last call too."""
        idle = [peer for peer in self if peer not in keep]
        for peer in idle:
            if peer in self._seen_idle:
                self.close(peer)
        self._seen_idle = {peer for peer in idle if peer in self._streams}

    def stop(self) -> None:
        """Close every link."""
        for peer in self:
            self.close(peer)
        self._waiting.clear()

    def on_connected(self, stream: Address) -> None:
        """Handle a new stream: an outgoing one, or an incoming one awaiting `Hello`."""
        if stream not in self._dialing:
            self._handshaking[stream] = None
            if len(self._handshaking) > self.at_once:
                self._reject(next(iter(self._handshaking)), "no hello")
            return
        self._dialing.remove(stream)
        if stream in self._waiting or stream in self._streams:
            self.ctx.send(stream, Hello(self.ctx.me.address[1]))
            self._add(stream, stream)
        else:  # we closed the link while it was connecting
            self._closing.add(stream)
            self.ctx.close(stream)

    def on_closed(self, stream: Address) -> None:
        """Handle a stream that was closed or failed to connect."""
        self._handshaking.pop(stream, None)
        peer = self._peers.pop(stream, None)
        if peer is not None:
            self._on_lost(peer, stream)
        elif stream in self._closing:
            self._closing.remove(stream)
            if stream in self._waiting:
                self._dial(stream)
        elif stream in self._dialing:
            self._dialing.remove(stream)
            if self._waiting.pop(stream, None) is not None:
                self._on_down(stream)

    def sender(self, stream: Address, message: Any) -> Address | None:
        """Return the peer that sent a message; None for a `Hello`, which is consumed.

        Raises `RemoteProtocolError` if `Hello` is missing or repeated, or if the stream
        exceeds the link limit.
        """
        peer = self._peers.get(stream)
        if not isinstance(message, Hello):
            if peer is None and stream in self._handshaking:
                self._reject(stream, "no hello")
            return peer  # also None for messages on a closing stream
        if peer is not None:
            raise RemoteProtocolError("duplicate hello")  # noqa: EM101, TRY003
        if stream in self._handshaking:
            self._accept(stream, (stream[0], message.port))
        return None

    def _accept(self, stream: Address, peer: Address) -> None:
        if peer == self.ctx.me.address:
            self._reject(stream, "peer uses the local id")
        if peer not in self._streams and len(self._streams) >= self.limit:
            self._reject(stream, "too many links")
        del self._handshaking[stream]
        for older in [
            incoming for incoming in self._streams.get(peer, ()) if incoming != peer
        ]:
            # A second incoming stream: the peer restarted, or is malicious.
            self._streams[peer].remove(older)
            del self._peers[older]
            self.ctx.close(older)
        self._add(peer, stream)

    def _on_lost(self, peer: Address, stream: Address) -> None:
        streams = self._streams[peer]
        streams.remove(stream)
        if streams:
            self.ctx.after(
                CLOSE_GRACE_S, partial(self._on_grace_expired, peer, streams)
            )
        else:
            del self._streams[peer]
            self._on_down(peer)

    def _on_grace_expired(self, peer: Address, streams: list[Address]) -> None:
        """Close a link that lost one of its two streams, and perhaps messages too."""
        if self._streams.get(peer) is streams:
            self.close(peer)
            self._on_down(peer)

    def _dial(self, peer: Address) -> None:
        if peer not in self._dialing:
            self._dialing.add(peer)
            self.ctx.connect(peer)

    def _add(self, peer: Address, stream: Address) -> None:
        is_new = not self._streams.get(peer)
        self._streams.setdefault(peer, []).append(stream)
        self._peers[stream] = peer
        waiting = self._waiting.pop(peer, [])
        if is_new:
            self._on_up(peer)
        for message in waiting:
            self.send(peer, message)

    def _reject(self, stream: Address, reason: str) -> None:
        del self._handshaking[stream]
        self.ctx.close(stream)
        raise RemoteProtocolError(reason)
