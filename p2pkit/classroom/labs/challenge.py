"""Open challenges: a design problem with a score to beat, and no points."""

from collections.abc import Callable
from dataclasses import dataclass
from html import escape

from p2pkit.classroom.labs.check_report import COLORS, MARKS
from p2pkit.harness import Run, Subject


@dataclass(frozen=True)
class Challenge:
    """A fixed workload, the same for all students, on which a lower score is better."""

    unit: str  # of the score, such as ``messages per node``
    reference: float  # the score of the lab's reference solution
    target: float  # the score to beat
    # Runs the student's class `Challenger`; returns its score. Raises `LabError` if the
    # class breaks a rule of the challenge.
    measure: Callable[[Subject], float]


@dataclass(frozen=True)
class Score:
    """The result of a challenge, as a notebook shows it."""

    challenge: Challenge
    value: float | None  # None if a rule was broken
    run: Run  # the last run, to pass to `watch`
    problem: str = ""  # the rule that was broken

    @property
    def beats_target(self) -> bool:
        """Whether the score is below the target."""
        return self.value is not None and self.value < self.challenge.target

    def __repr__(self) -> str:
        challenge = self.challenge
        yours = f"No score: {self.problem.rstrip('.')}"
        if self.value is not None:
            yours = f"Your score: {self.value:g} {challenge.unit}"
        beaten = ", beaten" if self.beats_target else ""
        return (
            f"{yours}. Reference solution: {challenge.reference:g} {challenge.unit}. "
            f"Target: below {challenge.target:g}{beaten}."
        )

    def _repr_html_(self) -> str:
        mark = "yes" if self.beats_target else "no" if self.problem else "part"
        return (
            f'<p style="border-left:4px solid {COLORS[mark]};padding:2px 12px">'
            f'<b style="color:{COLORS[mark]}">{MARKS[mark]}</b> '
            f"{escape(repr(self))}</p>"
        )
