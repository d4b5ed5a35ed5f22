"""Mock neighbors: one node under test, with a lab check acting as all its peers.

Time advances only when the check advances it. The node's outgoing messages are queued,
so that a check can assert the exact reply, and that nothing else was sent.
"""

import heapq
from collections.abc import Callable, Iterable
from itertools import count
from typing import Any, NamedTuple, Self

from msgspec import UNSET
from msgspec.structs import replace

from p2pkit.core import (
    Address,
    Contact,
    Event,
    Operation,
    RemoteProtocolError,
    Reply,
    Request,
)
from p2pkit.core.driver import NodeTimer, seeded
from p2pkit.core.field_errors import encode_hostile
from p2pkit.core.tasks import end_step
from p2pkit.harness.scenarios.base_class import has_derived_spec
from p2pkit.harness.scenarios.id_format import id_format_of
from p2pkit.harness.scenarios.message_journal import shown
from p2pkit.harness.scenarios.mock_log import LogEntry, excerpt, line_of, told
from p2pkit.harness.scenarios.plain_values import as_returned
from p2pkit.harness.scenarios.playback import MAX_MESSAGES, Playback, mark_of
from p2pkit.harness.scenarios.runner import COLLECTORS
from p2pkit.harness.scenarios.student_errors import StudentError
from p2pkit.harness.scenarios.student_protocol import _Returned
from p2pkit.observe.frames import HUES, Mark, NodeFrame

OWN_ADDRESS: Address = ("127.1.0.0", 7000)
OWN_NAME = "your node"

_UNKNOWN_TID = b"#"
"""The transaction id of a reply that answers no request, which a node ignores."""

MAX_IDLE_PEERS = 16
"""Of more peers with ids, a replay draws only those that send or receive in it."""


class Said(NamedTuple):
    """A message that the node sent, with its time and destination."""

    at_s: float
    to: Address
    message: Any


class Sent(list[Said]):
    """Messages that a node has sent, with the part of its log that led to them."""

    __slots__ = ("log", "node")

    def __init__(
        self, said: Iterable[Said], node: OneNode, log: list[LogEntry]
    ) -> None:
        super().__init__(said)
        self.node = node
        self.log = log

    def holding(self, said: Iterable[Said]) -> Sent:
        """Return other messages, such as a selection, as the result of these inputs."""
        return Sent(said, self.node, self.log)

    def only(self, *kinds: type) -> Sent:
        """Return the messages of some types."""
        return self.holding(x for x in self if isinstance(x.message, kinds))

    def __add__(self, later: list[Said]) -> Sent:  # type: ignore[override]
        total = self.holding(self)
        total += later
        return total

    def __iadd__(self, later: Iterable[Said]) -> Self:  # type: ignore[override]
        self.extend(later)
        if isinstance(later, Sent):
            self.log = self.log + later.log
        return self


class MockContext:
    """The `Context` that the node under test gets instead of a network.

    `seed` seeds the node's generator; sent messages must be encodable by `codec`.
    """

    def __init__(self, seed: int, codec: Any, node_id: int) -> None:
        self.me = Contact(node_id, OWN_ADDRESS)
        self.rng = seeded(seed, "n0")
        self.codec = codec
        self.said: list[Said] = []
        self.events: list[Event] = []
        self.log: list[LogEntry] = []
        self.now_s = 0.0
        self._timers: list[tuple[float, int, NodeTimer]] = []
        self._order = count()

    def now(self) -> float:
        return self.now_s

    def monotonic(self) -> float:
        return self.now_s

    def send(self, to: Address | Contact, message: Any) -> None:
        """Queue a message for the check, after a round trip through the codec."""
        if isinstance(to, Contact):
            to = to.address
        received = self.codec.decode(self.codec.encode(message))
        self.said.append(Said(self.now_s, to, received))
        self.log.append(LogEntry(self.now_s, "sent", received, to))

    def after(self, delay_s: float, call: Callable[[], None]) -> NodeTimer:
        """Schedule `call` after `delay_s` of mock time."""
        timer = NodeTimer(call, None)
        due_s = self.now_s + max(0.0, delay_s)
        heapq.heappush(self._timers, (due_s, next(self._order), timer))
        return timer

    def emit(self, event: Event) -> None:
        self.events.append(event)
        self.log.append(LogEntry(self.now_s, "event", event))

    def ring_until(self, until_s: float, most: int) -> None:
        """Advance the clock to `until_s`, firing at most `most` timers in order."""
        for _ in range(most):
            if not self._timers or self._timers[0][0] > until_s:
                break
            self.now_s, _, timer = heapq.heappop(self._timers)
            timer.fire()
        self.now_s = until_s


class OneNode:
    """One node of the class under test, among neighbors that the check simulates.

    Parameters
    ----------
    protocol : type
        A `Protocol`, or what `Subject.protocol` returned.
    config : Settings, optional
        The node's settings; by default those of its class.
    neighbors : int
        Number of contacts that it gets at the start.
    seed : int
        Seeds the node's generator.
    subnet : int
        Second octet of the neighbors' addresses.
    node_id : int
        The node's id.

    Attributes
    ----------
    neighbors : tuple of Address
        Their addresses.
    """

    MAX_TIMER_CALLS = 10_000

    def __init__(
        self,
        protocol: type[Any],
        config: Any = UNSET,
        neighbors: int = 8,
        seed: int = 1,
        subnet: int = 1,
        node_id: int = 0,
    ) -> None:
        self.neighbors: tuple[Address, ...] = tuple(
            (f"127.{subnet}.{i >> 8}.{i & 255}", 7000) for i in range(1, neighbors + 1)
        )
        if config is UNSET:
            config = protocol.Config()
        self.codec = protocol.codec
        self.ctx = MockContext(seed, self.codec, node_id)
        self.node = protocol(self.ctx, config)
        self._arguments = protocol, config, neighbors, seed, subnet, node_id
        self._ids = id_format_of(config)
        self._peer_ids: dict[Address, int] = {}  # a check may fill it, for the names
        self._case_start = 0  # an index of the log
        self._untaken_start = 0  # likewise
        self._unlisted: tuple[type[Any], ...] = ()
        self._excerpts: dict[tuple[str, ...], slice] = {}  # by their `last_events`
        self._added_tids: set[bytes] = set()  # of requests that came without one
        self._answered_tids: set[bytes] = set()  # of the node's requests
        self._result: Any = None  # what the latest call returned at once
        self._events_before_call = 0
        for runs in COLLECTORS:
            runs.append(self)
        self.node.bootstrap(self.neighbors)

    def hear(self, sender: Address | int, message: Any) -> Sent:
        """Deliver a message to the node through the codec; return what it sends.

        An integer `sender` is the index of a neighbor, from 0. Messages need no `tid`:
        a `Request` without one gets its reply without one, and such a `Reply` answers
        the node's latest unanswered request to the sender.
        """
        who = self.neighbors[sender] if isinstance(sender, int) else sender
        self.ctx.log.append(LogEntry(self.ctx.now_s, "heard", message, who))
        return self._deliver(who, message)

    def _deliver(self, who: Address, message: Any) -> Sent:
        message = self._with_tid(who, message)
        data = encode_hostile(self.codec, message)
        try:
            self.node.receive(who, self.codec.decode(data))
            end_step(self.node)
        except RemoteProtocolError as error:
            self.ctx.log.append(LogEntry(self.ctx.now_s, "refused", error.reason))
        except StudentError as error:
            error.after(self.last_events())
            raise
        return self.take()

    def _with_tid(self, sender: Address, message: Any) -> Any:
        """Return a message with the transaction id that a real peer would give it."""
        if isinstance(message, Request) and not message.tid:
            message = replace(message, tid=b"#%03d" % len(self._added_tids))
            self._added_tids.add(message.tid)
        elif isinstance(message, Reply):
            message = replace(message, tid=message.tid or self._unanswered_tid(sender))
            self._answered_tids.add(message.tid)
        return message

    def _unanswered_tid(self, peer: Address) -> bytes:
        for _, kind, message, to in reversed(self.ctx.log):
            is_request = kind == "sent" and to == peer and isinstance(message, Request)
            if is_request and message.tid not in self._answered_tids:
                return bytes(message.tid)
        return _UNKNOWN_TID

    def ask(self, verb: str, *args: Any) -> Any:
        """Call a method; the messages that it sends are queued for the check."""
        if has_derived_spec(type(self.node)) and not hasattr(self.node, verb):
            reason = f"a check cannot call {verb}: declare it in the lab's base class"
            raise AttributeError(reason)
        log = self.ctx.log
        log.append(call := LogEntry(self.ctx.now_s, "call", (verb, args)))
        self._events_before_call = len(self.ctx.events)
        try:
            result = self._result = getattr(self.node, verb)(*args)
            end_step(self.node)
        except StudentError as error:
            error.after(self.last_events())
            raise
        if result is not None and log[-1] is call:
            log[-1] = call._replace(kind="query")
        return result

    @property
    def result(self) -> Any:
        """What the latest call of `ask` has returned; None while it still waits.

        If calls of a student's class overlap, it is the result that came last.
        """
        if "result" in vars(self):
            return vars(self)["result"]
        if isinstance(self._result, Operation):
            return self._result.result if self._result.done else None
        events = reversed(self.ctx.events[self._events_before_call :])
        values = (event.value for event in events if isinstance(event, _Returned))
        return next(map(as_returned, values), self._result)

    @result.setter
    def result(self, value: Any) -> None:
        vars(self)["result"] = value  # a subclass may use this name for its own

    def wait(self, seconds: float) -> Sent:
        """Advance the clock; return what the node sends meanwhile."""
        self.ctx.log.append(LogEntry(self.ctx.now_s, "wait", seconds))
        try:
            self.ctx.ring_until(self.ctx.now_s + seconds, self.MAX_TIMER_CALLS)
        except StudentError as error:
            error.after(self.last_events())
            raise
        return self.take()

    def take(self) -> Sent:
        """Return and clear the messages that the node has sent."""
        sent, self.ctx.said = self.ctx.said, []
        log = self.ctx.log[self._untaken_start :]
        self._untaken_start = len(self.ctx.log)
        return Sent(map(self._as_received, sent), self, log)

    def _as_received(self, said: Said) -> Said:
        """Remove the transaction id that `hear` added; reject a reply that has none."""
        reply = said.message
        if not isinstance(reply, Reply):
            return said
        if reply.tid in self._added_tids:
            return said._replace(message=replace(reply, tid=b""))
        if not reply.tid and has_derived_spec(type(self.node)):
            reason = (
                f"a peer drops the {type(reply).__name__} that you pass to ctx.send: "
                "let receive return it"
            )
            raise StudentError(reason).after(self.last_events())
        return said

    def name_of(self, address: Address) -> str:
        """Return the display name of an address."""
        if self._ids is not None and address in self._peer_ids:
            return self._ids.text(self._peer_ids[address])
        if address in self.neighbors:
            return f"neighbor {self.neighbors.index(address)}"
        return "itself" if address == OWN_ADDRESS else f"stranger {address[0]}"

    @property
    def story(self) -> list[str]:
        """All that has happened, as text."""
        return [line_of(x, self.name_of, self._ids) for x in told(self.ctx.log)]

    def last_events(self, most: int = 24) -> tuple[str, ...]:
        """Return the most recent events, as text."""
        whole = told(self.ctx.log[self._case_start :])
        entries = [entry for entry in whole if not self._is_unlisted(entry)]
        lines = [
            item if isinstance(item, str) else line_of(item, self.name_of, self._ids)
            for item in excerpt(entries, most, has_start=self._case_start > 0)
        ]
        if len(entries) < len(whole):
            kinds = " or ".join(kind.__name__ for kind in self._unlisted)
            lines.append(f"Not listed: each {kinds} that the node sent.")
        if self._ids is not None:
            own = self._ids.text(self.ctx.me.id)
            lines.insert(0, f"Your node is {own}. Ids are hexadecimal.")
        events = tuple(lines)
        self._excerpts[events] = slice(self._case_start, len(self.ctx.log))
        return events

    def playback(self) -> Playback:
        """Return the messages so far as a recording for `watch`.

        Simultaneous messages are spaced by a millisecond, which shows their order.
        """
        return self._playback(slice(self._case_start, len(self.ctx.log)))

    def _begin_case(self, unlisted: tuple[type[Any], ...] = ()) -> None:
        """Leave what has happened so far out of verdicts and replays: it was set-up.

        `unlisted`: types of sent messages that the case is not about; only its replay
        shows them.
        """
        self._case_start = len(self.ctx.log)
        self._unlisted = unlisted

    def _is_unlisted(self, entry: LogEntry) -> bool:
        return entry.kind == "sent" and isinstance(entry.value, self._unlisted)

    def _playback_of(self, events: tuple[str, ...]) -> Playback | None:
        """Return the recording that ends where `last_events` returned these lines."""
        part = self._excerpts.get(events)
        return None if part is None else self._playback(part)

    def _playback(self, part: slice) -> Playback:
        messages = [
            entry for entry in self.ctx.log[part] if entry.kind in ("heard", "sent")
        ]
        messages = messages[-MAX_MESSAGES:]
        addresses = [OWN_ADDRESS, *self.neighbors, *(entry.peer for entry in messages)]
        if len(self._peer_ids) <= MAX_IDLE_PEERS:
            addresses += self._peer_ids
        names = {address: self.name_of(address) for address in addresses}
        names[OWN_ADDRESS] = OWN_NAME
        marks: list[Mark] = []
        for at_s, kind, message, peer in messages:
            shown_s = max(at_s, (marks[-1].at_s if marks else 0.0) + 0.001)
            ends = [names[peer], OWN_NAME]
            source, target = ends if kind == "heard" else reversed(ends)
            data = encode_hostile(self.codec, message)
            marks.append(mark_of(shown_s, source, target, message, data, self._ids))
        ids = {address: number for number, address in enumerate(names)}
        if self._ids is not None:
            ids |= self._peer_ids | {OWN_ADDRESS: self.ctx.me.id}
        nodes = [
            NodeFrame(name, ids[address], address, "alive")
            for address, name in names.items()
        ]
        if self._ids is None:
            links = [(OWN_NAME, node.name) for node in nodes[1:]]
            playback = Playback(nodes, marks, links)
        else:
            own = 0.0, OWN_NAME, OWN_NAME, HUES["orange"], ""
            playback = Playback(nodes, marks, labels=[own])
            playback._show_ids(self._ids, self._key_of(part), OWN_NAME)
        playback._source = self, part
        return playback

    def _key_of(self, part: slice) -> int | None:
        """Return the id that the first call or message of a case is about, if any."""
        for entry in told(self.ctx.log[part])[:1]:
            if entry.kind == "call":
                _, args = entry.value
                return next((arg for arg in args if type(arg) is int), None)
            return getattr(entry.value, "key", getattr(entry.value, "target", None))
        return None


def listed(said: Iterable[Said], node: OneNode) -> str:
    """Summarize the sent messages for a verdict, listing the first four."""
    kept = list(said)
    texts = [
        f"{shown(sent.message, node._ids)} to {node.name_of(sent.to)}"
        for sent in kept[:4]
    ]
    more = f" and {len(kept) - 4} more" if len(kept) > 4 else ""
    return "; ".join(texts) + more if kept else "nothing was sent"
