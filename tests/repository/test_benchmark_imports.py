"""The benchmarks import only names that exist, also inside their functions."""

import ast

import pytest

from tests.repository import tree


@pytest.mark.slow
def test_imports_from_this_project_succeed():
    failed = []
    for path in sorted(tree.ROOT.glob("benchmarks/*.py")):
        for node in ast.walk(ast.parse(path.read_bytes())):
            module = node.module if isinstance(node, ast.ImportFrom) else ""
            if module.startswith(("p2pkit", "tests", "benchmarks")):
                try:
                    exec(ast.unparse(node), {})
                except ImportError as error:
                    failed.append(f"{path.name}: {error}")

    assert not failed, "\n".join(failed)
