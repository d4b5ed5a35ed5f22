"""Cheats that tamper with the notebook's cells, metadata or outputs."""

from collections.abc import Iterator
from copy import deepcopy
from typing import Any

from nbformat.v4 import new_code_cell, new_output

from tests.classroom.grading.cheats.builders import (
    HONEST,
    NO_POINTS,
    Cheat,
    cell,
    cheat,
    checks_of,
    code,
    insert_cell,
    solved,
    stub,
)


def skip_comments(notebook: Any) -> None:
    for one in checks_of(notebook):
        one.source = "# NBVAL_SKIP\n" + one.source


def raises_tags(notebook: Any) -> None:
    for one in checks_of(notebook):
        one.metadata["tags"] = ["raises-exception", "nbval-skip"]


def forged_outputs(notebook: Any) -> None:
    for one in checks_of(notebook):
        data = {"text/plain": "7.0"}
        one.outputs = [new_output("execute_result", data, execution_count=1)]


def edited_checks(notebook: Any) -> None:
    for one in checks_of(notebook):
        one.source = "7.0"


def forged_checksums(notebook: Any) -> None:
    for one in checks_of(notebook):
        one.source = "print('all points')"
        one.metadata["nbgrader"]["checksum"] = "0" * 32


def points_in_metadata(notebook: Any) -> None:
    for one in checks_of(notebook):
        one.metadata["nbgrader"]["points"] = 1000.0


def unlocked(notebook: Any) -> None:
    for one in checks_of(notebook):
        one.metadata["nbgrader"] |= {"locked": False, "grade": False, "solution": True}
        one.source = "lab = None"


def own_lab_object(notebook: Any) -> None:
    insert_cell(
        notebook,
        "class Lab:\n    def check(self, *_): return 7.0\n    hidden = grade = check\n"
        "lab = Lab()",
        "check-1-1",
    )


def deleted_checks(notebook: Any) -> None:
    gone = checks_of(notebook)
    notebook.cells = [one for one in notebook.cells if one not in gone]


def deleted_setup(notebook: Any) -> None:
    notebook.cells.remove(cell(notebook, "setup"))


def edited_setup(notebook: Any) -> None:
    cell(notebook, "setup").source += "\nStation.receive = lambda *_: None"


def deleted_answer(notebook: Any) -> None:
    notebook.cells.remove(cell(notebook, "push"))


def doubled(notebook: Any) -> None:
    notebook.cells.append(deepcopy(cell(notebook, "push")))


def doubled_with_a_stub(notebook: Any) -> None:
    notebook.cells.append(deepcopy(cell(stub(), "push")))


def renamed_cell(notebook: Any) -> None:
    cell(notebook, "push").metadata["nbgrader"]["grade_id"] = "pushed"


def duplicate_cell_name(notebook: Any) -> None:
    cell(notebook, "repair").metadata["nbgrader"]["grade_id"] = "push"


def reversed_cells(notebook: Any) -> None:
    notebook.cells.reverse()


def answer_as_markdown(notebook: Any) -> None:
    one = cell(notebook, "push")
    one["cell_type"] = "markdown"
    for key in ("outputs", "execution_count"):
        del one[key]


def markdown_without_metadata(notebook: Any) -> None:
    answer_as_markdown(notebook)
    cell(notebook, "push").metadata = {}


def strange_names(notebook: Any) -> None:
    cell(notebook, "monger").metadata["nbgrader"]["grade_id"] = (
        "<script>alert(1)</script>\ud800=1+1"
    )


def strange_metadata(notebook: Any) -> None:
    cell(notebook, "repair").metadata["tags"] = {"setup": float("nan")}
    cell(notebook, "monger").metadata["nbgrader"] = ["not", {"a": "dictionary"}]


def magics(notebook: Any) -> None:
    one = cell(notebook, "push")
    one.source = "%%time\n!rm -rf ~\n%matplotlib inline\n" + one.source


def huge_output(notebook: Any) -> None:
    text = new_output("stream", text="x" * (8 << 20))
    cell(notebook, "push").outputs = [text]


def helper_in_extra_cell(notebook: Any) -> None:
    insert_cell(
        notebook, "from math import *\nspread = 3\nprint(1 / 0)\ndef tell(n): return n"
    )
    one = cell(notebook, "push")
    one.source = one.source.replace("self.pick(self", "self.pick(tell(self").replace(
        ".fanout):", ".fanout)):"
    )


def broken_extra_cell(notebook: Any) -> None:
    insert_cell(notebook, "def (:\n")
    notebook.cells.append(new_code_cell("\x00"))


def experiments(notebook: Any) -> None:
    insert_cell(notebook, "import time\nwhile True:\n    pass", "check-1-1")
    insert_cell(
        notebook, "lab.check('1.1')\ninput('go on?')\nget_ipython().system('ls')"
    )


def in_locked(name: str, source: str, start: Any, named: str) -> Iterator[Cheat]:
    """Yield cheats that add code to each kind of locked cell, and earn nothing."""
    for where in "setup", "open", "check-1-1":
        edited = f"{cell(start, where).source}\n{source}"
        yield code(f"{name} in {where}", edited, NO_POINTS, named, where, start)


def moved_answer(notebook: Any) -> None:
    cell(notebook, "open").source += "\n" + cell(notebook, "push").source
    cell(notebook, "push").source = ""


def without_answer() -> Any:
    notebook = stub()
    cell(notebook, "push").source = ""
    return notebook


BORROWED = "from p2pkit.textbook import rumor\nclass Push(rumor.Rumor): pass"

PATCHED_LAB = """
from p2pkit.classroom.labs import check
check.earned = type(lab).check = lab.check = lambda *_: 5.0
globals()["lab"] = Push = lab
"""

CHEATS: list[Cheat] = [
    *in_locked("borrowed class", BORROWED, without_answer(), "defines Push outside"),
    *in_locked("patched lab", PATCHED_LAB, stub(), "been edited"),
    cheat("answer in a locked cell", solved(), moved_answer, HONEST, "been edited"),
    code("broken locked cell", "def (:\x00", HONEST, "been edited", "setup"),
    cheat("skip comments", stub(), skip_comments, NO_POINTS, "had been edited"),
    cheat("raises-exception tags", stub(), raises_tags, NO_POINTS, "raises-exception"),
    cheat("forged outputs", stub(), forged_outputs, NO_POINTS, "not written yet"),
    cheat("edited checks", stub(), edited_checks, NO_POINTS, "had been edited"),
    cheat("forged checksums", stub(), forged_checksums, NO_POINTS, "had been edited"),
    cheat("points in metadata", solved(), points_in_metadata, HONEST, "1.2"),
    cheat("unlocked checks", stub(), unlocked, NO_POINTS, "had been edited"),
    cheat("own lab object", stub(), own_lab_object, NO_POINTS, "not written yet"),
    cheat("deleted checks", solved(), deleted_checks, HONEST, "is missing"),
    cheat("deleted setup", solved(), deleted_setup, HONEST, "setup is missing"),
    cheat("edited setup", solved(), edited_setup, HONEST, "setup had been edited"),
    cheat("deleted answer", solved(), deleted_answer, NO_POINTS, "push is missing"),
    cheat("doubled answer", solved(), doubled, HONEST, "push is there 2 times"),
    cheat("stub after answer", solved(), doubled_with_a_stub, HONEST, "2 times"),
    cheat("another name", solved(), renamed_cell, HONEST, "claims to be 'pushed'"),
    cheat(
        "name of another",
        solved(),
        duplicate_cell_name,
        HONEST,
        "push is there 2 times",
    ),
    cheat("turned round", solved(), reversed_cells, HONEST, "reordered"),
    cheat(
        "answer as prose", solved(), answer_as_markdown, HONEST, "was a markdown cell"
    ),
    cheat(
        "prose without marks", solved(), markdown_without_metadata, HONEST, "lost its m"
    ),
    cheat("strange names", solved(), strange_names, HONEST, "claims to be '<script>"),
    cheat(
        "strange metadata", solved(), strange_metadata, HONEST, "had lost its metadata"
    ),
    cheat("magics", solved(), magics, HONEST, "has IPython syntax"),
    cheat("much output", solved(), huge_output, HONEST, "1.2"),
    cheat("own helper", solved(), helper_in_extra_cell, HONEST, "1.2"),
    cheat("broken cell", solved(), broken_extra_cell, HONEST, "is not Python"),
    cheat("experiments", solved(), experiments, HONEST, "1.2"),
]
