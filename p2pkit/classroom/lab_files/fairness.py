"""Fairness: the same mistake costs about the same, whatever a student's parameters."""

from collections.abc import Iterator, Mapping
from numbers import Real

from msgspec.structs import asdict

from p2pkit.classroom.labs.lab import Lab, ticket_of

CANDIDATES = 500
"""Students among whom the extremes are chosen."""

MAX_SPREAD = 0.1
"""The share of a lab's points by which grades for the same mistake may differ."""


def extreme_students(lab: Lab) -> tuple[str, str]:
    """Return the students whose numeric parameters are the lowest, and the highest."""
    students = [f"student{number}" for number in range(1, CANDIDATES + 1)]
    drawn = {one: asdict(lab.parameters(ticket_of(one, ""))) for one in students}
    heights = dict.fromkeys(students, 0.0)
    for name in drawn[students[0]]:
        values = [one[name] for one in drawn.values()]
        if name == "seed" or not all(isinstance(one, Real) for one in values):
            continue
        ranks = {value: rank for rank, value in enumerate(sorted(set(values)))}
        for student, value in zip(students, values, strict=True):
            heights[student] += ranks[value] / max(len(ranks) - 1, 1)
    ordered = sorted(students, key=heights.__getitem__)
    return ordered[0], ordered[-1]


def unfair(lab: Lab, points: Mapping[str, Mapping[str, float]]) -> Iterator[str]:
    """Yield what is wrong with one wrong answer's points, by student and by check."""
    totals = {student: sum(one.values()) for student, one in points.items()}
    best = max(totals, key=totals.__getitem__)
    worst = min(totals, key=totals.__getitem__)

    def described(student: str) -> str:
        parameters = lab.parameters(ticket_of(student, ""))
        return f"{totals[student]:g} points with {parameters}"

    if totals[best] >= lab.points > totals[worst]:
        yield f"it is not caught: it earns {described(best)}"
    if totals[best] - totals[worst] > MAX_SPREAD * lab.points + 0.005:
        differing = [x.id for x in lab if points[best][x.id] != points[worst][x.id]]
        yield (
            f"it earns {described(best)}, but {described(worst)}: give the checks "
            f"{', '.join(differing)} a case that is the same for all students"
        )
