"""Raft as a user would write it, with five seeded bugs for the bug search to find.

Source: D. Ongaro and J. Ousterhout, "In Search of an Understandable Consensus
Algorithm", USENIX ATC 2014. The state machine is one register, and reads go through
the log. To see a report: ``p2pkit test tests/harness/raft.py --only figure_8``.
"""

from ast import literal_eval

from p2pkit.core import (
    Event,
    LocalProtocolError,
    Message,
    MsgpackCodec,
    Operation,
    Protocol,
    Settings,
)
from p2pkit.harness import Nemesis, Register, Trial, linearizable

Entry = tuple[int, int | None]
"""A term, and the value to write; None for a read."""


class RequestVote(Message, frozen=True):
    term: int
    last_term: int
    last_index: int


class Vote(Message, frozen=True):
    term: int
    granted: bool


class Append(Message, frozen=True):
    term: int
    prev_index: int
    prev_term: int
    entries: list[Entry]
    commit: int


class Appended(Message, frozen=True):
    term: int
    ok: bool
    index: int  # last index that matches, or may match


class Elected(Event, frozen=True):
    term: int


class Applied(Event, frozen=True):
    index: int
    entry: Entry


class RaftConfig(Settings, frozen=True):
    election_s: float = 0.15  # randomized up to twice this
    heartbeat_s: float = 0.05
    batch: int = 16


class Raft(Protocol):
    codec = MsgpackCodec(RequestVote, Vote, Append, Appended)
    Config = RaftConfig

    def __init__(self, ctx, config):
        super().__init__(ctx, config)
        self.term, self.voted_for, self.log = 0, None, [(0, None)]
        self.role, self.commit, self.value = "follower", 0, 0
        self.votes, self.next, self.match, self.waiting = set(), {}, {}, {}
        self.timer = None
        self.reset_timer()

    def read(self):
        return self.propose("read", None)

    def write(self, value):
        return self.propose("write", value)

    def propose(self, verb, value):
        if self.role != "leader":
            reason = "not the leader"
            raise LocalProtocolError(reason)
        self.log.append((self.term, value))
        operation = self.waiting[len(self.log) - 1, self.term] = Operation(verb)
        for peer in self.contacts:
            self.replicate(peer)
        return operation

    def reset_timer(self):
        if self.timer:
            self.timer.cancel()
        wait_s = self.config.election_s * self.ctx.rng.uniform(1, 2)
        self.timer = self.ctx.after(wait_s, self.campaign)

    def campaign(self):
        self.term, self.role = self.term + 1, "candidate"
        self.voted_for, self.votes = self.ctx.me.address, {self.ctx.me.address}
        self.reset_timer()
        for peer in self.contacts:
            self.ctx.send(peer, RequestVote(self.term, *self.last()))

    def last(self):
        return self.log[-1][0], len(self.log) - 1

    def is_majority(self, count):
        return 2 * count > len(self.contacts) + 1

    def heartbeat(self):
        self.timer.cancel()
        self.timer = self.ctx.after(self.config.heartbeat_s, self.heartbeat)
        for peer in self.contacts:
            self.replicate(peer)

    def replicate(self, peer):
        first = self.next[peer]
        entries = self.log[first : first + self.config.batch]
        before = first - 1, self.log[first - 1][0]
        self.ctx.send(peer, Append(self.term, *before, entries, self.commit))

    def receive(self, sender, message):
        if message.term > self.term:
            if self.role == "leader":
                self.reset_timer()
            self.term, self.role, self.voted_for = message.term, "follower", None
        match message:
            case RequestVote():
                self.on_request_vote(sender, message)
            case Vote(granted=True) if self.role == "candidate":
                self.on_vote(sender, message)
            case Append():
                self.on_append(sender, message)
            case Appended() if self.role == "leader" and message.term == self.term:
                self.on_appended(sender, message)

    def on_request_vote(self, sender, request):
        granted = (
            request.term == self.term
            and self.voted_for in (None, sender)
            and (request.last_term, request.last_index) >= self.last()
        )
        if granted:
            self.voted_for = sender
            self.reset_timer()
        self.ctx.send(sender, Vote(self.term, granted))

    def on_vote(self, sender, vote):
        if vote.term == self.term:
            self.count_vote(sender)

    def count_vote(self, sender):
        self.votes.add(sender)
        if self.is_majority(len(self.votes)):
            self.role = "leader"
            self.next = dict.fromkeys(self.contacts, len(self.log))
            self.match = dict.fromkeys(self.contacts, 0)
            self.ctx.emit(Elected(self.term))
            self.heartbeat()

    def on_append(self, sender, append):
        index = append.prev_index
        if append.term < self.term:
            self.ctx.send(sender, Appended(self.term, False, 0))
            return
        self.role = "follower"
        self.reset_timer()
        if index >= len(self.log) or self.log[index][0] != append.prev_term:
            hint = min(index, len(self.log)) - 1
            self.ctx.send(sender, Appended(self.term, False, hint))
            return
        self.store(index + 1, append.entries)
        index += len(append.entries)
        self.apply_until(min(append.commit, index))
        self.ctx.send(sender, Appended(self.term, True, index))

    def store(self, first, entries):
        for index, entry in enumerate(entries, first):
            if self.log[index : index + 1] != [entry]:
                self.log[index:] = [entry]

    def on_appended(self, sender, answer):
        before = self.next[sender]
        if answer.ok:
            self.match[sender] = max(self.match[sender], answer.index)
        self.next[sender] = max(self.match[sender], answer.index) + 1
        for index in range(len(self.log) - 1, self.commit, -1):
            if self.can_commit(index):
                self.apply_until(index)
                break
        if before != self.next[sender] < len(self.log):
            self.replicate(sender)

    def is_replicated(self, index):
        return self.is_majority(1 + sum(one >= index for one in self.match.values()))

    def can_commit(self, index):
        return self.is_replicated(index) and self.log[index][0] == self.term

    def apply_until(self, index):
        while self.commit < index:
            self.commit += 1
            term, value = entry = self.log[self.commit]
            self.value = self.value if value is None else value
            self.ctx.emit(Applied(self.commit, entry))
            if operation := self.waiting.pop((self.commit, term), None):
                operation.finish(self.value if value is None else None)

    def save(self):
        return repr((self.term, self.voted_for, self.log)).encode()

    def restore(self, saved):
        self.term, self.voted_for, self.log = literal_eval(saved.decode())


class Figure8(Raft):
    """Commits an entry of an earlier term by counting its replicas (section 5.4.2)."""

    def can_commit(self, index):
        return self.is_replicated(index)


class ForgetsVote(Raft):
    """Does not keep its vote across a restart."""

    def save(self):
        return repr((self.term, None, self.log)).encode()


class CountsOldVotes(Raft):
    """Counts a vote that was granted in an earlier term."""

    def on_vote(self, sender, vote):
        self.count_vote(sender)


class Truncates(Raft):
    """Drops the entries after those of a message, even if that message is old."""

    def store(self, first, entries):
        self.log[first:] = entries


class ReadsLocally(Raft):
    """Serves reads without checking that it is still the leader."""

    def read(self):
        if self.role == "leader" and self.log[self.commit][0] == self.term:
            return self.value
        return super().read()


def one_leader_per_term(cluster):
    leaders = {}
    for record in cluster.trace.of(Elected):
        first = leaders.setdefault(record.event.term, record.node)
        assert first == record.node


def nodes_apply_the_same_entries(cluster):
    applied = {}
    for record in cluster.trace.of(Applied):
        first = applied.setdefault(record.event.index, record)
        assert first.event.entry == record.event.entry


right = Trial(
    Raft,
    {"write": lambda rng: rng.randrange(1, 1000), "read": None},
    [linearizable(Register(0)), one_leader_per_term, nodes_apply_the_same_entries],
    chaos=Nemesis(),
)
figure_8 = right.of(Figure8)
forgets_vote = right.of(ForgetsVote)
counts_old_votes = right.of(CountsOldVotes)
truncates = right.of(Truncates)
reads_locally = right.of(ReadsLocally)
