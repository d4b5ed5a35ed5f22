"""Fairness: the same code earns the same points, whatever a student's parameters."""

from collections.abc import Iterator, Mapping

from p2pkit.classroom.labs.extremes import CANDIDATES, extremes
from p2pkit.classroom.labs.lab import Lab, ticket_of


def extreme_students(lab: Lab) -> tuple[str, str]:
    """Return the students whose parameters are the lowest, and the highest."""
    students = [f"student{number}" for number in range(1, CANDIDATES + 1)]
    drawn = [lab.parameters(ticket_of(student, "")) for student in students]
    lowest, highest = extremes(drawn)
    return students[lowest], students[highest]


def unfair(lab: Lab, points: Mapping[str, Mapping[str, float]]) -> Iterator[str]:
    """Yield what is wrong with one wrong answer's points, by student and by check."""

    def parameters(student: str) -> object:
        return lab.parameters(ticket_of(student, ""))

    for check in lab:
        earned = {student: points[student][check.id] for student in points}
        best = max(earned, key=earned.__getitem__)
        worst = min(earned, key=earned.__getitem__)
        if not check._is_personal and earned[best] - earned[worst] > 0.005:
            yield (
                f"check {check.id} gives {earned[best]:g} points to a student with "
                f"{parameters(best)}, but {earned[worst]:g} to one with "
                f"{parameters(worst)}: let it depend only on its case, and not on "
                "real time or the module random"
            )
    totals = {student: sum(points[student].values()) for student in points}
    best = max(totals, key=totals.__getitem__)
    if totals[best] >= lab.points > min(totals.values()):
        yield f"it is not caught: it earns all points with {parameters(best)}"
