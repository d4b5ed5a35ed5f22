"""Running a lookup: sending its queries and feeding it the responses.

find_node, get_peers and get differ only in the query and in what is read from replies.
A peer that exceeds the timeout of ``timeouts.py`` is *overdue*: the lookup goes on
without it, but its request stays open, and a late response still counts.
Read next: ``maintenance.py``, ``values.py``.
"""

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any

from p2pkit.core import Contact, Id, Operation, PeerUnreachable, RemoteProtocolError
from p2pkit.protocols.kademlia.hardened import make_lookup
from p2pkit.protocols.kademlia.lookup import ANSWERED, FAILED, SLOW, Candidate
from p2pkit.protocols.kademlia.messages import OLD_SEQ, Error, Query, Reply

if TYPE_CHECKING:
    from p2pkit.protocols.kademlia.node import Kademlia

MAX_CONFIRMATIONS = 4  # at 50 % loss each way, all fail once in 100,000 times


class Walk:
    """A running lookup of `target` by `node`, optionally followed by a store.

    `query` builds the query for a transaction id, and `on_end` is called once with this
    object. `take` sees each reply first: it returns whether to stop early, or raises
    `RemoteProtocolError` to reject the reply. `alpha` overrides the concurrency.
    `is_missing` tells whether a read has found nothing so far; such a read asks the
    questionable contacts too, and waits for overdue peers.
    """

    def __init__(
        self,
        node: Kademlia,
        target: int,
        query: Callable[[bytes], Query],
        on_end: Callable[[Walk], None],
        take: Callable[[Reply], bool] | None = None,
        alpha: int | None = None,
        is_missing: Callable[[], bool] = lambda: False,
    ) -> None:
        self.node = node
        self.query = query
        self.on_end = on_end
        self.on_reply = take
        self.ended = False
        self.is_missing = is_missing
        self.overdue: set[Candidate] = set()
        self.has_reply = False
        self.resend_s = node.peers.round_trips.resend_s()
        self._rejected = 0  # peers with an invalid reply; they stay in the table
        self._outdated = 0  # peers that refused a store for its sequence number
        self.tokens: dict[int, bytes] = {}  # write tokens, by node id
        self.lookup = make_lookup(target, node.ctx.me, node.config, alpha)

    def start(self) -> None:
        """Query the closest contacts in the routing table."""
        self.lookup.add(self._initial_contacts())
        self._step()

    def _initial_contacts(self) -> list[Contact]:
        count = self.lookup.k + len(self.overdue) + self._rejected
        return self.node.peers.table.closest(self.lookup.target, count)

    def _end(self) -> None:
        self.ended = True
        self.on_end(self)

    def _step(self) -> None:
        if self.ended:
            return
        lookup = self.lookup
        now = self.node.ctx.now()
        ask = lookup.step(now)
        if lookup.done and (not self.has_reply or self.is_missing()):
            # They may have timed out because our own connection was down.
            lookup.add(self.node.peers.questionable())
            ask = lookup.step(now)
        for peer in ask:
            self.node.peers.ask(
                peer.contact,
                self.query,
                partial(self._on_reply, peer),
                partial(self._on_failure, peer),
                partial(self._on_slow, peer),
                early_s=self.resend_s,
            )
        if lookup.done and not (self.overdue and self._needs_overdue()):
            self._end()

    def _needs_overdue(self) -> bool:
        """Return whether to wait for the overdue peers among the k closest.

        If they are half or more, congestion is likelier than departure; and any two
        majorities overlap, so a read meets a peer that a write has reached.
        """
        lookup = self.lookup
        near = [*lookup.closest(), *self.overdue]
        near.sort(key=lambda peer: peer.contact.id ^ lookup.target)
        del near[lookup.k :]
        asked_s = [peer.asked_s for peer in near if peer in self.overdue]
        if not asked_s:
            return False
        if 2 * len(asked_s) >= len(near) or self.is_missing():
            return True
        # Slow responses may have lengthened the timeout since they became overdue.
        ctx = self.node.ctx
        left_s = max(asked_s) + self.node.peers.round_trips.timeout_s() - ctx.now()
        if left_s > 1e-3:
            ctx.after(left_s, self._step)
        return left_s > 1e-3

    def _on_reply(self, peer: Candidate, reply: Reply) -> None:
        if self.ended:
            return
        self.overdue.discard(peer)
        try:
            is_done = self.on_reply is not None and self.on_reply(reply)
        except RemoteProtocolError:
            self._rejected += 1
            self._on_failure(peer)
            raise
        if reply.token:
            self.tokens[reply.sender_id] = reply.token
        named = self.node.peers.valid_contacts(reply.contacts)
        self.has_reply = True
        self.lookup.on_reply(peer, named, self.node.ctx.now())
        if is_done:
            self._end()
        else:
            self._step()

    def _on_slow(self, peer: Candidate) -> None:
        if not self.ended:
            self.lookup.on_slow(peer)
            self._step()
            self._watch(peer, self.resend_s)

    def _watch(self, peer: Candidate, waited_s: float) -> None:
        """Wait for a slow peer until the timeout, which may grow meanwhile."""
        if self.ended or peer.state is not SLOW or not self.node.peers.requests:
            return
        timeout_s = self.node.peers.round_trips.timeout_s()
        if waited_s >= timeout_s:
            self.overdue.add(peer)
            self._go_on_without(peer)
        elif timeout_s < self.node.config.timeout_s:
            again = partial(self._watch, peer, timeout_s)
            self.node.ctx.after(timeout_s - waited_s, again)

    def _on_failure(self, peer: Candidate) -> None:
        if not self.ended:
            self.overdue.discard(peer)
            self._go_on_without(peer)

    def _go_on_without(self, peer: Candidate) -> None:
        self.lookup.on_failure(peer, self.node.ctx.now())
        self.lookup.add(self._initial_contacts())  # other contacts replace it
        self._step()

    @property
    def is_cut_off(self) -> bool:
        """Whether no peer responded, although this node has or had peers."""
        return not (self.has_reply or self.node.peers.is_alone)

    def finish(self, operation: Operation[Any], result: Any) -> None:
        """Finish a read with its result, or fail it if this node was cut off."""
        lookup = self.lookup
        peers = self.node.peers
        operation.steps = lookup.steps()
        responders = [peer.contact for peer in lookup.asked if peer.state is ANSWERED]
        del responders[:-MAX_CONFIRMATIONS]

        def failed() -> None:
            del responders[-1:]
            if not responders:
                reason = (
                    f"cannot look up {Id(lookup.target)!r}: no peer answers; check the "
                    "network and that the node has joined, then try again"
                )
                operation.fail(PeerUnreachable(reason))

        # If nothing has arrived since a failed request was sent, our own connection
        # may have gone down meanwhile: a peer that responded must respond again.
        is_silent = lookup.done and any(
            candidate.state is FAILED
            and peers.heard_s <= candidate.asked_s < candidate.ended_s
            for candidate in lookup.asked
        )
        if self.is_cut_off:
            failed()
        elif is_silent and responders:
            for peer in responders:
                peers.ask(peer, peers.ping, lambda _: operation.finish(result), failed)
        else:
            operation.finish(result)

    def holders(self) -> tuple[list[Candidate], bool]:
        """Return the peers that should store the key, and whether we should.

        They are the k closest among ourselves and the peers that gave a write token.
        """
        lookup = self.lookup
        k = self.node.config.k
        near = [c for c in lookup.closest() if c.contact.id in self.tokens]
        own = self.node.ctx.me.id ^ lookup.target
        closer = [c for c in near if c.contact.id ^ lookup.target < own]
        can_hold = not (self.node.config.read_only or self.node.has_left)
        we_hold = can_hold and len(closer) < k
        return near[: k - we_hold], we_hold

    def publish(
        self,
        query: Callable[..., Query],
        is_held: bool,
        operation: Operation[Any],
        result: Callable[[int], Any],
    ) -> None:
        """Store at the `holders`; finish with the `result` for the number of copies.

        Our own copy, `is_held`, is enough only if no peer should have one.
        """
        near = self.holders()[0]
        operation.steps = self.lookup.steps()

        def stored(taken: int) -> None:
            if self._outdated and self._outdated >= taken + is_held:
                race = "a concurrent write took this seq or a higher one; write again"
                operation.fail(NotStored(self.lookup.target, race))
            elif taken or (is_held and not near and not self.is_cut_off):
                operation.finish(result(taken + is_held))
            else:
                operation.fail(NotStored(self.lookup.target))

        self.store(near, query, stored)

    def store(
        self,
        peers: list[Candidate],
        query: Callable[..., Query],
        on_end: Callable[[int], None],
    ) -> None:
        """Send each peer a store query with its token; report how many accepted."""
        left = len(peers)
        taken = 0

        def count(took: bool) -> None:
            nonlocal left, taken
            left = left - 1
            taken = taken + took
            if not left:
                on_end(taken)

        def on_refusal(error: Error) -> None:
            self._outdated += error.code == OLD_SEQ
            count(False)

        for peer in peers:
            ask = partial(query, token=self.tokens[peer.contact.id])
            took, failed = (lambda _: count(True)), (lambda: count(False))
            self.node.peers.ask(peer.contact, ask, took, failed, on_refusal=on_refusal)
        if not peers:
            on_end(0)


def start_walk(
    node: Kademlia,
    target: int,
    query: Callable[[bytes], Query],
    take: Callable[[Reply], bool] | None = None,
    alpha: int | None = None,
) -> Operation[Walk]:
    """Start a `Walk`, for a sequence to await."""
    ended: Operation[Walk] = Operation("walk", target)
    Walk(node, target, query, ended.finish, take, alpha).start()
    return ended


class NotStored(PeerUnreachable):
    """No node accepted a put or an announcement."""

    definite = False

    def __init__(self, target: int, why: str = "") -> None:
        why = why or (
            "no peer answered, or all refused; "
            "check the network and that the node has joined, then try again"
        )
        super().__init__(f"no node near {Id(target)!r} took it: {why}")
