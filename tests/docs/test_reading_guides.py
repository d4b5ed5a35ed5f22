"""The reading guide of a protocol, its package docstring, names only real modules."""

import ast
import re
from pathlib import Path

import pytest

import p2pkit.protocols

PROTOCOLS = Path(p2pkit.protocols.__file__).parent
MODULE = re.compile(r"``(\w+)(?:\.py|: [\w.]+)?``")


def missing(guide: str, package: Path) -> list[str]:
    """Return the names that are neither a module of `package` nor a sibling package."""
    return [
        name
        for name in MODULE.findall(guide)
        if not (package / f"{name}.py").is_file()
        and not (package.parent / name / "__init__.py").is_file()
    ]


@pytest.mark.parametrize(
    "path", sorted(PROTOCOLS.glob("*/__init__.py")), ids=lambda path: path.parent.name
)
def test_a_guide_names_only_modules_that_exist(path: Path) -> None:
    guide = ast.get_docstring(ast.parse(path.read_text(encoding="utf-8")))
    assert guide
    assert missing(guide, path.parent) == []


def test_missing_module_is_detected_in_every_notation() -> None:
    guide = "``ring``, ``kademlia``, ``one``, ``two.py`` and ``three: Class.method``"
    assert missing(guide, PROTOCOLS / "chord") == ["one", "two", "three"]
