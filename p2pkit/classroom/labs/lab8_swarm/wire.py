"""What the peers of lab 8 say to each other, and what they are given."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from hashlib import blake2b
from typing import Annotated, Any

from msgspec import Meta

from p2pkit.core import Address, Context, Event, Message, MsgpackCodec, Rng, Settings
from p2pkit.harness import ProtocolSpec

MOST_PIECES, HASH_BYTES, MOST_BYTES = 64, 8, 64

Number = Annotated[int, Meta(ge=0, lt=MOST_PIECES)]
Hash = Annotated[bytes, Meta(min_length=HASH_BYTES, max_length=HASH_BYTES)]


class Have(Message, frozen=True):
    """I have these pieces."""

    pieces: Annotated[tuple[Number, ...], Meta(max_length=MOST_PIECES)]


class Slot(Message, frozen=True):
    """Ask me for one piece: in this turn I give to you."""


class Ask(Message, frozen=True):
    """Give me that one."""

    piece: Number


class Piece(Message, frozen=True):
    """A piece of the file."""

    number: Number
    data: Annotated[bytes, Meta(max_length=MOST_BYTES)]


class Got(Event, frozen=True):
    """A peer has one more piece, and its hash is right."""

    piece: int


class Config(Settings, frozen=True, kw_only=True):
    """Settings of a peer."""

    # What each piece of the file must hash to, see `hash_of`
    hashes: Annotated[tuple[Hash, ...], Meta(max_length=MOST_PIECES)] = ()
    # Peers that are given a piece in each turn: what the line out carries
    slots: Annotated[int, Meta(ge=1, le=20)] = 3
    turn_s: Annotated[float, Meta(gt=0.0)] = 1.0  # seconds of a turn
    # Whether a peer gives to any that lack something; if not, its `give_to` decides
    is_generous: bool = False


TELLS_ALL = 4
"""Turns after which neighbors are told once more of all that is there, for messages get
lost."""


class Peer:
    """What your classes begin with: all of a swarm but its decisions.

    Attributes
    ----------
    ctx, config : Context, Config
        As in other labs; ``self.ctx.rng`` is your only source of randomness.
    view : tuple of Address
        Your neighbors.
    has : dict of int to bytes
        The pieces that are here.
    theirs : dict of Address to set of int
        Which pieces each neighbor has, as far as it has said.
    coming : dict of int to Address
        The pieces that were asked for in this turn, and of whom.
    got : dict of Address to int
        How many pieces each neighbor has given us of late: half of that is forgotten
        in each turn.
    turn : int
        How many there have been.
    """

    def __init__(self, ctx: Context, config: Config) -> None:
        self.ctx, self.config = ctx, config
        self.view: tuple[Address, ...] = ()
        self.has: dict[int, bytes] = {}
        self.theirs: dict[Address, set[int]] = {}
        self.coming: dict[int, Address] = {}
        self.got: dict[Address, float] = {}
        self.turn = 0
        self._given: dict[Address, None] = {}  # slots that were not used yet

    def bootstrap(self, contacts: Sequence[Address]) -> None:
        """Keep the contacts as neighbors, and start at a random point of a turn."""
        self.view = tuple(contacts)
        self.theirs = {peer: set() for peer in self.view}
        self.got = dict.fromkeys(self.view, 0.0)
        self.ctx.after(self.ctx.rng.random() * self.config.turn_s, self.on_turn)

    def share(self, pieces: Sequence[tuple[int, bytes]]) -> None:
        """Have some pieces, or all, from the start."""
        self.has = dict(pieces)
        self.tell(self.has)

    def holds(self) -> list[int]:
        """Return the numbers of the pieces that are here."""
        return sorted(self.has)

    def tell(self, pieces: Iterable[int]) -> None:
        """Announce pieces to all neighbors."""
        for peer in self.view:
            self.ctx.send(peer, Have(tuple(pieces)))

    def receive(self, sender: Address, message: Any) -> None:
        """Handle one message; your decisions are asked for."""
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
            case Ask(piece) if sender in self._given and piece in self.has:
                del self._given[sender]
                self.ctx.send(sender, Piece(piece, self.has[piece]))
            case Piece():
                before = len(self.has)
                self.take(sender, message)
                self.got[sender] += len(self.has) - before

    def on_turn(self) -> None:
        """Unchoke the chosen peers, and schedule the next turn."""
        self.turn += 1
        self.coming.clear()
        chosen = self.lacking() if self.config.is_generous else self.give_to()
        self._given = dict.fromkeys(chosen[: self.config.slots])
        for peer in self._given:
            self.ctx.send(peer, Slot())
        self.got = {peer: count / 2 for peer, count in self.got.items()}
        if self.has and self.turn % TELLS_ALL == 0:
            self.tell(sorted(self.has))
        self.ctx.after(self.config.turn_s, self.on_turn)

    def lacking(self) -> list[Address]:
        """Return the neighbors that lack something we have, in random order."""
        here = self.has.keys()
        peers = [one for one in self.view if here - self.theirs[one]]
        self.ctx.rng.shuffle(peers)
        return peers

    def take(self, sender: Address, piece: Piece) -> None:
        """Handle a piece that has come: exercise 1."""
        raise NotImplementedError

    def choose(self, peer: Address) -> int | None:
        """Return which piece to ask a neighbor for, None for none: exercise 2."""
        raise NotImplementedError

    def give_to(self) -> list[Address]:
        """Return the peers to unchoke in this turn: exercise 3."""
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
    """What differs from student to student."""

    peers: int  # of your swarm; the first one has the file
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
    codec=MsgpackCodec(Have, Slot, Ask, Piece),
    config=Config,
    verbs=("share", "holds"),
    events=(Got,),
    messages=(Have, Slot, Ask, Piece),
)
