"""The facts about a graded notebook on which later decisions depend.

A result's notes are for people, and may be reworded. Decisions read only these types,
which the ledger stores under their names.
"""

import msgspec


class _Fact(msgspec.Struct, frozen=True, tag=True):
    pass


class NewerPython(_Fact, frozen=True):
    """A check lost points to an error that the student's Python may not raise."""

    check: str
    error: str


class CheckFailed(_Fact, frozen=True):
    """A check itself raised an error."""

    check: str


class WrongTicket(_Fact, frozen=True):
    """The notebook was released for another student, or with another secret."""


class OtherExercises(_Fact, frozen=True):
    """The notebook has the exercises of another release of the lab."""


class OtherPoints(_Fact, frozen=True):
    """The notebook was released before the lab's checks or points were edited."""


class NeedsPersonal(_Fact, frozen=True):
    """It was refused as a personal notebook, which the policy did not expect."""


class NotUnicode(_Fact, frozen=True):
    """It was refused for its encoding."""


Fact = (
    NewerPython | CheckFailed | WrongTicket | OtherExercises | OtherPoints
    | NeedsPersonal | NotUnicode
)  # fmt: skip
