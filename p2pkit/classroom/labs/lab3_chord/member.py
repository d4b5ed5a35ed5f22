"""The base class of the nodes of lab 3: lookups with retries, and timeouts.

It calls the hooks that students implement: `on_find`, `stabilize_once`, `on_notify`
and `fix_fingers`. Without a `stabilize_once` of theirs, it calls `on_neighbors` and
`on_silence` too.
"""

from collections.abc import Callable, Sequence
from typing import Any

from p2pkit.classroom.labs._protocol import LabProtocol, plain_key
from p2pkit.classroom.labs.lab3_chord.wire import (
    MAX_BITS,
    SPEC,
    Ask,
    Config,
    Find,
    Found,
    Located,
    Neighbors,
    Notify,
)
from p2pkit.core import Address, Contact, Context, Operation, RequestTimeout, Rng

OnOwner = Callable[[Contact, int], None]

RETRY_S = 1.0
TRIES = 4
PREDECESSOR_ROUNDS = 3.5
"""Rounds without a `Notify` after which the predecessor is forgotten."""


class ChordProtocol(LabProtocol):
    """A `Protocol` that joins a ring; `Neighbors` answers an `Ask`.

    Attributes
    ----------
    ctx : Context
        ``ctx.send(address, message)``, ``ctx.after(delay_s, call)`` and ``ctx.rng``.
    config : Config
        Settings; ``config.bits`` is the size of the ring.
    me : Contact
        Your own ``id`` and ``address``.
    successor : Contact
        The next node on the ring; yourself while you know no other.
    predecessor : Contact or None
        The previous node on the ring, if known.
    fingers : dict of int to Contact
        The finger table: entry i is the owner of ``me.id + 2**i``.
    successors : list of Contact
        The next few members, the nearest first.
    """

    codec = SPEC.codec
    Config = Config
    topology = None  # a new node is given a few contacts, and finds the rest
    description = "p2pkit.classroom._lab_descriptions:CHORD"
    _has_short_ids = True  # a cluster refuses two nodes that have drawn the same
    _requests = (Ask,)
    _replies = (Neighbors,)

    def __init__(self, ctx: Context, config: Any) -> None:
        super().__init__(ctx, config)
        self.me = ctx.me
        self.successor: Contact = self.me
        self.predecessor: Contact | None = None
        self.fingers: dict[int, Contact] = {}
        self.successors: list[Contact] = []
        self._contacts: tuple[Address, ...] = ()
        self._is_joined = False
        self.__joining: Operation[None] = Operation("bootstrap")
        self._tag = 0
        self._lookups: dict[int, OnOwner] = {}
        self._pending_ask: tuple[int, Contact] | None = None
        self._notified_s = 0.0

    # Helpers that you can call.

    def answer(self, find: Find, owner: Contact) -> None:
        """Send the key's owner to the asker of `find`."""
        found = Found(find.tag, find.key, owner, find.hops)
        if find.asker.address == self.me.address:
            self._on_found(found)
        else:
            self.ctx.send(find.asker.address, found)

    def forward(self, find: Find, to: Contact) -> None:
        """Forward `find` to a member, incrementing its hop count."""
        on = Find(find.tag, find.key, find.asker, find.hops + 1)
        self.ctx.send(to.address, on)

    def notify(self, to: Contact) -> None:
        """Notify a member that you may be its predecessor."""
        self.ctx.send(to.address, Notify(self.me))

    def lookup(
        self, key: int, then: Callable[[Contact], None] | None = None
    ) -> Operation[Contact] | None:
        """Find the owner of a key: ``owner = await self.lookup(key)``.

        It raises `RequestTimeout` if no try is answered. With a callback, it calls
        ``then(owner)`` instead, if an answer comes.
        """
        if then is not None:
            self._lookup(key, lambda owner, hops: then(owner))
            return None
        call = self._new_call("lookup")
        if not self._is_examined:  # a check validates each message instead
            key = plain_key(key, MAX_BITS)
        self._trace_lookup(call, key)
        self._lookup(key, lambda owner, hops: call.finish(owner))
        if not call.done:
            error = RequestTimeout(f"the lookup of {key} got no reply in {TRIES} tries")
            timer = self.ctx.after(TRIES * RETRY_S, lambda: call.fail(error))
            call.add_done_callback(lambda _: timer.cancel())
        return call

    # Hooks that you implement.

    def on_find(self, find: Find) -> None:
        """Answer a lookup request, or forward it."""

    def stabilize_once(self) -> None:
        """Ask the successor for its neighbors; called once per round."""
        self._ask(self.successor, tries=2)

    def on_neighbors(self, sender: Contact, message: Neighbors) -> None:
        """Handle your successor's predecessor and successor list."""

    def on_notify(self, peer: Contact) -> None:
        """Handle a peer that may be your predecessor."""

    def fix_fingers(self) -> None:
        """Refresh one entry of the finger table."""

    def on_silence(self, peer: Contact) -> None:
        """Handle a timeout of your successor."""

    # The rest is provided; it calls the hooks above.

    @staticmethod
    def choose_id(rng: Rng, address: Address, config: Any) -> int:
        """Return a random id for a new node."""
        return rng.getrandbits(config.id_bits)

    def bootstrap(self, contacts: Sequence[Address]) -> Operation[None] | None:
        """Join through contacts; the first member has none."""
        self._contacts = tuple(contacts)
        self._is_joined = not contacts
        if contacts:
            self._join()
        part = self.ctx.rng.random()
        self.ctx.after(part * self.config.stabilize_s, self._on_stabilize)
        self.ctx.after(part * self.config.fix_s, self._on_fix_fingers)
        return self.__joining if contacts else None

    async def maintain(self) -> None:
        """Stabilize and refresh all fingers now; `Cluster.wait_ready` calls this."""
        if self.successor == self.me:
            return
        hooks: list[Callable[[], object]] = [self.stabilize_once]
        hooks += [self.fix_fingers] * self.config.bits
        results = [hook() for hook in hooks]
        await self.gather(call for call in results if isinstance(call, Operation))

    def receive(self, sender: Address, message: Any) -> None:
        """Dispatch a message to its handler."""
        match message:
            case Find() if self._is_joined:
                self.on_find(message)
            case Found() if not self._is_joined and message.owner == self.me:
                # After a restart, our predecessor still names us. It knows who is next.
                self.ctx.send(sender, Ask(message.tag))
            case Neighbors() if not self._is_joined and message.tag in self._lookups:
                others = (peer for peer in message.successors if peer != self.me)
                self._lookups.pop(message.tag)(next(others, self.me), 0)
            case Found():
                self._on_found(message)
            case Ask() if self._is_joined:
                after = tuple(self.successors) or (self.successor,)
                reply = Neighbors(message.tag, self.me, self.predecessor, after)
                self.ctx.send(sender, reply)
            case Neighbors() if (
                self._pending_ask and message.tag == self._pending_ask[0]
            ):
                peer = self._pending_ask[1]
                self._pending_ask = None
                self.on_neighbors(peer, message)
            case Notify() if self._is_joined:
                self._handle_notify(message.me)

    def locate(self, key: int) -> int:
        """Look up a key; return the tag of the resulting `Located` event."""
        tag = self._tag + 1
        self._lookup(
            key, lambda owner, hops: self.ctx.emit(Located(tag, key, owner.id, hops))
        )
        return tag

    def table(self) -> dict[str, Any]:
        """Return this member's routing state, as ids."""
        before = self.predecessor
        return {
            "successor": self.successor.id,
            "predecessor": None if before is None else before.id,
            "successors": [successor.id for successor in self.successors],
            "fingers": {number: finger.id for number, finger in self.fingers.items()},
        }

    def _divert_for_check(
        self, diverted: int, node_id: int, host: str, port: int
    ) -> None:
        """Let a check override ``next_hop`` for one key, as a subclass would."""
        hop = Contact(node_id, (host, port))
        vars(self)["next_hop"] = lambda key: hop if key == diverted else self.successor

    def _lookup(self, key: int, then: OnOwner) -> None:
        self._tag += 1
        self._lookups[self._tag] = then
        self._try_lookup(self._tag, key, TRIES)

    def _try_lookup(self, tag: int, key: int, tries: int) -> None:
        if tag not in self._lookups:
            return
        if not tries:
            del self._lookups[tag]
            return
        self.ctx.after(RETRY_S, lambda: self._try_lookup(tag, key, tries - 1))
        self.on_find(Find(tag, key, self.me))

    def _join(self) -> None:
        """Ask the contacts in turn for our successor, until one answers."""
        if self._is_joined:
            return
        first, *others = self._contacts
        self._contacts = (*others, first)
        self._tag += 1
        self._lookups = {self._tag: lambda owner, hops: self._on_joined(owner)}
        self.ctx.send(first, Find(self._tag, self.me.id, self.me))
        self.ctx.after(RETRY_S, self._join)

    def _on_joined(self, owner: Contact) -> None:
        self.successor = owner
        self.successors = [owner]
        self._is_joined = True
        self.__joining.finish(None)

    def _on_found(self, found: Found) -> None:
        then = self._lookups.pop(found.tag, None)
        if then is not None:
            then(found.owner, found.hops)

    def _handle_notify(self, peer: Contact) -> None:
        self.on_notify(peer)
        if self.predecessor == peer:
            self._notified_s = self.ctx.now()
        if self.successor == self.me and peer != self.me:
            # a ring of two
            self.successor = peer
            self.successors = [peer]

    def _on_stabilize(self) -> None:
        self.ctx.after(self.config.stabilize_s, self._on_stabilize)
        silent_s = self.ctx.now() - self._notified_s
        if silent_s > PREDECESSOR_ROUNDS * self.config.stabilize_s:
            self.predecessor = None
        if self._is_joined and self.successor != self.me:
            self.stabilize_once()

    def _as_request(self, request: Ask) -> Ask:
        self._tag += 1
        return Ask(self._tag)

    def _ask(self, peer: Contact, tries: int) -> None:
        self._tag += 1
        tag = self._tag
        self._pending_ask = (tag, peer)
        self.ctx.send(peer.address, Ask(tag))
        self.ctx.after(
            self.config.answer_s, lambda: self._on_no_answer(tag, peer, tries - 1)
        )

    def _on_no_answer(self, tag: int, peer: Contact, tries: int) -> None:
        if self._pending_ask != (tag, peer):
            return
        if tries:
            self._ask(peer, tries)
        else:
            self._pending_ask = None
            self.on_silence(peer)

    def _on_fix_fingers(self) -> None:
        self.ctx.after(self.config.fix_s, self._on_fix_fingers)
        if self._is_joined and self.successor != self.me:
            self.fix_fingers()


Member = ChordProtocol  # its name in earlier handouts
