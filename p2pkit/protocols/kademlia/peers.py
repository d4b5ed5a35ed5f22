"""Peers: sending requests, and updating the routing table from the responses.

What it shows: a peer enters the routing table only after it has answered *our* request,
from the address we used, with the secret transaction id. A peer that queries us or is
named by others is at most pinged, because its address may be spoofed. Questionable or
long-silent contacts are pinged until they respond or time out, as is the oldest contact
of a full bucket before it is replaced.
Source: "Kademlia", IPTPS 2002, section 2.2; BEP 5 "Routing Table".
Read next: ``walk.py``.
"""

from collections.abc import Callable, Sequence

from p2pkit.core import (
    Address,
    Contact,
    Context,
    Dropped,
    RemoteProtocolError,
    Requests,
)
from p2pkit.protocols.kademlia import hardened
from p2pkit.protocols.kademlia.amplification import ResponseLimiter
from p2pkit.protocols.kademlia.bucket import NEW, WAITING
from p2pkit.protocols.kademlia.messages import (
    Error,
    KademliaConfig,
    Ping,
    Put,
    Query,
    Reply,
)
from p2pkit.protocols.kademlia.timeouts import RoundTrips

OVERLOAD = Dropped("a request: too many are pending", "make fewer calls at once")

_QUERY_BYTES = 150  # about the longest without a value, with IP and UDP headers

# libtorrent bans an IP address for five minutes after 50 datagrams in 10 s.
_CLIENT_PERIOD_S = 10.0
_CLIENT_QUERIES_PER_S = 2.0
_CLIENT_BURST_S = 4.0  # so many seconds' worth of queries may be sent at once


def _size_of(query: Query) -> int:
    return _QUERY_BYTES + (len(query.item.encoded) if type(query) is Put else 0)


class Peers:
    """A node's outgoing requests, and the routing table that their results update.

    `on_new` is called with each contact that is added to the table, responds again
    after a timeout, or joins again; `on_lost` with the address of each that times out.
    """

    def __init__(
        self,
        ctx: Context,
        config: KademliaConfig,
        on_new: Callable[[Contact], None],
        on_lost: Callable[[Address], None] = lambda _: None,
    ) -> None:
        self.ctx = ctx
        self.config = config
        self.on_new = on_new
        self.table = hardened.make_table(ctx.me.id, config)
        self.requests = Requests(
            ctx, resend_s=config.resend_s, timeout_s=config.timeout_s, size_of=_size_of
        )
        self.checks = LivenessChecks(self)
        self.limiter = ResponseLimiter(self)
        self.pacer = _ClientPacer(self)
        self.round_trips = RoundTrips(config)
        self.on_lost = on_lost
        self.heard_s = 0.0  # when the last response arrived
        self.is_alone = True  # until it is given an address to join, or gets a response

    def ask(
        self,
        contact: Contact,
        query: Callable[[bytes], Query],
        on_reply: Callable[[Reply], None],
        on_failure: Callable[[], None],
        on_slow: Callable[[], None] | None = None,
        sends: int | None = None,
        on_refusal: Callable[[Error], None] | None = None,
        early_s: float | None = None,
    ) -> None:
        """Send a query; exactly one of `on_reply` and `on_failure` will be called.

        `sends` limits retransmissions but not the timeout. If `on_refusal` is given, it
        receives error responses instead of `on_failure`. For `early_s` see `Requests`.
        """
        if self.requests.full:  # a local limit, so do not blame the contact
            self.ctx.emit(OVERLOAD)
            self.ctx.after(0.0, on_failure)
            return

        def answered(answer: Reply | Error) -> None:
            if isinstance(answer, Error):  # it is alive but refused
                on_refusal(answer) if on_refusal else on_failure()
            elif answer.sender_id != contact.id:
                failed()  # another node has this address now
            else:
                self.on_response(contact)
                on_reply(answer)

        def failed() -> None:
            # Otherwise naming a contact's id with a false address would evict it.
            known = self.table.bucket(contact.id).entries.get(contact.id)
            if known is None or known.contact.address == contact.address:
                self.table.on_timeout(contact.id)
                if known is not None:
                    self.on_lost(contact.address)
            on_failure()

        to = contact.address
        self.requests.ask(to, query, answered, failed, on_slow, sends, early_s)

    def ask_address(
        self,
        address: Address,
        query: Callable[[bytes], Query],
        on_reply: Callable[[Reply], None],
        on_failure: Callable[[], None],
        sends: int | None = None,
    ) -> None:
        """Send a query to an address whose node id we do not know yet."""

        def answered(answer: Reply | Error) -> None:
            if isinstance(answer, Error) or answer.sender_id == self.ctx.me.id:
                on_failure()
                return
            self.on_response(Contact(answer.sender_id, address))
            on_reply(answer)

        self.requests.ask(address, query, answered, on_failure, sends=sends)

    def on_answer(self, sender: Address, answer: Reply | Error) -> None:
        """Dispatch a response or error to its pending request."""
        pending = self.requests.settle(sender, answer.tid)
        if pending is None:
            raise RemoteProtocolError("response to no pending request")
        self.heard_s = self.ctx.now()
        self.round_trips.samples.append(self.requests._monotonic() - pending.sent_s)
        if type(answer) is Reply and answer.client:
            self.pacer.count(sender[0], 1 + pending.resends)
        pending.on_reply(answer)

    def valid_contacts(self, contacts: Sequence[Contact]) -> Sequence[Contact]:
        """Return the contacts whose ids pass the BEP 42 check, if it is enabled."""
        if not self.config.bep42:
            return contacts
        exempt = self.config.bep42 != "enforce"
        fits = hardened.is_valid_id
        return [
            contact
            for contact in contacts
            if fits(contact.id, contact.address[0], exempt=exempt)
        ]

    def would_accept(self, contact: Contact) -> bool:
        """Return whether a peer would be added to the table if it responded."""
        return self.table.would_accept(contact) and bool(self.valid_contacts([contact]))

    def on_response(self, contact: Contact) -> None:
        """Update the routing table after a response from a peer."""
        table = self.table
        now = self.ctx.now()
        self.limiter.mark_verified(contact.address)
        has_bad_id = self.config.bep42 and not self.valid_contacts([contact])
        if has_bad_id or contact.id == table.own:
            return
        self.is_alone = False
        known = table.bucket(contact.id).entries.get(contact.id)
        is_back = known is not None and known.misses and known.contact == contact
        place = table.on_response(contact, now)
        if place is NEW or is_back:
            self.on_new(contact)
        elif place is WAITING:
            oldest = table.bucket(contact.id).oldest()
            if oldest and now - oldest.heard_s >= self.config.questionable_s:
                self.checks.check(oldest.contact)

    def on_join(self, contact: Contact) -> None:
        """Handle a lookup of the sender's own id, with which a node joins.

        If we know the sender, it has restarted, perhaps without its disk. Repeats are
        ignored for `timeout_s`: they are retransmitted, or forged to cause traffic.
        """
        known = self.table.bucket(contact.id).entries.get(contact.id)
        now = self.ctx.now()
        if known is None or known.contact != contact:
            return
        if now - known.joined_s >= self.config.timeout_s:
            known.joined_s = now
            self.on_new(contact)

    def questionable(self) -> list[Contact]:
        """Return the contacts whose last request timed out."""
        return [entry.contact for entry in self.table if entry.misses]

    def ping(self, tid: bytes) -> Query:
        """Build a ping query."""
        return Ping(tid, self.ctx.me.id, self.config.read_only)


class _ClientPacer:
    """Counts our queries to other programs, which ban a host that sends them too many.

    Only replication waits for it. A user's own calls are counted, but not delayed.
    """

    def __init__(self, peers: Peers) -> None:
        self._peers = peers
        self._paid_s: dict[str, float] = {}  # when the rate covers all sent to a host

    def count(self, host: str, queries: int) -> None:
        """Record queries to a client; the nodes at our IP address share its limit."""
        ctx = self._peers.ctx
        now = ctx.now()
        hosts = [entry.contact.address[0] for entry in self._peers.table]
        cost_s = queries * (1 + hosts.count(ctx.me.address[0])) / _CLIENT_QUERIES_PER_S
        self._paid_s = {
            client: at_s for client, at_s in self._paid_s.items() if at_s > now
        }
        paid_s = self._paid_s.get(host, now) + cost_s
        self._paid_s[host] = min(paid_s, now + _CLIENT_BURST_S + _CLIENT_PERIOD_S)

    def wait_s(self) -> float:
        """Return the time until every client accepts further queries."""
        if not self._paid_s:
            return 0.0
        ready_s = max(self._paid_s.values()) - _CLIENT_BURST_S
        return max(0.0, ready_s - self._peers.ctx.now())


class LivenessChecks:
    """A node's pending liveness checks, at most one per peer."""

    def __init__(self, peers: Peers) -> None:
        self.peers = peers
        self.running: dict[int, Contact] = {}

    def on_query(self, contact: Contact) -> None:
        """Handle an incoming query: ping the sender if the table would accept it.

        A questionable contact is pinged too, since it seems to be back.
        """
        node_id = contact.id
        table = self.peers.table
        bucket = table.bucket(node_id)
        known = bucket.entries.get(node_id)
        if known is not None:
            if known.contact.address == contact.address:
                bucket.touch(node_id, self.peers.ctx.now())
                if known.misses:
                    self.check(contact)
        elif (
            table.has_capacity(bucket)  # rarely true, and cheap to test
            and self.peers.would_accept(contact)
            and node_id != table.own
        ):
            self.check(contact)

    def on_named(self, contact: Contact) -> None:
        """Ping a peer that another has named, if it is unknown and would be added."""
        table = self.peers.table
        is_known = contact.id in (table.own, *table.bucket(contact.id).entries)
        if contact.address[1] and not is_known and self.peers.would_accept(contact):
            self.check(contact)

    def check(self, contact: Contact, on_end: Callable[[], None] | None = None) -> bool:
        """Ping a peer and then call `on_end`; return False if the ping is skipped."""
        node_id = contact.id
        config = self.peers.config
        known = self.peers.table.bucket(node_id).entries.get(node_id)
        is_unknown = known is None or known.contact.address != contact.address
        busy = is_unknown and len(self.running) >= config.max_checks
        if busy or node_id in self.running:
            return False

        def end(_: Reply | None = None) -> None:
            del self.running[node_id]
            if on_end is not None:
                on_end()

        self.running[node_id] = contact
        sends = config.check_sends if is_unknown else None
        self.peers.ask(contact, self.peers.ping, end, end, sends=sends)
        return True

    def check_idle(self, silent_s: float, on_end: Callable[[], None]) -> None:
        """Ping contacts that timed out or were idle `silent_s`; then call `on_end`."""
        oldest_s = self.peers.ctx.now() - silent_s
        silent = [x for x in self.peers.table if x.misses or x.heard_s <= oldest_s]
        left = 1

        def end() -> None:
            nonlocal left
            left -= 1
            if not left:
                on_end()

        for entry in silent:
            left += self.check(entry.contact, end)
        end()
