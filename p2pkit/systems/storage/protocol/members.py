"""Full membership for a store: each node knows all others and places keys locally.

Each node increments a heartbeat counter every round, and gossips all counters to a
random peer. A member whose counter stops is down, but stays on the ring until it is
retired. Timeouts are counted in local rounds, so a node that was paused or starved of
CPU does not resume by marking all others down.
A retired node that still runs hands off its data; until then reads may miss that data.
Source: R. van Renesse et al., "A Gossip-Style Failure Detection Service", 1998; G.
DeCandia et al., "Dynamo", SOSP 2007, section 4.8.
"""

from collections.abc import Awaitable, Callable, Iterator, Sequence
from functools import lru_cache, partial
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
from p2pkit.core.tasks import Tasks
from p2pkit.protocols.hashing import Ring
from p2pkit.systems.storage.protocol.tasks import gather, start

MAX_MESSAGE_BYTES = 65_000
MAX_MEMBERS = 1000
"""Maximum members, so that the membership table fits one message."""

MAX_REQUESTS = 1 << 17
"""Maximum requests in flight; those to a dead member pile up for `answer_s`."""

VIRTUAL_NODES = 64
"""Virtual nodes per member; shares of the ring then vary by about an eighth."""

RETIRED_HEARTBEAT = 2**62
"""The heartbeat counter of a permanently removed member; no counter exceeds it."""

Seconds = Annotated[float, Meta(gt=0.0, le=1e9)]
Tid = Annotated[bytes, Meta(max_length=4)]
Peer = tuple[Annotated[str, Meta(max_length=45)], Annotated[int, Meta(ge=1, le=65_535)]]
Heartbeat = Annotated[int, Meta(ge=0, le=RETIRED_HEARTBEAT)]
MemberTable = tuple[tuple[Peer, Heartbeat, bool], ...]
"""The membership table: each member's address, heartbeat, and whether it is up."""


class Request(Message, frozen=True):
    tid: Tid


class Reply(Message, frozen=True):
    tid: Tid


class Join(Request, frozen=True):
    """A join request with the sender's settings; read-only guests store no keys."""

    terms: str
    is_guest: bool


class Welcome(Reply, frozen=True):
    """The reply to `Join`: the shared settings and the membership table."""

    terms: Annotated[str, Meta(max_length=100)]
    table: MemberTable


class Gossip(Message, frozen=True):
    """The sender's membership table, with all heartbeat counters."""

    terms: str
    table: MemberTable
    is_answer: bool


MEMBERSHIP = Join, Welcome, Gossip


class MemberConfig(Settings, frozen=True, kw_only=True):
    """Timeouts between members; the defaults suit a LAN."""

    round_s: Seconds = 0.5  # between rounds of gossip and maintenance
    # Rounds without a new heartbeat after which a member is marked down
    silent_rounds: Annotated[int, Meta(ge=2)] = 10
    resend_s: Seconds = 0.5  # until a request is sent again
    answer_s: Seconds = 4.0  # until a request times out
    read_only: bool = False  # a guest: it puts and gets, but stores nothing
    # Points of each member on the ring; all members must have the same number
    virtual_nodes: Annotated[int, Meta(ge=1, le=1024)] = VIRTUAL_NODES


@lru_cache(maxsize=16)
def _ring(members: frozenset[Address], points: int) -> tuple[Ring, dict[str, Address]]:
    named = {format_address(member): member for member in members}
    return Ring(named, points), named


class Members:
    """One node's membership list, and its requests to other members.

    `terms`: the settings that all members must share. `answer`: the request handler.
    """

    def __init__(
        self,
        ctx: Context,
        tasks: Tasks,
        config: MemberConfig,
        terms: str,
        answer: Callable[[Any], Reply],
    ) -> None:
        self.ctx = ctx
        self.tasks = tasks
        self.config = config
        self.terms = terms
        self.answer = answer
        self.me = ctx.me.address
        self.round = 0
        self.heartbeats: dict[Address, int] = {}
        self.up: dict[Address, int] = {}  # with the round of its last heartbeat
        self.ring: frozenset[Address] = frozenset()  # all but the retired
        # Called for a member that is down, or has restarted and may have lost its disk
        self.on_lost: Callable[[Address], None] = lambda _: None
        self.requests = Requests(
            ctx, resend_s=config.resend_s, timeout_s=config.answer_s, limit=MAX_REQUESTS
        )
        if not config.read_only:
            self.merge(((self.me, 0, True),))

    def owners(self, key: bytes, count: int) -> list[Address]:
        """Return the first `count` successors of a key, whether up or down."""
        if not self.ring:
            return []
        ring, named = _ring(self.ring, self.config.virtual_nodes)
        return [named[name] for name in ring.owners(key, count)]

    def walk(self, key: bytes) -> Iterator[Address]:
        """Yield the live members in ring order, starting at a key."""
        passed = 0
        while more := self.owners(key, 2 * passed + 8)[passed:]:
            yield from (member for member in more if member in self.up)
            passed += len(more)

    def ask(
        self,
        peer: Address,
        request: Callable[[bytes], Request],
        expected: type[Reply],
        on_slow: Callable[[], None] | None = None,
    ) -> Operation[Any]:
        """Send a request to a member or this node; resolves to the reply or None."""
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
                    raise RemoteProtocolError("gossip with different store settings")
                self.merge(message.table)
                if not message.is_answer:
                    self.ctx.send(sender, Gossip(self.terms, self.table(), True))
            case Join():
                if message.terms == self.terms and not message.is_guest:
                    if sender in self.ring:
                        self.up[sender] = self.round
                        self.on_lost(sender)
                    self.merge(((sender, 0, True),))
                self.ctx.send(sender, Welcome(message.tid, self.terms, self.table()))
            case _:
                self.ctx.send(sender, self.answer(message))

    async def join(self, contacts: Sequence[Address]) -> None:
        """Send `Join` to the contacts, and then to every member that they list."""
        greeted = {self.me}
        answered = list[Address]()
        is_guest = self.config.read_only

        async def greet(peer: Address) -> None:
            join = partial(Join, terms=self.terms, is_guest=is_guest)
            reply = await self.ask(peer, join, Welcome)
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
            await gather(self.tasks, map(greet, new))
            if is_guest:
                break
        if not answered and (
            silent := [contact for contact in contacts if contact != self.me]
        ):
            where = ", ".join(map(format_address, silent))
            reason = f"no node answered at {where}: check that a node is there"
            raise PeerUnreachable(reason)
        self.ctx.emit(Joined(len(answered)))

    def tick(self) -> None:
        """Advance our heartbeat, and mark members down that have timed out."""
        self.round += 1
        if self.me in self.ring:
            self.merge(((self.me, self.heartbeats[self.me] + 1, True),))
        oldest = self.round - self.config.silent_rounds
        for peer in [member for member, heard in self.up.items() if heard < oldest]:
            del self.up[peer]
            self.on_lost(peer)

    def gossip(self, contacts: Sequence[Address]) -> None:
        """Gossip to a live member, and sometimes a down one, so partitions heal."""
        rng = self.ctx.rng
        up = [member for member in self.up if member != self.me]
        down = sorted({*self.ring, *contacts} - {*self.up, self.me})
        called = [rng.choice(up)] if up else []
        if rng.random() < len(down) / (len(up) + 1):
            called.append(rng.choice(down))
        for peer in called:
            self.ctx.send(peer, Gossip(self.terms, self.table(), False))

    def table(self) -> MemberTable:
        return tuple(
            [
                (member, heartbeat, member in self.up)
                for member, heartbeat in self.heartbeats.items()
            ]
        )

    def saved(self) -> MemberTable:
        """Return the table to persist, without the ever-changing heartbeats."""
        return tuple(
            (member, heartbeat if heartbeat == RETIRED_HEARTBEAT else 0, is_up)
            for member, heartbeat, is_up in self.table()
        )

    def merge(self, table: MemberTable) -> None:
        """Merge a membership table, keeping each higher heartbeat, even our own."""
        counts = self.heartbeats
        for peer, count, is_up in table:
            if peer not in counts:
                if len(counts) >= MAX_MEMBERS or not peer[0].isascii():
                    continue
                self.ring |= {peer}
            elif count <= counts[peer]:
                continue
            counts[peer] = count
            if count == RETIRED_HEARTBEAT:
                self.ring -= {peer}
                self.up.pop(peer, None)
                self.on_lost(peer)
            elif is_up:
                self.up[peer] = self.round


class Member(Protocol):
    """A store node; subclasses add operations, `_handle_request` and `_maintain`."""

    topology = None  # nodes discover their peers themselves
    shared_settings: ClassVar[tuple[str, ...]]

    def __init__(self, ctx: Context, config: Any = None) -> None:
        super().__init__(ctx, self.Config.of(config))
        terms = [
            f"{setting}={getattr(self.config, setting)}"
            for setting in self.shared_settings
        ]
        if self.config.virtual_nodes != VIRTUAL_NODES:  # older nodes omit the default
            terms.append(f"virtual_nodes={self.config.virtual_nodes}")
        self.members = Members(
            ctx, self._async_tasks, self.config, " ".join(terms), self._handle_request
        )
        self._timer: Timer | None = None
        self._operations = 0

    def bootstrap(self, contacts: Sequence[Address]) -> Operation[None]:
        """Join through any of these addresses; none for the first node."""
        self.contacts = tuple(contacts)
        if self._timer is None:
            first_s = self.ctx.rng.uniform(0, self.config.round_s)
            self._timer = self.ctx.after(first_s, self._on_round)
        return start(
            self.members.tasks, partial(self.members.join, contacts), "bootstrap"
        )

    def retire(self, address: Address) -> None:
        """Remove a member from the ring permanently; others take over its keys."""
        if not any(address == member for member in self.members.heartbeats):
            reason = f"{brief(address)} is not a member: pass a member's (host, port)"
            raise LocalProtocolError(reason)
        self.members.merge(((address, RETIRED_HEARTBEAT, False),))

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
        """Cancel pending requests and the gossip timer."""
        self.members.requests.stop()
        if self._timer is not None:
            self._timer.cancel()

    def _start_operation[T](
        self, verb: str, work: Callable[[], Awaitable[T]]
    ) -> Operation[T]:
        """Start an operation's work, and emit an event when it ends."""
        self._operations += 1
        operation = start(self.members.tasks, work, verb)
        operation.number = self._operations
        operation.began_s = self.ctx.now()
        operation.then(lambda ended: self.ctx.emit(ended.event()))
        return operation

    def _on_round(self) -> None:
        self._timer = self.ctx.after(self.config.round_s, self._on_round)
        self.members.tick()
        self.members.gossip(self.contacts)
        self._maintain()

    def _handle_request(self, request: Any) -> Reply:
        raise NotImplementedError

    def _maintain(self) -> None:
        raise NotImplementedError


def require_bytes(what: str, argument: object, max_bytes: int) -> bytes:
    """Return an argument as bytes (text as UTF-8), or raise `LocalProtocolError`."""
    if isinstance(argument, str):
        argument = argument.encode(errors="surrogatepass")
    if not isinstance(argument, bytes | bytearray | memoryview):
        reason = f"{what} is bytes or text, not {brief(argument)}"
        raise LocalProtocolError(reason)
    data = bytes(argument)
    if (size := len(data)) > max_bytes:
        reason = f"{what} has at most {max_bytes:,} bytes, and this one has {size:,}"
        raise LocalProtocolError(reason)
    return data


def require_type(argument: object, kind: Any, what: str) -> Any:
    """Convert an argument to the wire type `kind`, or raise `LocalProtocolError`."""
    try:
        return convert(argument, kind)
    except ValidationError, UnicodeError:
        reason = f"{brief(argument)} is not a valid {what}"
        raise LocalProtocolError(reason) from None
