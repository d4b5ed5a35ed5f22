"""serf on top of SWIM: user events, queries and graceful leaves.

What it shows: each member forwards what is new to it, so all members receive it.
Lamport clocks define what is new: a message's time exceeds every time that its sender
has seen, so nodes without a common clock agree on the order of two updates about a
member. A joining node gets the clocks along with the member table; otherwise its leave
message would be ignored as too old.
Source: serf's delegate.go and serf.go, versions 2 to 5 of its protocol;
L. Lamport, "Time, Clocks, and the Ordering of Events", CACM 21 (1978).
Left out: relayed responses, encryption keys, and name conflict resolution.
Read first: ``node.py``.
"""

from collections.abc import Sequence
from hashlib import blake2b
from itertools import chain
from typing import Annotated, Any, Final

import msgspec
from msgspec import Meta, Raw
from msgspec.structs import replace

from p2pkit.core import (
    Address,
    Dropped,
    Event,
    LocalProtocolError,
    Operation,
    Recent,
    RemoteProtocolError,
)
from p2pkit.core.context import BothContext
from p2pkit.protocols._saved import load
from p2pkit.protocols.swim import bodies as b
from p2pkit.protocols.swim.bodies import Body, decode_text, from_raw, to_raw
from p2pkit.protocols.swim.dissemination import retransmit_limit
from p2pkit.protocols.swim.memberlist import decoder_for
from p2pkit.protocols.swim.members import State
from p2pkit.protocols.swim.messages import SwimConfig, User
from p2pkit.protocols.swim.node import Delegate, Swim
from p2pkit.protocols.swim.sync import load_table

# serf's messages, carried in memberlist's `User` messages and push/pull user state.
#
# Each is a type byte, then a map as in ``bodies.py``. An `l_time` is a Lamport time,
# and responses repeat the `id` of their query.
# Source: serf's messages.go, versions 2 to 5 of its protocol.
# Read next: ``serf.py``.

# Query flags: an ack is requested (or this is one); do not rebroadcast.
ACK = 1
NO_BROADCAST = 2

Time = Annotated[int, Meta(ge=0, le=2**62)]


class LeaveBody(Body):
    l_time: Time
    node: Raw


class JoinBody(Body):
    l_time: Time
    node: Raw


class PayloadBody(Body):
    name: Raw
    payload: Raw = b.NIL


class EventsBody(Body):
    l_time: Time
    events: list[PayloadBody] | None = None


class StateBody(Body):
    """serf's user state in a push/pull; agents leave unused event slots nil."""

    l_time: Time
    event_l_time: Time
    query_l_time: Time
    status_l_times: Raw
    left_members: list[Raw] | None = None
    events: list[EventsBody | None] | None = None


class EventBody(PayloadBody):
    l_time: Time = 0


class QueryBody(Body):
    l_time: Time
    id: b.UInt = msgspec.field(name="ID")
    addr: Raw
    port: b.Port
    name: Raw
    payload: Raw = b.NIL
    source_node: Raw = b.NIL
    filters: list[Raw] | None = None
    flags: b.UInt = 0
    timeout: int = 0  # in nanoseconds


class ResponseBody(Body):
    l_time: Time
    id: b.UInt = msgspec.field(name="ID")
    by: Raw = msgspec.field(name="From")
    flags: b.UInt = 0
    payload: Raw = b.NIL


class TagBody(Body):
    tag: Raw
    expr: Raw


TYPE_IDS: Final[dict[type[Body], int]] = {
    LeaveBody: 0, JoinBody: 1, StateBody: 2, EventBody: 3, QueryBody: 4, ResponseBody: 5
}  # fmt: skip

READERS: Final = {number: decoder_for(kind) for kind, number in TYPE_IDS.items()}

encode = msgspec.msgpack.Encoder().encode

read_times = decoder_for(dict[str, Time])
read_names = decoder_for(list[Raw])

read_tag = decoder_for(TagBody)


def pack(body: Body) -> bytes:
    """Encode a serf message, as it follows memberlist's own type byte."""
    return bytes((TYPE_IDS[type(body)],)) + encode(body)


def unpack(message: bytes) -> Any:
    """Decode a serf message; the class of the result gives its type."""
    reader = READERS.get(message[0]) if message else None
    if reader is None:
        raise RemoteProtocolError("unknown Serf message type")
    return reader(message[1:])


MAX_BYTES: Final = 1024
"""Maximum message size: serf's limit for a query (512 bytes for an event)."""

MAX_REPLY_BYTES: Final = 800
"""Maximum response payload; with its header and the longest name it fits a message."""

MAX_SEEN: Final = 512
"""Maximum recent events in a push/pull; serf's event buffer."""

MAX_REMEMBERED: Final = 8192
"""Maximum events, and queries, remembered as hashes for deduplication."""

MAX_CLOCK_JUMP: Final = 65_536
"""Maximum jump of a Lamport time; a forged one would make all others look stale."""

NO_INTENT: Final = (0, False)

QUERY_TIMEOUT_MULT: Final = 16
"""Query timeout in gossip rounds, multiplied by the digits of the cluster size."""


TOO_OLD = Dropped(
    f"an event or query from before the last {MAX_REMEMBERED}, as a possible duplicate",
    "publish it again",
)
MISSED = Dropped(
    f"events that it may have missed: its peers keep only the last {MAX_SEEN}",
    "publish fewer while members are down or cut off, or publish them again",
)
NOT_JOINED = Dropped(
    "an event or query that it sent while out of touch, which members may never handle",
    "send it again once the node has joined",
)
UNCONFIRMED = Dropped(
    "an event that it published by stopping before any member had passed it on",
    "restart it with its state, or keep it running for a few gossip rounds",
)


class UserEvent(Event, frozen=True):
    """A user event arrived at this node; `time` is its Lamport time."""

    name: str
    payload: bytes
    time: int


class Asked(Event, frozen=True):
    """A member's query arrived at this node."""

    name: str
    payload: bytes
    asker: Address


class SerfDelegate(Delegate):
    """serf's state on top of SWIM: join and leave intents, events and queries."""

    def __init__(self, node: Swim) -> None:
        self.node = node
        self.intents, self.events, self.queries = (LamportClock() for _ in range(3))
        self.recent = Recent[tuple[int, str, bytes], bool](MAX_SEEN)
        """The latest events, each with whether it is ours and unconfirmed."""
        self.is_synced = False  # whether our clocks have ever met a member's
        # The latest intent of each member: its Lamport time, and whether it is a leave.
        self.last_intents = Recent[str, tuple[int, bool]](node.config.max_members)
        self.replies: dict[str, bytes] = {}
        self.open_queries: dict[int, tuple[Operation[Any], dict[str, bytes]]] = {}

    def broadcast(self, body: Body) -> None:
        """Broadcast our own message by handling it like a received one."""
        message = pack(body)
        if (size := len(message)) > MAX_BYTES:
            reason = f"a message has {size} bytes: {MAX_BYTES} fit, head and all"
            raise LocalProtocolError(reason)
        self.on_message(message)

    def publish(self, name: str, payload: bytes) -> None:
        time = self.events.time
        self.broadcast(EventBody(to_raw(name.encode()), to_raw(payload), time))
        self.recent[time, name, payload] = True
        if not self.is_synced and self.node.rejoiner.contacts:
            self.node.ctx.emit(NOT_JOINED)

    def announce(self) -> None:
        self.broadcast(JoinBody(self.intents.time, to_raw(self.node.name.encode())))

    def leave_messages(self) -> tuple[User, ...]:
        """Return a leave intent, so that our departure is not taken for a failure."""
        leave = LeaveBody(self.intents.time, to_raw(self.node.name.encode()))
        return (User(pack(leave)),)

    def on_message(self, payload: bytes) -> None:
        """Handle a message, and rebroadcast it if it is new."""
        if len(payload) > MAX_BYTES:
            raise RemoteProtocolError("Serf message too long")
        match body := unpack(payload):
            case JoinBody() | LeaveBody():
                name = decode_text(body.node, b.MAX_NAME_BYTES)
                leaves = type(body) is LeaveBody
                is_news = self._on_intent(name, body.l_time, leaves=leaves)
            case EventBody():
                is_news = self._on_event(body.l_time, body)
            case QueryBody():
                is_news = self._on_query(body)
            case ResponseBody():
                is_news = self._on_response(body)
            case _:
                raise RemoteProtocolError("Serf state outside a push-pull")
        if is_news:
            queue = self.node.gossip.queue
            queue.put_user(User(payload))
            if queue.user_messages > MAX_SEEN:  # peers will ignore the oldest
                what = f"events or queries: more than {MAX_SEEN} were waiting"
                self.node.ctx.emit(Dropped(what, "publish in smaller bursts"))

    def state(self) -> bytes:
        """Return the clocks, each member's join or leave time, and recent events."""
        members = self.node.members
        left = [member.name for member in members if member.state is State.LEFT]
        pairs = []
        for name in (self.node.name, *members.by_name):
            time, leaves = self.last_intents.get(name, NO_INTENT)
            # An agent adds one to the time of a member that left, since the leave came
            # after the join. Sending the leave time itself would make it grow with each
            # push/pull, and outrun a member that rejoins.
            pairs.append((to_raw(name.encode()), encode(time - leaves)))
        packed = b"".join((b"\xdf", len(pairs).to_bytes(4, "big"), *chain(*pairs)))
        recent = [
            EventsBody(time, [PayloadBody(to_raw(name.encode()), to_raw(payload))])
            for time, name, payload in self.recent
        ]
        clocks = self.intents.time, self.events.time, self.queries.time
        gone = [to_raw(name.encode()) for name in left]
        return pack(StateBody(*clocks, Raw(packed), gone, [*recent]))

    def merge(self, state: bytes, *, joining: bool) -> None:
        """Merge a member's state, ignoring events from before we joined."""
        if not state:
            return  # the peer runs plain memberlist
        remote = unpack(state)
        if not isinstance(remote, StateBody):
            raise RemoteProtocolError("invalid Serf state")
        self.intents.catch_up(remote.l_time)
        self.events.catch_up(remote.event_l_time)
        self.queries.catch_up(remote.query_l_time)
        left = {decode_text(raw, b.MAX_NAME_BYTES) for raw in remote.left_members or ()}
        for name, time in read_times(bytes(remote.status_l_times)).items():
            self._on_intent(name, time, leaves=name in left)
        if joining and not self.is_synced:
            self.events.first_time = remote.event_l_time
        self.is_synced = True
        slots = filter(None, remote.events or ())
        window = [(slot.l_time, event) for slot in slots for event in slot.events or ()]
        are_new = [self._on_event(time, event) for time, event in window]
        is_full = len(window) >= MAX_SEEN
        if is_full and (are_new[0] or self.events.has_gap(window[0][0])):
            self.node.ctx.emit(MISSED)

    def close(self, number: int) -> None:
        """Finish one of our queries with the responses received so far."""
        operation, answers = self.open_queries.pop(number, (None, {}))
        if operation is not None:
            operation.finish(answers)

    def _on_intent(self, name: str, time: int, *, leaves: bool) -> bool:
        self.intents.witness(time)
        if time <= self.last_intents.get(name, NO_INTENT)[0]:
            return False
        if leaves and name == self.node.name and not self.node.is_leaving:
            self.announce()  # a stale leave from before we rejoined
            return False
        self.last_intents.put(name, (time, leaves))
        return True

    def _is_new(self, clock: LamportClock, time: int, content: Any) -> bool:
        if clock.first_time <= time < clock.min_time:
            self.node.ctx.emit(TOO_OLD)
        return clock.is_new(time, content)

    def _on_event(self, time: int, body: PayloadBody) -> bool:
        name = decode_text(body.name, MAX_BYTES)
        payload = from_raw(body.payload, MAX_BYTES)
        is_news = self._is_new(self.events, time, (name, payload))
        if is_news or (time, name, payload) in self.recent:
            self.recent.put((time, name, payload), False)
        if is_news:
            self.node.ctx.emit(UserEvent(name, payload, time))
        return is_news

    def _on_query(self, query: QueryBody) -> bool:
        if not self._is_new(self.queries, query.l_time, query.id):
            return False
        node = self.node
        asker = (b.decode_host(query.addr), query.port)
        # Respond only to members, or a query could make all of them flood a victim.
        is_known = asker in node.members.per_address or asker == node.ctx.me.address
        if is_known and self._passes_filters(query.filters or ()):
            name = decode_text(query.name, MAX_BYTES)
            payload = from_raw(query.payload, MAX_BYTES)
            node.ctx.emit(Asked(name, payload, asker))
            if query.flags & ACK:
                self._respond(asker, query, ACK, b"")
            if name in self.replies:
                self._respond(asker, query, 0, self.replies[name])
        return not query.flags & NO_BROADCAST

    def _passes_filters(self, filters: Sequence[Raw]) -> bool:
        """Return whether this node passes a query's name and tag filters.

        serf treats a tag filter as a regular expression. Here it is plain text, since
        some expressions take practically forever to match.
        """
        tags = dict(self.node.config.tags)
        for raw_filter in filters:
            kind = (data := from_raw(raw_filter, MAX_BYTES))[:1]
            body = data[1:]
            if kind == b"\0":
                names = [
                    decode_text(name, b.MAX_NAME_BYTES) for name in read_names(body)
                ]
                passes = self.node.name in names
            else:
                tag = read_tag(body)
                value = tags.get(decode_text(tag.tag, MAX_BYTES), "")
                passes = decode_text(tag.expr, MAX_BYTES) in value
            if not passes:
                return False
        return True

    def _respond(self, to: Address, query: QueryBody, flags: int, reply: bytes) -> None:
        name = to_raw(self.node.name.encode())
        response = ResponseBody(query.l_time, query.id, name, flags, to_raw(reply))
        if to == self.node.ctx.me.address:
            self._on_response(response)
        else:
            self.node.ctx.send(to, User(pack(response)))

    def _on_response(self, response: ResponseBody) -> bool:
        if response.id not in self.open_queries:
            raise RemoteProtocolError("unsolicited response")
        _, answers = self.open_queries[response.id]
        who = decode_text(response.by, b.MAX_NAME_BYTES)
        answers[who] = from_raw(response.payload, MAX_BYTES)
        if len(answers) >= self.node.size:
            self.close(response.id)
        return False


class Serf(Swim):
    """A SWIM member that sends, forwards and answers serf events and queries."""

    delegate: SerfDelegate

    def __init__(self, ctx: BothContext, config: SwimConfig | None = None) -> None:
        super().__init__(ctx, config)
        self.delegate = SerfDelegate(self)

    def bootstrap(self, contacts: Sequence[Address]) -> Operation[int]:
        """Join through any of these addresses, and announce our Lamport time."""
        operation = super().bootstrap(contacts)
        operation.then(lambda _: self.delegate.announce())
        return operation

    def publish(self, name: str, payload: bytes = b"") -> None:
        """Broadcast an event to every member, as ``serf event`` does."""
        self.delegate.publish(name, payload)

    def query(self, name: str, payload: bytes = b"") -> Operation[dict[str, bytes]]:
        """Query every member, as ``serf query`` does.

        Resolves to the responses by member, when all have responded or on timeout.
        """
        config = self.config
        (host, port) = self.ctx.me.address
        operation: Operation[dict[str, bytes]] = Operation("query")
        number = self.ctx.rng.getrandbits(31)
        time = self.delegate.queries.time
        round_s = config.gossip_s or config.probe_s
        timeout_s = round_s * retransmit_limit(QUERY_TIMEOUT_MULT, self.size)
        source = (b.encode_host(host), port)
        timeout_ns = round(timeout_s * 1e9)
        texts = to_raw(name.encode()), to_raw(payload), to_raw(self.name.encode())
        query = QueryBody(time, number, *source, *texts, timeout=timeout_ns)
        self.delegate.open_queries[number] = operation, {}
        self.ctx.after(timeout_s, lambda: self.delegate.close(number))
        self.delegate.broadcast(query)
        if self.size == 1 and (self.rejoiner.contacts or self.rejoiner.lost):
            self.ctx.emit(NOT_JOINED)
        return operation

    def answer(self, name: str, reply: bytes) -> None:
        """Answer queries of this name with `reply` from now on."""
        if len(reply) > MAX_REPLY_BYTES:
            reason = f"an answer has {len(reply)} bytes: {MAX_REPLY_BYTES} fit"
            raise LocalProtocolError(reason)
        self.delegate.replies[name] = reply

    def save(self) -> bytes:
        """Return the membership list, with serf's state in place of the user state."""
        delegate = self.delegate
        clocks = (delegate.intents, delegate.events, delegate.queries)
        recent = [*delegate.recent.items()]
        state = encode(SavedState(clocks, recent, delegate.replies, delegate.is_synced))
        return self.codec.encode(replace(self.sync.table(), user_state=state))

    def restore(self, saved: bytes) -> None:
        """Load what `save` returned."""
        super().restore(saved)
        delegate = self.delegate
        data = load_table(saved).user_state
        if data[:1] == bytes((TYPE_IDS[StateBody],)):  # only a push/pull's state
            old = unpack(data)
            delegate.events.time = delegate.events.first_time = old.event_l_time
            delegate.intents.time = old.l_time
            delegate.queries.time = old.query_l_time
        elif data:
            state = load(data, SavedState)
            delegate.intents, delegate.events, delegate.queries = state.clocks
            delegate.replies = state.replies
            delegate.is_synced = state.is_synced
            delegate.recent.update(state.recent)

    def stop(self) -> None:
        """Leave, and report our events that no member is known to have."""
        if any(self.delegate.recent.values()) and any(self.members):
            self.ctx.emit(UNCONFIRMED)
        super().stop()


class LamportClock(msgspec.Struct):
    """A Lamport clock, with the most recent messages for deduplication.

    Equal events that two members publish at the same Lamport time count as one.

    Examples
    --------
    >>> clock = LamportClock()
    >>> clock.is_new(7, "deploy"), clock.is_new(7, "deploy"), clock.time
    (True, False, 8)
    """

    time: int = 1  # Lamport time of the next message
    first_time: int = 0  # older messages are from before we joined
    min_time: int = 0  # older messages may have been forgotten
    seen: dict[tuple[int, bytes], None] = {}  # msgspec copies it

    def catch_up(self, time: int) -> None:
        self.time = max(self.time, time)

    def witness(self, time: int) -> None:
        """Advance the clock past a received time."""
        if time - self.time > MAX_CLOCK_JUMP:
            raise RemoteProtocolError("clock jumps too far")
        self.catch_up(time + 1)

    def is_new(self, time: int, content: Any) -> bool:
        """Record a message at a Lamport time; return whether it is new."""
        self.witness(time)
        key = time, blake2b(repr(content).encode(), digest_size=8).digest()
        if time < max(self.first_time, self.min_time) or key in self.seen:
            return False
        self.seen[key] = None
        if len(self.seen) > MAX_REMEMBERED:
            del self.seen[oldest := next(iter(self.seen))]
            # Otherwise a repeat of it would be new.
            self.min_time = max(self.min_time, oldest[0] + 1)
        return True

    def has_gap(self, end: int) -> bool:
        """Return whether we lack a time before `end`; each belongs to some message."""
        times = {time for time, _ in self.seen}
        start = max(1, self.first_time, self.min_time)
        return any(time not in times for time in range(start, end))


class SavedState(msgspec.Struct):
    """What a member keeps over a restart, besides the membership list."""

    clocks: tuple[LamportClock, LamportClock, LamportClock]
    recent: list[tuple[tuple[int, str, bytes], bool]]
    replies: dict[str, bytes]
    is_synced: bool
