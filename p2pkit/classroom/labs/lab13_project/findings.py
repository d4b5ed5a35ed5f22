"""Findings on a black box, each with the command or the exchange that has failed.

A missing result says nothing about a lookup, and a response with another transaction id
nothing about its contents. Such a finding is not tested, and its cause is reported.
"""

from collections.abc import Callable, Iterable, Sequence
from typing import Any, NamedTuple

from msgspec.structs import asdict

from p2pkit.classroom.labs._advice import only_if
from p2pkit.classroom.labs.evidence import with_log
from p2pkit.classroom.labs.lab13_project.log import (
    COMMAND_TIMEOUT_S,
    Command,
    datagram_text,
    fields_of,
)
from p2pkit.classroom.labs.lab13_project.testbed import Testbed
from p2pkit.core import RequestTimeout
from p2pkit.harness import Finding, ask
from p2pkit.harness.conformance.rules import Deviation
from p2pkit.harness.scenarios.findings import Witnessed
from p2pkit.harness.scenarios.message_journal import Entry

PRINTS = f"each command prints its number and its result within {COMMAND_TIMEOUT_S:g} s"
ECHOES = "a response echoes a transaction id of any length"


class Fault(NamedTuple):
    """What is wrong with a command."""

    text: str
    command: Command
    peer: str = ""  # the address of the only node that matters to it
    needs_result: bool = True  # whether it is no fault for certain without a result
    claim: str = ""  # the rule that it breaks, if a finding has several


class _Untested(Witnessed, frozen=True):
    """A finding that the breach of another rule keeps from being tested."""

    cause: Finding | None = None


def _untested(finding: Finding, reason: str, cause: Finding) -> Finding:
    return _Untested(**asdict(only_if(False, reason, finding)), cause=cause)


def with_causes(findings: Sequence[Finding]) -> tuple[Finding, ...]:
    """Put first, once, each broken rule that keeps some findings from being tested."""
    causes: dict[str, Finding] = {}
    failed = {finding.claim for finding in findings if not finding.holds}
    for finding in findings:
        cause = finding.cause if isinstance(finding, _Untested) else None
        if cause is not None and cause.claim not in failed:
            causes.setdefault(cause.claim, cause)
    return *causes.values(), *findings


def explained(bed: Testbed, finding: Finding, fault: Fault) -> Finding:
    """Attach to a failed finding the log of its command."""
    if finding.holds:
        return finding
    command = fault.command
    finding = with_log(bed.run, finding, bed.log_of(command, fault.peer))
    if command.result is not None or not fault.needs_result:
        return finding
    expected = "one line: the number, then the addresses of the result, if any"
    cause = ask(PRINTS, False, expected, command.outcome, weight=0.0)
    return _untested(finding, f"{command} has no result", cause)


def on_command(
    bed: Testbed,
    claim: str,
    holds: bool,
    expected: object,
    command: Command,
    peer: str = "",
    *,
    needs_result: bool = True,
) -> Finding:
    """Return a finding on the result of one command."""
    finding = ask(claim, holds, expected, "" if holds else command.outcome)
    return explained(bed, finding, Fault(command.outcome, command, peer, needs_result))


def on_lookups(
    bed: Testbed, claim: str, faults: Sequence[Fault], total: int, share: float
) -> Finding:
    """Require that a share of some lookups is right; show one that is not."""
    expected = f"{share:.0%} of {total}"
    measured = f"{total - len(faults)} of {total} lookups are right"
    if total - len(faults) >= share * total:
        return ask(claim, True, expected, measured)
    wrong = [fault for fault in faults if fault.command.result is not None]
    unfinished = [fault for fault in faults if fault.command.result is None]
    fault = wrong[0] if total - len(wrong) < share * total else unfinished[0]
    finding = ask(fault.claim or claim, False, expected, f"{measured}; {fault.text}")
    return explained(bed, finding, fault)


def missed_peers(bed: Testbed, published: dict[int, str]) -> list[Fault]:
    """Look up torrents; return each lookup that gives other than the announced peer."""
    lookups = bed.commands(f"get_peers {key:040x}" for key in published)
    return [
        Fault(f"{lookup.outcome}, not {[peer]}", lookup)
        for lookup, peer in zip(lookups, published.values(), strict=True)
        if {*lookup.addresses} != {peer}
    ]


def on_test(
    bed: Testbed, claim: str, test: Callable[..., Any], *args: Any, expected: str = ""
) -> Finding:
    """Judge a test of the node, which returns or raises what is wrong.

    Unless that is a `Fault`, the log ends with the last query of the test's clients.
    """
    start = len(bed.journal.entries)
    try:
        problem = test(*args)
    except Deviation as error:
        problem = error
    except RequestTimeout:
        return _unanswered(bed, claim, expected, bed.exchanges(start))
    if isinstance(problem, Fault):
        return explained(bed, ask(claim, False, expected, problem.text), problem)
    finding = ask(claim, not problem, expected, problem or "")
    return with_exchanges(bed, finding, bed.exchanges(start)) if problem else finding


def with_exchanges(bed: Testbed, finding: Finding, entries: Iterable[Entry]) -> Finding:
    """Attach some messages to a failed finding."""
    if finding.holds:
        return finding
    return with_log(bed.run, finding, bed.run.log_of(list(entries)))


def _unanswered(
    bed: Testbed, claim: str, expected: str, exchanges: Iterable[Entry]
) -> Finding:
    """Return the finding on a test whose last query got no response of its own."""
    entries = list(exchanges)
    last = max(n for n, entry in enumerate(entries) if entry.way == "heard")
    query, *responses = entries[last:]
    text = datagram_text(query.data)
    if not responses:
        finding = ask(claim, False, expected, f"it sent no response to {text}")
        return with_exchanges(bed, finding, entries)
    measured = f"to {text}, it responded with {datagram_text(responses[0].data)}"
    tid = fields_of(query.data)[b"t"]
    cause = ask(ECHOES, False, f"t={tid!r}", measured, weight=float(claim == ECHOES))
    if claim == ECHOES:
        return with_exchanges(bed, cause, entries)
    finding = with_exchanges(bed, ask(claim, False), entries)
    return _untested(finding, "its response has another transaction id", cause)
