"""Messages, settings and the baseline protocol of lab 6."""

from collections.abc import Sequence
from hashlib import blake2b
from typing import Annotated, Any

from msgspec import Meta

from p2pkit.classroom.labs._protocol import LabProtocol
from p2pkit.core import Address, Context, Message, MsgpackCodec, Rng, Settings
from p2pkit.harness import ProtocolSpec, Run

SUMMARY_BYTES = 8
MAX_STATIONS = 64
"""Maximum stations per network, so that all their readings fit in one datagram."""

HEADER_BYTES = 14 + 20 + 8
"""Size of the Ethernet, IPv4 and UDP headers of each datagram."""

Station = Annotated[int, Meta(ge=0, lt=MAX_STATIONS)]
Version = Annotated[int, Meta(ge=1, lt=1 << 32)]
Value = Annotated[bytes, Meta(max_length=64)]
Item = tuple[Station, Version, Value]
StationVersion = tuple[Station, Version]


class Readings(Message, frozen=True):
    """A batch of readings, each as (station, version, value)."""

    items: Annotated[tuple[Item, ...], Meta(max_length=MAX_STATIONS)]


class Digest(Message, frozen=True):
    """A hash of all of the sender's readings: equal hashes mean equal state."""

    summary: Annotated[bytes, Meta(min_length=SUMMARY_BYTES, max_length=SUMMARY_BYTES)]


class Versions(Message, frozen=True):
    """The version that the sender holds of each reading, sorted by station."""

    held: Annotated[tuple[StationVersion, ...], Meta(max_length=MAX_STATIONS)]


class Config(Settings, frozen=True, kw_only=True):
    """Settings of a station."""

    # Seconds between a station's periodic messages
    period_s: Annotated[float, Meta(gt=0.0)] = 1.0


class Chatty(LabProtocol):
    """A station that sends everything to every neighbor: the protocol to improve.

    Attributes
    ----------
    ctx : Context
        ``ctx.send(peer, message)``, ``ctx.after(delay_s, call)``, ``ctx.now()``, and
        ``ctx.rng``, your only source of randomness.
    config : Config
        Settings.
    contacts, view : tuple of Address
        The peers that this station may talk to.
    board : dict of int to (int, bytes)
        The newest version and value it has of each station's reading.
    """

    codec = MsgpackCodec(Readings, Digest, Versions)
    Config = Config
    description = "p2pkit.classroom._lab_descriptions:READINGS"

    def __init__(self, ctx: Context, config: Any) -> None:
        super().__init__(ctx, config)
        self.board: dict[int, tuple[int, bytes]] = {}

    def bootstrap(self, contacts: Sequence[Address]) -> None:
        """Store the contacts as the view, and start at a random point of a period."""
        super().bootstrap(contacts)
        self.ctx.after(self.ctx.rng.random() * self.config.period_s, self.on_period)

    def measure(self, station: int, value: bytes) -> None:
        """Record a new local measurement, with the next version number."""
        version, _ = self.board.get(station, (0, b""))
        self.board[station] = version + 1, value

    def holds(self, station: int) -> bytes:
        """Return the newest value held for a station, or empty bytes if none."""
        return self.board.get(station, (0, b""))[1]

    def receive(self, sender: Address, message: Any) -> None:
        """Merge the readings of a received message."""
        if isinstance(message, Readings):
            self.take_in(message.items)

    def on_period(self) -> None:
        """Send all stored readings to all peers, and set the next timer."""
        if self.board:
            for peer in self.view:
                self.ctx.send(peer, readings_of(self.board))
        self.ctx.after(self.config.period_s, self.on_period)

    def take_in(self, items: Sequence[Item]) -> list[int]:
        """Store the readings that are newer than ours; return their stations."""
        newer = []
        for station, version, value in items:
            if version > self.board.get(station, (0, b""))[0]:
                self.board[station] = version, value
                newer.append(station)
        return newer


def readings_of(
    board: dict[int, tuple[int, bytes]], stations: Sequence[int] | None = None
) -> Readings:
    """Return a message with the stored readings of some stations, or of all."""
    some = sorted(board if stations is None else stations)
    return Readings(
        tuple((station, *board[station]) for station in some if station in board)
    )


def versions_of(board: dict[int, tuple[int, bytes]]) -> Versions:
    """Return a message that lists the version of each station's stored reading.

    Examples
    --------
    >>> versions_of({3: (2, b"warm"), 1: (1, b"cold")}).held
    ((1, 1), (3, 2))
    """
    return Versions(tuple((station, board[station][0]) for station in sorted(board)))


def summary_of(board: dict[int, tuple[int, bytes]]) -> bytes:
    """Return a hash of all stored readings that does not depend on their order.

    Examples
    --------
    >>> summary_of({1: (1, b"a"), 2: (1, b"b")}) == summary_of(
    ...     {2: (1, b"b"), 1: (1, b"a")}
    ... )
    True
    """
    text = repr(sorted(board.items())).encode()
    return blake2b(text, digest_size=SUMMARY_BYTES).digest()


class Parameters(Settings, frozen=True, kw_only=True):
    """The parameters that differ per student."""

    dht_nodes: int  # DHT nodes in your capture
    mtu: int  # maximum IP packet size on your link, in bytes
    # Stations in the network that runs your `Thrifty`, and peers per station
    nodes: int
    degree: int
    seed: int  # of your capture and of your own run


def draw(rng: Rng) -> Parameters:
    """Draw the parameters of one student."""
    return Parameters(
        dht_nodes=rng.randint(9, 14),
        mtu=rng.choice((576, 1280, 1400, 1492, 1500)),
        nodes=2 * rng.randint(8, 12),
        degree=rng.choice((4, 5, 6)),
        seed=rng.randrange(1_000_000),
    )


SPEC = ProtocolSpec(
    codec=Chatty.codec,
    config=Config,
    verbs=("measure", "holds"),
    messages=(Readings, Digest, Versions),
)


def wire_bytes(run: Run) -> int:
    """Return the bytes of a run on the wire, headers included."""
    return run.journal.bytes_sent() + HEADER_BYTES * run.journal.count("sent")
