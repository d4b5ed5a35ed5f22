"""Class names are unique, no class is split needlessly, exports have docstrings."""

import ast
from collections import Counter
from collections.abc import Iterator
from importlib import import_module
from pathlib import Path

import pytest

from tests.repository import tree

PUBLIC = ("p2pkit", "core", "protocols", "faults", "observe", "attacks", "harness")
"""The packages that users import from."""


def classes() -> Iterator[tuple[Path, ast.ClassDef]]:
    for path in tree.python_files(tree.PACKAGE):
        for node in tree.parse(path).body:
            if isinstance(node, ast.ClassDef):
                yield path, node


def unqualified_name(node: ast.expr) -> str:
    """Return the unqualified name in an expression: Base for ``module.Base[int]``."""
    while isinstance(node, ast.Subscript):
        node = node.value
    return ast.unparse(node).rpartition(".")[2]


def used_names() -> Counter[str]:
    """Count how often each name is used, registered or exported, but not imported."""
    used: Counter[str] = Counter()
    for path in tree.python_files(tree.PACKAGE):
        for node in ast.walk(tree.parse(path)):
            match node:
                case ast.Name(id=name) | ast.Attribute(attr=name):
                    used[name] += 1
                case ast.ClassDef(name=name, decorator_list=[ast.Name(id="register")]):
                    used[name] += 1
                case ast.Constant(value=str(name)) if name.isidentifier():
                    used[name] += path.name == "__init__.py"
    return used


def single_use_bases(
    found: list[tuple[Path, ast.ClassDef]], used: Counter[str]
) -> list[str]:
    """Return the classes used only as the base of one class in the same folder."""
    children: dict[str, list[Path]] = {}
    for path, node in found:
        for base in node.bases:
            children.setdefault(unqualified_name(base), []).append(path)
    return [
        f"{tree.name_of(path)}: {node.name}"
        for path, node in found
        if [one.parent for one in children.get(node.name, [])] == [path.parent]
        and used[node.name] == 1
    ]


@pytest.mark.slow
def test_class_names_are_unique_within_a_folder() -> None:
    # Each textbook file stands alone, and takes its messages' names from its paper.
    found = [(path, node) for path, node in classes() if path.parent.name != "textbook"]
    names = Counter((path.parent, node.name) for path, node in found)

    assert [f"{k.name}: {name}" for (k, name), n in names.items() if n > 1] == []


@pytest.mark.slow
def test_no_base_class_exists_only_for_one_subclass() -> None:
    assert single_use_bases(list(classes()), used_names()) == []


def test_single_use_base_class_is_detected() -> None:
    path = tree.PACKAGE / "core" / "context.py"
    source = (
        "class Half: ...\nclass Whole(Half): ...\nclass Used: ...\nclass One(Used): ..."
    )
    nodes = [(path, node) for node in ast.parse(source).body]

    assert single_use_bases(nodes, Counter(Half=1, Used=2)) == [
        "p2pkit/core/context.py: Half"
    ]


def test_public_callables_have_docstrings() -> None:
    packages = [
        import_module(f"p2pkit.{one}".removesuffix(".p2pkit")) for one in PUBLIC
    ]
    undocumented = [
        f"{package.__name__}.{name}"
        for package in packages
        for name in package.__all__
        if callable(value := getattr(package, name)) and not value.__doc__
    ]

    assert undocumented == []
