"""One Maelstrom test: start nodes, run the workload under faults, recover, check."""

from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, ExitStack, nullcontext, suppress
from datetime import datetime
from functools import partial
from math import inf
from pathlib import Path

from p2pkit.cluster import Cluster
from p2pkit.cluster.injection.schedule import follow
from p2pkit.core import LabError
from p2pkit.core.driver import infrequent_gc, seeded
from p2pkit.harness.checkers import judging
from p2pkit.harness.checkers.eventual import violation
from p2pkit.harness.faults.message_delays import DeliveryLog
from p2pkit.harness.maelstrom.clients import IS_DOWN, IS_STARTING, Clients
from p2pkit.harness.maelstrom.nemesis import ManualChange, Outage, draw_outages
from p2pkit.harness.maelstrom.network import (
    NO_CRASH_CLAIM,
    Network,
    Printer,
    RunAborted,
)
from p2pkit.harness.maelstrom.options import Options
from p2pkit.harness.maelstrom.process import find_program
from p2pkit.harness.maelstrom.report import Result
from p2pkit.harness.maelstrom.workloads import (
    TIMEOUT_S,
    WORKLOADS,
    Workload,
    WorkloadOptions,
)
from p2pkit.harness.trials import recovery
from p2pkit.harness.trials.definition import sort_steps
from p2pkit.harness.trials.results import Case, Played
from p2pkit.harness.trials.single_run import relative_to
from p2pkit.observe.calls import Call, Operations
from p2pkit.observe.verdict import Verdict
from p2pkit.runtime.files import user_path

MAX_MESSAGES = 100_000
"""Maximum number of messages that are kept for the report: the first ones."""


def run_test(
    options: Options,
    say: Printer = lambda line: None,
    watching: Callable[[Cluster], AbstractContextManager[object]] = nullcontext,
    command: str = "",
) -> Result:
    """Run a test in real time, and save its report.

    Parameters
    ----------
    options : Options
        The program, the workload and the faults.
    say : callable
        Takes each line of progress, and of the logs that `options` ask for.
    watching : callable
        Takes the cluster, and returns a context that is open while it runs.
    command : str
        What the report shows as the way to repeat the test.

    Raises
    ------
    SpawnFailed
        If the program cannot be started.
    """
    argv = find_program(options.command[0]), *options.command[1:]
    folder = _new_folder(options)
    workload = _make_workload(options)
    network = Network(options, argv, folder / "node-logs", say)
    clients = Clients(options, workload, network, seeded(options.seed, "clients"))
    faults = draw_outages(
        seeded(options.seed, "nemesis"),
        options.nemesis,
        options.nodes,
        options.nemesis_interval_s,
        options.time_limit_s,
    )
    say(f"Testing {options.workload} with seed {options.seed}. Files go to {folder}")
    cluster = network.cluster
    verdicts = list[Verdict]()
    settled_s = inf
    with network, infrequent_gc():
        with cluster.messages(MAX_MESSAGES) as window, ExitStack() as stack:
            first = cluster.journal.count
            stack.enter_context(watching(cluster))
            try:
                settled_s = _run_phases(
                    options, workload, network, clients, faults, say
                )
            except RunAborted as error:
                claim, detail = error.args
                verdicts = [Verdict(claim, 0, 1, detail, {"at_s": clients.now()})]
            entries = [
                entry
                for entry in list(cluster.journal.entries)
                if entry.number >= first
            ]
        if not (own := judging.no_crash(cluster)):  # a crash in our proxy for a node
            raise RuntimeError(own.detail)
        names = network.names
        counters = cluster.counters
        ended_s = clients.now()
        flights = relative_to(clients.began_s, window.flights)
    calls = tuple(clients.calls)
    by_hand = [
        ManualChange.of(entry, [*names.values()], clients.began_s) for entry in entries
    ]
    workload.has_outages |= bool(by_hand)
    stalls_s = [stall_s - clients.began_s for stall_s in network.stalls_s]
    is_quiet = network.backlog_s - clients.began_s < settled_s - options.recovery_s / 2
    calm_s = inf if faults or by_hand else clients.until_s
    applied = [fault for fault in faults if fault.at_s <= ended_s]
    verdicts = verdicts or [
        Verdict(NO_CRASH_CLAIM, 1, 1),
        *_check_history(workload, calls, settled_s, is_quiet),
        *_check_availability(calls, options.availability, stalls_s),
        *_check_answered(calls, clients.stray_hint, calm_s),
        *_check_recovery(calls, applied, options.recovery_s),
    ]
    used = {*options.nodes, *(flight.target for flight in flights)}
    names = {address: name for address, name in names.items() if name in used}
    steps = sort_steps(step for step in (*faults, *by_hand) if step.at_s <= ended_s)
    case = Case(options.seed, len(options.nodes), steps)
    log = DeliveryLog("")
    played = Played(
        case, calls, cluster.trace, tuple(verdicts), log, names, counters, flights
    )
    finals = len(options.nodes) * (settled_s < inf)
    lasted_s = max(1e-3, min(ended_s, clients.until_s))
    rate_hz = (clients.operations - finals) / lasted_s
    result = Result(
        played,
        folder,
        clients.operations,
        {name: network.messages[name] for name in ("servers", "clients")},
        workload.stable_latencies_s(calls),
        rate_hz,
        network.max_lag_s,
    )
    result.save(network.codec, command)
    return result


def _run_phases(
    options: Options,
    workload: Workload,
    network: Network,
    clients: Clients,
    faults: Sequence[Outage],
    say: Printer,
) -> float:
    """Run a test's phases; return the time at which the final reads began."""
    if "partition" in options.nemesis and len(options.nodes) == 1:
        say("One node cannot be partitioned: this run has no partitions.")
    network.run_until(lambda: all(map(clients.is_ready, options.nodes)))
    say(f"The nodes are initialized. Making requests for {options.time_limit_s:g} s.")
    with network.cluster.run.carrier.lock:
        clients.begin()
        network.max_lag_s = 0.0
        network.stalls_s = []
        follow(network.cluster.run, faults)
        for fault in faults:
            network.after(fault.at_s, partial(say, str(fault)))
    network.run_until(clients.is_done)
    if workload.final is None:
        if faults:
            say("This workload has no final reads that check every node's recovery.")
        return inf
    say(f"Waiting {options.recovery_s:g} s for recovery, before the final reads.")
    settled_s = clients.now() + options.recovery_s
    network.run_until(lambda: clients.now() >= settled_s)
    with network.cluster.run.carrier.lock:
        clients.finish(workload.final)
    network.run_until(clients.is_done)
    return settled_s


def _check_history(
    workload: Workload, calls: Sequence[Call], settled_s: float, is_quiet: bool
) -> list[Verdict]:
    """Check a history; failed final reads are inconclusive if the harness lagged."""
    verdicts = workload.check(calls, settled_s)
    if is_quiet or all(verdicts):
        return verdicts
    detail = (
        "The nodes wrote faster than p2pkit could read, so their messages were late "
        "for the final reads. Look for messages that are forwarded in a loop, send "
        "fewer, or repeat the test on an idle machine."
    )
    return [
        verdict if verdict.outcome == "fails" else Verdict(verdict.claim, 0, 0, detail)
        for verdict in workload.check(calls, inf)
    ]


def _check_availability(
    calls: Sequence[Call], wanted: float | None, stalls_s: Sequence[float]
) -> list[Verdict]:
    """Check the success rate, excusing timeouts near a stall of the harness."""
    if wanted is None:
        return []
    share = "all" if wanted == 1 else f"at least {100 * wanted:g}% of the"
    claim = f"{share} requests succeed"
    counts = Operations.of(calls)
    if not calls or counts.ok / len(calls) >= wanted:
        # Else the rate is one case
        cases = len(calls) if counts.ok == len(calls) else 1
        return [Verdict(claim, cases, cases, f"{counts}.")]
    blamed = [
        call
        for call in calls
        if call.outcome != "ok"
        and (
            call.result in (IS_DOWN, IS_STARTING)
            or all(abs(at_s - call.began_s) > TIMEOUT_S for at_s in stalls_s)
        )
    ]
    if (len(calls) - len(blamed)) / len(calls) >= wanted:
        detail = (
            f"{counts}, but p2pkit itself stalled within {TIMEOUT_S:g} s of the "
            "failures, and may have caused them. Repeat the test on an idle machine."
        )
        return [Verdict(claim, 0, 0, detail)]
    what = f"{counts}. The first that did not succeed:"
    return [violation(claim, counts.ok, len(calls), what, blamed[0])]


def _check_answered(
    calls: Sequence[Call], hint: str, calm_s: float = inf
) -> list[Verdict]:
    """Return an inconclusive verdict if some type of request never succeeded.

    Likewise for a node, and if either stopped in the first half of `calm_s`, the
    duration of a run without faults.
    """
    detail = (
        _describe_unanswered_verb(calls, hint)
        or _describe_silent_node(calls, calm_s)
        or _describe_late_failures(calls, calm_s)
    )
    return [Verdict(judging.RESPONSIVE_CLAIM, 0, 0, detail)] if detail else []


def _describe_unanswered_verb(calls: Sequence[Call], hint: str) -> str:
    """Describe a type of request that never succeeded; empty if there is none."""
    # The result of a cas that was refused for the state it found is False.
    answered = {
        call.verb for call in calls if call.outcome == "ok" and call.result is not False
    }
    for call in calls:
        if call.verb not in answered:
            if not hint and str(call.result).startswith("no reply"):
                hint = " Check that the node replies, and flushes stdout."
            return f"No {call.verb} succeeded. The first: {call}.{hint}"
    return ""


def _describe_silent_node(calls: Sequence[Call], calm_s: float) -> str:
    """Describe a node that never answered or stopped early; empty if there is none."""
    sent = [call for call in calls if call.result not in (IS_DOWN, IS_STARTING)]
    for node in sorted({call.node for call in sent}):
        own = [call for call in sent if call.node == node]
        completed = [call for call in own if call.outcome != "unknown"]
        last_s = max((call.ended_s for call in completed), default=0.0)
        # A fault may explain a single timeout.
        never_answered = not completed and len(own) > 1
        stopped_early = last_s < calm_s / 2 < inf and own[-1] not in completed
        if never_answered or stopped_early:
            return f"A node completed no call after {last_s:.1f} s: {own[-1]}."
    return ""


def _describe_late_failures(calls: Sequence[Call], calm_s: float) -> str:
    """Describe a type of request that stopped succeeding; empty if there is none."""
    attempts = judging.count_attempts(
        call for call in calls if call.began_s > calm_s / 2
    )
    detail = judging.describe_no_success(attempts, judging.MIN_ATTEMPTS)
    return f"In the second half of the run: {detail}" if detail else ""


def _check_recovery(
    calls: Sequence[Call], faults: Sequence[Outage], recovery_s: float = inf
) -> list[Verdict]:
    """Return an inconclusive verdict if calls kept failing once a fault had ended.

    A fault after the first counts if calls went on for `recovery_s` without another.
    """
    for number, since_s in enumerate(sorted(fault.ends_s for fault in faults)):
        later = [call for call in calls if call.began_s > since_s]
        last_s = max((call.began_s for call in later), default=since_s)
        until_s = min(
            [last_s, *(fault.at_s for fault in faults if fault.ends_s > since_s)]
        )
        if number and until_s - since_s < recovery_s:
            continue
        if detail := judging.describe_no_success(judging.count_attempts(later), 0):
            detail = f"After the fault that ended at {since_s:.1f} s: {detail} "
            detail += "If the nodes need more time to recover, raise --time-limit."
            return [Verdict(recovery.CLAIM, 0, 0, detail)]
    return []


def _new_folder(options: Options) -> Path:
    """Make the folder of a run, and point ``latest`` in the store at it."""
    stamp = datetime.now().strftime("%Y%m%dT%H%M%S.%f")
    store = user_path(options.store)
    folder = store / options.workload / stamp
    try:
        (folder / "node-logs").mkdir(parents=True)
    except OSError as error:
        reason = f"cannot create {folder}: {error.strerror}; choose another --store"
        raise LabError(reason) from None
    latest = store / "latest"
    with suppress(OSError):  # a convenience; some file systems have no links
        if latest.is_symlink():
            latest.unlink()
        latest.symlink_to(folder.relative_to(store))
    return folder


def _make_workload(options: Options) -> Workload:
    values = (getattr(options, name) for name in WorkloadOptions._fields)
    rng = seeded(options.seed, "workload")
    return WORKLOADS[options.workload](WorkloadOptions(*values), rng)
