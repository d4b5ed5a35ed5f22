"""Maelstrom's workloads: client requests, reply schemas and checkers."""

from collections import deque
from collections.abc import Callable, Generator, Sequence
from functools import partial
from itertools import count, pairwise
from math import ceil, sqrt
from operator import attrgetter
from typing import Any, Literal, NamedTuple

from p2pkit.core import Rng, topologies
from p2pkit.harness.checkers.eventual import (
    counter_adds_up,
    set_keeps_elements,
    stable_latencies_s,
    successful_calls,
    unique_results,
    violation,
)
from p2pkit.harness.checkers.logs import logs_are_consistent
from p2pkit.harness.checkers.transactions import isolated
from p2pkit.harness.maelstrom import registers, wire
from p2pkit.harness.maelstrom.wire import Body
from p2pkit.observe.calls import Call
from p2pkit.observe.verdict import Verdict

TIMEOUT_S = 5.0
"""Time for which a client waits for a reply, as in Maelstrom."""

FINAL_ATTEMPTS = 3
"""Maximum number of times that a client tries its final read."""

POLL_PAUSE_S = 0.05
"""Pause after a final poll that returned no messages."""

MAX_POLLED_KEYS = 25
"""Maximum number of keys in one final request of kafka."""

# Maximum calls, and changes without an outcome, before lin-kv replaces its key with
# unique values, and the one with repeated values. They bound the checker's search.
MAX_KEY_CALLS = (500, 40)
MAX_KEY_UNKNOWN = (12, 6)


class WorkloadOptions(NamedTuple):
    """The options of a test that shape its workload; `Options` documents them."""

    nodes: tuple[str, ...]
    clients: int
    latency_s: float
    nemesis: tuple[str, ...]
    recovery_s: float
    topology: str
    consistency_models: tuple[str, ...]
    key_count: int
    max_txn_length: int
    max_writes_per_key: int


class Request(NamedTuple):
    """A client request, and how to turn its reply into the result of a `Call`."""

    verb: str
    fields: Body = {}  # noqa: RUF012  # never changed
    field: str | None = None  # the reply's field that holds the result
    form: Any = Any  # its type; clients write integers, which 1.0 and true are not
    default: Any = None  # the result if that field is null, or there is none
    answers: dict[int, Any] = {}  # noqa: RUF012  # error codes that are results
    timeout_s: float = TIMEOUT_S
    pause_s: float = 0.0  # time since the operation's previous request ended


Script = Generator[Request, Call]
"""One operation: it yields requests, and is sent each completed call."""


class Workload:
    """The state that the clients of a run share; a subclass defines `operation`."""

    final: Callable[[], Script] | None = None
    """The script that each client runs after the recovery time, if any."""

    def __init__(self, options: WorkloadOptions, rng: Rng) -> None:
        self.options = options
        self.rng = rng
        self.numbers = count()
        self.has_outages = not {"kill", "pause"}.isdisjoint(options.nemesis)

    def setup(self) -> Request | None:
        """Return the request that each node gets after ``init``, if any."""
        return None

    def operation(self, client: str) -> Script:
        """Generate the requests of a client's next operation."""
        raise NotImplementedError

    def check(self, calls: Sequence[Call], settled_s: float) -> list[Verdict]:
        """Check a history whose final phase began at `settled_s`."""
        raise NotImplementedError

    def stable_latencies_s(self, calls: Sequence[Call]) -> list[float]:
        """Return how long values took to reach every node, if the workload has any."""
        return []


class Echo(Workload):
    """The echo workload: every reply must repeat the payload of its request."""

    def operation(self, client: str) -> Script:
        payload = f"Please echo {self.rng.randrange(128)}"  # so some repeat
        yield Request("echo", {"echo": payload}, "echo")

    def check(self, calls: Sequence[Call], settled_s: float) -> list[Verdict]:
        claim = "every echo returns its payload"
        due = [call for call in calls if call.outcome == "ok" or not self.has_outages]
        if wrong := [x for x in due if x.outcome != "ok" or x.result != x.args[0]]:
            what = "The first that does not:"
            right = len(due) - len(wrong)
            return [violation(claim, right, len(due), what, wrong[0])]
        return [Verdict(claim, len(due), len(due))]


class UniqueIds(Workload):
    """The unique-ids workload: no id may be generated twice."""

    def operation(self, client: str) -> Script:
        yield Request("generate", {}, "id")

    def check(self, calls: Sequence[Call], settled_s: float) -> list[Verdict]:
        return [unique_results(calls, "generate")]


def _final_read(read: Request) -> Script:
    for attempt in range(FINAL_ATTEMPTS):
        if (yield read._replace(pause_s=1.0 if attempt else 0.0)).outcome == "ok":
            return


class GSet(Workload):
    """The g-set workload: a grow-only set."""

    add = "add"
    argument = "element"
    # Go's empty slice is null.
    read = Request("read", {}, "value", list[int] | None, ())

    def operation(self, client: str) -> Script:
        if self.rng.random() < 0.5:
            yield self.read
        else:
            yield Request(self.add, {self.argument: next(self.numbers)})

    def final(self) -> Script:
        return _final_read(self.read)

    def check(self, calls: Sequence[Call], settled_s: float) -> list[Verdict]:
        return [set_keeps_elements(calls, self.add, settled_s)]

    def stable_latencies_s(self, calls: Sequence[Call]) -> list[float]:
        return stable_latencies_s(calls, self.add)


def _grid(size: int) -> list[tuple[int, int]]:
    side = ceil(sqrt(size))
    return [edge for edge in topologies.grid(side, side) if max(edge) < size]


TOPOLOGIES: dict[str, Callable[[int], Sequence[tuple[int, int]]]] = {
    "grid": _grid,
    "line": lambda size: list(pairwise(range(size))),
    "total": topologies.complete,
    "tree": topologies.tree,
    **{f"tree{x}": partial(topologies.tree, branching=x) for x in (2, 3, 4)},
}


class Broadcast(GSet):
    """The broadcast workload: a grow-only set, with a suggested topology."""

    add = "broadcast"
    argument = "message"
    read = GSet.read._replace(field="messages")

    def setup(self) -> Request:
        names = self.options.nodes
        neighbors: dict[str, list[str]] = {name: [] for name in names}
        for a, b in TOPOLOGIES[self.options.topology](len(names)):
            neighbors[names[a]].append(names[b])
            neighbors[names[b]].append(names[a])
        return Request("topology", {"topology": neighbors})


class Counter(Workload):
    """A counter whose deltas go from `least` to 4."""

    read = Request("read", {}, "value", int)

    def __init__(self, options: WorkloadOptions, rng: Rng, least: int) -> None:
        super().__init__(options, rng)
        self._least = least

    def operation(self, client: str) -> Script:
        add = Request("add", {"delta": self.rng.randint(self._least, 4)})
        yield self.rng.choice([add, self.read])

    def final(self) -> Script:
        return _final_read(self.read)

    def check(self, calls: Sequence[Call], settled_s: float) -> list[Verdict]:
        return [counter_adds_up(calls, settled_s)]


class _Register:
    """A key of lin-kv: the values to write to it, and what is known of its use."""

    def __init__(self, key: int, values: list[int]) -> None:
        self.key = key
        self.values = values
        self.unknown = 0
        self.recent = deque(values[:1], 2)  # its likely values


class LinKv(Workload):
    """Linearizable registers, two at a time; a new key replaces an exhausted one.

    The values of one are unique, so that every stale read shows. Those of the other are
    0 to 4, as in Maelstrom, so they repeat. The errors "no such key" and "precondition
    failed" are results, because they reveal the state.
    """

    def __init__(self, options: WorkloadOptions, rng: Rng) -> None:
        super().__init__(options, rng)
        self._registers = [self._new_register(0), self._new_register(1)]
        # Pending calls count as unknown, and must not end the races on unique values.
        self._max_unknown = max(MAX_KEY_UNKNOWN[0], options.clients), MAX_KEY_UNKNOWN[1]
        self._timeout_s = max(1.0, 10 * options.latency_s)  # as in Maelstrom

    def _new_register(self, slot: int) -> _Register:
        key = next(self.numbers)
        size = MAX_KEY_CALLS[slot]
        if slot:
            return _Register(key, self.rng.choices(range(5), k=size))
        return _Register(key, self.rng.sample(range(size), size))

    def operation(self, client: str) -> Script:
        register = self._registers[slot := self.rng.randrange(2)]
        if not register.values or register.unknown >= self._max_unknown[slot]:
            register = self._registers[slot] = self._new_register(slot)
        request = self._request(register)._replace(timeout_s=self._timeout_s)
        register.unknown += (is_change := request.verb != "read")
        call = yield request
        register.unknown -= is_change and call.outcome != "unknown"
        if is_change and call.outcome == "ok" and call.result is not False:
            register.recent.append(call.args[-1])

    def _request(self, register: _Register) -> Request:
        key = {"key": register.key}
        value = register.values.pop()
        draw = self.rng.random()
        if draw < 1 / 2:
            unset = {wire.NO_SUCH_KEY: None}
            return Request("read", key, "value", int | None, answers=unset)
        if draw < 2 / 3:
            return Request("write", key | {"value": value})
        values = {"from": self.rng.choice(register.recent), "to": value}
        answers = {wire.NO_SUCH_KEY: False, wire.PRECONDITION_FAILED: False}
        return Request("cas", key | values, default=True, answers=answers)

    def check(self, calls: Sequence[Call], settled_s: float) -> list[Verdict]:
        return [registers.linearizable(calls)]


class KeyPool:
    """A pool of keys with skewed popularity; a new key replaces an exhausted one."""

    def __init__(self, options: WorkloadOptions, rng: Rng) -> None:
        self._rng = rng
        self._max_writes = options.max_writes_per_key
        self.active = list(range(options.key_count))
        self._weights = [2.0**key for key in self.active]
        self._writes = [0] * len(self.active)
        self._unused = count(len(self.active))

    def _draw_index(self) -> int:
        return self._rng.choices(range(len(self.active)), self._weights)[0]

    def read(self) -> int:
        """Draw a key to read."""
        return self.active[self._draw_index()]

    def write(self) -> tuple[int, int]:
        """Draw a key to write, and a value that is new for it."""
        index = self._draw_index()
        if self._writes[index] >= self._max_writes:
            self.active[index] = next(self._unused)
            self._writes[index] = 0
        self._writes[index] += 1
        return self.active[index], self._writes[index]


class Transactions(Workload):
    """Transactions that read, and ``append`` to lists or write registers with ``w``."""

    def __init__(self, options: WorkloadOptions, rng: Rng, write: str) -> None:
        super().__init__(options, rng)
        self._keys = KeyPool(options, rng)
        self._write = write
        value = list[int] | int | None if write == "append" else int | None
        self._form = list[tuple[Literal["r", "w", "append"], int, value]]  # type: ignore[valid-type]

    def operation(self, client: str) -> Script:
        steps = [
            [self._write, *self._keys.write()]
            if self.rng.random() < 0.5
            else ["r", self._keys.read(), None]
            for _ in range(self.rng.randint(1, self.options.max_txn_length))
        ]
        yield Request("txn", {"txn": steps}, "txn", self._form)

    def check(self, calls: Sequence[Call], settled_s: float) -> list[Verdict]:
        return [isolated(calls, model) for model in self.options.consistency_models]


class Kafka(Workload):
    """Append-only logs. A client polls the keys assigned to it, and commits."""

    def __init__(self, options: WorkloadOptions, rng: Rng) -> None:
        super().__init__(options, rng)
        self._keys = KeyPool(options, rng)
        self._ends: dict[str, int] = {}  # the highest acknowledged offset of each key
        self._committed: dict[str, int] = {}  # the last commit of each key
        # By client: its keys, and where the next poll of each begins
        self._assigned: dict[str, dict[str, int]] = {}

    def operation(self, client: str) -> Script:
        offsets = self._assigned.get(client, {})
        draw = self.rng.random()
        if draw < 1 / 2:
            number, message = self._keys.write()
            key = str(number)
            call = yield Request("send", {"key": key, "msg": message}, "offset", int)
            if call.outcome == "ok":
                self._ends[key] = max(call.result, self._ends.get(key, call.result))
        elif draw < 9 / 16 or not offsets:
            if not offsets:  # Maelstrom's clients also poll before they have keys
                yield _poll({})
            keys = sorted({str(self._keys.read()) for _ in range(3)})
            call = yield _list_offsets(keys)
            listed = call.result if call.outcome == "ok" else {}
            starts = {x: offsets.get(x, max(0, listed.get(x, 0))) for x in keys}
            self._assigned[client] = starts
        elif polled := _advance_offsets(offsets, (yield _poll(offsets))):
            self._committed |= polled
            yield Request("commit_offsets", {"offsets": polled})

    def final(self) -> Script:
        """Poll every log up to its last acknowledged offset, and list some commits.

        Gives up if no log has advanced for as long as the recovery time.
        """
        offsets = dict.fromkeys(self._ends, 0)
        size = MAX_POLLED_KEYS
        stalled: list[Call] = []  # polls since the last one that returned messages
        while True:
            some = {key: offsets.pop(key) for key in list(offsets)[:size]}
            call = yield _poll(some)._replace(pause_s=POLL_PAUSE_S * bool(stalled))
            stalled = [] if _advance_offsets(some, call) else [*stalled, call]
            offsets |= {
                key: offset for key, offset in some.items() if offset <= self._ends[key]
            }
            if call.outcome == "unknown":  # so many keys may take the node too long
                size = max(1, size // 5)
            if not offsets:
                break
            if stalled and call.began_s - stalled[0].began_s >= self.options.recovery_s:
                done = successful_calls(stalled, "poll")
                is_round = sum(len(poll.args[0]) for poll in done) >= len(offsets)
                if is_round or len(stalled) - len(done) >= FINAL_ATTEMPTS:
                    break
        if self._committed:
            yield _list_offsets(list(self._committed)[:size])

    def check(self, calls: Sequence[Call], settled_s: float) -> list[Verdict]:
        return [logs_are_consistent(calls, attrgetter("client"), settled_s)]


def _poll(offsets: dict[str, int]) -> Request:
    form = dict[str, list[tuple[int, int]] | None]
    return Request("poll", {"offsets": dict(offsets)}, "msgs", form)


def _list_offsets(keys: list[str]) -> Request:
    return Request("list_committed_offsets", {"keys": keys}, "offsets", dict[str, int])


def _advance_offsets(offsets: dict[str, int], poll: Call) -> dict[str, int]:
    """Move `offsets` past what a poll returned; return the last new offset by key."""
    messages = poll.result if poll.outcome == "ok" else {}
    last = {
        key: max(pair[0] for pair in messages[key])
        for key in offsets
        if messages.get(key)
    }
    new = {key: offset for key, offset in last.items() if offset >= offsets[key]}
    offsets.update((key, offset + 1) for key, offset in new.items())
    return new


WORKLOADS: dict[str, Callable[[WorkloadOptions, Rng], Workload]] = {
    "echo": Echo,
    "unique-ids": UniqueIds,
    "broadcast": Broadcast,
    "g-set": GSet,
    "g-counter": partial(Counter, least=0),
    "pn-counter": partial(Counter, least=-5),
    "lin-kv": LinKv,
    "kafka": Kafka,
    "txn-list-append": partial(Transactions, write="append"),
    "txn-rw-register": partial(Transactions, write="w"),
}
