"""A slice computes what the whole notebook computes, without its experiments."""

from typing import Any

import pytest

from p2pkit.classroom.cells.slicing import Program, imported
from p2pkit.classroom.cells.syntax import python_of

EXPERIMENTS = """\
import math
for k in range(3):
    results = [slow(k) for _ in range(9)]
math.fsum(results)
print(T)
slow(f)"""

HELPERS = [
    "try:\n    from operator import add\nexcept ImportError:\n    add = None\n"
    "T = add(3, 4)",
    "T = {}\nfor k in range(3):\n    T[k] = k",
    "T = [3, 1]\nT.sort()",
    "T = [[], []]\nfor row in T:\n    row.append(1)",
    "T = {}\nalias = T\nalias[1] = 2",
    "T = []\ndef fill(table):\n    table.append(1)\nfill(T)",
    "T = []\ndef one():\n    T.append(1)\ndef both():\n    one(); one()\nboth()",
    "T = 0\ndef init():\n    global T\n    T = 5\ninit()",
    "T = []\ndef register(g):\n    T.append(g.__name__)\n@register\ndef h(): pass",
    "import heapq\nT = [3, 1, 2]\nheapq.heapify(T)",
    "from math import *\nT = floor(2.5)",
    "exec('T = 4')",
    "globals()['T'] = 4",
    "n = 1\nn += 2\nT = n\nn = slow()",
    "T = 1\nwhile T < 9:\n    T *= 2",
    "if (T := 3) > 2: pass",
    "import contextlib\nwith contextlib.suppress(KeyError):\n    T = 2",
    "class B:\n    def put(self, x): self.x = x\nb = B()\nb.put(3)\nT = b.x",
    "class C: pass\nsetattr(C, 'x', 1); C.y = 2; print(C); T = (C.x, C.y)",
    "import random\nrandom.seed(3)\nT = random.random()",
    "import xml.dom\nimport xml.sax\nT = xml.dom.__name__",
    "a, (T, b) = 1, ('é', 3)",
    "@(\n    staticmethod\n)\ndef g(): return 3\nT = g()",
]


def result_of(sources: list[str], slow: Any) -> Any:
    names: dict[str, Any] = {"slow": slow}
    for source in sources:
        exec(source, names)
    return names["f"]()


@pytest.mark.parametrize("helper", HELPERS)
def test_a_slice_gives_the_same_result_and_repeats_no_experiment(helper: str) -> None:
    cells = {1: "def f(): return T", 2: helper, 3: EXPERIMENTS}
    program = Program(cells)

    kept = program.slice(["f"])

    sliced = [program.text(number, kept) for number in cells]
    assert result_of(sliced, None) == result_of([*cells.values()], lambda *_: 0)


def test_slicing_preserves_line_numbers() -> None:
    program = Program({1: "a = 1; print(a); b = 'é'; c = b\nprint(c)\nd = c"})

    assert program.text(1, program.slice(["d"])) == "b = 'é'; c = b\n\nd = c"


@pytest.mark.parametrize(
    ("options", "cells"),
    [({}, [3]), ({"within": {1, 2}}, [1, 2]), ({"overriding": {3}}, [1, 2])],
)
def test_last_executed_definition_is_used(options: Any, cells: Any) -> None:
    program = Program({1: "class A: pass", 2: "A.x = 1", 3: "class A: pass"})

    assert program.cells_of(program.slice(["A"], **options)) == cells


def test_local_variable_does_not_pull_a_cell_into_the_slice() -> None:
    program = Program({1: "last = slow()", 2: "def f():\n  last = 1\n  return last"})

    assert program.cells_of(program.slice(["f"])) == [2]


@pytest.mark.slow
def test_a_long_chain_of_modifications_is_followed_to_its_start() -> None:
    program = Program({1: "a = []\n" + "a.append(a)\n" * 4_000 + "b = a"})

    assert len(program.slice(["a"])) == 4_001


def test_imports_inside_functions_are_found() -> None:
    source = "def f():\n  import os.path as p\n  from . import x\n  from re import sub"

    assert imported([source]) == ["os.path", "re", "re.sub"]


@pytest.mark.parametrize(
    "cell",
    [
        "x = (17\n  % 10)",
        "x = 7 * (1\n!= 2)",
        "%matplotlib inline\nx = (17\n  % 10)\nmax?",
        "x = len('''\n%a\n!b\n''')\n??max",
        "x = %time 3 + 4",
        "%time x = 7",
        "%%time\nx = 7",
        "\n%%capture out\n%time x = 7\n!ls",
        "%%prun -s cumulative\nx = 7",
        "x = 7\n%timeit x = 8",
        "if True:\n    !echo 'é'\n    x = 7",
        "files = !ls\nx = 7",
        "get_ipython().run_line_magic('matplotlib', 'inline'); x = 7",
        "  x = 7",
        ">>> x = 7",
    ],
)
def test_ipython_syntax_keeps_the_code_that_it_runs(cell: str) -> None:
    names: dict[str, Any] = {}

    exec(python_of(cell), names)

    assert names["x"] == 7


def test_a_call_of_super_does_not_tie_a_class_to_the_experiments_with_another() -> None:
    own = "class {}(Base):\n    def __init__(self):\n        super().__init__()"
    experiment = "def demo():\n    Other()\ndemo()"
    program = Program({1: own.format("Other"), 2: experiment, 3: own.format("Mine")})

    assert program.cells_of(program.slice(["Mine"])) == [3]
