"""Solutions with one wait of the wrong length, and the false lines of their reports.

A variant differs from the solution in one wait and in nothing else, and it records how
long it waits. So we know what is true of it without asking a check. A lab's
``waits.toml`` lists its waits, each with the claims that it can break.

To read the reports: ``python -m tests.classroom.labs.wrong_waits lab2_search [wait]``
"""

import re
import sys
import tomllib
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache
from math import isinf
from pathlib import Path

import msgspec

from p2pkit.classroom.lab_files import marked
from p2pkit.classroom.lab_files.verify import valid_cases
from p2pkit.classroom.labs import find
from p2pkit.classroom.labs.check import SKIPPED_SUFFIX, earned
from p2pkit.classroom.labs.check_report import CheckReport
from p2pkit.classroom.labs.lab import hidden_ticket_of
from p2pkit.harness import LocalSubject
from p2pkit.harness.scenarios.student_calls import watched
from tests.classroom.labs.solutions import COURSE
from tests.classroom.labs.solved_classes import names_with

SOURCES = Path(__file__).parents[3] / "labs" / "source"
OUTCOME = re.compile(r"  (met|partly met|not met|not tested|not examined): (.*)")
FAILED = "not met", "partly met"


class Wait(msgspec.Struct, forbid_unknown_fields=True):
    """One wait, timeout or timer of a solution. Claims are regular expressions."""

    cell: str
    old: str  # the code that waits
    new: str  # the same code, with {} for the length of the wait
    right: str  # the length in the solution, as an expression
    others: list[str] = []  # further wrong lengths, such as the lab's other settings
    # Claims that state the length of this wait. One of them may fail in a report, and
    # none may be ticked.
    about: list[str] = []
    # Other claims that a wrong length does break, each with the reason
    breaks: dict[str, str] = {}
    # Lengths that the text allows or that no peer can tell from the right one
    harmless: list[str] = []
    in_ci: dict[str, str] = {}  # the sample outside `make thorough`: a check by length
    # Seconds that may add to the wait as a peer sees it; inf if a peer cannot time it
    quoted_within_s: float = 0.01

    @property
    def lengths(self) -> list[str]:
        return [f"({self.right}) / 2", f"({self.right}) * 2", "1.0", *self.others]


@dataclass(frozen=True)
class Report:
    """What a student reads at one case of a check, and how long her code waited."""

    text: str
    waits_s: frozenset[tuple[float, float]]  # pairs of her length and the right one

    @property
    def findings(self) -> list[tuple[str, str, str]]:
        """The outcome, the claim and the measured value of each finding."""
        lines = [*self.text.splitlines(), ""]
        return [
            (match[1], match[2], lines[number + 1].partition("measured: ")[2])
            for number, line in enumerate(lines)
            if (match := OUTCOME.fullmatch(line))
        ]


source_of = cache(COURSE.source)


def code_of(slug: str) -> dict[str, str]:
    """Return the code cells that a student fills in, by their ids."""
    return {
        mark.grade_id: cell.source
        for cell, mark in marked(source_of(slug))
        if mark.solution and cell.cell_type == "code"
    }


@cache
def waits_of(slug: str) -> dict[str, Wait]:
    path = SOURCES / slug / "waits.toml"
    text = path.read_text("utf-8") if path.exists() else ""
    return msgspec.convert(tomllib.loads(text), dict[str, Wait])


def reports_on(
    slug: str, wait: Wait, length: str, only: str | None = None
) -> Iterator[Report]:
    """Run the checks of the code that waits, or `only` one of them.

    Hidden cases run for single nodes. Runs on sockets are left out: they vary.
    """
    waits_s: set[tuple[float, float]] = set()

    def recorded(hers_s: float, right_s: float) -> float:
        waits_s.add((hers_s, right_s))
        return hers_s

    new = wait.new.replace("{}", f"recorded({length}, {wait.right})")
    names = names_with(slug, (wait.cell, wait.old, new))
    names["recorded"] = recorded
    lab = find(slug)
    subject = LocalSubject(names, lab.all_closed)
    code = code_of(slug)[wait.cell]
    defined = set(re.findall(r"^(?:class|def) (\w+)", code, re.MULTILINE))
    hidden = valid_cases(source_of(slug), lab)
    shares: dict[str, float] = {}
    for check in lab:
        if check.kind in ("question", "sockets") or defined.isdisjoint(check.names):
            continue
        if only not in (None, check.id):
            continue
        if any(shares.get(first) == 0 for first in check.needs):
            shares[check.id] = 0
            continue
        cases = [lab.case(check.id, "generic")]
        for sizes in hidden[check.id] if check.kind == "one peer" else ():
            cases += [lab.case(check.id, "generic", hidden_ticket_of(""), sizes.given)]
        for case in cases:
            waits_s.clear()
            with watched():
                verdict = check.examine(subject, case)
            shares.setdefault(check.id, verdict.share)
            report = CheckReport(check, verdict, earned(check.points, verdict))
            yield Report(repr(report), frozenset(waits_s))


def false_lines(wait: Wait, report: Report) -> list[str]:
    """Return what a report says, or leaves out, against the facts of its variant."""

    def is_among(claim: str, patterns: list[str]) -> bool:
        return any(re.search(pattern, claim) for pattern in patterns)

    # No text allows a wait that is a quarter short, or that is half as long again.
    is_always_wrong = bool(report.waits_s) and not any(
        0.75 * right_s < hers_s < 1.5 * right_s for hers_s, right_s in report.waits_s
    )
    outcomes = {outcome for outcome, _, _ in report.findings}
    faults = []
    paces = []
    for outcome, claim, measured in report.findings:
        is_about = is_among(claim, wait.about)
        if outcome == "met" and is_about and is_always_wrong:
            faults.append(f"ticks a wrong wait: {claim}")
        elif outcome in FAILED and is_about:
            paces.append(claim)
            if not _quotes(measured, wait, report):
                faults.append(f"does not say how long it waited: {claim}: {measured}")
        elif outcome in ("met", "not tested") or SKIPPED_SUFFIX in claim:
            continue
        elif not is_among(claim, list(wait.breaks)):
            faults.append(f"blames a rule that it keeps: {claim}")
    faults += [f"repeats the wrong pace: {claim}" for claim in paces[1:]]
    if "not tested" in outcomes and outcomes.isdisjoint(FAILED):
        faults.append("leaves a rule untested, and names no mistake")
    return faults


def _quotes(measured: str, wait: Wait, report: Report) -> bool:
    if isinf(wait.quoted_within_s):
        return True
    numbers = map(float, re.findall(r"\d+(?:\.\d+)?", measured))
    return any(
        -0.01 <= number - hers_s <= wait.quoted_within_s
        for number in numbers
        for hers_s, _ in report.waits_s
    )


def is_green(report: Report) -> bool:
    return all(outcome == "met" for outcome, _, _ in report.findings)


def survey(slug: str, *names: str) -> Iterator[str]:
    """Yield the false lines of each variant; of the waits `names`, whole reports."""
    variants = faulty = 0
    for name in names or waits_of(slug):
        wait = waits_of(slug)[name]
        for length in wait.lengths:
            reports = list(reports_on(slug, wait, length))
            failed = {x.text.split()[0]: x for x in reports[::-1] if not is_green(x)}
            faults = {
                f"{report.text.split()[0]} {fault}": None
                for report in reports
                for fault in false_lines(wait, report)
            }
            yield f"== {name} = {length}: fails {sorted(failed)}"
            for report in reversed(failed.values()) if names else ():
                yield report.text
            for fault in faults:
                yield f"   FALSE {fault}"
            variants += 1
            faulty += bool(faults)
    yield f"{slug}: {faulty} of {variants} variants have a false line"


if __name__ == "__main__":
    sys.stdout.writelines(f"{line}\n" for line in survey(*sys.argv[1:]))
