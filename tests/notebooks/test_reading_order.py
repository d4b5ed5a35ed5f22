"""The reading order covers all lectures; the student copy has no checks or outputs."""

import ast
import json
import posixpath
import re
from itertools import pairwise
from pathlib import Path

from IPython.core.inputtransformer2 import TransformerManager

from p2pkit.classroom.lectures.course import LINK, PARTS, student_files
from tests.notebooks.lectures import LECTURES, ROOT, cells

ORDER = [name for names in PARTS.values() for name in names]
CORE = [name for name in ORDER if name not in PARTS["Optional case studies"]]
MAX_CORE_LECTURES = 23
PROSE = {
    one.stem: "\n".join(cell.source for cell in cells(one, "markdown"))
    for one in LECTURES
}


def test_every_lecture_appears_once_in_the_reading_order():
    assert sorted(ORDER) == sorted(PROSE)


def number(name):
    return name.partition("_")[0]


def test_file_names_show_the_order_and_the_core_path():
    cases = [number(name) for name in ORDER[len(CORE) :]]

    assert sorted(CORE) == ORDER[: len(CORE)]
    assert all(re.fullmatch(r"\d\d[a-z]?", number(name)) for name in CORE)
    assert cases == [f"case{at}" for at in range(1, len(cases) + 1)]
    assert len({*map(number, CORE)}) <= MAX_CORE_LECTURES


def test_the_overview_lists_the_titles_in_order():
    page = (ROOT / "docs/lectures.md").read_text("utf-8")
    rows = re.findall(r"(?m)^\| (\w+) \| \[(.*)\]\(\.\./notebooks/(\w+)\.ipynb\)", page)

    assert rows == [
        (number(name), PROSE[name].partition("\n")[0].removeprefix("# "), name)
        for name in ORDER
    ]


def test_the_syllabus_has_every_lecture_and_lab():
    page = (ROOT / "docs/syllabus.md").read_text("utf-8")
    names = [one.name for one in (*LECTURES, *ROOT.glob("labs/lab*.ipynb"))]

    assert [name for name in names if f"/{name})" not in page] == []


def test_each_core_lecture_leads_to_the_next():
    ends = {name: PROSE[name].partition("## Where to go next")[2] for name in ORDER}

    assert [a for a, b in pairwise(CORE) if f"]({b}.ipynb)" not in ends[a]] == []


def test_prerequisites_come_earlier():
    for at, name in enumerate(ORDER):
        (line,) = re.findall(r"\*\*Prerequisites:\*\*.*", PROSE[name])

        assert {*re.findall(r"\]\((\w+)\.ipynb", line)} <= {*ORDER[:at]}, name


def links(markdown):
    return [found[0] for found in LINK.finditer(markdown) if not found["code"]]


def test_the_students_copy_has_no_outputs_checks_or_dead_links():
    files = student_files(ROOT, with_labs=True)
    lectures = [name for name in files if name.startswith("lectures/")]

    assert [Path(name).stem for name in lectures] == ORDER
    assert sorted(lectures, key=posixpath.dirname) == lectures
    for name in lectures:
        for cell in json.loads(files[name])["cells"]:
            source = "".join(cell["source"])
            assert not cell.get("outputs")
            assert "NBVAL" not in source
            assert "<!-- check" not in source
            if cell["cell_type"] == "code":
                nodes = ast.walk(ast.parse(TransformerManager().transform_cell(source)))
                assert not any(isinstance(node, ast.Assert) for node in nodes), name
            for link in links(source) if cell["cell_type"] == "markdown" else ():
                target = posixpath.join(posixpath.dirname(name), link)
                assert posixpath.normpath(target) in files, name
