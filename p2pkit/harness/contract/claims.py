"""One run of the overlay contract: a cluster, its workload and the claims."""

from collections.abc import Callable, Container, Generator, Iterable, Iterator, Sequence
from concurrent.futures import Future
from functools import cache, partial
from itertools import count, cycle, islice
from math import inf
from typing import Any, NamedTuple, cast

import msgspec

from p2pkit.cluster import Cluster
from p2pkit.cluster.keywords import resolve, unambiguous
from p2pkit.core import P2PError, brief
from p2pkit.core.description import Actor, Call, Contract, Script, Stage
from p2pkit.core.driver import seeded
from p2pkit.faults.link import Link, Uniform
from p2pkit.harness.support.validation import is_integer, require
from p2pkit.observe import check
from p2pkit.observe.verdict import Verdict
from p2pkit.scenes.scripts import ScriptRunner

CLAIMS = {
    "connected": "the overlay is connected",
    "views": "every node's view is right",
    "kept": "every acknowledged write is readable",
    "fresh": "new writes reach the other nodes",
    "copies": "copies stay near k",
    "idle": "traffic returns to its idle level",
    "time": "concurrent writes take about as long as one",
}
"""The claims of the contract, by the names that an `Inherent` uses."""

LINK = Link(latency=Uniform(0.005, 0.05))
"""The network in virtual time."""

MAX_WRITERS = 12

SPREAD_S = 20.0
"""Seconds that a write has to reach the other nodes of an undisturbed overlay."""

MAX_TIMER_S = 86_400.0
"""A setting of a day or more is not waited for while a cluster ages."""

MAX_COPIES_RATIO = 2
"""The copies of a write may differ from k by this factor, in either direction."""

SETTLE_S = 60.0
"""Seconds after the last call in which its messages may still travel."""

TIMED_WRITES = 24
MAX_TIME_RATIO = 2.0
TIME_SLACK_S = 1.0
"""`TIMED_WRITES` at once may take `MAX_TIME_RATIO` times as long as one, plus this."""

IDLE_SLACK_BYTES_PER_S = 1.0
"""Traffic that any node may add: about one small message a minute."""


class _Write(NamedTuple):
    """An acknowledged write."""

    node: int
    text: str
    receipt: Any


class _Node(Actor):
    """A node that records its calls, so that a forgotten ``yield`` is noticed."""

    def __init__(self, stage: Stage, index: int) -> None:
        super().__init__(stage, stage.seats[index])
        self.unyielded: dict[int, Call] = {}

    def __getattr__(self, verb: str) -> Callable[..., Call]:
        make = super().__getattr__(verb)

        def record(*args: Any, **kwargs: Any) -> Call:
            call = make(*args, **kwargs)
            return self.unyielded.setdefault(id(call), call)

        return record


class _Runner(ScriptRunner):
    """Runs a script of a `_Node`."""

    node: _Node

    def _begin(self, request: Any) -> Future[Any]:
        self.node.unyielded.pop(id(request), None)
        return super()._begin(request)


def _run(contract: Contract, part: str, node: Actor, *args: Any) -> Script:
    """Run a script of the contract; raise `TypeError` if it cannot be trusted."""
    script = getattr(contract, part)(node, *args)
    what = f"the contract's {part}"
    if not isinstance(script, Generator):
        reason = f"{what} returned {brief(script)}: write a script, which yields calls"
        raise TypeError(reason)
    unyielded = cast("_Node", node).unyielded
    unyielded.clear()  # of an earlier script that an error ended
    result = yield from script
    for call in unyielded.values():
        reason = f"{what} never ran node.{call.what}(...): put yield before the call"
        raise TypeError(reason)
    if part in ("read", "holds", "check") and result and result != True:  # noqa: E712  # NumPy
        reason = f"{what} returned {brief(result)}: return True or False"
        raise TypeError(reason)
    if part == "check" and result is not None and not result:
        reason = f"its check returned {brief(result)}"
        raise P2PError(reason)
    return result


class Cell:
    """One run: a cluster, its workload, and the writes that were acknowledged."""

    def __init__(self, cluster: Cluster, contract: Contract) -> None:
        self.cluster = cluster
        self.contract = contract
        self.rng = seeded(cluster.seed, "contract")
        self.check = partial(_run, contract, "check")
        self.writes: list[_Write] = []
        self._copies = _wanted_copies(contract, cluster.config) if contract.holds else 0
        self._numbers = count()
        self._scripts: list[Future[Any]] = []
        self._first_record = 0

    def alive(self) -> list[int]:
        """Return the running nodes in a random order."""
        nodes = [x.index for x in self.cluster.run.records if x.state == "alive"]
        return self.rng.sample(nodes, len(nodes))

    def dead(self) -> list[int]:
        """Return the nodes that are down."""
        return [x.index for x in self.cluster.run.records if x.state == "dead"]

    def spread_s(self) -> float:
        """Return a write's time to spread; fixed views waste rounds on dead peers."""
        return SPREAD_S * len(self.cluster) / max(1, len(self.cluster.alive))

    def begin(self, script: Callable[[Actor], Script], node: int) -> Future[Any]:
        """Start a script at a node; its result may be the `P2PError` that ended it."""
        run = self.cluster.run
        future = Future[Any]()

        def on_end(result: Any, error: Exception | None) -> None:
            if error is None or isinstance(error, P2PError):
                future.set_result(error or result)
            else:  # a bug in the script must not count as a refused write
                future.set_exception(error)

        records = partial(run.trace.since, self._first_record)
        config = run.task.config
        now = run.carrier.now
        stage = Stage(run.records, config, self.rng, 0, {}, now, records)
        with run.carrier.lock:
            actor = _Node(stage, node)
            options = self.cluster._options
            runner = _Runner(run, options, stage, script(actor), on_end)
            runner.node = actor
            runner.resume()
        self._scripts.append(future)
        return future

    def finish(self) -> None:
        """Wait for all scripts; each of their calls has a timeout."""
        for script in self._scripts:
            self.cluster.run.hosts.result(script, "a script", MAX_TIMER_S)
        self._scripts.clear()

    def at_each(
        self, script: Callable[[Actor], Script], nodes: Iterable[int]
    ) -> dict[int, Any]:
        """Run a script at these nodes concurrently; return the results by node."""
        futures = {node: self.begin(script, node) for node in nodes}
        self.finish()
        return {node: future.result() for node, future in futures.items()}

    def set_up(self, nodes: Iterable[int]) -> None:
        """Prepare new nodes."""
        if self.contract.setup is not None:
            setup = partial(_run, self.contract, "setup")
            for result in self.at_each(setup, nodes).values():
                if isinstance(result, P2PError):
                    raise result

    def write(self, node: Actor) -> Script:
        """Write a new text, and record it once it is acknowledged."""
        text = f"w{next(self._numbers):04}x"  # no text is a part of another
        receipt = yield from _run(self.contract, "write", node, text)
        self.writes.append(_Write(node.index, text, receipt))
        return self.writes[-1]

    def work(self, seconds: float, nodes: Sequence[int] = (), writes: int = 8) -> None:
        """Let time pass while nodes, by default all, take turns to write and read."""
        contract = self.contract
        for node in islice(cycle(nodes or self.alive()), writes):
            # Reads and checks may fail now, but must do no lasting harm.
            scripts = [contract.check and self.check, contract.write and self.write]
            if contract.keeps_writes and self.writes:
                scripts.append(partial(self._read, [self.rng.choice(self.writes)]))
            for script in scripts:
                if script and self.cluster[node].state == "alive":
                    self.begin(script, node)
            self.cluster.advance(seconds / writes)

    def judge(self, spread_s: float) -> dict[str, Verdict]:
        """Check each claim once; the new writes come last, as they may repair."""
        contract = self.contract
        trace = self.cluster.trace
        self._first_record = len(trace)
        verdicts = {"connected": check.connected(self.cluster)}
        if contract.check is not None:
            results = self.at_each(self.check, self.alive())
            wrong = self._errors(sorted(results.items()), "")
            verdicts["views"] = _verdict("views", len(results), wrong)
        if contract.write is None:
            return verdicts
        if contract.keeps_writes and self.writes:
            verdicts["kept"] = self._read_all("kept", list(self.writes))
        results = self.at_each(self.write, self.alive()[:MAX_WRITERS])
        self.cluster.advance(spread_s)
        if refused := self._errors(results.items(), " cannot write"):
            verdicts["fresh"] = _verdict("fresh", len(results), refused)
        else:
            verdicts["fresh"] = self._read_all("fresh", list(results.values()))
        return verdicts

    def judge_copies(self) -> Verdict:
        """Count the running nodes that store each write."""
        contract = self.contract
        nodes = self.alive()
        k = min(self._copies, len(nodes))

        def holds_each(node: Actor) -> Script:
            held = []
            for write in self.writes:
                holds = yield from _run(contract, "holds", node, *write[1:])
                held.append(bool(holds))
            return held

        results = self.at_each(holds_each, nodes)
        if errors := self._errors(results.items(), " cannot tell what it holds"):
            return _verdict("copies", len(nodes), errors)
        wrong = []
        for number, write in enumerate(self.writes):
            copies = sum(held[number] for held in results.values())
            if not k / MAX_COPIES_RATIO <= copies <= k * MAX_COPIES_RATIO:
                wrong.append(f"{copies} nodes hold {write.text}, where k is {k}")
        return _verdict("copies", len(self.writes), wrong)

    def judge_time(self) -> Verdict:
        """Compare a node's concurrent writes with the slowest of three single ones."""
        node = self.alive()[0]
        one_s = max(self._time_writes(node, 1) for _ in range(3))
        all_s = self._time_writes(node, TIMED_WRITES)
        detail = (
            f"{TIMED_WRITES} writes at once take {all_s:.1f} s at "
            f"{self.cluster[node].name}, and one takes {one_s:.1f} s."
        )
        holds = all_s <= MAX_TIME_RATIO * one_s + TIME_SLACK_S < inf
        return Verdict(CLAIMS["time"], int(holds), 1, detail)

    def _time_writes(self, node: int, writes: int) -> float:
        """Return the seconds until all writes are acknowledged; infinite if refused."""
        began_s = self.cluster.now()
        futures = [self.begin(self.write, node) for _ in range(writes)]
        self.finish()
        if any(isinstance(future.result(), P2PError) for future in futures):
            return inf
        return self.cluster.now() - began_s

    def judge_idle_traffic(self, ratio: float) -> Verdict:
        """Compare idle traffic with that of an equal, undisturbed cluster."""
        cluster = self.cluster
        sent = self.idle_traffic()
        protocol: Any = cluster.protocol_class
        size = len(cluster.alive), len(self.writes)
        level = _idle_level(protocol, self.contract, *size)
        detail = (
            f"An idle node sends {sent:,.1f} bytes a second, and {level:,.1f} in an "
            "undisturbed cluster with as many nodes and writes."
        )
        holds = sent <= ratio * level + IDLE_SLACK_BYTES_PER_S
        return Verdict(CLAIMS["idle"], int(holds), 1, detail)

    def idle_traffic(self) -> float:
        """Return the bytes per node and second, over a period of the longest timer."""
        cluster = self.cluster
        seconds = self.longest_timer_s()
        cluster.advance(SETTLE_S)
        before = _sent_bytes(cluster)
        cluster.advance(seconds)
        return (_sent_bytes(cluster) - before) / seconds / len(cluster.alive)

    def longest_timer_s(self) -> float:
        """Return the protocol's longest period or timeout."""
        return max([self.contract.age_s, *_timers_s(self.cluster.config)])

    def _errors(self, results: Iterable[tuple[int, Any]], what: str) -> list[str]:
        errors = (
            (node, result) for node, result in results if isinstance(result, P2PError)
        )
        return [f"{self.cluster[node].name}{what}: {error}" for node, error in errors]

    def judge_within(
        self, seconds: float, excused: Container[str] = ()
    ) -> dict[str, Verdict]:
        """Check the claims after this time; on real sockets, until they hold."""
        cluster = self.cluster
        if cluster.run.is_virtual:
            cluster.advance(seconds)
            self.finish()
            return self.judge(self.spread_s())
        deadline_s = cluster.now() + seconds
        spread_s = 1.0
        self.finish()
        while True:
            is_last = cluster.now() >= deadline_s
            verdicts = self.judge(spread_s)
            if is_last or all(
                verdict or claim in excused for claim, verdict in verdicts.items()
            ):
                return verdicts
            spread_s = min(2 * spread_s, SPREAD_S)
            cluster.advance(1.0)

    def _read_all(self, claim: str, writes: list[_Write]) -> Verdict:
        """Read each write at other nodes, which take turns so that all of them read."""
        nodes = self.alive()
        wanted = self.contract.readers
        readers = max(wanted or len(nodes), len(nodes) // len(writes) + 1)
        turns = cycle(nodes)
        todo = {node: list[_Write]() for node in nodes}
        for write in writes:
            others = (node for node in turns if node != write.node)
            for reader in islice(
                others, min(readers, len(nodes) - (write.node in todo))
            ):
                todo[reader].append(write)
        results = self.at_each(lambda node: self._read(todo[node.index], node), nodes)
        wrong = [text for node in sorted(results) for text in results[node]]
        return _verdict(claim, sum(map(len, todo.values())), wrong)

    def _read(self, writes: list[_Write], node: Actor) -> Script:
        """Read writes one after the other; return a message for each that fails."""
        wrong = []
        for write in writes:
            what = f"{write.text} of {node.stage[write.node]}"
            try:
                if not (yield from _run(self.contract, "read", node, *write[1:])):
                    wrong.append(f"{node} does not find {what}")
            except P2PError as error:
                wrong.append(f"{node} cannot read {what}: {error}")
        return wrong


def _verdict(claim: str, total: int, wrong: list[str]) -> Verdict:
    detail = f"{wrong[0].rstrip('.')}." if wrong else ""
    return Verdict(CLAIMS[claim], total - len(wrong), total, detail)


def _wanted_copies(contract: Contract, config: Any) -> int:
    """Return k, which a contract states as a number or as the name of a setting."""
    copies: Any = contract.copies
    k: Any = getattr(config, copies, None) if isinstance(copies, str) else copies
    what = "with holds, copies must be a positive integer or the name of such a setting"
    require(is_integer(k) and k > 0, what, copies)
    return cast("int", k)


@cache
def _idle_level(
    protocol: type[Any], contract: Contract, nodes: int, writes: int
) -> float:
    """Return the idle traffic of an undisturbed cluster of this size."""
    with make_cluster(protocol, contract, nodes, 0, "virtual") as cluster:
        cell = Cell(cluster.wait_ready(), contract)
        cell.set_up(cell.alive())
        cluster.advance(SPREAD_S)
        for node in islice(cycle(cell.alive()), writes):
            cell.at_each(cell.write, [node])
        cluster.advance(contract.within_s)
        return cell.idle_traffic()


def _sent_bytes(cluster: Cluster) -> int:
    return sum(tally.payload_bytes for tally in cluster.counters.sent.values())


def _timers_s(settings: Any) -> Iterator[float]:
    """Yield the durations among settings, which by convention end in ``_s``."""
    if isinstance(settings, msgspec.Struct):
        for name, value in msgspec.structs.asdict(settings).items():
            yield from _timers_s(value)
            is_time = name.endswith("_s") and isinstance(value, int | float)
            if is_time and value < MAX_TIMER_S:
                yield value


def make_cluster(
    protocol: type[Any], contract: Contract, nodes: int, seed: int, carrier: str
) -> Cluster:
    """Return a cluster with the contract's options, not yet started."""
    options: dict[str, Any] = {"seed": seed, "carrier": carrier, "progress": "none"}
    options |= {"link": LINK} if carrier == "virtual" else {"processes": 2}
    options |= resolve(Cluster.__init__, protocol, contract.options)
    return Cluster(protocol, nodes, **unambiguous(Cluster.__init__, protocol, options))


def has_fixed_topology(protocol: type[Any], contract: Contract) -> bool:
    """Return whether the nodes are given their peers, so that none can be added."""
    if contract.options.get("peer_sampling"):
        return False
    default = getattr(protocol, "topology", None)
    return contract.options.get("topology", default) is not None
