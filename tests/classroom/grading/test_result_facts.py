"""Doubts are stored as types, and the sentences of older ledgers become those types."""

import json
import sys

import msgspec
import pytest

from p2pkit.classroom.grading import result_facts
from p2pkit.classroom.grading.results import CaseResult, CheckResult, Record, Result
from p2pkit.classroom.grading.submissions.migration import with_facts
from p2pkit.classroom.grading.version_errors import newer_errors
from p2pkit.harness import Verdict
from tests.classroom.grading.uploads import SLUG, upload

ERROR = "AttributeError: module 'math' has no attribute 'fmax'"

# As release 2.0 wrote them
NOTES = [
    (["this notebook ran on a newer Python than the grader (3.13, not 3.11), so right "
      "code may have failed"], result_facts.NewerPython("1.1", ERROR)),
    (["this notebook shows more points than the grader gave, and names no Python, so "
      "right code may have failed"], result_facts.NewerPython("1.1", ERROR)),
    (["this notebook was released for another student, or with another secret (it "
      "names ben), so answers taken from its runs may be wrong"],
     result_facts.WrongTicket()),
    (["this notebook is of an edited lab, but was graded without that edit"],
     result_facts.OtherExercises()),
    (["cell a is missing: it is an exercise", "cell b is missing: it was restored"],
     result_facts.OtherExercises()),
    (["this notebook shows other checks or points than the lab has now; the lab's "
      "current ones apply"], result_facts.OtherPoints()),
    (["check 1.1 itself failed: KeyError: 3 (checks.py, line 9)"],
     result_facts.CheckFailed("1.1")),
    (["cell a is missing: it is an exercise"], None),
]  # fmt: skip


def stopped_by(error, **fields):
    case = CaseResult(False, 1, {}, Verdict(stopped=error))
    checks = (CheckResult("1.1", "It runs", "correctness", 80, 0, (case,)),)
    return Result("ada", SLUG, "", 100, 20, checks, **fields)


@pytest.mark.parametrize(("notes", "fact"), NOTES)
def test_the_notes_of_an_older_result_become_facts(notes, fact):
    record = with_facts(Record("", stopped_by(ERROR, notes=tuple(notes))))

    assert record.result.facts == ((fact,) if fact else ())
    assert msgspec.json.decode(msgspec.json.encode(record), type=Record) == record


@pytest.mark.parametrize(
    ("stored", "points"),
    [
        ({"notes": NOTES[0][0]}, None),
        ({"notes": ["reworded"], "signs": [NOTES[0][1]]}, None),
        ({"notes": NOTES[0][0], "signs": []}, 20),
    ],
)
def test_only_an_older_ledger_is_withheld_by_its_notes(course, stored, points):
    course.grade(upload(course, "ada/", 20))
    (path,) = course.folder.glob("grades/ledger/results/*/*")
    record = json.loads(path.read_text())
    del record["result"]["signs"]
    record["result"] |= {"checks": stopped_by(ERROR).checks, **stored}
    path.write_bytes(msgspec.json.encode(record))

    course.grade()

    assert (course.points(), course.runs) == ({"ada": points}, 1)


def test_an_interrupted_reading_of_version_2_still_withholds(course):
    name = upload(course, "ada/", 20)
    course.grade(name)
    index = json.loads(course.read("ledger/index.json"))
    path = str(course.folder / name)
    why = "reading it was interrupted, so attempts may be missing; grade it again"
    del index["interrupted"]
    index |= {"version": 2, "remarks": {path: [f"{path}: {why}"]}}
    course.write("grades/ledger/index.json", json.dumps(index))

    for _ in range(2):
        assert "reading it was interrupted" in course.grade()
        assert course.points() == {"ada": None}
    course.grade(name)
    assert course.points() == {"ada": 20}


@pytest.mark.parametrize(
    ("code", "error", "is_doubted"),
    [
        ("herd", "NameError: name 'herd' is not defined", False),
        ("if x: herd()", "NameError: name 'herd' is not defined", False),
        ("", "AttributeError: 'list' object has no attribute 'apend'", False),
        ("class A: ...", "AttributeError: 'A' object has no attribute 'x'", False),
        ("", "AttributeError: 'Ping' object has no attribute 'numbr'", False),
        ("", "ModuleNotFoundError: No module named 'mth'", False),
        ("def f(a): ...", "TypeError: f() missing 1 required argument", False),
        ("", "TypeError: unsupported operand type(s) for +: 'int' and 'str'", False),
        ("def f(a)\n  return 1", "f is not defined", False),
        ("", "AttributeError: module 'math' has no attribute 'sqroot'", False),
        ("", "ImportError: cannot import name 'sqroot' from 'math'", False),
        ("", "AttributeError: 'list' object has no attribute 'resize'", False),
        ("", "AttributeError: 'bytearray' object has no attribute 'take_bytes'", True),
        ("", "AttributeError: module 'os.path' has no attribute 'splitroot'", True),
        ("", "ImportError: cannot import name 'Buffer' from 'collections.abc'", True),
        ("[*a for a in b]", "f is not defined", sys.version_info < (3, 15)),
        ("", ERROR, True),
        ("", "NameError: name 'frozendict' is not defined", True),
        ("class A:\n  next: A", "NameError: name 'A' is not defined", False),
        ("def f(a: list[A]): ...", "NameError: name 'A' is not defined", False),
        ("from math import *", "NameError: name 'fma' is not defined", True),
        ("", "AttributeError: 'int' object has no attribute 'is_even'", False),
        ("", "AttributeError: 'PosixPath' object has no attribute 'walk'", True),
        ("", "ImportError: cannot import name 'bached' from 'itertools'", False),
        ("", "ModuleNotFoundError: No module named 'profiling'", True),
        ("", "TypeError: str.replace() takes no keyword arguments", True),
        ("def f[T](a: T) -> $", "f is not defined", False),
        ("lazy import $", "f is not defined", True),
    ],
)  # fmt: skip
def test_doubts_only_what_a_newer_python_explains(code, error, is_doubted):
    assert bool(newer_errors(stopped_by(error), [code], 15, {"Ping"})) == is_doubted


@pytest.mark.parametrize(
    ("code", "error", "is_doubted"),
    [
        ("max(heard, herd) + 1", "NameError: name 'herd' is not defined", False),
        ("class A: ...", "AttributeError: 'A' object has no attribute 'x'", False),
        ("", "TypeError: unsupported operand type(s) for +: 'int' and 'str'", False),
        ("self.a = slef.b", "NameError: name 'slef' is not defined", False),
        ("MAX_TTL - MAX_TL", "NameError: name 'MAX_TL' is not defined", False),
        ("", "ImportError: cannot import name 'Mesage' from 'p2pkit.core'", False),
        ("isinstance(x, queue)", "NameError: name 'queue' is not defined", True),
        ("queues = [queue()]", "NameError: name 'queue' is not defined", True),
        ("", "AttributeError: 'list' object has no attribute 'apend'", True),
        ("", "ModuleNotFoundError: No module named 'mth'", True),
    ],
)
def test_a_python_that_the_tables_do_not_know_may_have_new_names(
    code, error, is_doubted
):
    assert bool(newer_errors(stopped_by(error), [code], 99)) == is_doubted
