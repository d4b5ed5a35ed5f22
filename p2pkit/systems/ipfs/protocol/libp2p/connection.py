"""A libp2p connection: Noise, yamux and streams, each negotiated by multistream.

What it shows: each layer hands plain bytes to the next. Identify and ping are answered
here; the messages of the application's protocol go to the caller.
Source: libp2p specifications, "Connection Establishment", "Identify" and "Ping".
Read next: ``host.py``.
"""

from collections.abc import Iterator, Sequence

from p2pkit.core import Address, Context, RemoteProtocolError
from p2pkit.systems.ipfs.protocol.libp2p import encoding, multistream
from p2pkit.systems.ipfs.protocol.libp2p.identity import (
    Identity,
    pack_address,
    tcp_port,
)
from p2pkit.systems.ipfs.protocol.libp2p.noise import Handshake
from p2pkit.systems.ipfs.protocol.libp2p.yamux import HEADER, Stream, Yamux

YAMUX = "/yamux/1.0.0"
IDENTIFY = "/ipfs/id/1.0.0"
PING = "/ipfs/ping/1.0.0"
MAX_MESSAGE_BYTES = 4 << 20  # bitswap's limit
MAX_BUFFER_BYTES = 64 << 20  # in all streams of a connection, unread or unsent


class Connection:
    """One end of a connection; `protocols` are the application's, preferred first."""

    def __init__(
        self, ctx: Context, remote: Address, identity: Identity,
        protocols: Sequence[str], *, is_dialer: bool,
    ) -> None:  # fmt: skip
        self.ctx = ctx
        self.remote = remote
        self.protocols = protocols
        self.is_dialer = is_dialer
        self.listens_at = remote  # if the peer dialed us, identify corrects this
        self.peer_id = ""  # known when all layers are up
        self._security = multistream.Negotiation(
            [multistream.NOISE],
            lambda line: ctx.send(remote, multistream.Select(line)),
            proposes=is_dialer,
        )
        self._handshake = Handshake(identity, ctx.rng, is_dialer=is_dialer)
        self._plain = bytearray()
        self._yamux = Yamux(self._encrypt, is_dialer=is_dialer)
        self._negotiations: dict[Stream, multistream.Negotiation] = {}
        self._out: Stream | None = None  # carries the application's messages
        self._unsent = bytearray()  # messages queued until it is negotiated
        self._content_bytes = 0  # queued, of messages with content

    @property
    def backlog_bytes(self) -> int:
        return len(self._unsent) + (len(self._out.outbox) if self._out else 0)

    @property
    def is_receiving(self) -> bool:
        """Whether a message has been partly received."""
        return bool(self._plain) or any(stream.inbox for stream in self._negotiations)

    def send(self, message: bytes, *, has_content: bool = False) -> None:
        """Send a message of the application; it is lost if its stream is reset."""
        self._out = self._out or self._open(self.protocols)
        if self.backlog_bytes < MAX_BUFFER_BYTES:
            self._unsent += encoding.prefix_length(message)
            self._content_bytes += len(message) if has_content else 0
        self._flush()

    def receive(self, message: multistream.Select | multistream.Noise) -> list[bytes]:
        """Process a wire message; return the application messages it completes."""
        if isinstance(message, multistream.Select):
            self._on_select(message.protocol)
        elif self._handshake.steps:
            self._on_handshake(message.data)
        else:
            return self._on_plaintext(self._receiving.decrypt(message.data))
        return []

    def _on_select(self, protocol: str) -> None:
        self._security.on_line(protocol)
        if self._security.has_failed:
            raise RemoteProtocolError("Noise not supported")
        if self._security.agreed and self.is_dialer:
            self.ctx.send(self.remote, multistream.Noise(self._handshake.write()))

    def _on_handshake(self, data: bytes) -> None:
        self._handshake.read(data)
        if self._handshake.steps:
            self.ctx.send(self.remote, multistream.Noise(self._handshake.write()))
        if not self._handshake.steps:
            self._sending, self._receiving = self._handshake.split()
            self._muxer = multistream.Negotiation(
                [YAMUX],
                lambda line: self._encrypt(multistream.encode_line(line)),
                proposes=self.is_dialer,
            )

    def _on_plaintext(self, data: bytes) -> list[bytes]:
        self._plain += data
        if not self._muxer.read(self._plain):
            if self._muxer.has_failed:
                raise RemoteProtocolError("yamux not supported")
            return []
        if not self.peer_id:
            self.peer_id = self._handshake.peer_id
            self._open([IDENTIFY])
        updated = self._yamux.read(self._plain)
        messages = [
            message for stream in updated for message in self._on_stream(stream)
        ]
        self._flush()
        held = sum(
            len(stream.inbox) + len(stream.outbox) for stream in self._negotiations
        )
        if held > MAX_BUFFER_BYTES:
            raise RemoteProtocolError("too much buffered data")
        return messages

    def _on_stream(self, stream: Stream) -> Iterator[bytes]:
        if stream not in self._negotiations:
            self._negotiate(stream, [*self.protocols, IDENTIFY, PING], proposes=False)
        dialog = self._negotiations[stream]
        protocol = dialog.read(stream.inbox)
        if protocol in self.protocols:
            yield from encoding.take_prefixed(stream.inbox, MAX_MESSAGE_BYTES)
        elif protocol == PING:
            stream.outbox += stream.inbox
            stream.inbox.clear()
        elif protocol == IDENTIFY and dialog.proposes:
            for message in encoding.take_prefixed(stream.inbox, MAX_MESSAGE_BYTES):
                self._on_identify(encoding.Fields(message))
        elif protocol == IDENTIFY and not stream.is_closing:
            stream.outbox += encoding.prefix_length(self._identify())
            stream.is_closing = True
        # A peer may close its half of our stream at once, and still read from it.
        if dialog.has_failed or (stream.got_fin and stream is not self._out):
            stream.is_closing = True

    def _identify(self) -> bytes:
        return encoding.protobuf(
            (1, self._handshake.identity.public),
            (2, pack_address(self.ctx.me.address)),
            *((3, protocol.encode()) for protocol in (*self.protocols, IDENTIFY, PING)),
            (4, pack_address(self.remote)),
            (5, b"ipfs/0.1.0"),
            (6, b"p2pkit"),
        )

    def _on_identify(self, fields: encoding.Fields) -> None:
        """Take the peer's listening port from Identify; ignore the host it claims."""
        port = next(filter(None, map(tcp_port, fields.blobs(2))), 0)
        if port and not self.is_dialer:
            self.listens_at = self.remote[0], port

    def _open(self, protocols: Sequence[str]) -> Stream:
        stream = self._yamux.open()
        self._negotiate(stream, protocols, proposes=True)
        return stream

    def _negotiate(
        self, stream: Stream, protocols: Sequence[str], proposes: bool
    ) -> None:
        self._negotiations[stream] = multistream.Negotiation(
            protocols,
            lambda line: stream.outbox.extend(multistream.encode_line(line)),
            proposes=proposes,
        )

    def _flush(self) -> None:
        if self._out and self._negotiations[self._out].agreed:
            self._out.outbox += self._unsent
            self._unsent.clear()
        self._yamux.flush()
        streams = self._yamux.streams.values()
        self._negotiations = {stream: self._negotiations[stream] for stream in streams}
        if self._out not in self._negotiations:
            self._out = None
            self._unsent.clear()
            self._content_bytes = 0

    def _encrypt(self, plain: bytes) -> None:
        data = self._sending.encrypt(plain)
        if content_bytes := min(self._content_bytes, max(0, len(plain) - HEADER.size)):
            self._content_bytes -= content_bytes
            data = multistream.EncryptedContent(data)
        self.ctx.send(self.remote, multistream.Noise(data))
