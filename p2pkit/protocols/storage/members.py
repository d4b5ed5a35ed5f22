"""Members of a store: each knows all others, and computes where a key belongs.

Each node counts its rounds, and swaps all counts that it knows with a random peer. A
member whose count stands still is down, but keeps its place on the ring until it is
retired. Silence is measured in our own rounds: a node that was paused or starved does
not wake up believing that all others died.
Source: R. van Renesse et al., "A Gossip-Style Failure Detection Service", 1998; G.
DeCandia et al., "Dynamo", SOSP 2007, section 4.8.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from functools import lru_cache
from typing import Annotated, Any, ClassVar

from msgspec import Meta, ValidationError, convert

from p2pkit.core import (
    Address,
    Contact,
    Context,
    Edge,
    Joined,
    LocalProtocolError,
    Message,
    Operation,
    PeerUnreachable,
    Protocol,
    RemoteProtocolError,
    Requests,
    Settings,
    Timer,
    brief,
    format_address,
)
from p2pkit.protocols.hashing import Ring
from p2pkit.protocols.storage.tasks import T, Task, start, together

MAX_MESSAGE_BYTES = 65_000
MAX_MEMBERS = 1000
"""The table of so many fits one message."""

MAX_REQUESTS = 1 << 17
"""In flight at most. Those to a dead member pile up for `answer_s` under load."""

POINTS = 64
"""Virtual nodes of each member: shares of the ring stray by about an eighth."""

RETIRED = 2**62
"""The count of a member that has left for good; no other count overtakes it."""

Seconds = Annotated[float, Meta(gt=0.0, le=1e9)]
Tid = Annotated[bytes, Meta(max_length=4)]
Peer = tuple[Annotated[str, Meta(max_length=45)], Annotated[int, Meta(ge=1, le=65_535)]]
Table = tuple[tuple[Peer, Annotated[int, Meta(ge=0, le=RETIRED)], bool], ...]
"""Each member, its count, and whether it is up."""


class Request(Message, frozen=True):
    tid: Tid


class Reply(Message, frozen=True):
    tid: Tid


class Join(Request, frozen=True):
    """I have just started, with these settings. A guest takes no place on the ring."""

    terms: str
    is_guest: bool


class Welcome(Reply, frozen=True):
    """The settings that all members share, and who they are."""

    terms: Annotated[str, Meta(max_length=100)]
    table: Table


class Gossip(Message, frozen=True):
    """All counts that I know."""

    terms: str
    table: Table
    is_answer: bool


MEMBERSHIP = Join, Welcome, Gossip


class MemberConfig(Settings, frozen=True, kw_only=True):
    """Timeouts between members; the defaults suit a LAN."""

    round_s: Seconds = 0.5  # between two rounds of gossip and upkeep
    # Rounds without news after which a member is down
    silent_rounds: Annotated[int, Meta(ge=2)] = 10
    resend_s: Seconds = 0.5  # until a request is sent again
    answer_s: Seconds = 4.0  # until it is given up
    read_only: bool = False  # a guest: it puts and gets, and holds nothing itself


@lru_cache(maxsize=16)
def _ring(members: frozenset[Address]) -> tuple[Ring, dict[str, Address]]:
    named = {format_address(one): one for one in members}
    return Ring(named, POINTS), named


class Members:
    """Whom one node knows, and how it asks them.

    `terms`: the settings that all must share. `answer`: returns our reply to a request.
    """

    def __init__(
        self,
        ctx: Context,
        config: MemberConfig,
        terms: str,
        answer: Callable[[Any], Reply],
    ) -> None:
        self.ctx, self.config, self.terms, self.answer = ctx, config, terms, answer
        self.me, self.round = ctx.me.address, 0
        self.counts: dict[Address, int] = {}
        self.up: dict[Address, int] = {}  # with the round in which we last had news
        self.ring: frozenset[Address] = frozenset()  # all but the retired
        # Called for a member that is down, or has restarted and may have lost its disk
        self.on_lost: Callable[[Address], None] = lambda _: None
        self.requests = Requests(
            ctx, resend_s=config.resend_s, timeout_s=config.answer_s, limit=MAX_REQUESTS
        )
        if not config.read_only:
            self.merge(((self.me, 0, True),))

    def owners(self, key: bytes, count: int) -> list[Address]:
        """Return the first members on the ring from a key on, be they up or down."""
        if not self.ring:
            return []
        ring, named = _ring(self.ring)
        return [named[one] for one in ring.owners(key, count)]

    def walk(self, key: bytes) -> Iterator[Address]:
        """Yield the members that are up, in their order on the ring from a key on."""
        passed = 0
        while more := self.owners(key, 2 * passed + 8)[passed:]:
            yield from (one for one in more if one in self.up)
            passed += len(more)

    def ask(
        self,
        peer: Address,
        request: Callable[[bytes], Request],
        expected: type[Reply],
        on_slow: Callable[[], None] | None = None,
    ) -> Operation[Any]:
        """Ask a member, which may be this node; ends with its reply, or with None."""
        asked: Operation[Any] = Operation("ask")

        def end(reply: Reply | None = None) -> None:
            asked.finish(reply if isinstance(reply, expected) else None)

        if peer == self.me:
            end(self.answer(request(b"")))
        else:
            self.requests.ask(peer, request, end, end, on_slow)
        return asked

    def receive(self, sender: Address, message: Any) -> None:
        match message:
            case Reply():
                if pending := self.requests.settle(sender, message.tid):
                    pending.on_reply(message)
            case Gossip():
                if message.terms != self.terms:
                    raise RemoteProtocolError("gossip of another store")
                self.merge(message.table)
                if not message.is_answer:
                    self.ctx.send(sender, Gossip(self.terms, self.table(), True))
            case Join():
                if message.terms == self.terms and not message.is_guest:
                    self._admit(sender)
                self.ctx.send(sender, Welcome(message.tid, self.terms, self.table()))
            case _:
                self.ctx.send(sender, self.answer(message))

    def join(self, contacts: Sequence[Address]) -> Task[None]:
        """Greet the contacts and everybody they name, so that all know us at once."""
        greeted, answered = {self.me}, list[Address]()
        is_guest = self.config.read_only

        def greet(peer: Address) -> Task[None]:
            reply = yield self.ask(
                peer, lambda t: Join(t, self.terms, is_guest), Welcome
            )
            if reply and reply.terms != self.terms:
                reason = (
                    f"the store at {format_address(peer)} has {reply.terms}, and this "
                    f"node has {self.terms}: give it the same settings"
                )
                raise LocalProtocolError(reason)
            if reply:
                answered.append(peer)
                self.merge(reply.table)

        while new := sorted({*contacts, *self.up} - greeted):
            greeted.update(new)
            yield together(map(greet, new))
            if is_guest:
                break
        if not answered and (silent := [one for one in contacts if one != self.me]):
            where = ", ".join(map(format_address, silent))
            reason = f"no node answered at {where}: check that a node is there"
            raise PeerUnreachable(reason)
        self.ctx.emit(Joined(len(answered)))

    def tick(self) -> None:
        """Count a round, and give up those who were silent for too long."""
        self.round += 1
        if self.me in self.ring:
            self.merge(((self.me, self.counts[self.me] + 1, True),))
        oldest = self.round - self.config.silent_rounds
        for peer in [one for one, heard in self.up.items() if heard < oldest]:
            del self.up[peer]
            self.on_lost(peer)

    def gossip(self, contacts: Sequence[Address]) -> None:
        """Call a member that is up, and at times one that is not, so that cuts heal."""
        rng = self.ctx.rng
        up = [one for one in self.up if one != self.me]
        down = sorted({*self.ring, *contacts} - {*self.up, self.me})
        called = [rng.choice(up)] if up else []
        if rng.random() < len(down) / (len(up) + 1):
            called.append(rng.choice(down))
        for peer in called:
            self.ctx.send(peer, Gossip(self.terms, self.table(), False))

    def table(self) -> Table:
        return tuple([(one, n, one in self.up) for one, n in self.counts.items()])

    def saved(self) -> Table:
        """Return the table for the disk, without the counts that change each round."""
        return tuple(
            (one, n if n == RETIRED else 0, is_up) for one, n, is_up in self.table()
        )

    def merge(self, table: Table) -> None:
        """Take every higher count; our own too, which a restart has set back."""
        counts = self.counts
        for peer, count, is_up in table:
            if peer not in counts:
                if len(counts) >= MAX_MEMBERS or not peer[0].isascii():
                    continue
                self.ring |= {peer}
            elif count <= counts[peer]:
                continue
            counts[peer] = count
            if count == RETIRED:
                self.ring -= {peer}
                self.up.pop(peer, None)
                self.on_lost(peer)
            elif is_up:
                self.up[peer] = self.round

    def _admit(self, peer: Address) -> None:
        if peer in self.ring:
            self.up[peer] = self.round
            self.on_lost(peer)
        self.merge(((peer, 0, True),))


class Member(Protocol):
    """A node of a store. Its class adds verbs, `_answer` and `_upkeep`."""

    topology = None  # it finds the others by itself
    shared_settings: ClassVar[tuple[str, ...]]

    def __init__(self, ctx: Context, config: Any = None) -> None:
        super().__init__(ctx, self.Config.of(config))
        terms = (f"{one}={getattr(self.config, one)}" for one in self.shared_settings)
        self.members = Members(ctx, self.config, " ".join(terms), self._answer)
        self._timer: Timer | None = None
        self._operations = 0

    def bootstrap(self, contacts: Sequence[Address]) -> Operation[None]:
        """Join through any of these addresses; none for the first node."""
        self.contacts = tuple(contacts)
        if self._timer is None:
            first_s = self.ctx.rng.uniform(0, self.config.round_s)
            self._timer = self.ctx.after(first_s, self._on_round)
        return start(self.members.join(contacts), "bootstrap")

    def retire(self, address: Address) -> None:
        """Take a member off the ring for good; others take over its keys."""
        if not any(address == one for one in self.members.counts):
            reason = f"{brief(address)} is no member: name one by its (host, port)"
            raise LocalProtocolError(reason)
        self.members.merge(((address, RETIRED, False),))

    def receive(self, sender: Address, message: Any) -> None:
        """Handle one message."""
        self.members.receive(sender, message)

    def neighbors(self) -> Iterator[Edge]:
        """Yield the members that are up."""
        for peer in self.members.up:
            if peer != self.members.me:
                number = self.choose_id(self.ctx.rng, peer, None)
                yield Edge("member", Contact(number, peer))

    def stop(self) -> None:
        """Fall silent."""
        self.members.requests.stop()
        if self._timer is not None:
            self._timer.cancel()

    def _begin(self, verb: str, task: Task[T]) -> Operation[T]:
        """Run the task of a verb, and report its end."""
        self._operations += 1
        operation = start(task, verb)
        operation.number, operation.began_s = self._operations, self.ctx.now()
        operation.then(lambda ended: self.ctx.emit(ended.event()))
        return operation

    def _on_round(self) -> None:
        self._timer = self.ctx.after(self.config.round_s, self._on_round)
        self.members.tick()
        self.members.gossip(self.contacts)
        self._upkeep()

    def _answer(self, request: Any) -> Reply:
        raise NotImplementedError

    def _upkeep(self) -> None:
        raise NotImplementedError


def require_bytes(what: str, given: object, most: int) -> bytes:
    """Return what a caller gave as bytes, text as UTF-8; or say what is wrong."""
    if isinstance(given, str):
        given = given.encode(errors="surrogatepass")
    if not isinstance(given, bytes | bytearray | memoryview):
        reason = f"{what} is bytes or text, not {brief(given)}"
        raise LocalProtocolError(reason)
    data = bytes(given)
    if len(data) > most:
        reason = f"{what} has at most {most:,} bytes, and this one has {len(data):,}"
        raise LocalProtocolError(reason)
    return data


def require_type(given: object, kind: Any, what: str) -> Any:
    """Return what a caller gave as a type of the wire; or say that it is no `what`."""
    try:
        return convert(given, kind)
    except ValidationError:
        reason = f"{brief(given)} is no {what}"
        raise LocalProtocolError(reason) from None
