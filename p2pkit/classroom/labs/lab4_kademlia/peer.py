"""The base class of the nodes of lab 4: requests with timeouts, and a lookup driver.

It calls the hooks that students implement: `heard`, `closest`, `new_lookup`, `put` and
`get`. By default they do nothing.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import Any

from msgspec.structs import replace

from p2pkit.classroom.labs._protocol import LabProtocol, plain_key
from p2pkit.classroom.labs.lab4_kademlia.wire import (
    BITS,
    NO_SENDER,
    SPEC,
    Config,
    Ended,
    FindNode,
    FindValue,
    Nodes,
    Ping,
    Pong,
    Store,
    Value,
)
from p2pkit.core import (
    Address,
    Contact,
    Context,
    Event,
    LocalProtocolError,
    Operation,
    RequestTimeout,
    Rng,
    brief,
)
from p2pkit.core.hops import RequestLog
from p2pkit.core.tasks import AsyncCall

OnAnswer = Callable[[Any], None]
OnEnd = Callable[[list[Contact], bytes | None], None]

PING_TRIES = 2
"""Pings before a peer counts as dead; with 1, any lost packet would evict a peer."""

JOIN_RETRY_S = 1.0
MAX_VALUES = 1_000


class KademliaProtocol(LabProtocol):
    """A `Protocol` that joins an overlay, and sends the requests of your lookups.

    Attributes
    ----------
    ctx : Context
        ``ctx.send(address, message)``, ``ctx.emit(event)`` and ``ctx.rng``.
    config : Config
        ``config.k`` and ``config.alpha``.
    me : Contact
        Your own ``id`` and ``address``.
    buckets : dict of int to list of Contact
        The k-buckets by index; in each, the least recently seen contact comes first.
    values : dict of int to bytes
        The values that peers have stored here, by key.
    """

    codec = SPEC.codec
    Config = Config
    topology = None  # a new node is given a few contacts, and finds the rest
    description = "p2pkit.classroom._lab_descriptions:KADEMLIA"
    _requests = (Ping, FindNode, FindValue)
    _replies = (Pong, Nodes, Value)
    _hooks = ("ask", "done", "on_find_value", "ping", "request")
    _returning = ("get",)
    _unread_results = ("put",)  # the lecture's returns its key

    def __init__(self, ctx: Context, config: Any) -> None:
        super().__init__(ctx, config)
        self.me = ctx.me
        self.buckets: dict[int, list[Contact]] = {}
        self.values: dict[int, bytes] = {}
        self._contacts: tuple[Address, ...] = ()
        self._tag = 0
        self._pending: dict[int, OnAnswer] = {}
        self._running_lookups = Counter[int]()  # by target
        self.__joining: Operation[None] = Operation("bootstrap")

    # Helpers that you can call.

    def lookup(
        self, target: int, then: OnEnd | None = None, *, for_value: bool = False
    ) -> Operation[list[Contact]] | None:
        """Find the nodes closest to a target: ``closest = await self.lookup(key)``.

        With a callback, it calls ``then(closest, value)`` instead, and `for_value`
        makes it a `find_value`.
        """
        if then is not None:
            self.__start_lookup(target, then, for_value)
            return None
        if for_value:
            reason = "to look up a value, write value = await self.find_value(key)"
            raise TypeError(reason)
        call = self._new_call("lookup")
        self.__await_lookup(call, target, for_value=False)
        return call

    def find_value(self, key: int) -> Operation[bytes | None]:
        """Look up a key until a peer has its value; the result is that, or None."""
        call = self._new_call("find_value")
        self.__await_lookup(call, key, for_value=True)
        return call

    def knows(self) -> list[Contact]:
        """Return all contacts of all buckets."""
        return [contact for bucket in self.buckets.values() for contact in bucket]

    # Hooks that you implement.

    def heard(self, peer: Contact) -> None:
        """Update the routing table with a peer that has just sent a message."""

    def closest(self, target: int, count: int) -> list[Contact]:
        """Return the contacts closest to `target`, the closest first."""
        return []

    def new_lookup(self, target: int) -> Any:
        """Return a new lookup object for `target`."""
        return None

    def put(self, key: int, value: bytes) -> None:
        """Store a value at the nodes closest to its key."""

    def get(self, key: int) -> Any:
        """Return the value of a key, or None if no node has it."""

    # The rest is provided; it calls the hooks above.

    @staticmethod
    def choose_id(rng: Rng, address: Address, config: Any) -> int:
        """Return a random id for a new node."""
        return rng.getrandbits(config.id_bits)

    def bootstrap(self, contacts: Sequence[Address]) -> Operation[None] | None:
        """Join: look up our own id, through contacts; the first node has none."""
        self._contacts = tuple(contacts)
        if contacts and self._is_examined:
            self._join()
        elif contacts:  # a peer that has written to us already may itself know no one
            self.__query_contacts()
        part = self.ctx.rng.random()
        self.ctx.after((1 + part) * self.config.refresh_s, self._on_refresh)
        return self.__joining if contacts else None

    async def maintain(self) -> None:
        """Look up our own id and one in each bucket; `wait_ready` calls this."""
        used = [number for number, bucket in self.buckets.items() if bucket]
        numbers = range(min(used, default=BITS), BITS)
        distances = [self.ctx.rng.randrange(2**i, 2 ** (i + 1)) for i in numbers]
        lookups: list[Any] = [self.lookup(self.me.id ^ d) for d in (0, *distances)]
        await self.gather(lookups)

    def receive(self, sender: Address, message: Any) -> Any:
        """Dispatch a message to its handler."""
        if message.me.id == self.me.id and not isinstance(message, Store):
            return
        self.__note_sender(sender, message)
        match message:
            case Ping():
                self.ctx.send(sender, Pong(message.tag, self.me))
            case FindNode():
                near = tuple(self.closest(message.target, self.config.k))
                self.ctx.send(sender, Nodes(message.tag, self.me, near))
            case FindValue():
                self.on_find_value(message.me, message)
            case Store() if len(self.values) < MAX_VALUES:
                self.values[message.key] = message.value
            case Pong() | Nodes() | Value():
                then = self._pending.pop(message.tag, None)
                if then is not None:
                    then(message)

    def find(self, target: int) -> None:
        """Look up the nodes closest to `target`, and report them."""
        self.lookup(target, lambda closest, _: self.done(target, closest))

    def bucket(self, number: int) -> list[int]:
        """Return the ids currently in a bucket."""
        return [contact.id for contact in self.buckets.get(number, [])]

    def holds(self, key: int) -> bool:
        """Return whether this node stores a value for a key."""
        return key in self.values

    def _closest_ids(self, target: int, count: int) -> list[int]:
        """Return the result of `closest` in a form that a check can receive."""
        return [contact.id for contact in self.closest(target, count)]

    def _is_done_at_once(self, target: int) -> bool:
        """Return whether a lookup is done before any reply, which the driver hides."""
        walk = self.new_lookup(target)
        walk.next()
        return bool(walk.is_done())

    def _has_make_room(self) -> bool:
        """Return whether this answers a handout that asks for `make_room`."""
        return hasattr(self, "make_room")

    # For the answers to earlier handouts, which wait with callbacks.

    def ping(self, peer: Contact, then: Callable[[bool], None]) -> None:
        """Ping a peer; call ``then(True)`` if it responds, else ``then(False)``."""
        self._ping(peer, then, PING_TRIES)

    def done(
        self, target: int, closest: Iterable[Contact] = (), value: bytes | None = None
    ) -> None:
        """Report how a lookup ended."""
        argument: object = closest
        if isinstance(argument, bytes | None):
            reason = "to report a value, write self.done(key, value=...)"
            raise TypeError(reason)
        ids = tuple(contact.id for contact in closest)
        self.ctx.emit(Ended(self._tag, target, ids, value))

    def on_find_value(self, asker: Contact, message: FindValue) -> None:
        """Reply with the value, or with the closest contacts if it is not here."""

    def request(self, to: Address, make: Callable[..., Any], then: OnAnswer) -> None:
        """Send ``make(tag=..., me=...)``; call `then` with the answer, or with None."""
        self._tag += 1
        tag = self._tag
        self._pending[tag] = then
        self.ctx.send(to, make(tag=tag, me=self.me))
        self.ctx.after(self.config.answer_s, lambda: self._on_timeout(tag))

    # Internals.

    def __start_lookup(
        self, target: int, then: OnEnd, for_value: bool, steps: RequestLog | None = None
    ) -> bool:
        """Start a lookup, and return whether this class has lookups yet."""
        walk = self.new_lookup(target)
        if walk is not None:
            _LookupDriver(self, walk, target, then, for_value, steps).step()
        return walk is not None

    def __await_lookup(self, call: AsyncCall[Any], key: int, for_value: bool) -> None:
        def finish(closest: list[Contact], value: bytes | None) -> None:
            call.finish(value if for_value else closest)

        key = plain_key(key, BITS)
        steps = self._trace_lookup(call, key)
        if not self.__start_lookup(key, finish, for_value, steps):
            reason = f"{type(self).__name__} has no lookups yet: use Finder or Kademlia"
            raise LocalProtocolError(reason)

    def _event_of_result(
        self, value: object, emitted: Sequence[Event], key: int
    ) -> Ended | None:
        """Return the event for a `get`, unless it reports by itself, now or later."""
        if emitted or (self._running_lookups[key] and not isinstance(value, bytes)):
            return None
        if not isinstance(value, bytes | None):
            reason = f"get returned {brief(value)}: return the stored bytes, or None"
            raise TypeError(reason)
        return Ended(self._tag, key, (), value)

    def _as_request(self, request: Any) -> Any:
        self._tag += 1
        return self.__addressed(request, self._tag)

    def _as_reply(self, reply: Any, request: Any) -> Any:
        return self.__addressed(reply, getattr(request, "tag", 0))

    def __addressed(self, message: Any, tag: int) -> Any:
        """Return a message with a tag and a sender, unless it has them."""
        if message.me != NO_SENDER:
            return message
        if message.tag != 0:  # the first field, so this argument was meant for another
            kind = type(message).__name__
            field = message.__struct_fields__[-1]
            example = f"{kind}()" if field == "me" else f"{kind}({field}=...)"
            reason = f"{kind} got {message.tag!r} as its tag: write {example}"
            raise TypeError(reason)
        return replace(message, tag=tag, me=self.me)

    def _note_reply(self, sender: Address, reply: Any) -> None:
        self.__note_sender(sender, reply)

    def __note_sender(self, sender: Address, message: Any) -> None:
        """Call `heard`; in a cluster, not for the ping or pong of an unknown peer.

        With full buckets each would cause further pings, which multiply once a busy
        machine lets them time out. The checks introduce new peers by pings.
        """
        if message.me.id == self.me.id:
            return
        peer = Contact(message.me.id, sender)
        may_chain = isinstance(message, (Ping, Pong)) and not self._is_examined
        if not may_chain or peer in self.knows():
            self.heard(peer)

    def _on_timeout(self, tag: int) -> None:
        then = self._pending.pop(tag, None)
        if then is not None:
            then(None)

    def _ping(self, peer: Contact, then: Callable[[bool], None], tries: int) -> None:
        def answered(answer: Any) -> None:
            if answer is None and tries > 1:
                self._ping(peer, then, tries - 1)
            else:
                then(answer is not None)

        self.request(peer.address, Ping, answered)

    def _join(self) -> None:
        """Query all contacts until one responds; then look up our own id."""
        if self.buckets:
            self.lookup(self.me.id, self.__on_joined)
        else:
            self.__query_contacts()

    def __query_contacts(self) -> None:
        for contact in self._contacts:
            make = partial(FindNode, target=self.me.id)
            self.request(contact, make, self.__on_join_reply)
        self.ctx.after(JOIN_RETRY_S, self._join)

    def __on_join_reply(self, reply: Any) -> None:
        """In a cluster, which waits for the join, look up our own id at once."""
        if reply is None or self._is_examined or self._running_lookups[self.me.id]:
            return
        if not self.__start_lookup(self.me.id, self.__on_joined, False):
            self.__on_joined()

    def __on_joined(self, *_: object) -> None:
        if not self._is_examined:
            self.__joining.finish(None)

    def _on_refresh(self) -> None:
        self.ctx.after(self.config.refresh_s, self._on_refresh)
        target = self.ctx.rng.getrandbits(BITS)
        self.lookup(target, lambda closest, value: None)


Node = KademliaProtocol  # its name in earlier handouts


class _LookupDriver:
    """Drives a lookup: sends its requests, feeds it replies, and detects its end."""

    def __init__(
        self,
        node: KademliaProtocol,
        walk: Any,
        target: int,
        then: OnEnd,
        for_value: bool,
        steps: RequestLog | None,
    ) -> None:
        node._running_lookups[target] += 1
        self.node = node
        self.target = target
        self.steps = steps  # for pictures
        self.walk = walk
        self.on_end = then
        self.make_request = (
            partial(FindValue, key=target)
            if for_value
            else partial(FindNode, target=target)
        )
        self.in_flight = 0
        self.is_over = False

    def step(self) -> None:
        """Query the peers that the lookup selects, and end it if it is done."""
        if not self.is_over:
            for peer in self.walk.next():
                self.in_flight += 1
                self._query(peer)
        # With no request in flight, the lookup would otherwise wait forever.
        if not self.is_over and (self.walk.is_done() or not self.in_flight):
            self._end(list(self.walk.result()), None)

    def _query(self, peer: Contact) -> None:
        node = self.node
        call: AsyncCall[Any] = AsyncCall(node._async_tasks, "ask")
        if self.steps is not None:
            node._lab_rpc._record_step(self.steps, peer, call)
        node.request(
            peer.address, self.make_request, partial(self._on_reply, peer, call)
        )

    def _on_reply(self, peer: Contact, call: AsyncCall[Any], answer: Any) -> None:
        self.in_flight -= 1
        if self.is_over:
            return
        if answer is None:
            call.fail(RequestTimeout("no reply"))
        else:
            call.finish(replace(answer, me=None))  # its sender is no referral
        match answer:
            case Value():
                self._end([peer], answer.value)
                return
            case Nodes():
                me = self.node.me.id
                others = [contact for contact in answer.contacts if contact.id != me]
                self.walk.on_reply(peer, others)
            case _:
                self.walk.on_silence(peer)
        self.step()

    def _end(self, closest: list[Contact], value: bytes | None) -> None:
        self.is_over = True
        self.node._running_lookups -= Counter([self.target])
        self.on_end(closest, value)
