"""The checker of transactions: anomalies, and cycles in their dependency graph.

A call ``txn(steps) -> steps`` runs ``["r", key, value]`` and either ``["append", key,
element]`` on lists or ``["w", key, value]`` on registers. Written values are unique per
key. A list reveals the order of all its versions. A register does not, so its graph has
only the orders that can be proved. From snapshot isolation upward a search for the
other orders then decides; if it gives up, the verdict is inconclusive.

An unwritten register may read as None or 0. A history in which no transaction reads
what another wrote is inconclusive.

References
----------
A. Adya, "Weak consistency", MIT 1999 (the anomalies G0 to G2). K. Kingsbury and P.
Alvaro, "Elle: inferring isolation anomalies from experimental observations", VLDB 2020.
"""

from collections import defaultdict, deque
from collections.abc import Hashable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from graphlib import CycleError, TopologicalSorter
from itertools import combinations, groupby, pairwise, permutations
from math import comb
from operator import itemgetter
from typing import Any

from msgspec.structs import replace

from p2pkit.core import brief
from p2pkit.harness.checkers.counterexamples import (
    SHRINKING_EFFORT,
    fewest,
    in_time_order,
)
from p2pkit.harness.checkers.eventual import violation
from p2pkit.harness.checkers.linearize import (
    Action,
    Impasse,
    Undecided,
    intervals,
    search,
)
from p2pkit.harness.checkers.version_orders import Choice, Edges, find_contradiction
from p2pkit.observe.calls import Call
from p2pkit.observe.values import frozen
from p2pkit.observe.verdict import Verdict

UNCOMMITTED, COMMITTED, SNAPSHOT, SERIAL, STRICT = range(5)

MODELS = {
    "read-uncommitted": UNCOMMITTED,
    "read-committed": COMMITTED,
    "snapshot-isolation": SNAPSHOT,
    "repeatable-read": SERIAL,  # they differ only in predicates, which do not occur
    "serializable": SERIAL,
    "strict-serializable": STRICT,
    "strong-serializable": STRICT,
}
"""Consistency models by name; each level forbids all that the lower ones do."""

REASONS = {
    "ww": "{0} wrote key {2} before {1} did",
    "wr": "{1} read what {0} wrote to key {2}",
    "rw": "{0} read key {2} before {1} wrote it",
    "rt": "{0} ended before {1} began",
}

MAX_CYCLE_STARTS = 20
"""Maximum number of vertices from which a shorter cycle is sought."""

MAX_SEARCH_TRANSACTIONS = 20_000
"""Maximum transactions in the search for a serial order; memory is quadratic."""

MAX_WRITE_PAIRS = 500_000
"""Maximum pairs of writes to one key, over all keys, whose order is searched for."""

NEARBY_TRANSACTIONS = (16, 64)
"""How many transactions around a failed search are tried as its counterexample."""

Anomalies = Iterator[tuple[int, str, *tuple[int, ...]]]
"""Anomalies as (lowest isolation level violated, description, *transactions)."""

Vertex = tuple[int, str]
"""A transaction's index and role: ``txn``, ``after rw`` (a copy) or ``end`` (reply)."""

Graph = dict[Vertex, dict[Vertex, tuple[str, Any]]]
"""A dependency graph of transactions; each edge has its kind and its key."""


def isolated(calls: Sequence[Call], model: str) -> Verdict:
    """Check that the ``txn`` calls satisfy one of `MODELS`.

    Examples
    --------
    >>> steps = [["r", 1, None], ["w", 2, 1]], [["r", 2, None], ["w", 1, 1]]
    >>> skew = [Call(0, "txn", (txn,), 0.0, 1.0, "ok", txn) for txn in steps]
    >>> isolated(skew, "serializable").outcome
    'fails'
    """
    claim = f"the transactions are {model}"
    level = MODELS[model]
    history = _Transactions([call for call in calls if call.verb == "txn"], level)
    for forbidden_from, what, *numbers in history.anomalies():
        if level >= forbidden_from:
            return history.report(claim, what, [history.calls[n] for n in numbers])
    if not history.is_list and level >= SNAPSHOT:
        try:
            if stuck := history.unexplained(1.0):
                proof = history.shrunk(stuck)
                which = "these" if proof else "the history around these"
                what = f"No order of the writes explains {which} transactions:"
                return history.report(claim, what, proof or stuck)
        except Undecided:
            detail = (
                "The search for an order of the writes gave up: lower --time-limit, "
                "--rate or --max-writes-per-key, or use txn-list-append."
            )
            return Verdict(claim, 0, 0, detail)
    if not history.has_cross_reads:
        return Verdict(claim, 0, 0, "No transaction read what another had written.")
    done = sum(call.outcome == "ok" for call in history.calls)
    note = "Reads of 0 count as unwritten." if history.has_zeros else ""
    return Verdict(claim, done, done, note)


class _Transactions:
    """The transactions of a history, identified by their index in `calls`."""

    def __init__(self, calls: list[Call], level: int) -> None:
        self.calls = calls
        self.level = level
        self.numbers = {id(call): number for number, call in enumerate(calls)}
        self.writer: dict[Any, dict[Hashable, int]] = defaultdict(dict)  # by key, value
        # By key, writer
        self.final_writes: dict[Any, dict[int, Hashable]] = defaultdict(dict)
        # Transaction, key, whether it is its first access to the key, and the value
        self.reads: list[tuple[int, Any, bool, Any]] = []
        self.edges: list[tuple[int, int, str, Any]] = []
        self.longest: dict[Any, tuple[int, Any]] = {}  # by key: a reader and its list
        self.order_readers: list[Call] = []  # whose lists order the writes of a cycle
        self.has_cross_reads = False  # whether a transaction read another's write
        self.has_zeros = False
        transactions = (
            call.result if call.outcome == "ok" else call.args[0] for call in calls
        )
        self.is_list = any(
            kind == "append" or isinstance(value, list)
            for transaction in transactions
            for kind, _, value in transaction
        )
        for number, call in enumerate(calls):
            for kind, key, value in call.args[0]:
                if kind != "r":
                    self.writer[key][value] = number
                    self.final_writes[key][number] = value

    def anomalies(self) -> Anomalies:
        """Yield all anomalies, collecting edges for the final cycle check."""
        for number, call in enumerate(self.calls):
            if call.outcome == "ok":
                yield from self._replay(number, call)
        yield from self._check_read_sources()
        if self.is_list:
            yield from self._list_orders()
        else:
            yield from self._fractured_reads()
            self._register_orders()
        for level in range(self.level + 1):  # report a cycle at its weakest level
            if cycle := _find_cycle(graph := self._graph(level)):
                yield level, *self._describe_cycle(graph, cycle)

    def _describe_cycle(
        self, graph: Graph, cycle: list[Vertex]
    ) -> tuple[str, *tuple[int, ...]]:
        edges = [graph[a].get(b, ("rt", None)) for a, b in pairwise(cycle)]
        kinds = [kind for kind, _ in edges]
        names = "G1c" if "wr" in kinds else "G0", "G-single", "G2"
        name = names[min(2, kinds.count("rw"))]
        members = [self.calls[number] for number, _ in cycle]
        labels = _labels(members)
        reasons = (
            REASONS[kind].format(labels[id(a)], labels[id(b)], key)
            for (a, b), (kind, key) in zip(pairwise(members), edges, strict=True)
        )
        self.order_readers = [
            self.calls[self.longest[key][0]]
            for kind, key in edges
            if kind in ("ww", "rw") and key in self.longest
        ]
        what = f"{name}{'-realtime' * ('rt' in kinds)}, a cycle: {'; '.join(reasons)}:"
        return what, *(number for number, _ in cycle[:-1])

    def report(self, claim: str, what: str, calls: list[Call]) -> Verdict:
        """Return the verdict on an anomaly; only its own transactions are labeled."""
        sources = [source for call in calls for source in self.sources(call)]
        sources += self.order_readers
        labels = _labels(calls)
        return violation(claim, 0, 1, what, *calls, sources=sources, labels=labels)

    def sources(self, call: Call) -> list[Call]:
        """Return the writer of each value that a call read; of a list, of its last."""
        writers = []
        for kind, key, read in call.result if call.outcome == "ok" else ():
            value = read[-1] if isinstance(read, list) and read else read
            writer = self.writer[frozen(key)].get(frozen(value))
            if kind == "r" and writer is not None:
                writers.append(self.calls[writer])
        return writers

    def unexplained(self, effort: float) -> list[Call]:
        """Search for an order of register transactions that have no `anomalies`.

        Returns those at which it fails, if any; raises `Undecided` if it gives up.
        """
        if len(self.calls) > MAX_SEARCH_TRANSACTIONS:
            raise Undecided
        if self.level != STRICT:
            return self._search_version_orders()
        impasse = self._search_in_real_time(effort)
        return [impasse.stuck] if impasse else []

    def shrunk(self, stuck: list[Call]) -> list[Call]:
        """Return a few transactions near `stuck` that have no order either, if any."""
        nearest = sorted(
            (call for call in self.calls if call.outcome == "ok"),
            key=lambda call: min(abs(call.began_s - x.began_s) for x in stuck),
        )
        for size in NEARBY_TRANSACTIONS:
            if self._have_no_order(nearest[:size]):
                return fewest(nearest[:size], self._have_no_order)
        return []

    def _have_no_order(self, calls: list[Call]) -> bool:
        """Return whether some transactions fail, whatever their `sources` have read."""
        sources = {id(x): x for call in calls for x in self.sources(call)}
        for call in calls:
            sources.pop(id(call), None)
        writers = [replace(call, outcome="unknown") for call in sources.values()]
        part = _Transactions(in_time_order(calls + writers), self.level)
        if any(self.level >= level for level, *_ in part.anomalies()):
            return True
        with suppress(Undecided):
            return bool(part.unexplained(SHRINKING_EFFORT))
        return False

    def _search_version_orders(self) -> list[Call]:
        """Search for an order of each key's writes that leaves no forbidden cycle.

        Under snapshot isolation a transaction has a vertex for its begin and one for
        its commit, and two writers of a key must not overlap.
        """
        readers: dict[Hashable, set[int]] = defaultdict(set)  # by key and writer
        committed = {n for n, call in enumerate(self.calls) if call.outcome == "ok"}
        for number, key, source in self._first_reads():
            readers[key, source].add(number)
            committed.add(number if source is None else source)
        order = sorted(committed, key=lambda number: self.calls[number].began_s)
        width = 2 if self.level == SNAPSHOT else 1
        begin = {number: width * place for place, number in enumerate(order)}
        commit = {number: begin[number] + width - 1 for number in order}
        writers = {
            key: sorted(committed.intersection(final), key=begin.__getitem__)
            for key, final in self.final_writes.items()
        }
        if sum(comb(len(some), 2) for some in writers.values()) > MAX_WRITE_PAIRS:
            raise Undecided

        def overwrites(key: Any, old: int | None, new: int) -> Edges:
            edges = [(begin[x], commit[new]) for x in readers[key, old] if x != new]
            return edges if old is None else [(commit[old], begin[new]), *edges]

        known = [(begin[x], commit[x]) for x in order if begin[x] != commit[x]]
        choices: list[Choice] = []
        for key, numbers in writers.items():
            for number in numbers:
                known += overwrites(key, None, number)
                known += [(commit[number], begin[x]) for x in readers[key, number]]
            choices += [
                (overwrites(key, a, b), overwrites(key, b, a))
                for a, b in combinations(numbers, 2)
            ]
        cycle = find_contradiction(width * len(order), known, choices)
        return [self.calls[n] for n in sorted({order[x // width] for x in cycle})]

    def _first_reads(self) -> Iterator[tuple[int, Any, int | None]]:
        """Yield reader, key and writer for each read that no earlier step answers."""
        for number, key, is_first, read in self.reads:
            if is_first:
                yield number, key, self.writer[key].get(read)

    def _fractured_reads(self) -> Anomalies:
        """Find reads that mix the writes of two transactions to the same two keys."""
        for number, reads in groupby(self._first_reads(), itemgetter(0)):
            sources = [(key, source) for _, key, source in reads if source is not None]
            for (key, a), (other_key, b) in combinations(sources, 2):
                if (
                    a != b
                    and b in self.final_writes[key]
                    and a in self.final_writes[other_key]
                ):
                    what = f"Fractured read of keys {key} and {other_key}:"
                    yield SNAPSHOT, what, a, b, number

    def _search_in_real_time(self, effort: float) -> Impasse | None:
        """Search for a serial order in which each transaction is between its times.

        The state is a bit mask of the reads whose value is the current one.
        """
        # Masks of reads: by their transaction, their value's writer, and their key
        own, enabled, of_key = (defaultdict[Any, int](int) for _ in range(3))
        for bit, (number, key, is_first, read) in enumerate(self.reads):
            if is_first:
                own[number] |= 1 << bit
                enabled[self.writer[key].get(read)] |= 1 << bit
                of_key[key] |= 1 << bit

        def apply(number: int, keys: list[Any], due: int) -> tuple[int, int] | None:
            left = due ^ own[number]
            if own[number] & left or any(left & of_key[written] for written in keys):
                return None
            return (after := left | enabled[number]), after

        actions = []
        for interval in intervals(self.calls):
            number = self.numbers[id(interval.call)]
            keys = [key for kind, key, _ in interval.call.args[0] if kind != "r"]
            if interval.call.outcome == "ok" or enabled[number]:
                step = partial(apply, number, keys)
                actions.append(Action(interval, step, not keys, number))
        return search(actions, enabled[None], enabled[None], effort)

    def _replay(self, number: int, call: Call) -> Anomalies:
        """Collect a transaction's reads, and compare them with its own steps."""
        if _without_read_values(call.args[0]) != _without_read_values(call.result):
            yield UNCOMMITTED, "The reply has other steps than the request:", number
        known: dict[Any, Any] = {}  # each key's value as this transaction sees it
        appended: dict[Any, tuple[Any, ...]] = defaultdict(tuple)
        for kind, key, operand in call.result:
            is_list_read = kind == "r" and self.is_list
            if is_list_read and not isinstance(operand or [], list):
                yield UNCOMMITTED, f"A read of key {key} returned no list:", number
            value: Any = frozen((operand or ()) if is_list_read else operand)
            if value == 0 and 0 not in self.writer[key]:  # Go's value of a missing key
                value = None
                self.has_zeros = True
            if kind == "append":
                appended[key] += (value,)
                continue
            if kind == "r":
                own_appends = appended.pop(key, ())
                is_first = key not in known and not own_appends
                self.reads.append((number, key, is_first, value))
                if not _fits_earlier_steps(key, value, known, own_appends):
                    what = f"Internal: a read of key {key} contradicts an earlier step:"
                    yield SNAPSHOT, what, number
            known[key] = value

    def _check_read_sources(self) -> Anomalies:
        """Find the writer of each value that was read."""
        updaters: dict[Hashable, int] = {}
        for number, key, is_first, read in self.reads:
            values = read if self.is_list else () if read is None else (read,)
            if len(set(values)) < len(values):
                yield UNCOMMITTED, f"Duplicate elements in key {key}:", number
            for value in values:
                if (writer := self.writer[key].get(value, -1)) < 0:
                    what = f"No transaction wrote {brief(value)} to key {key}:"
                    yield UNCOMMITTED, what, number
                elif self.calls[writer].outcome == "failed":
                    yield COMMITTED, f"G1a, aborted read of key {key}:", writer, number
                self.has_cross_reads |= writer != number
            if values and (writer := self.writer[key][values[-1]]) != number:
                self.edges.append((writer, number, "wr", key))
                if self.final_writes[key][writer] != values[-1]:
                    what = f"G1b, intermediate read of key {key}:"
                    yield COMMITTED, what, writer, number
            elif values and is_first:
                yield SNAPSHOT, f"A read of key {key} saw its own later write:", number
            if is_first and number in self.final_writes[key]:
                other = updaters.setdefault((key, read), number)
                if other != number:
                    what = f"Lost update: both changed the same version of key {key}:"
                    yield SNAPSHOT, what, other, number

    def _list_orders(self) -> Anomalies:
        """Order the appends to each key by its longest read."""
        longest = self.longest
        for number, key, _, read in sorted(
            self.reads, key=lambda reading: -len(reading[3])
        ):
            other, order = longest.setdefault(key, (number, read))
            if order[: len(read)] != read:
                what = f"Incompatible order: two reads of key {key} diverge:"
                yield COMMITTED, what, other, number
        observed = {(key, value) for _, key, _, read in self.reads for value in read}
        for key, (_, order) in longest.items():
            writers = [self.writer[key][value] for value in order]
            self.edges += [(a, b, "ww", key) for a, b in pairwise(writers)]
            unread = (
                b
                for value, b in self.writer[key].items()
                if (key, value) not in observed
            )
            self.edges += [(a, b, "ww", key) for b in unread for a in writers[-1:]]
        for number, key, _, read in self.reads:
            writer = self.writer[key]
            order = longest[key][1]
            later = order[len(read) :][:1] or [
                value for value in writer if value not in order
            ]
            self.edges += [(number, writer[value], "rw", key) for value in later]

    def _register_orders(self) -> None:
        """Order versions: the initial one is first, and a write follows its read."""
        later: dict[Hashable, list[int]] = defaultdict(list)  # by key and value
        for key, final in self.final_writes.items():
            later[key, None] = list(final)
            if self.level == STRICT:
                for a, b in permutations(final, 2):
                    if self.calls[a].ended_s < self.calls[b].began_s:
                        later[key, final[a]].append(b)
        firsts = [
            (number, key, read)
            for number, key, is_first, read in self.reads
            if is_first
        ]
        for number, key, read in firsts:
            if read is not None and number in self.final_writes[key]:
                later[key, read].append(number)
                self.edges.append((self.writer[key][read], number, "ww", key))
        for number, key, read in firsts:
            self.edges += [
                (number, overwriter, "rw", key) for overwriter in later[key, read]
            ]

    def _graph(self, level: int) -> Graph:
        """Return the dependency graph that must be acyclic at an isolation level."""
        graph: Graph = defaultdict(dict)
        kinds = ("ww", "wr", "rw")[: level + 1]
        for a, b, kind, key in self.edges:
            is_failed = "failed" in (self.calls[a].outcome, self.calls[b].outcome)
            if kind not in kinds or a == b or is_failed:
                continue
            # Snapshot isolation allows a cycle with two adjacent rw edges.
            is_copy = level == SNAPSHOT and kind == "rw"
            to = b, "after rw" if is_copy else "txn"
            graph[a, "txn"].setdefault(to, (kind, key))
            if level == SNAPSHOT and not is_copy:
                graph[a, "after rw"].setdefault(to, (kind, key))
        if level == STRICT:  # a chain of completions stands for all real-time edges
            events = sorted(
                (instant, (self.numbers[id(interval.call)], what))
                for interval in intervals(self.calls)
                for instant, what in ((interval.begin, "begin"), (interval.end, "end"))
            )
            last: Vertex = -1, "end"
            for _, (number, what) in events:
                to = number, "txn" if what == "begin" else "end"
                graph[last].setdefault(to, ("rt", None))
                if what == "end":
                    graph[number, "txn"][last := to] = "rt", None
        return graph


def _labels(calls: list[Call]) -> dict[int, str]:
    """Return the names T1, T2 and so on in order of invocation, by a call's ``id``."""
    return {id(call): f"T{n}" for n, call in enumerate(in_time_order(calls), 1)}


def _without_read_values(steps: Any) -> list[Any]:
    """Return the parts of a transaction's steps that its reply must repeat."""
    return [frozen(step[:2] if step[0] == "r" else step) for step in steps]


def _fits_earlier_steps(
    key: Any, value: Any, known: dict[Any, Any], own_appends: tuple[Any, ...]
) -> bool:
    """Return whether a read shows what its transaction saw, wrote and appended."""
    if key in known:
        expected = known[key] + own_appends if own_appends else known[key]
        return bool(value == expected)
    return not own_appends or value[-len(own_appends) :] == own_appends


def _find_cycle(graph: Graph) -> list[Vertex]:
    """Return a short cycle, with its first vertex again at the end; else nothing."""
    try:
        TopologicalSorter(graph).prepare()
    except CycleError as error:
        starts = [vertex for vertex in error.args[1] if vertex[1] != "end"][
            :MAX_CYCLE_STARTS
        ]
        return min((_shortest_cycle(graph, start) for start in starts), key=len)
    return []


def _shortest_cycle(graph: Graph, start: Vertex) -> list[Vertex]:
    """Return the cycle through `start` with the fewest transactions, using BFS."""
    parents: dict[Vertex, Vertex] = {}
    queue = deque([start])
    while start not in parents:
        here = queue.popleft()
        for there in graph[here]:
            if there not in parents:
                parents[there] = here
                (queue.appendleft if there[1] == "end" else queue.append)(there)
    path = [start, parents[start]]
    while path[-1] != start:
        path.append(parents[path[-1]])
    return [vertex for vertex in reversed(path) if vertex[1] != "end"]
