"""Read the reports that a lab's checks give on mutants, and find untrue lines.

It notes a finding that shows equal values as a mismatch, a hint that names only correct
definitions, a mistake that costs points only in a later exercise, and a beginner's slip
that no visible case notices.

A student sees only visible cases. To keep the run short, every mutant meets the checks
of one node, and only a beginner's slip also meets the other checks of its exercise.
"""

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any

from p2pkit.classroom.cells.syntax import names_in
from p2pkit.classroom.lab_files.mutants import (
    KINDS,
    Mutant,
    beginner_mutants_of,
    load_cells,
    mutants_of,
    solution_cells,
)
from p2pkit.classroom.labs.check import GENERIC_TICKET, Check
from p2pkit.classroom.labs.lab import Lab, as_lab_error
from p2pkit.classroom.labs.own_labs import examine_loaded
from p2pkit.core import LabError
from p2pkit.harness import Finding, Subject, Verdict
from p2pkit.harness.scenarios.findings import NO_ERROR
from p2pkit.harness.scenarios.student_calls import Endless, watched

_VALUE = r"\[[^][]*\]|-?\w+(?:[.,]\d+)*"
_CONTRAST = re.compile(rf"(?<![\w.,-])({_VALUE})(?: instead of|, not) ({_VALUE})")
"""Two values that a measurement sets against each other."""


def remarks_on_reports(
    source: Any, lab: Lab, equivalent: Collection[str]
) -> Iterator[str]:
    """Yield each fault of the reports once, with the first mutant that shows it."""
    cells = solution_cells(source)
    slips = list(beginner_mutants_of(source))
    seen = set[str]()
    for mutant in [*slips, *mutants_of(source)]:
        if mutant.name in equivalent:
            continue
        try:
            with as_lab_error("a check raised an error"):
                faults = list(_faults(lab, cells, mutant, is_slip=mutant in slips))
        except LabError as error:
            faults = [str(error)]
        except Endless:
            faults = ["a check does not end"]
        for fault in faults:
            if fault not in seen:
                seen.add(fault)
                yield f'{fault}; mutant "{mutant.name}"'


def _faults(
    lab: Lab, cells: Mapping[str, str], mutant: Mutant, *, is_slip: bool
) -> Iterator[str]:
    subject = load_cells({**cells, mutant.cell: mutant.source})
    exercise = names_in(mutant.source)
    checks = [
        check
        for check in lab
        if check.kind in KINDS and not exercise.isdisjoint(check.names)
    ]
    own = [check for check in checks if check.names[0] in exercise]
    first = [x for x in checks if x.kind == "one peer" or (is_slip and x in own)]
    failed = _failures(lab, subject, first)
    own_ids = {check.id for check in own}
    function = mutant.name.partition(":")[0]
    if own_ids.isdisjoint(failed) and (failed or is_slip):
        failed |= _failures(lab, subject, [x for x in checks if x not in first])
        if not failed:
            yield f"no visible case notices a slip in {function}"
        elif own and own_ids.isdisjoint(failed):
            yield (
                f"a mistake in {function} costs points only in a later exercise, at "
                f"check {next(iter(failed))}"
            )
    yield from _untrue_lines(lab, mutant, failed)


def _untrue_lines(
    lab: Lab, mutant: Mutant, failed: Mapping[str, Verdict]
) -> Iterator[str]:
    examined = {name for check in lab for name in check.names}
    in_order = [check.id for check in lab if check.id in failed]
    for check_id in in_order:
        for finding in failed[check_id].findings:
            place = f'check {check_id}, "{finding.claim}",'
            if shows_equal_values(finding):
                yield f"{place} shows equal values as a mismatch"
            if blames_unchanged_code(finding, mutant, examined, in_order[0]):
                yield f"{place} has a hint that names only correct code"


def _failures(
    lab: Lab, subject: Subject, checks: Sequence[Check]
) -> dict[str, Verdict]:
    """Return the verdicts of the checks that fail, unless a prerequisite skips them."""
    shares: dict[str, float] = {}
    failed = {}
    for check in checks:
        if lab._failed_prerequisite(check, shares):
            shares[check.id] = 0.0
            continue
        with watched():
            verdict = examine_loaded(check, subject, lab.case(check.id, GENERIC_TICKET))
        shares[check.id] = verdict.share
        if verdict.share < 1:
            failed[check.id] = verdict
    return failed


def shows_equal_values(finding: Finding) -> bool:
    """Return whether a failed finding contrasts a value with itself.

    Examples
    --------
    >>> shows_equal_values(Finding("reach", 0.0, measured="TTL 2: 15 instead of 15."))
    True
    >>> shows_equal_values(Finding("reach", 0.0, measured="1.5 instead of 5"))
    False
    """
    if finding.holds or not finding.measured:
        return False
    contrasts = _CONTRAST.findall(finding.measured)
    is_repeated = any(measured == expected for measured, expected in contrasts)
    _, _, outcome = finding.measured.rpartition("it sent ")
    return is_repeated or outcome == finding.expected


def blames_unchanged_code(
    finding: Finding, mutant: Mutant, examined: Collection[str], earliest: str
) -> bool:
    """Return whether a hint names only unchanged definitions, and not the first check.

    `examined`: the student's classes and functions. `earliest`: the check that fails
    first.
    """
    if finding.holds or finding.expected == NO_ERROR or earliest in finding.hint:
        return False
    named = set(re.findall(r"`(\w+)", finding.hint)).intersection(examined)
    return bool(named) and mutant.changed not in named
