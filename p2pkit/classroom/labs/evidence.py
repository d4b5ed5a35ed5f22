"""Evidence: of the runs that a check makes, its verdict shows the one that failed."""

from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from typing import Any

from msgspec.structs import asdict, astuple, replace

from p2pkit.core import LabError, Record
from p2pkit.harness import Finding, OneNode, Run, Verdict
from p2pkit.harness.scenarios.comparison import seen_in as seen_in
from p2pkit.harness.scenarios.findings import Witnessed
from p2pkit.harness.scenarios.message_journal import Entry, gap_line
from p2pkit.harness.scenarios.playback import Playback
from p2pkit.harness.scenarios.runner import LAST_EVENTS, collect_runs
from p2pkit.harness.scenarios.student_errors import CheckStopped


def witnessed(findings: Iterator[object]) -> tuple[Finding, ...]:
    """Collect a check's findings, linking each to the latest run when yielded."""
    with_events = []
    with collect_runs() as runs:
        for finding in findings:
            if not isinstance(finding, Finding):
                reason = f"a check must yield ask(claim, holds), not {finding!r:.60}"
                if isinstance(findings, Generator):
                    findings.throw(TypeError(reason))  # at the line of the yield
                raise TypeError(reason)
            del runs[:-1]  # in the grader, a run holds a process for each node
            with_events.append(seen_in(runs[0], finding) if runs else finding)
    return tuple(with_events)


def quoted(
    run: Run,
    entries: Sequence[Entry],
    before: Sequence[str] = (),
    records: Sequence[Record] = (),
) -> tuple[str, ...]:
    """Return the last of some messages of a run as a log; a replay begins at them."""
    shown = list(entries[-LAST_EVENTS:])
    gap = [gap_line(len(entries) - len(shown))] if len(entries) > len(shown) else []
    events = *before, *gap, *run._lines(shown, list(records))
    run._excerpts_s[events] = _sent_s(run, shown[0]) if shown else 0.0
    return events


def _sent_s(run: Run, entry: Entry) -> float:
    """Return when a message left, since a replay has only those sent from its start."""
    sends = run.journal.of("sent") if entry.way == "heard" else ()
    times_s = (
        sent.at_s
        for sent in sends
        if (sent.node, sent.peer, sent.data) == (entry.peer, entry.node, entry.data)
        and sent.at_s <= entry.at_s
    )
    return max(times_s, default=entry.at_s)


def with_log(run: Run, finding: Finding, events: tuple[str, ...]) -> Finding:
    """Attach to a finding the lines of a run that show why it has failed."""
    fields: dict[str, Any] = {"events": events, "seed": run.scenario.seed}
    return Witnessed(**asdict(finding) | fields)


def seen_among(
    run: Run, finding: Finding, entries: Iterable[Entry], *before: str
) -> Finding:
    """Attach to a failed finding the messages that it is about, and no others."""
    if finding.holds:
        return finding
    return with_log(run, finding, quoted(run, list(entries), before))


def with_evidence(verdict: Verdict) -> Verdict:
    """Attach to a verdict the events of its first failure that costs points."""
    failed = [finding for finding in verdict.findings if not finding.holds]
    first = next((finding for finding in failed if finding.weight), None)
    if isinstance(first, Witnessed):
        seed = verdict.seed if first.seed is None else first.seed
        verdict = replace(verdict, events=first.events, seed=seed)
    fields = len(Finding.__struct_fields__)
    findings = tuple(
        Finding(*astuple(finding)[:fields]) for finding in verdict.findings
    )
    return replace(verdict, findings=findings)


def stopped_by(error: LabError, seed: int) -> Verdict:
    """Return the verdict of a check that an error has ended."""
    lines = getattr(error, "own_lines", "")
    verdict = Verdict(seed=seed, stopped=str(error), own_lines=lines)
    if not isinstance(error, CheckStopped):
        return verdict
    seed = seed if error.seed is None else error.seed
    return replace(verdict, seed=seed, events=error.events, can_trace=error.can_trace)


def failed_case(
    runs: Sequence[OneNode | Run], verdict: Verdict
) -> tuple[int, Playback]:
    """Return the number, from 1, and the recording of the case that a verdict lists.

    If it lists none, that is the first run in which the code raised, or else the last.
    """
    for number, run in enumerate(runs if verdict.events else (), 1):
        if (playback := run._playback_of(verdict.events)) is not None:
            return number, playback
    raised = (n for n, run in enumerate(runs, 1) if _has_raised(run))
    number = next(raised, len(runs))
    return number, runs[number - 1].playback()


def _has_raised(run: OneNode | Run) -> bool:
    source = run if isinstance(run, Run) else run.node
    return getattr(source, "failure", None) is not None


def worst[T](runs: Sequence[T], score: Callable[[T], Any]) -> T:
    """Return the run with the lowest score, such as False; among equals, the last.

    Examples
    --------
    >>> worst(["ab", "c", "d", "ef"], len)
    'd'
    """
    return min(reversed(runs), key=score)
