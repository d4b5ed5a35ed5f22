"""A variable is named for what it holds, and so is never called ``one``."""

import ast

import pytest

from tests.repository import tree

PUBLIC_NAMES = [
    "p2pkit/classroom/lab_files/similarity.py",  # the field `Pair.one`
    "p2pkit/harness/scenarios/runner.py",  # a parameter of `first_difference`
    "p2pkit/protocols/vivaldi/node.py",  # a parameter of `Vivaldi.estimate`
]


def count_bindings(module):
    count = 0
    for node in ast.walk(module):
        match node:
            case ast.Name(id="one", ctx=ast.Store()) | ast.arg(arg="one"):
                count += 1
            case ast.MatchAs(name="one") | ast.FunctionDef(name="one"):
                count += 1
    return count


@pytest.mark.slow
def test_no_variable_is_called_one():
    bindings = [
        tree.name_of(path)
        for path in tree.python_files(tree.PACKAGE)
        for _ in range(count_bindings(tree.parse(path)))
    ]

    assert sorted(bindings) == PUBLIC_NAMES


def test_counts_loops_and_parameters():
    source = "sorted((one for one in peers), key=lambda one: one.id)"

    assert count_bindings(ast.parse(source)) == 2
