"""The cause log: what one host's nodes send and receive, and what made them send it.

Each node has a `cause`: the number of the call or the receipt that it is handling.
Timers, tasks, requests and connection attempts keep the cause with which they began.
Nothing is added to a message, so a host cannot know which receipts belong to an
operation; `joined_log` joins them.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from copy import copy
from functools import cache
from math import inf
from typing import TYPE_CHECKING, Any, Literal, NamedTuple

from msgspec import Struct

from p2pkit.cluster.telemetry.default_drawing import look_function
from p2pkit.cluster.telemetry.reporter import read_look
from p2pkit.cluster.telemetry.standing import Standing, StandingWork
from p2pkit.core import Address, Crashed, Node, NodeState, Record, Reply, Tap
from p2pkit.core.driver import VIA_TIMER, NodeTimer
from p2pkit.faults import Isolate, OneWayCut, Partition, Rule
from p2pkit.protocols.registry import find_description

if TYPE_CHECKING:
    from p2pkit.net import Network
    from p2pkit.sim import Simulation

SKIPPED = -2
"""The cause of a loop's later calls. Operations have the even numbers below it."""

MAX_ENTRIES = 100_000
"""Maximum entries that a host logs for one operation; about 30 MB."""

MAX_LOOK_BYTES = 20_000_000
"""Maximum size of the looks that a host reads for one operation, changed or not."""

MAX_LOOKS_S = 15.0
"""Seconds after an operation's result for which a host goes on reading looks."""

ENTRY_BYTES = 512
"""A payload counts as one more entry for each multiple of this size."""

MAX_PAYLOAD_BYTES = 1500
"""The prefix of a payload that is kept; with its size, it identifies a message."""


LOSSES_IN_FLIGHT = ("dropped by hand", "no listener")
"""Reasons for a loss that need not concern the message that was just sent."""

CUTS = Partition, OneWayCut, Isolate
"""The fault rules that stall a stream, for which no driver reports a loss."""

Way = Literal[
    "sent",
    "heard",
    "unsent",  # the message that the node has just sent is lost
    "lost",  # an earlier one is
    "refused",  # the node rejects the message that it has just heard
    "unfollowed",  # a crafted packet that is no message, such as a TCP segment
    "dial",  # a stream that the node has asked for is open; without a client, refused
    "accepted",  # a peer's stream is open
    "close",  # the node closes a stream
    "closed",  # it is told that a stream has ended
    "woken",  # a task goes on
    "no result",  # a call has returned None without waiting
    "standing",  # a timer or a task that may send for any call; see ``standing.py``
    "event",
    "look",
    "no more looks",
    "class error",  # a function that the class has given for the log has raised
    "ended",  # the log is ``full``, or its time is up
]


def classify(useful: Callable[[Any], object], message: Any) -> bool | None:
    """Return whether a message is useful; None if a wrapper cannot see into it."""
    verdict = useful(message)
    return None if verdict is NotImplemented else bool(verdict)


class LogEntry(Struct, gc=False):
    """One message or event at one node."""

    at_s: float
    node: str
    way: Way
    cause: int  # for ``heard``, ``woken``, ``accepted`` and ``closed``, a new number
    kind: str  # the class of the message or event, or else a reason
    # A payload's prefix and size, an event, or a look from `read_look`. For ``woken``,
    # the task's earlier cause and that of the handler that woke it.
    what: Any
    peer: Address = ("", 0)
    # The injected delay of each copy that is sent; for a loss, what was left of it.
    delays_s: tuple[float, ...] = ()
    client: Address | None = None  # identifies its stream, if that is open
    # Only for ``sent``
    is_stream: bool = False
    is_reply: bool = False
    is_useful: bool | None = None  # None if its class does not say
    # Only if its sender is not a node: its source address, and its whole payload
    claimed: Address | None = None
    payload: bytes = b""
    # Only on a stream: the `CUTS` in force. Its host may not know the peer's node.
    cuts: tuple[Rule, ...] = ()


Work = Literal["a timer", "a running method", "a connection attempt"]


class Due(NamedTuple):
    """The earliest time at which a node may do more for a cause, without a message."""

    node: str
    cause: int
    at_s: float
    work: Work


OpenStreams = dict[str, dict[Address, Address]]
"""The open streams by node, then by peer: the address from which each was opened."""


class LogPart(NamedTuple):
    """What a log has gained, and all that is due or open after its last entry."""

    cause: int  # for which the log began
    host: str  # the name of its first node
    entries: list[LogEntry]
    due: list[Due]
    streams: OpenStreams


class CauseLog:
    """A tap that logs every message with its cause, in front of the `driver`'s tap.

    It also logs events, and the look of a node after each of its reactions.
    `numbers` yields the numbers of receipts, which must be even and never repeat.
    `cause` is that of the operation for which the log began; it has room for the
    entries of a number of `calls`.
    """

    sends = hears = True
    dropped_due_s = -inf  # set before a message is dropped by hand

    def __init__(
        self,
        nodes: Mapping[str, Node],
        driver: Network | Simulation,
        numbers: Iterator[int],
        cause: int,
        has_looks: bool,
        calls: int = 1,
    ) -> None:
        self.cause = cause
        self._nodes = nodes
        self._driver = driver
        self._now = driver.now
        self._numbers = numbers
        self._behind: Tap | None = None
        self._until_s = self._looks_until_s = inf
        self._entries: list[LogEntry] = []
        self._count = 0
        self._max_count = self._room = calls * MAX_ENTRIES
        self._quota: int | None = None
        self._is_stopped = False
        self._due_at_end: list[Due] = []
        self._streams_at_end: OpenStreams = {}
        self._sending: tuple[LogEntry, bytes] | None = None  # until any other entry
        self._hearing = b""
        self._useful_of: Callable[[Any], Any] = cache(
            lambda kind: find_description(kind)[1].useful
        )
        for node in nodes.values():
            self._useful_of(node.protocol.__class__)  # no import may delay the call
        self._look_bytes_left = MAX_LOOK_BYTES
        self._look_of: Callable[[Any], Any] = cache(
            lambda kind: look_function(kind, len(nodes))
        )
        self._looks: dict[str, bytes] = {}
        # When and why each node has begun to react since its look was read
        self._reacting = dict.fromkeys(nodes, (self._now(), 0))
        if not has_looks:
            self._end_looks()
        self._log_looks()
        self._standing = StandingWork()
        self._standing_s = -inf  # when it was last listed
        self._fired: NodeTimer | None = None  # the latest timer, as it was before
        self._log_standing()
        self.install()

    def install(self) -> None:
        """Go in front of the driver's present tap, unless the log has stopped."""
        if not self._is_stopped and self._driver.tap is not self:
            self._behind = self._driver.tap
            self._driver.tap = self

    def limit(self, until_s: float, entries: int | None) -> None:
        """Stop at a time; with `entries`, after that many more, and without looks."""
        self._until_s = until_s
        self._looks_until_s = inf if until_s == inf else self._now() + MAX_LOOKS_S
        if entries != self._quota:  # the same limit again does not renew it
            self._quota = entries
            self._max_count = min(self._count + (entries or self._room), self._room)
        if entries is not None:
            self._end_looks()
        if self._now() > until_s and not self._is_stopped:
            self._end("late")

    def stop(self) -> None:
        """Log nothing more, and give the driver its own tap back."""
        self._is_stopped = True
        if self._driver.tap is self:
            self._driver.tap = self._behind

    def take(self, is_idle: bool) -> LogPart:
        """Return the entries since the last call; `is_idle` if no node is reacting."""
        if is_idle:
            self._log_looks()
        if not self._is_stopped:
            self._log_standing()
        due = self._due_at_end if self._is_stopped else self._due()
        entries = self._entries
        self._entries = []
        self._sending = None
        streams = self._streams_at_end if self._is_stopped else self._streams()
        return LogPart(self.cause, next(iter(self._nodes), ""), entries, due, streams)

    def sent(self, node: Node, to: Address, message: Any, data: bytes) -> None:
        if node.cause & VIA_TIMER:  # it may begin and end between two listings
            self._log_new(self._standing.acting(node, self._fired))
        is_useful = self._is_useful(node, message)
        kind = type(message).__name__
        if entry := self._log(node.name, "sent", kind, identify(data), to):
            entry.is_stream = node.is_on_stream
            if entry.is_stream and (stream := node._open_streams().get(to)):
                entry.client = stream._client
                rules = self._driver.faults.rules
                entry.cuts = tuple(rule for rule in rules if type(rule) in CUTS)
            entry.delays_s = (self._driver.faults.fixed_delay_s or 0.0,)
            entry.is_reply = isinstance(message, Reply)
            entry.is_useful = is_useful
            self._sending = entry, data
        if self._behind is not None and self._behind.sends:
            self._behind.sent(node, to, message, data)

    def on_timer(self, timer: NodeTimer) -> None:
        """Note the timer that is about to run."""
        self._fired = copy(timer)

    def on_delays(self, delays_s: tuple[float, ...]) -> None:
        """Note the fault plan's verdict on the datagram that was just sent."""
        if self._sending is not None:
            self._sending[0].delays_s = delays_s

    def heard(self, node: Node, sender: Address, message: Any, data: bytes) -> None:
        self._log_receipt(node.name, sender, data)
        if self._behind is not None and self._behind.hears:
            self._behind.heard(node, sender, message, data)

    def lost(self, node: Node, peer: Address, data: bytes, reason: str) -> None:
        if reason in node._counters.rejected:
            self.on_refusal(node, peer, data, reason)
        else:
            self._log_loss(node, peer, data, reason)
        self.dropped_due_s = -inf
        if self._behind is not None:
            self._behind.lost(node, peer, data, reason)

    def _log_loss(self, node: Node, peer: Address, data: bytes, reason: str) -> None:
        way: Way = "lost"
        sending = self._sending
        if sending and sending[1] is data and sending[0].node == node.name:
            way = "lost" if reason in LOSSES_IN_FLIGHT else "unsent"
        entry = self._log(node.name, way, reason, identify(data), peer)
        if entry and reason in LOSSES_IN_FLIGHT:
            entry.delays_s = (max(0.0, self.dropped_due_s - entry.at_s),)

    def on_refusal(self, node: Node, peer: Address, data: bytes, reason: str) -> None:
        """Log that a node rejects a message; for a stream, no other tap is told."""
        if data is not self._hearing:  # it could not be decoded
            self._log_receipt(node.name, peer, data)
        self._log(node.name, "refused", reason, identify(data), peer)

    def on_stream(
        self, node: Node, change: str, peer: Address, client: Address | None
    ) -> None:
        """Log a change of a stream; one that the node is told of is a new cause."""
        way: Way = "close"
        if change == "open":
            way = "accepted" if client == peer else "dial"
        elif change == "closed":
            way = "closed" if client else "dial"
        if way in ("accepted", "closed") and node.name in self._nodes:
            self._log_looks()
            self._nodes[node.name].cause = next(self._numbers)
        if entry := self._log(node.name, way, "", (b"", 0), peer):
            entry.client = client

    def on_wake(self, node: Node, own: int, kind: str) -> int:
        """Return a new cause for a task, which stands for its `own` and the node's."""
        number = next(self._numbers) | node.cause & VIA_TIMER
        if entry := self._log(node.name, "woken", kind, (own, node.cause)):
            entry.cause = number
            return number
        return own

    def on_no_result(self, node: Node) -> None:
        """Log that the call which a node has just run has returned None at once."""
        self._log(node.name, "no result", "", None)

    def on_late_reaction(self, node: Node) -> None:
        """Read a node's look again: a proxy reacts some time after its input."""
        self._log_looks()
        self._reacting[node.name] = self._now(), node.cause
        self._log_new(self._standing.waiting([node], []))

    def on_record(self, record: Record) -> None:
        sending = self._sending  # a drop emits its event before it is reported
        self._log(record.node, "event", type(record.event).__name__, record.event)
        self._sending = sending

    def _is_useful(self, node: Node, message: Any) -> bool | None:
        if (useful := self._useful_of(type(node.protocol))) is None:
            return None
        try:
            return classify(useful, message)
        except Exception as error:  # noqa: BLE001  # a tap must not raise
            problem = Crashed.of(error).error
            note = f"Not classified: its Description.useful raised {problem}."
            self._log(node.name, "class error", note, None)
            return None

    def _log_receipt(self, name: str, sender: Address, data: bytes) -> None:
        self._log_looks()
        self._hearing = data
        # By name, since the receiver may be an extra socket of the node that reacts.
        self._nodes[name].cause = next(self._numbers)
        self._log(name, "heard", "", identify(data), sender)

    def _log(
        self, name: str, way: Way, kind: str, what: Any, peer: Address = ("", 0)
    ) -> LogEntry | None:
        self._sending = None
        if self._is_stopped or name not in self._nodes:
            return None
        now_s = self._now()
        cause = self._nodes[name].cause
        if now_s > self._until_s or self._count >= self._max_count:
            self._end("late" if now_s > self._until_s else "full")
            self._due_at_end.append(Due(name, cause, now_s, "a running method"))
            return None
        if now_s > self._looks_until_s:
            self._end_looks()
        if self._look_bytes_left > 0 and name not in self._reacting:
            self._log_looks()
            self._reacting[name] = now_s, cause
        entry = LogEntry(now_s, name, way, cause, kind, what, peer)
        self._entries.append(entry)
        self._count += 1 + len(what[0]) // ENTRY_BYTES if peer[0] else 1
        return entry

    def _log_standing(self) -> None:
        now_s = self._now()
        if now_s == self._standing_s:  # a view asks several times in one virtual moment
            return
        self._standing_s = now_s
        nodes = self._nodes.values()
        timers = [timer for _, timer in self._driver._timers()]
        timers += [timer for node in nodes for timer in node.held_timers]
        self._log_new(self._standing.waiting(nodes, timers))

    def _log_new(self, present: Iterable[Standing]) -> None:
        if self._is_stopped:
            return
        for name, cause, title in self._standing.new(present):
            entry = LogEntry(self._now(), name, "standing", cause, title, None)
            self._entries.append(entry)

    def _end(self, reason: str) -> None:
        self._log_standing()
        self._entries.append(LogEntry(self._now(), "", "ended", 0, reason, None))
        self._due_at_end = self._due()
        self._streams_at_end = self._streams()
        self.stop()

    def _streams(self) -> OpenStreams:
        return {
            name: {peer: stream._client for peer, stream in streams.items()}
            for name, node in self._nodes.items()
            if (streams := node._open_streams())
        }

    def _due(self) -> list[Due]:
        earliest: dict[tuple[str, int], tuple[float, Work]] = {}
        try:
            for name, cause, at_s, work in self._pending():
                key = name, cause & ~VIA_TIMER
                if key not in earliest or at_s < earliest[key][0]:
                    earliest[key] = at_s, work
        except Exception as error:  # noqa: BLE001  # in the class's own function
            problem = Crashed.of(error).error
            note = f"Not awaited: timers, since a queue's causes() raised {problem}."
            self._entries.append(
                LogEntry(self._now(), "", "class error", 0, note, None)
            )
        return [Due(*key, *first) for key, first in earliest.items()]

    def _pending(self) -> Iterator[tuple[str, int, float, Work]]:
        """Yield the fields of a `Due` for each timer, task and connection attempt."""
        now_s = self._now()
        for due_s, timer in self._driver._timers():
            yield from _served_by(timer, due_s)
        for name, node in self._nodes.items():
            if node.state is NodeState.DEAD:
                continue
            for timer in node.held_timers:
                yield from _served_by(timer, now_s)
            for cause in node._connect_causes.values():
                yield name, cause, now_s, "a connection attempt"
            for tasks in node._tasks:
                for cause in tasks.waiting_causes():
                    yield name, cause, now_s, "a running method"

    def _end_looks(self) -> None:
        if self._look_bytes_left > 0:
            self._look_bytes_left = 0
            self._entries.append(
                LogEntry(self._now(), "", "no more looks", 0, "", None)
            )

    def _log_looks(self) -> None:
        """Log the looks that have changed; call it when the reactions are over."""
        reacting, self._reacting = self._reacting, {}
        for name, (at_s, cause) in reacting.items():
            node = self._nodes[name]
            function = self._look_of(type(node.protocol))
            if function is None or node.state == "dead" or self._look_bytes_left <= 0:
                continue
            look = read_look(function, node.protocol)
            if len(look) >= self._look_bytes_left:
                self._end_looks()
                return
            self._look_bytes_left -= len(look)
            if look != self._looks.get(name):
                self._looks[name] = look
                self._entries.append(LogEntry(at_s, name, "look", cause, "", look))


def _served_by(timer: NodeTimer, due_s: float) -> list[tuple[str, int, float, Work]]:
    node = timer.node
    if node is None or timer.is_canceled:
        return []
    if timer._serves is None:
        return [(node.name, timer._cause, due_s, "a timer")]
    return [
        (node.name, cause, due_s + later_s, "a timer")
        for cause, later_s in timer._serves()
    ]


def identify(data: bytes) -> tuple[bytes, int]:
    """Return a payload as a log keeps it: its prefix and its size."""
    return bytes(data[:MAX_PAYLOAD_BYTES]), len(data)
