"""A notebook's checks, ``pytest --nbval`` and the grader agree on each visible case."""

import ast
import json
import os
import subprocess
import sys
from pathlib import Path
from xml.etree import ElementTree

import pytest
from nbformat.v4 import new_code_cell

from p2pkit.classroom.cells.syntax import names_in
from p2pkit.classroom.grading.notebooks import Submission
from p2pkit.classroom.grading.results import CaseResult
from p2pkit.classroom.grading.running.grader import Examiner, Grader, Policy
from p2pkit.classroom.lab_files import marked, released, write
from p2pkit.classroom.lab_files.release import check_ids, mark_of
from p2pkit.classroom.lab_files.verify import apply_wrong_answer, read_wrong
from p2pkit.classroom.labs import earned, find
from p2pkit.harness import Verdict
from tests.classroom.labs.solutions import COURSE
from tests.support.sandbox import needs_sandbox
from tests.support.sizes import large

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900), needs_sandbox]

ROOT = Path(__file__).parents[3]


@pytest.fixture
def agreed(tmp_path, monkeypatch):
    """Return a function that judges a notebook three ways, and returns its points."""
    examine = Examiner._examine

    def visible_only(self, check, case, *args):
        if case.hidden:
            return CaseResult(True, case.seed, {}, Verdict())
        return examine(self, check, case, *args)

    monkeypatch.setattr(Examiner, "_examine", visible_only)

    def judge(slug, notebook, only=()):
        only = only or [check.id for check in find(slug)]
        graded = in_the_grader(slug, notebook, only)
        shown, passed, output = in_a_kernel(notebook, only, tmp_path)
        assert shown == graded, output
        assert passed == {x: graded[x] == find(slug)[x].points for x in only}, output
        return graded

    return judge


def in_the_grader(slug, notebook, only):
    lab, needed = find(slug), set(only)
    for check in reversed(lab.checks):
        needed.update(check.needs if check.id in needed else ())
    grader = Grader(COURSE, slug, Policy("a secret"), sorted(needed))
    data = json.dumps(notebook).encode()
    result = grader.grade(Submission(Path(), "ada", slug), data)
    checks = [one for one in result.checks if one.id in only]
    return {one.id: earned(one.points, one.cases[0].verdict) for one in checks}


def in_a_kernel(notebook, only, folder):
    """Return the points that each check shows, whether nbval passes it, and the log."""
    for cell, mark in marked(notebook):
        if mark.is_fixed and set(check_ids(cell.source)) - set(only):
            cell.source = ""
    write(notebook, folder / "lab.ipynb")
    command = [sys.executable, "-m", "pytest", "-q", "--nbval", "--nbval-current-env"]
    done = subprocess.run(
        [*command, "--junitxml=report.xml"],
        cwd=folder,
        env=os.environ | {"PYTHONPATH": str(ROOT), "P2PKIT_NO_PICTURES": "1"},
        capture_output=True,
        text=True,
    )
    shown, passed = {}, {}
    for cell in ElementTree.parse(folder / "report.xml").iter("testcase"):
        for one in cell.iter("property"):
            result = json.loads(one.get("value"))
            shown[result["id"]] = result["earned"]
            passed[result["id"]] = cell.find("failure") is None
    return shown, passed, done.stdout


def handed_in(source):
    """Return the lab's own cells as released, with the exercises of a source."""
    notebook = released(source)
    for theirs, ours in zip(notebook.cells, source.cells, strict=True):
        if (mark := mark_of(ours)) and mark.solution:
            theirs.source = ours.source
    notebook.cells = [cell for cell, _ in marked(notebook)]
    return notebook


def exercises(notebook):
    cells = [cell for cell, mark in marked(notebook) if mark.solution]
    return [cell for cell in cells if cell.cell_type == "code"]


def add_cell(notebook, source, above):
    notebook.cells.insert(notebook.cells.index(above), new_code_cell(source))


def full_points(slug):
    return {check.id: check.points for check in find(slug)}


HELPERS = (
    "import matplotlib.pyplot as plt, socket\nfrom heapq import *\nimport numpy as np",
    "READY = {}\nfor step in range(3):\n    READY[step] = step\nplt.plot([1]);",
    "%%time\nfrom p2pkit import Cluster, watch\nREADY['host'] = socket.inet_aton('1')",
    "def ready():\n    return READY['host'], READY[2], heappop([1])",
    "%timeit -n1 -r1 ready()",
    "READY['mean'] = np.median([1, 2])\nprint(READY)",
)
MAGICS = (
    "%%time\n{}",
    "%matplotlib inline\n{}\nplt.figure()\nmax?",
    "took = %time len([])\n!echo ready\n{}\nif __name__ == '__main__':\n    took = 0",
)


def with_variations(notebook):
    """Make each function depend on added cells, and put magics in each exercise."""
    cells = exercises(notebook)
    for number, cell in enumerate(cells):
        tree = ast.parse(cell.source)
        for node in ast.walk(tree):
            if isinstance(node, ast.FunctionDef):
                node.body[:0] = ast.parse("ready()").body
        cell.source = MAGICS[number % len(MAGICS)].replace("{}", ast.unparse(tree))
    for helper in HELPERS:
        add_cell(notebook, helper, above=cells[0])
    return notebook


@pytest.mark.parametrize("slug", [large(one) for one in COURSE.slugs])
def test_solution_earns_full_points_everywhere(agreed, slug):
    assert agreed(slug, handed_in(COURSE.source(slug))) == full_points(slug)


@pytest.mark.parametrize(
    "slug", [one if one == "lab0_wire" else large(one) for one in COURSE.slugs]
)
def test_solution_with_helper_cells_and_magics_earns_full_points(agreed, slug):
    notebook = with_variations(handed_in(COURSE.source(slug)))

    assert agreed(slug, notebook) == full_points(slug)


@pytest.mark.parametrize(
    ("slug", "name"),
    [
        (slug, path.stem) if path.stem == "one_try" else large(slug, path.stem)
        for slug in COURSE.slugs
        for path in COURSE.wrong_paths(slug)
    ],
)
def test_wrong_answer_earns_the_same_everywhere(agreed, slug, name):
    wrong = read_wrong(COURSE.source_path(slug).parent / "wrong" / f"{name}.toml")
    source = apply_wrong_answer(COURSE.source(slug), wrong)
    edited = {edit.cell for edit in wrong.edits}
    cells = [cell for cell, mark in marked(source) if mark.grade_id in edited]
    changed = {name for cell in cells for name in names_in(cell.source)}
    affected = [check.id for check in find(slug) if changed & set(check.names)]

    assert list(agreed(slug, handed_in(source), affected)) == affected


def with_tick(helper, first_line="pass"):
    """Return lab 0 with a `tick` that is right if the helper cell sets ``STEP = 1``."""
    notebook = handed_in(COURSE.source("lab0_wire"))
    (tick,) = [cell for cell in exercises(notebook) if "def tick" in cell.source]
    tick.source = (
        f"def tick(own, heard=0):\n    {first_line}\n    return max(own, heard) + STEP"
    )
    for source in helper:
        add_cell(notebook, source, above=tick)
    notebook.cells = notebook.cells[: notebook.cells.index(tick) + 2]
    return notebook


SPIN = "sum(range(10**5))"
LIBRARIES = [
    "from socket import inet_aton\nBYTE = inet_aton('1')[3]",
    "import pandas\nTOTAL = int(pandas.Series([BYTE]).sum())",
    "from numpy import *\nfrom builtins import max\nSTEP = int(sign(2)) * TOTAL",
]


@pytest.mark.parametrize(
    ("helper", "first_line", "passes"),
    [
        (LIBRARIES, "pass", True),
        (["STEP = 1"], "open('x', 'w').close()", False),
        large(["STEP = 1"], f"while True: {SPIN}", False),
        large(["import scipy.special as s\nSTEP = int(s.comb(1, 1))"], "pass", False),
        large(["STEP = 1"], "import time; time.sleep(0.01)", False),
        large(["STEP = 1"], "import socket; socket.socket().close()", False),
        large(["STEP = 1"], "from numpy.random import default_rng as r; r(1)", True),
        large(["%%writefile h.py\nSTEP = 1", "%run h.py"], "pass", False),
        large(["%%writefile h.py\nSTEP = 1", "from h import STEP"], "pass", False),
        large(["async def one(): return 1\nSTEP = await one()"], "pass", False),
        large(["vars().update(STEP=1)"], "pass", False),
        large(["if __name__ == '__main__': STEP = 1"], "pass", False),
        large(["import random\nSTEP = random.randrange(10**6) - 885439"], "pass", True),
        large(["STEP = 0", "STEP += 1", "STEP +"], "pass", True),
    ],
)
def test_code_that_works_in_a_kernel_is_judged_as_the_grader_judges_it(
    agreed, helper, first_line, passes
):
    points = agreed("lab0_wire", with_tick(helper, first_line), ["1.2"])

    assert points == {"1.2": find("lab0_wire")["1.2"].points * passes}


BOUND_LAYERS = """
class Entry(S.Packet):
    fields_desc = [S.IPField("ip", "0.0.0.0"), S.ShortField("port", 0)]
    def extract_padding(self, rest):
        return b"", rest
class Ask(S.Packet):
    fields_desc = [
        S.FieldLenField("size", None, length_of="agent", fmt="B"),
        S.StrLenField("agent", b"", length_from=lambda p: p.size),
    ]
class Tell(S.Packet):
    fields_desc = [S.PacketListField("peers", [], Entry)]
class Pex(S.Packet):
    fields_desc = [
        S.XShortField("magic", 0xD15C), S.LEShortField("txid", 0),
        S.StrFixedLenField("cookie", bytes(8), 8), S.ByteField("kind", 0xA1),
        S.ByteField("count", 0),
    ]
"""
BINDINGS = "S.bind_layers(Pex, Ask, kind=0xA1)\nS.bind_layers(Pex, Tell, kind=0xB2)"


@pytest.mark.parametrize(
    ("line", "prefix"),
    [
        ("from scapy.all import *", ""),
        large("import scapy.all as S", "S."),
        large("import scapy.all", "scapy.all."),
        large("from scapy import all as S", "S."),
    ],
)
def test_scapy_works_however_it_is_imported(agreed, line, prefix):
    notebook = handed_in(COURSE.source("lab11_packets"))
    layer = exercises(notebook)[0]
    layer.source = BOUND_LAYERS.replace("S.", prefix)
    add_cell(notebook, line, above=layer)
    notebook.cells = notebook.cells[: notebook.cells.index(layer) + 3]
    add_cell(notebook, BINDINGS.replace("S.", prefix), above=notebook.cells[-1])

    assert agreed("lab11_packets", notebook, ["1.1"]) == {"1.1": 16}
