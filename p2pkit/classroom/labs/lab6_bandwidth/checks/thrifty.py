"""Checks 5.1 to 5.4: a protocol that delivers the same data in fewer bytes."""

from collections.abc import Iterator, Sequence
from math import inf
from typing import Any, NamedTuple

from msgspec.structs import replace

from p2pkit.classroom.labs._advice import SOCKETS_ADVICE, only_if
from p2pkit.classroom.labs._pace import seconds
from p2pkit.classroom.labs._runs import (
    also_visible,
    on_sockets,
    play_each,
    success_rate,
    verdict_on,
)
from p2pkit.classroom.labs.check import ROUNDING, Case, check, deduction, essential
from p2pkit.classroom.labs.evidence import seen_among, seen_in, worst
from p2pkit.classroom.labs.lab6_bandwidth.wire import (
    HEADER_BYTES,
    SPEC,
    Config,
    Digest,
    Readings,
    Versions,
    wire_bytes,
)
from p2pkit.core import topologies
from p2pkit.core.driver import seeded
from p2pkit.faults import Constant, Link
from p2pkit.harness import (
    Act,
    Bands,
    Chart,
    Curve,
    Finding,
    OneNode,
    Run,
    Scenario,
    Subject,
    Verdict,
    ask,
    play_whole,
)
from p2pkit.harness.scenarios.comparison import sends

# Times of the first and the last measurement, and the duration of a run.
FIRST_S = 2.0
LAST_S = 30.0
DURATION_S = 40.0

CHANGES = 20
"""Number of measurements per run, taken by the stations in turn."""

DEADLINE_S = 1.0
"""Deadline for a new value to reach all stations without packet loss. Forwarding at
once takes about 30 ms; forwarding once per period takes several periods."""

LATENCY_S = 0.01

COST_BANDS = Bands(((1.1, 1.0), (1.4, 0.6), (2.5, 0.3)), floor=0.3)

DIGEST_BYTES = HEADER_BYTES + 31

READING_BYTES = HEADER_BYTES + 49
"""Sizes of a datagram with a digest and with one reading, to within two bytes."""

LOSSY_S = 20.0
"""Deadline after the last measurement for all stations to converge under loss. The
reference solution took at most 3.8 s in 150 runs with 20 % packet loss, and 11.8 s with
30 %."""

SOCKET_NODES = 8
SOCKETS_S = 6.0


@check(
    "5.1", "Thrifty brings every value to every station, and soon", points=10,
    kind="simulated", names=("Thrifty",), runs=3,
)  # fmt: skip
@also_visible("with 6 neighbors", degree=6, runs=1)
def delivers_values(subject: Subject, case: Case) -> Verdict:
    runs = play_each(subject.protocol("Thrifty", SPEC), case, scenario_of)
    delays_s = [delay_s for run in runs for delay_s in delays(run)]
    arrived = [delay_s is not None for delay_s in delays_s]
    late = [delay_s is None or delay_s > DEADLINE_S for delay_s in delays_s]
    honest = [_holds_newest(run) for run in runs]
    reaches = Finding(
        "every value reaches every station",
        float(all(arrived)),
        f"{len(arrived):,} arrivals in {len(runs)} runs",
        f"{sum(arrived):,}",
        "a station passes on each value that is new to it",
        2.0,
    )
    is_soon = Finding(
        f"and within {DEADLINE_S:g} s, where nothing is lost",
        float(not any(late)),
        "all of them",
        f"{late.count(False):,} of {len(late):,}",
        "forward an update at once to all neighbors except the sender",
    )
    is_soon = _with_late_value(is_soon, runs, DEADLINE_S)
    if is_soon.holds:  # but perhaps only because a digest came just in time
        is_soon = _check_quiet_neighbors(subject, case, is_soon)
    findings = (
        _with_late_value(reaches, runs),
        is_soon,
        ask(
            "holds(station) is the newest value at every station",
            bool(arrived) and all(honest),
            "in each run",
            f"in {sum(honest)} of {len(runs)} runs",
            "keep self.board as Chatty does, with take_in",
        ),
        _check_later_values(subject, case),
    )
    last = worst(runs, lambda run: (_is_complete(run), _holds_newest(run)))
    chart = Chart(
        "Bytes on the wire in one of the runs",
        "seconds of the run",
        "kilobytes so far",
        (Curve("yours", cumulative_kb(last)),),
    )
    return verdict_on(last, essential(findings, 0, 1), chart)


@check(
    "5.2", "Thrifty takes no more bytes than it must", points=14, kind="cost",
    names=("Thrifty",), needs=("5.1",), runs=3,
)  # fmt: skip
@also_visible("with 5 neighbors", nodes=20, degree=5, runs=1)
def byte_cost(subject: Subject, case: Case) -> Verdict:
    thrifty = subject.protocol("Thrifty", SPEC)
    runs = play_each(thrifty, case, scenario_of)
    wire = sum(wire_bytes(run) for run in runs) / len(runs)
    reference = expected_bytes(case)
    there = all(delay is not None for run in runs for delay in delays(run))
    finding = Finding(
        "it stays within the budget: one flood per change, one digest per period",
        COST_BANDS.share(wire, reference),
        COST_BANDS.says(reference, "bytes"),
        f"{wire:,.0f} bytes a run",
        "each datagram counts, with its headers of 42 bytes",
    )
    if not finding.holds:
        finding = replace(finding, measured=f"{finding.measured}; {_spending(runs[0])}")
    finding = only_if(there, "some values do not arrive", finding)
    findings = essential((finding, _check_versions(thrifty, case)), 0)
    return verdict_on(worst(runs, _is_complete), findings)


def _spending(run: Run) -> str:
    """Describe how often a station sends each kind of message."""
    counts = run.journal.counts()
    stations = run.scenario.nodes
    digests = counts.get("Digest", 0)
    period = "never"
    if digests:
        period = f"every {seconds(DURATION_S * stations / digests)}"
    return (
        f"a station sent {counts.get('Readings', 0) / stations / CHANGES:.1f} Readings "
        f"and {counts.get('Versions', 0) / stations / CHANGES:.1f} Versions per "
        f"measurement, and a Digest {period} (`period_s` is {Config().period_s:g})"
    )


def _with_late_value(
    finding: Finding, runs: Sequence[Run], deadline_s: float = inf
) -> Finding:
    """Add to a failed finding the first value that is late or missing, with its log."""
    if finding.holds:
        return finding
    run, (source, name, at_s, delay_s) = next(
        (run, delivery)
        for run in runs
        for delivery in _deliveries(run)
        if delivery.delay_s is None or delivery.delay_s > deadline_s
    )
    outcome = "never got" if delay_s is None else f"waited {seconds(delay_s)} for"
    value = f"the value that {source} measured at T={at_s:.3f}"
    finding = replace(finding, measured=f"{finding.measured}; {name} {outcome} {value}")
    until_s = inf if delay_s is None else at_s + delay_s + ROUNDING
    entries = (x for x in run.journal.entries if x.node == name and x.at_s <= until_s)
    return seen_among(run, finding, entries)


def _check_quiet_neighbors(subject: Subject, case: Case, is_soon: Finding) -> Finding:
    """Return `is_soon`; as failed if a new value waits for the next period.

    The station measures just after its own digest, and no neighbor sends it one.
    """
    node = OneNode(subject.protocol("Thrifty", SPEC), Config(), 3, case.seed)
    while not node.wait(LATENCY_S) and node.ctx.now_s < Config().period_s:
        pass
    measured_s = node.ctx.now_s
    node.ask("measure", 0, b"9 knots")
    node.wait(DEADLINE_S - 2 * LATENCY_S)
    if any(x.kind == "sent" and x.at_s >= measured_s for x in node.ctx.log):
        return is_soon
    measured = (
        f"it measured at T={measured_s:.3f}, and then sent nothing for "
        f"{seconds(node.ctx.now_s - measured_s)}"
    )
    expected = "a message in time, also if no neighbor asks"
    failed = replace(is_soon, share=0.0, expected=expected, measured=measured)
    return seen_in(node, failed)


def _check_later_values(subject: Subject, case: Case) -> Finding:
    """Let two stations measure at once, one of them twice, and both again later."""
    times_s = [(2.0, 0), (2.0, 1), (2.005, 0), (4.0, 1), (4.005, 0), (4.01, 0)]
    acts = tuple(
        Act(at_s, station, "measure", (station, b"%d knots" % number))
        for number, (at_s, station) in enumerate(times_s)
    )
    ring = topologies.ring(12)  # so wide that anti-entropy alone is too slow
    scenario = Scenario(12, case.seed, Config(), links=ring, lasts_s=6.0)
    thrifty = subject.protocol("Thrifty", SPEC)
    first, later = (play_whole(thrifty, scenario.but(acts=x)) for x in (acts[:1], acts))

    def count_late(run: Run) -> int:
        return sum(delay is None or delay > DEADLINE_S for delay in delays(run))

    finding = ask(
        "a station's later values arrive as soon as its first, also if they overlap",
        not count_late(later) or count_late(first) > 0,
        f"all within {DEADLINE_S:g} s",
        f"{count_late(later)} arrivals late or missing",
        "each version of a reading is news, whatever was sent before",
        2.0,
    )
    return _with_late_value(deduction(finding), [later], DEADLINE_S)


def _check_versions(thrifty: type[Any], case: Case) -> Finding:
    """Check the replies to `Versions`, unless the design does not use it."""
    node = OneNode(thrifty, Config(), 3, case.seed)
    node.hear(0, Readings(((1, 1, b"a"), (2, 2, b"b"), (3, 1, b"c"))))
    held = (1, 1), (2, 2), (3, 1)
    answer = node.hear(1, Digest(bytes(8)))
    uses_versions = Versions(held) in [packet.message for packet in answer]
    replies: dict[tuple[tuple[int, int], ...], list[Any]] = {
        held: [],
        ((1, 1), (2, 1)): [[2, 3]],
        ((1, 2), *held[1:]): ["Versions"],
        (*held, (4, 1)): ["Versions"],
    }
    claim = "a reply to Versions has what is needed, and nothing else"
    rule = "send the readings that the peer lacks; Versions only if it has newer ones"
    finding = ask(claim, True, weight=0.2)
    for theirs, right in replies.items() if uses_versions else ():
        sent = node.hear(1, Versions(theirs))
        got = [
            sorted(item[0] for item in packet.message.items)
            if isinstance(packet.message, Readings)
            else type(packet.message).__name__
            for packet in sent
        ]
        if got != right or any(packet.to != node.neighbors[1] for packet in sent):
            reply = right[0] if right else "nothing"
            reply = reply if isinstance(reply, str) else f"Readings of stations {reply}"
            expected = f"{reply} to neighbor 1, since it holds {held}"
            finding = sends(claim, sent, expected, rule, 0.2, holds=False)
    return finding


def expected_bytes(case: Case) -> float:
    """Return the theoretical bytes per run of the reference design.

    A change floods a graph of n stations and e links: 2e - n + 1 datagrams. Besides
    that, each station sends one digest a period. The reference solution takes 0.99
    to 1.01 times as much, at 12 to 40 stations with 3 to 8 peers, in 150 runs.
    """
    nodes: int = case["nodes"]
    degree: int = case["degree"]
    flood = nodes * degree - nodes + 1
    periods = DURATION_S / Config().period_s
    return CHANGES * flood * READING_BYTES + nodes * periods * DIGEST_BYTES


@check(
    "5.3", "Thrifty converges despite packet loss", points=4,
    kind="lossy", names=("Thrifty",), needs=("5.2",), runs=6, loss=0.2,
)  # fmt: skip
@also_visible("with more loss", nodes=20, loss=0.3)
def survives_loss(subject: Subject, case: Case) -> Verdict:
    thrifty = subject.protocol("Thrifty", SPEC)
    link = Link(latency=Constant(LATENCY_S), loss=case["loss"])

    def play(seed: int) -> Run:
        scenario = scenario_of(case, seed).but(link=link, lasts_s=LAST_S + LOSSY_S)
        return play_whole(thrifty, scenario, _is_complete)

    rate, runs = success_rate(case, play, _is_complete)
    finding = ask(
        f"with {case['loss']:.0%} packet loss every station gets every latest value",
        rate.is_enough,
        f"{rate.needed} of {rate.planned} runs",
        rate,
        "anti-entropy repairs a loss: Digest, then Versions",
    )
    return verdict_on(runs[-1], [_with_late_value(finding, runs)])


@check(
    "5.4", "Thrifty works on real sockets", points=2, kind="sockets",
    names=("Thrifty",), needs=("5.2",),
)  # fmt: skip
def runs_on_sockets(subject: Subject, case: Case) -> Verdict:
    thrifty = subject.protocol("Thrifty", SPEC)
    scenario = Scenario(
        nodes=SOCKET_NODES,
        seed=case.seed,
        config=Config(period_s=0.2),
        links=topologies.regular(SOCKET_NODES, 4, case.seed),
        lasts_s=SOCKETS_S,
        acts=tuple(Act(0.1, n, "measure", (n, b"%d knots" % n)) for n in range(3)),
        link=Link(latency=Constant(0.002), loss=0.1),
        most_messages=20_000,
    )
    run = on_sockets(thrifty, scenario, _is_complete)
    arrived = [delay is not None for delay in delays(run)]
    finding = ask(
        "three values reach every node over UDP, with 10% packet loss",
        bool(arrived) and all(arrived),
        f"{len(arrived)} arrivals within {SOCKETS_S:g} s",
        sum(arrived),
        SOCKETS_ADVICE,
    )
    return verdict_on(run, [_with_late_value(finding, [run])])


def own_run(subject: Subject, case: Case) -> Run:
    """Run the student's `Thrifty` with the student's seed."""
    thrifty = subject.protocol("Thrifty", SPEC)
    run = play_whole(thrifty, scenario_of(case, case["seed"]))
    heard = _arrivals(run)
    acts = run.scenario.acts
    for name in run.names:
        run.label(name, "lacks the latest value", "gray")
    ends_s = [*(act.at_s for act in acts[1:]), DURATION_S]
    for act, next_s in zip(acts, ends_s, strict=True):
        station, value = act.args
        for name in run.names[: act.node] + run.names[act.node + 1 :]:
            run.label(name, "lacks the latest value", "gray", act.at_s)
            if (at_s := heard.get((name, station, value), next_s)) < next_s:
                run.label(name, "received it", "green", at_s)
        run.label(run.names[act.node], "measured it", "orange", act.at_s)
    return run


def scenario_of(case: Case, seed: int) -> Scenario:
    """Return a scenario in which the stations measure in turn, some twice."""
    nodes = case["nodes"]
    step_s = (LAST_S - FIRST_S) / (CHANGES - 1)
    acts = []
    wind = seeded(seed, "wind")
    for number in range(CHANGES):
        station = number * 7 % nodes
        # Values are random, so that a node cannot predict one from earlier ones.
        value = b"%02d: %04d hPa, wind %03d" % (
            station,
            wind.randrange(9000),
            wind.randrange(1000),
        )
        at_s = FIRST_S + number * step_s
        acts.append(Act(at_s, station, "measure", (station, value)))
    return Scenario(
        nodes=nodes,
        seed=seed,
        config=Config(),
        acts=tuple(acts),
        lasts_s=DURATION_S,
        links=topologies.regular(nodes, case["degree"], seed),
        most_messages=nodes * case["degree"] * 400,
    )


class _Delivery(NamedTuple):
    """The way of a value from the station that measured it to another."""

    source: str
    receiver: str
    at_s: float  # of the measurement
    delay_s: float | None  # None if it never came


def delays(run: Run) -> Iterator[float | None]:
    """Yield how long each value took to each other station; None if it never came."""
    return (delivery.delay_s for delivery in _deliveries(run))


def _deliveries(run: Run) -> Iterator[_Delivery]:
    """Yield the deliveries of each station's last value: older ones may be skipped."""
    heard = _arrivals(run)
    names = run.names
    for station, (at_s, value) in _newest_values(run).items():
        for number, name in enumerate(names):
            if number != station:
                came_s = heard.get((name, station, value))
                delay_s = None if came_s is None else came_s - at_s
                yield _Delivery(names[station], name, at_s, delay_s)


def _arrivals(run: Run) -> dict[tuple[str, int, bytes], float]:
    """Return the time of the first arrival, by receiving node, station and value."""
    heard: dict[tuple[str, int, bytes], float] = {}
    for entry in run.journal.of("heard", Readings):
        for station, _, value in entry.message.items:
            heard.setdefault((entry.node, station, value), entry.at_s)
    return heard


def cumulative_kb(run: Run) -> tuple[tuple[float, float], ...]:
    """Return the cumulative kilobytes on the wire, with one point per second."""
    total = 0
    points = [(0.0, 0.0)]
    for entry in run.journal.of("sent"):
        total += len(entry.data) + HEADER_BYTES
        if entry.at_s - points[-1][0] >= 1.0:
            points.append((entry.at_s, total / 1000))
    return tuple(points)


def _newest_values(run: Run) -> dict[int, tuple[float, bytes]]:
    return {act.node: (act.at_s, act.args[1]) for act in run.scenario.acts}


def _is_complete(run: Run) -> bool:
    if run.journal.now() < max(act.at_s for act in run.scenario.acts):
        return False
    return all(delay is not None for delay in delays(run))


def _holds_newest(run: Run) -> bool:
    return all(
        run.ask(number, "holds", station) == value
        for station, (_, value) in _newest_values(run).items()
        for number in range(run.scenario.nodes)
    )
