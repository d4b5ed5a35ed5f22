"""Messages, settings and the base class of the peers of lab 8."""

from collections.abc import Iterable, Sequence
from hashlib import blake2b
from typing import Annotated, Any, cast

from msgspec import Meta

from p2pkit.classroom.labs._protocol import LabProtocol
from p2pkit.core import Address, Context, Event, Message, MsgpackCodec, Rng, Settings
from p2pkit.harness import ProtocolSpec

MAX_PIECES = 64
HASH_BYTES = 8
MAX_PIECE_BYTES = 64

Number = Annotated[int, Meta(ge=0, lt=MAX_PIECES)]
Hash = Annotated[bytes, Meta(min_length=HASH_BYTES, max_length=HASH_BYTES)]


class Have(Message, frozen=True):
    """An announcement of pieces that the sender has."""

    pieces: Annotated[tuple[Number, ...], Meta(max_length=MAX_PIECES)]


class Slot(Message, frozen=True):
    """An unchoke: the receiver may request one piece in this choking round."""


class Ask(Message, frozen=True):
    """A request for a piece."""

    piece: Number


class Piece(Message, frozen=True):
    """A piece of the file."""

    number: Number
    data: Annotated[bytes, Meta(max_length=MAX_PIECE_BYTES)]


class Got(Event, frozen=True):
    """A peer received a new piece with a valid hash."""

    piece: int


class Config(Settings, frozen=True, kw_only=True):
    """Settings of a peer."""

    # The expected hash of each piece of the file, see `hash_of`
    hashes: Annotated[tuple[Hash, ...], Meta(max_length=MAX_PIECES)] = ()
    # Upload slots: peers that get one piece per turn (the uplink capacity)
    slots: Annotated[int, Meta(ge=1, le=20)] = 3
    turn_s: Annotated[float, Meta(gt=0.0)] = 1.0  # length of a turn
    # Whether to upload to any interested neighbor; if not, `give_to` decides
    is_generous: bool = False


ANNOUNCE_TURNS = 4
"""Turns between repeated announcements of all pieces, in case of packet loss."""


class Peer(LabProtocol):
    """Base class for your peers: the swarm protocol without its policies.

    Attributes
    ----------
    ctx, config : Context, Config
        As in other labs; ``self.ctx.rng`` is your only source of randomness.
    contacts, view : tuple of Address
        Your neighbors.
    has : dict of int to bytes
        The pieces that this peer has.
    theirs : dict of Address to set of int
        The pieces that each neighbor has announced.
    coming : dict of int to Address
        The pieces requested in this turn, each with the neighbor that was asked.
    got : dict of Address to int
        How many pieces each neighbor has uploaded to us recently; the count is halved
        in each turn.
    turn : int
        The number of turns so far.
    """

    codec = MsgpackCodec(Have, Slot, Ask, Piece)
    Config = Config
    description = "p2pkit.classroom._lab_descriptions:SWARM"
    _most_chosen = 0  # the length of the longest result of `give_to`

    def __init__(self, ctx: Context, config: Any) -> None:
        super().__init__(ctx, config)
        self.has: dict[int, bytes] = {}
        self.theirs: dict[Address, set[int]] = {}
        self.coming: dict[int, Address] = {}
        self.got: dict[Address, float] = {}
        self.turn = 0
        self._unchoked: dict[Address, None] = {}  # unused upload slots

    def bootstrap(self, contacts: Sequence[Address]) -> None:
        """Store the contacts as neighbors, and start at a random point of a turn."""
        super().bootstrap(contacts)
        self.theirs = {peer: set() for peer in self.view}
        self.got = dict.fromkeys(self.view, 0.0)
        self.ctx.after(self.ctx.rng.random() * self.config.turn_s, self.on_turn)

    def share(self, pieces: Sequence[tuple[int, bytes]]) -> None:
        """Set the pieces that the peer starts with, and announce them."""
        self.has = dict(pieces)
        self.tell(self.has)

    def holds(self) -> list[int]:
        """Return the numbers of the pieces that this peer has."""
        return sorted(self.has)

    def _piece_for_check(self, number: int) -> bytes | str:
        """Return to a check the data of a piece, or else the name of its type."""
        data: object = self.has.get(number, b"")
        if isinstance(data, bytes | bytearray | memoryview):
            return bytes(data)
        return type(data).__name__

    def _has_liar_for_check(self, host: str, port: int) -> bool:
        """Return to a check whether ``liars`` has a peer, or its whole host."""
        liars = getattr(self, "liars", ())
        return (host, port) in liars or host in liars

    def _most_chosen_for_check(self) -> int:
        """Return to a check how many peers `give_to` has returned at most."""
        return self._most_chosen

    def tell(self, pieces: Iterable[int]) -> None:
        """Announce pieces to all neighbors."""
        for peer in self.view:
            self.ctx.send(peer, Have(tuple(pieces)))

    def receive(self, sender: Address, message: Any) -> None:
        """Handle a message, calling your `choose` and `take` as needed."""
        if sender not in self.theirs:
            return
        match message:
            case Have(pieces):
                self.theirs[sender].update(pieces)
            case Slot():
                piece = self.choose(sender)
                if piece is not None:
                    self.coming[piece] = sender
                    self.ctx.send(sender, Ask(piece))
            case Ask(piece) if sender in self._unchoked and piece in self.has:
                del self._unchoked[sender]
                self.ctx.send(sender, Piece(piece, self.has[piece]))
            case Piece():
                before = len(self.has)
                self.take(sender, message)
                self.got[sender] += len(self.has) - before

    def on_turn(self) -> None:
        """Unchoke the chosen peers, and schedule the next choking round."""
        self.turn += 1
        self.coming.clear()
        chosen = self.lacking() if self.config.is_generous else self.give_to()
        if cast("object", chosen) is None:
            reason = "give_to returned None, not a list of peers"
            raise TypeError(reason)
        self._most_chosen = max(self._most_chosen, len(chosen))
        self._unchoked = dict.fromkeys(chosen[: self.config.slots])
        for peer in self._unchoked:
            self.ctx.send(peer, Slot())
        self.got = {peer: count / 2 for peer, count in self.got.items()}
        if self.has and self.turn % ANNOUNCE_TURNS == 0:
            self.tell(sorted(self.has))
        self.ctx.after(self.config.turn_s, self.on_turn)

    def lacking(self) -> list[Address]:
        """Return the neighbors that lack a piece that we have, in random order."""
        here = self.has.keys()
        peers = [peer for peer in self.view if here - self.theirs[peer]]
        self.ctx.rng.shuffle(peers)
        return peers

    def take(self, sender: Address, piece: Piece) -> None:
        """Handle a received piece (exercise 1)."""
        raise NotImplementedError

    def choose(self, peer: Address) -> int | None:
        """Return the piece to request from a neighbor, or None (exercise 2)."""
        raise NotImplementedError

    def give_to(self) -> list[Address]:
        """Return the peers to unchoke in this choking round (exercise 3)."""
        raise NotImplementedError


def hash_of(data: bytes) -> bytes:
    """Return the hash of a piece.

    Examples
    --------
    >>> hash_of(b"a piece").hex()
    '2c61f6ed8ac3e091'
    """
    return blake2b(data, digest_size=HASH_BYTES).digest()


class Parameters(Settings, frozen=True, kw_only=True):
    """The parameters that differ per student."""

    peers: int  # in your swarm; the first one is the seeder
    pieces: int  # of the file
    slots: int  # as in `Config`
    degree: int  # neighbors of each peer
    seed: int  # of the run that the questions are about


def draw(rng: Rng) -> Parameters:
    """Draw the parameters of one student."""
    return Parameters(
        peers=2 * rng.randint(8, 12),
        pieces=rng.randint(24, 36),
        slots=rng.choice((3, 4)),
        degree=rng.choice((7, 8)),
        seed=rng.randrange(1_000_000),
    )


SPEC = ProtocolSpec(
    codec=Peer.codec,
    config=Config,
    verbs=(
        "share",
        "holds",
        "_piece_for_check",
        "_has_liar_for_check",
        "_most_chosen_for_check",
    ),
    events=(Got,),
    messages=(Have, Slot, Ask, Piece),
)
