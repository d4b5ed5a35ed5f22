"""Paxos, the ABD register and two-phase commit with ``async`` methods, and their bugs.

Each class names the bugs that it can have in `BUGS`, and has the one in `bug`.
"""

from ast import literal_eval

from p2pkit.core import (
    Event,
    LocalProtocolError,
    MsgpackCodec,
    PeerUnreachable,
    Protocol,
    Reply,
    Request,
    RequestTimeout,
)
from p2pkit.harness import Chaos, Register, Trial, linearizable

Stamp = tuple[int, str]
NEVER = 0, ""


class Prepare(Request, frozen=True):
    ballot: Stamp


class Accept(Request, frozen=True):
    ballot: Stamp
    value: int


class Get(Request, frozen=True):
    pass


class Set(Request, frozen=True):
    stamp: Stamp
    value: int


class Holds(Reply, frozen=True):
    stamp: Stamp
    value: int
    agrees: bool = True


class Paxos(Protocol):
    """Single-decree Paxos: every `propose` that returns, returns the same value."""

    codec = MsgpackCodec(Prepare, Accept, Holds)
    bug = None
    BUGS = (
        "ignores accepted values",
        "adopts the oldest value",
        "accepts any ballot",
        "counts refusals",
        "forgets its promise",
        "forgets its value",
        "accepts without promising",
    )

    def __init__(self, ctx, config):
        super().__init__(ctx, config)
        self.promised = self.accepted = NEVER
        self.value = 0

    async def propose(self, value):
        ballot = self.promised[0] + 1, self.ctx.me.address[0]
        promises = await self._majority(Prepare(ballot))
        seen = sorted((one.stamp, one.value) for one in promises if one.value)
        if seen and self.bug != "ignores accepted values":
            _, value = seen[0 if self.bug == "adopts the oldest value" else -1]
        await self._majority(Accept(ballot, value))
        return value

    async def _majority(self, request):
        nodes = self.ctx.me.address, *self.contacts
        replies = await self.quorum([self.ask(x, request) for x in nodes], 2)
        if not all(x.agrees for x in replies) and self.bug != "counts refusals":
            raise PeerUnreachable("a higher ballot has begun")
        return replies

    def receive(self, sender, request):
        agrees = request.ballot >= self.promised
        if isinstance(request, Accept) and (agrees or self.bug == "accepts any ballot"):
            self.accepted, self.value = request.ballot, request.value
            if self.bug != "accepts without promising":
                self.promised = max(self.promised, request.ballot)
            return Holds(self.accepted, self.value)
        if agrees:
            self.promised = request.ballot
        return Holds(self.accepted, self.value, agrees)

    def save(self):
        promised = self.accepted if self.bug == "forgets its promise" else self.promised
        value = 0 if self.bug == "forgets its value" else self.value
        return repr((promised, self.accepted, value)).encode()

    def restore(self, saved):
        self.promised, self.accepted, self.value = literal_eval(saved.decode())


def one_value_is_chosen(cluster):
    return len({call.result for call in cluster.history if call.outcome == "ok"}) <= 1


class Abd(Protocol):
    """The register of Attiya, Bar-Noy and Dolev, with many writers."""

    codec = MsgpackCodec(Get, Set, Holds)
    bug = None
    BUGS = (
        "does not write back",
        "stamps a write by itself",
        "stores older values",
        "waits for no peer",
        "forgets its stamp",
        "ignores a timeout",
        "reuses a stamp",
    )

    def __init__(self, ctx, config):
        super().__init__(ctx, config)
        self.stamp = NEVER
        self.value = 0

    async def write(self, value):
        stamp = self.stamp
        if self.bug != "stamps a write by itself":
            stamp, _ = await self._majority(Get())
        if self.bug != "reuses a stamp":  # of a concurrent write of this node
            stamp = max(stamp, self.stamp)
        try:
            await self._majority(Set((stamp[0] + 1, self.ctx.me.address[0]), value))
        except RequestTimeout:
            if self.bug != "ignores a timeout":
                raise

    async def read(self):
        stamp, value = await self._majority(Get())
        if self.bug != "does not write back":
            await self._majority(Set(stamp, value))
        return value

    async def _majority(self, request):
        nodes = self.ctx.me.address, *self.contacts
        is_hasty = self.bug == "waits for no peer" and isinstance(request, Set)
        calls = [self.ask(node, request) for node in nodes]
        replies = await self.quorum(calls, 1 if is_hasty else 2)
        latest = max(replies, key=lambda reply: reply.stamp)
        return latest.stamp, latest.value

    def receive(self, sender, request):
        is_careless = self.bug == "stores older values"
        if isinstance(request, Set) and (request.stamp > self.stamp or is_careless):
            self.stamp, self.value = request.stamp, request.value
        return Holds(self.stamp, self.value)

    def save(self):
        stamp = NEVER if self.bug == "forgets its stamp" else self.stamp
        return repr((stamp, self.value)).encode()

    def restore(self, saved):
        self.stamp, self.value = literal_eval(saved.decode())


class CanCommit(Request, frozen=True):
    transaction: Stamp


class Decide(Request, frozen=True):
    transaction: Stamp
    commits: bool


class Vote(Reply, frozen=True):
    agrees: bool


class Decided(Event, frozen=True):
    transaction: Stamp
    commits: bool


class TwoPhaseCommit(Protocol):
    """Each node takes part in one transaction at a time, and refuses any other."""

    codec = MsgpackCodec(CanCommit, Decide, Vote)
    bug = None
    BUGS = (
        "takes silence for consent",
        "needs only a majority",
        "aborts when it is tired of waiting",
        "aborts in a restart",
        "applies a decision to the wrong transaction",
        "reuses a number after a restart",
    )

    def __init__(self, ctx, config):
        super().__init__(ctx, config)
        self.begun = 0
        self.prepared = None
        self.decided = []

    async def transact(self):
        if self.prepared:
            raise LocalProtocolError("another transaction is under way")
        self.begun += 1
        transaction = self.begun, self.ctx.me.address[0]
        votes = await self._ask_all(CanCommit(transaction))
        silence = self.bug == "takes silence for consent"
        agreeing = sum(getattr(vote, "agrees", silence) for vote in votes)
        commits = agreeing >= (2 if self.bug == "needs only a majority" else 3)
        await self._ask_all(Decide(transaction, commits))
        return commits

    async def _ask_all(self, request):
        calls = [self.ask(x, request) for x in (self.ctx.me.address, *self.contacts)]
        return await self.gather(calls, return_exceptions=True)

    def receive(self, sender, request):
        transaction = request.transaction
        if isinstance(request, Decide):
            if self.bug == "applies a decision to the wrong transaction":
                transaction = self.prepared or transaction
            self._decide(transaction, request.commits)
        elif self.prepared is None and transaction not in self.decided:
            self.prepared = transaction
            if self.bug == "aborts when it is tired of waiting":
                self.ctx.after(5, lambda: self._decide(transaction, False))
        elif self.prepared != transaction:
            self._decide(transaction, False)
        return Vote(self.prepared == transaction)

    def _decide(self, transaction, commits):
        if transaction not in self.decided:
            self.decided = sorted([*self.decided, transaction])
            self.ctx.emit(Decided(transaction, commits))
        if self.prepared == transaction:
            self.prepared = None

    def save(self):
        begun = 0 if self.bug == "reuses a number after a restart" else self.begun
        return repr((begun, self.prepared, self.decided)).encode()

    def restore(self, saved):
        self.begun, self.prepared, self.decided = literal_eval(saved.decode())
        if self.prepared and self.bug == "aborts in a restart":
            self._decide(self.prepared, False)


def all_decide_alike(cluster):
    decisions = {record.event for record in cluster.trace.of(Decided)}
    return len(decisions) == len({one.transaction for one in decisions})


def _value(rng):
    return rng.randrange(1, 1000)


WORKLOADS = {
    Paxos: ({"propose": _value}, [one_value_is_chosen]),
    Abd: ({"write": _value, "read": None}, [linearizable(Register(0))]),
    TwoPhaseCommit: ({"transact": None}, [all_decide_alike]),
}

PLANTED = [(protocol, bug) for protocol in WORKLOADS for bug in protocol.BUGS]


def trial(protocol, bug=None):
    variant = type(protocol.__name__, (protocol,), {"bug": bug})
    return Trial(variant, *WORKLOADS[protocol], chaos=Chaos(kill=1, loss=1))
