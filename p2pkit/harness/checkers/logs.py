"""The checker of Kafka-style logs: append-only, with offsets that may have gaps.

The calls are ``send(key, msg) -> offset``, with messages that are unique per key;
``poll({key: offset}) -> {key: [[offset, msg], ...]}``; ``commit_offsets({key:
offset})``; and ``list_committed_offsets(keys) -> {key: offset}``.

A listed offset must not lie past a message that no client has committed. If no node
ever lists a commit, the verdict is inconclusive.
"""

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Hashable, Iterator, Sequence
from itertools import chain, pairwise
from typing import Any, NamedTuple

from p2pkit.core import brief
from p2pkit.harness.checkers.eventual import successful_calls, violation
from p2pkit.harness.checkers.models import Key
from p2pkit.observe.calls import Call
from p2pkit.observe.values import frozen
from p2pkit.observe.verdict import Verdict

PROPERTY = "no message is lost, duplicated, skipped or reordered"

Anomalies = Iterator[tuple[str, *tuple[Call, ...]]]
"""An iterator of anomalies: each a description, and the calls that show it."""


def logs_are_consistent(
    calls: Sequence[Call], client: Key, settled_s: float
) -> Verdict:
    """Check the logs; `client` maps a call to the client that made it.

    The *final* calls begin at `settled_s` or later. Those of each node are expected to
    poll every log from its beginning to its end, and to list committed offsets.
    """
    logs = _Logs(calls)
    searches = logs.unsent(), logs.find_reordered(client), logs.find_overcommits()
    if anomaly := next(chain(logs.conflicts, *searches), None):
        return violation(PROPERTY, 0, 1, *anomaly)
    final = [call for call in calls if call.began_s >= settled_s]
    verdict = _check_delivery(
        logs.sends, [call for call in final if call.verb == "poll"]
    )
    return _with_commits(verdict, calls, settled_s) if verdict else verdict


def _check_delivery(sends: Sequence[Call], polls: Sequence[Call]) -> Verdict:
    """Check that the final polls of every node return each acknowledged message.

    Polls need not be recent, so a message is lost only if all nodes lack it. If only
    some do, they may be late, and the verdict is inconclusive.
    """
    if not sends or not polls:
        reason = "There was no final poll." if sends else "No send succeeded."
        return Verdict(PROPERTY, 0, 0, reason)
    missing = list(_missing_messages(sends, polls))
    if not missing:
        return Verdict(PROPERTY, len(sends), len(sends))
    if lost := [message for message in missing if message.is_lost]:
        send = lost[0].send
        poll = lost[0].poll
        what = f"Lost write: in the end no node returns {_describe_offset(send)}:"
        return violation(PROPERTY, len(sends) - len(lost), len(sends), what, send, poll)
    first = missing[0]
    if first.is_poll_empty:
        what = (
            f"{len(missing):,} of {len(sends):,} messages are missing on some nodes, "
            "which have lost them, never get them, or need a longer recovery time. "
            f"The first is {_describe_offset(first.send)}:"
        )
    else:
        what = (
            f"The final polls of a node did not get to {_describe_offset(first.send)}:"
        )
    return Verdict(PROPERTY, 0, 0, f"{what}\n  {first.send}\n  {first.poll}")


class _MissingMessage(NamedTuple):
    """An acknowledged message that the final polls of some node did not return."""

    send: Call
    poll: Call  # the last poll of such a node
    is_poll_empty: bool  # whether that node had no more messages for the key
    is_lost: bool  # whether that holds for every node


def _missing_messages(
    sends: Sequence[Call], polls: Sequence[Call]
) -> Iterator[_MissingMessage]:
    last_poll = {poll.node: poll for poll in polls}
    answered = successful_calls(polls, "poll")
    last_answer = {(poll.node, key): poll for poll in answered for key in poll.args[0]}
    holders = _nodes_by_message(answered)
    for send in sends:
        key = send.args[0]
        offset = send.result
        lacking = [node for node in last_poll if node not in holders[key, offset]]
        answers = (last_answer.get((node, key)) for node in lacking)
        empty = [poll for poll in answers if poll and not poll.result.get(key)]
        if empty:
            is_lost = len(empty) == len(last_poll)
            yield _MissingMessage(send, empty[0], is_poll_empty=True, is_lost=is_lost)
        elif lacking:
            poll = last_poll[lacking[0]]
            yield _MissingMessage(send, poll, is_poll_empty=False, is_lost=False)


def _nodes_by_message(polls: Sequence[Call]) -> defaultdict[tuple[str, int], set[int]]:
    """Return the nodes whose polls returned each (key, offset)."""
    nodes = defaultdict(set)
    for poll in polls:
        for key, pairs in poll.result.items():
            for offset, _ in pairs or ():
                nodes[key, offset].add(poll.node)
    return nodes


def _describe_offset(send: Call) -> str:
    return f"offset {send.result} of {send.args[0]!r}"


def _with_commits(verdict: Verdict, calls: Sequence[Call], settled_s: float) -> Verdict:
    """Extend a verdict by comparing final committed offsets with acknowledged ones.

    A lower offset only makes a consumer read messages again, so it is no violation.
    """
    commits: dict[str, dict[int, Call]] = defaultdict(dict)  # by key and offset
    for call in successful_calls(calls, "commit_offsets"):
        for key, offset in call.args[0].items():
            if offset > 0:  # many nodes list 0 for a key without a commit
                commits[key][offset] = call
    listed = [
        (key, call.result.get(key, 0), call)
        for call in successful_calls(calls, "list_committed_offsets")
        for key in call.args[0]
        if key in commits
    ]
    final = [listing for listing in listed if listing[2].began_s >= settled_s]
    behind = [listing for listing in final if listing[1] < max(commits[listing[0]])]
    if not behind:
        return verdict
    key, _, call = behind[0]
    proof = f"The first is of {key!r}:\n  {commits[key][max(commits[key])]}\n  {call}"
    if all(offset < min(commits[key]) for key, offset, _ in listed):
        what = "No node ever listed an offset that a client had committed."
        return Verdict(PROPERTY, 0, 0, f"{what} {proof}")
    what = (
        f"In the end {len(behind):,} of {len(final):,} listed offsets are missing or "
        "below the highest commit. That is allowed, but consumers read messages again."
    )
    return Verdict(PROPERTY, verdict.exact, verdict.total, f"{what} {proof}")


class _Logs:
    """What the sends and polls of a history reveal about each log."""

    def __init__(self, calls: Sequence[Call]) -> None:
        self.calls = calls
        self.sends = successful_calls(calls, "send")
        self.polls = successful_calls(calls, "poll")
        # By key and message: its send, whatever the outcome
        self.attempts = {frozen(x.args): x for x in calls if x.verb == "send"}
        # By key and offset: the message, and the first call that showed it
        self.entries: dict[tuple[str, int], tuple[Hashable, Call]] = {}
        self.offset_of: dict[tuple[str, Hashable], int] = {}  # by key and message
        self.conflicts: list[tuple[str, *tuple[Call, ...]]] = []
        for send in self.sends:
            self._add_entry(send.args[0], send.result, send.args[1], send)
        for poll in self.polls:
            for key, pairs in poll.result.items():
                for offset, message in pairs or ():  # Go's empty slice is null
                    self._add_entry(key, offset, message, poll)
        self.offsets: dict[str, list[int]] = defaultdict(list)
        for key, offset in sorted(self.entries):
            self.offsets[key].append(offset)

    def _add_entry(self, key: str, offset: int, value: Any, call: Call) -> None:
        message = frozen(value)
        other, shown_by = self.entries.setdefault((key, offset), (message, call))
        place = self.offset_of.setdefault((key, message), offset)
        if other != message:
            what = (
                f"Inconsistent offsets: offset {offset} of {key!r} holds both "
                f"{brief(other)} and {brief(value)}:"
            )
            calls = shown_by, call, *self._sends_of(key, other, message)
            self.conflicts.append((what, *calls))
        elif place != offset:
            what = (
                f"Duplicate: message {brief(value)} of {key!r} is at the offsets "
                f"{place} and {offset}:"
            )
            calls = self.entries[key, place][1], call, *self._sends_of(key, message)
            self.conflicts.append((what, *calls))

    def _sends_of(self, key: str, *messages: Hashable) -> tuple[Call, ...]:
        sends = (self.attempts.get((key, message)) for message in messages)
        return tuple(send for send in sends if send)

    def _offset_between(self, key: str, after: float, before: int) -> int | None:
        """Return the first known offset strictly between two others."""
        offsets = self.offsets[key]
        index = bisect_right(offsets, after)
        return (
            offsets[index] if index < len(offsets) and offsets[index] < before else None
        )

    def unsent(self) -> Anomalies:
        """Find polled messages that were never sent, or whose send was refused."""
        for (key, _), (message, call) in self.entries.items():
            send = self.attempts.get((key, message))
            if send is None:
                yield f"No client sent the message {brief(message)} to {key!r}:", call
            elif send.outcome == "failed":
                yield "Aborted read: a poll returned a refused message:", send, call

    def find_reordered(self, client: Key) -> Anomalies:
        """Find a client's sends or polls that go backward, and polls that skip."""
        sent: dict[Hashable, Call] = {}
        for send in self.sends:
            before = sent.get((client(send), send.args[0]))
            if before is not None and before.result >= send.result:
                yield "Nonmonotonic send: one client's offsets fell:", before, send
            sent[client(send), send.args[0]] = send
        latest: dict[Hashable, tuple[int, Call]] = {}
        for poll in self.polls:
            for key, pairs in poll.result.items():
                polled = [(offset, poll) for offset, _ in pairs or ()]
                last = latest.get((client(poll), key))
                start = poll.args[0].get(key)
                if last and start == last[0] + 1:  # it continues
                    polled.insert(0, last)
                yield from self._check_offsets(key, polled)
                if not polled:
                    continue
                latest[client(poll), key] = polled[-1]
                first = polled[0][0]
                if start is not None and (
                    (skipped := self._offset_between(key, start - 1, first)) is not None
                ):
                    what = (
                        f"Poll skip: a poll of {key!r} from offset {start} begins at "
                        f"{first}, but {skipped} holds a message:"
                    )
                    yield what, self.entries[key, skipped][1], poll

    def _check_offsets(self, key: str, polled: list[tuple[int, Call]]) -> Anomalies:
        for (old, earlier), (new, later) in pairwise(polled):
            polls: tuple[Call, ...] = (later,) if earlier is later else (earlier, later)
            step = f"in {key!r}, offset {new} follows {old}"
            if new <= old:
                yield f"Nonmonotonic poll: {step}:", *polls
            elif (skipped := self._offset_between(key, old, new)) is not None:
                what = f"Poll skip: {step}, but {skipped} holds a message:"
                calls = self.entries[key, skipped][1], *polls
                yield what, *calls

    def find_overcommits(self) -> Anomalies:
        """Find committed offsets from which a new consumer would miss a message."""
        commits: dict[str, list[tuple[float, int]]] = defaultdict(list)
        for call in self.calls:
            if call.verb == "commit_offsets":
                for key, offset in call.args[0].items():
                    commits[key].append((call.began_s, offset))
        for call in successful_calls(self.calls, "list_committed_offsets"):
            for key, listed in call.result.items():
                begun = (x for at_s, x in commits[key] if at_s <= call.ended_s)
                missed = self._offset_between(key, max(begun, default=-1), listed)
                if missed is not None:
                    what = (
                        f"Offset {listed} of {key!r} is listed as committed, but no "
                        f"client had committed {missed}, which holds a message:"
                    )
                    yield what, self.entries[key, missed][1], call
