"""Run a case of a check, which in a teacher's own lab accepts typed parameters.

A check that only reads variables accepts a value that a student has worked out from her
own parameters. So a case that loses points is repeated with those.
"""

import inspect
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from errno import EMFILE, ENFILE, ENOMEM
from typing import Any

from p2pkit.classroom.labs.case_parameters import parameters_from
from p2pkit.classroom.labs.check import Case, Check
from p2pkit.core import Protocol
from p2pkit.harness import ProtocolSpec, Subject, Verdict, plain

BUILT_IN_LABS = frozenset({
    "lab0_wire", "lab1_gossip", "lab2_search", "lab3_chord", "lab4_kademlia",
    "lab5_failure_detection", "lab6_bandwidth", "lab7_sybil_eclipse", "lab8_swarm",
    "lab9_volunteers", "lab10_chain", "lab11_packets", "lab12_break_it",
    "lab13_project",
})  # fmt: skip
"""The labs that come with p2pkit."""


Load = Callable[[Case], Subject]
"""Loads the code under test for a case, without the state that another run has left."""


def examine_case(check: Check, case: Case, load: Load) -> Verdict:
    """Run a case as `Check.examine` does, and return its verdict."""
    if not is_own_lab(check):
        with parameters_from(case._parameters_ticket):
            subject = load(case)
        return check.examine(subject, case)
    attempt = _with_either_parameters(check, case, load)
    if attempt.error is not None:
        raise attempt.error
    return attempt.verdict


def examine_loaded(check: Check, subject: Subject, case: Case) -> Verdict:
    """Return the verdict of `examine_case` on code that cannot be loaded anew."""
    return examine_case(check, case, lambda _: subject)


def is_own_lab(check: Check) -> bool:
    """Return whether a check belongs to a lab that does not come with p2pkit."""
    return BUILT_IN_LABS.isdisjoint(check.judge.__module__.split("."))


def note_about_parameters(check: Check) -> str:
    """Return the advice on a check whose solution needs `lab.parameters`."""
    code = inspect.unwrap(check.judge).__code__
    module = check.judge.__module__.rpartition(".")[2]
    place = f"check {check.id} ({module}.py, line {code.co_firstlineno})"
    return (
        f"{place} judges by the common parameters, and its solution reads "
        "lab.parameters: if students may type theirs into the answer, pass "
        'kind="question" to @check'
    )


def is_machine_failure(error: Exception) -> bool:
    """Return whether an error shows a lack of files, memory or threads."""
    code = getattr(error.__cause__ or error, "errno", None)
    return code in (EMFILE, ENFILE, ENOMEM) or "can't start new thread" in str(error)


@dataclass
class _Attempt:
    """One run of a case, and what the check received in it."""

    verdict: Verdict = field(default_factory=Verdict)
    error: Exception | None = None  # that the check itself raised
    has_run_code: bool = False
    variables: dict[str, Any] = field(default_factory=dict)  # those that it read


def _with_either_parameters(check: Check, case: Case, load: Load) -> _Attempt:
    """Judge variables that a student has typed by her own parameters too."""
    common = _attempt(check, case, load)
    reads_only_variables = common.variables and not common.has_run_code
    parameters = case._own_parameters
    if common.verdict.share == 1 or not reads_only_variables or parameters is None:
        return common
    own_case = replace(case, parameters=parameters, _parameters_ticket="")
    own = _attempt(check, own_case, load)
    # A value that is computed from `lab.parameters` has followed the case.
    shared = common.variables.keys() & own.variables.keys()
    is_same = all(common.variables[name] == own.variables[name] for name in shared)
    if not is_same or own.has_run_code or own.error is not None:
        return common
    if own.verdict.share < common.verdict.share:
        return common
    # A formula can give the same value for her parameters by chance.
    at_other_extremes = (
        _attempt(check, replace(case, _parameters_ticket=ticket), load)
        for ticket in case._extremes
        if ticket != case._parameters_ticket
    )
    is_typed = all(other.variables == common.variables for other in at_other_extremes)
    return own if is_typed else common


def _attempt(check: Check, case: Case, load: Load) -> _Attempt:
    attempt = _Attempt()
    with parameters_from(case._parameters_ticket):
        subject = _ObservedSubject(load(case), attempt)
    try:
        attempt.verdict = check.examine(subject, case)
    except Exception as error:
        if is_machine_failure(error):
            raise
        attempt.error = error
    return attempt


class _ObservedSubject:
    """A `Subject` that records in an attempt what a check asks of it."""

    def __init__(self, subject: Subject, attempt: _Attempt) -> None:
        self._subject = subject
        self._attempt = attempt

    def protocol(self, name: str, spec: ProtocolSpec | type[Protocol]) -> type[Any]:
        self._attempt.has_run_code = True
        return self._subject.protocol(name, spec)

    def call(self, name: str, *args: Any) -> Any:
        self._attempt.has_run_code = True
        return self._subject.call(name, *args)

    def value(self, name: str) -> Any:
        value = self._subject.value(name)
        self._attempt.variables[name] = plain(value)  # a copy: the check may change it
        return value

    def require_own(self, names: Sequence[str]) -> None:
        self._subject.require_own(names)
