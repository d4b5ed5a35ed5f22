"""The base class of the nodes of lab 4: requests with timeouts, and a lookup driver.

It calls the hooks that students implement: `heard`, `closest`, `new_lookup`,
`on_find_value`, `put` and `get`. By default they do nothing.
"""

from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import Any

from p2pkit.classroom.labs.lab4_kademlia.wire import (
    BITS,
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
from p2pkit.core import Address, Contact, Context
from p2pkit.core.async_methods import AsyncMethods

OnAnswer = Callable[[Any], None]
OnEnd = Callable[[list[Contact], bytes | None], None]

PING_TRIES = 2
"""Pings before a peer counts as dead; with 1, any lost packet would evict a peer."""

JOIN_RETRY_S = 1.0
MAX_VALUES = 1_000


class Node(AsyncMethods):
    """Base class for your Kademlia nodes.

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

    def __init__(self, ctx: Context, config: Config) -> None:
        self.ctx = ctx
        self.config = config
        self.me = ctx.me
        self.buckets: dict[int, list[Contact]] = {}
        self.values: dict[int, bytes] = {}
        self._contacts: tuple[Address, ...] = ()
        self._tag = 0
        self._pending: dict[int, OnAnswer] = {}

    # Helpers that you can call.

    def ping(self, peer: Contact, then: Callable[[bool], None]) -> None:
        """Ping a peer; call ``then(True)`` if it responds, else ``then(False)``."""
        self._ping(peer, then, PING_TRIES)

    def lookup(self, target: int, then: OnEnd, *, for_value: bool = False) -> None:
        """Look up the nodes closest to `target`, and call ``then(closest, value)``.

        With `for_value` peers are asked for the value of a key, and the lookup ends as
        soon as one has it; else `value` is None.
        """
        walk = self.new_lookup(target)
        if walk is not None:
            _LookupDriver(self, walk, target, then, for_value).step()

    def knows(self) -> list[Contact]:
        """Return all contacts of all buckets."""
        return [one for bucket in self.buckets.values() for one in bucket]

    def done(
        self, target: int, closest: Iterable[Contact], value: bytes | None = None
    ) -> None:
        """Report how a lookup ended."""
        ids = tuple(one.id for one in closest)
        self.ctx.emit(Ended(self._tag, target, ids, value))

    # Hooks that you implement.

    def heard(self, peer: Contact) -> None:
        """Update the routing table with a peer that has just sent a message."""

    def closest(self, target: int, count: int) -> list[Contact]:
        """Return the contacts closest to `target`, the closest first."""
        return []

    def new_lookup(self, target: int) -> Any:
        """Return a new lookup object for `target`."""
        return None

    def on_find_value(self, asker: Contact, message: FindValue) -> None:
        """Reply with the value, or with the closest contacts if it is not here."""

    def put(self, key: int, value: bytes) -> None:
        """Store a value at the nodes closest to its key."""

    def get(self, key: int) -> None:
        """Look up the value of a key, and report it in an `Ended` event."""

    # The rest is provided; it calls the hooks above.

    def bootstrap(self, contacts: Sequence[Address]) -> None:
        """Join: look up our own id, through contacts; the first node has none."""
        self._contacts = tuple(contacts)
        if contacts:
            self._join()
        part = self.ctx.rng.random()
        self.ctx.after((1 + part) * self.config.refresh_s, self._on_refresh)

    def receive(self, sender: Address, message: Any) -> None:
        """Dispatch a message to its handler."""
        if message.me.id == self.me.id:
            return
        self.heard(Contact(message.me.id, sender))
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
        return [one.id for one in self.buckets.get(number, [])]

    def holds(self, key: int) -> bool:
        """Return whether this node stores a value for a key."""
        return key in self.values

    def request(self, to: Address, make: Callable[..., Any], then: OnAnswer) -> None:
        """Send ``make(tag=..., me=...)``; call `then` with the answer, or with None."""
        self._tag += 1
        tag = self._tag
        self._pending[tag] = then
        self.ctx.send(to, make(tag=tag, me=self.me))
        self.ctx.after(self.config.answer_s, lambda: self._on_timeout(tag))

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
            self.lookup(self.me.id, lambda closest, value: None)
            return
        for contact in self._contacts:
            make = partial(FindNode, target=self.me.id)
            self.request(contact, make, lambda answer: None)
        self.ctx.after(JOIN_RETRY_S, self._join)

    def _on_refresh(self) -> None:
        self.ctx.after(self.config.refresh_s, self._on_refresh)
        target = self.ctx.rng.getrandbits(BITS)
        self.lookup(target, lambda closest, value: None)


class _LookupDriver:
    """Drives a lookup: sends its requests, feeds it replies, and detects its end."""

    def __init__(
        self, node: Node, walk: Any, target: int, then: OnEnd, for_value: bool
    ) -> None:
        self.node = node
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
                self.node.request(
                    peer.address, self.make_request, partial(self._on_reply, peer)
                )
        # With no request in flight, the lookup would otherwise wait forever.
        if not self.is_over and (self.walk.is_done() or not self.in_flight):
            self._end(list(self.walk.result()), None)

    def _on_reply(self, peer: Contact, answer: Any) -> None:
        self.in_flight -= 1
        if self.is_over:
            return
        match answer:
            case Value():
                self._end([peer], answer.value)
                return
            case Nodes():
                me = self.node.me.id
                others = [one for one in answer.contacts if one.id != me]
                self.walk.on_reply(peer, others)
            case _:
                self.walk.on_silence(peer)
        self.step()

    def _end(self, closest: list[Contact], value: bytes | None) -> None:
        self.is_over = True
        self.on_end(closest, value)
