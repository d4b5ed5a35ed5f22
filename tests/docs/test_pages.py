"""Every page, source file and p2pkit name that the documentation refers to exists."""

import json
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from p2pkit.classroom import listing
from tests.docs.surface import find
from tests.repository import tree

SOURCE_FOLDERS = tree.PACKAGE, tree.TESTS, tree.ROOT / "benchmarks", tree.ROOT / "docs"
SOURCES = [*tree.ROOT.glob("*.py"), *tree.python_files(*SOURCE_FOLDERS)]
FILE_NAMES = [f"/{tree.name_of(path)}" for path in SOURCES]
PAGES = sorted(tree.ROOT.glob("*.md")) + [
    path
    for folder in ("docs", "notebooks", "labs")
    for pattern in ("*.md", "*.ipynb")
    for path in tree.files_below(tree.ROOT / folder, pattern)
    # A stored submission stays as the student handed it in.
    if "submissions" not in path.relative_to(tree.ROOT).parts
]
LINK = re.compile(r"\]\((?!https?:)([^)#\s]+)(?:#[\w-]+)?\)")
PATH = re.compile(r"`([\w.-]+/[\w./-]*)`")
SOURCE = re.compile(r"`([\w./-]+\.py)`")
LISTING = re.compile(r"""listing\(("[\w.]+"(?:, "[\w.]+")?)\)""")
DESCRIBED = re.compile(r"^::: (\S+)$", re.M)

pytestmark = pytest.mark.parametrize(
    "page", PAGES, ids=lambda page: page.relative_to(tree.ROOT).as_posix()
)


def found_in(page: Path, pattern: re.Pattern[str]) -> Iterator[str]:
    text = page.read_text(encoding="utf-8")
    if page.suffix == ".ipynb":
        cells = (one for one in json.loads(text)["cells"])
        prose = (one["source"] for one in cells if one["cell_type"] == "markdown")
        text = "\n".join("".join(one) for one in prose)
    return iter(dict.fromkeys(pattern.findall(text)))


def test_relative_links_resolve(page: Path) -> None:
    missing = [one for one in found_in(page, LINK) if not (page.parent / one).exists()]

    assert missing == []


def test_documented_files_and_folders_exist(page: Path) -> None:
    roots = (tree.ROOT, tree.PACKAGE, tree.ROOT / "docs")
    named = [
        one
        for one in found_in(page, PATH)
        if any((root / one.split("/")[0]).exists() for root in roots)
    ]

    assert [one for one in named if not any((r / one).exists() for r in roots)] == []


def test_referenced_source_files_and_listings_exist(page: Path) -> None:
    # A bare file name may refer to a file that the reader creates.
    is_lecture = page.suffix == ".ipynb"
    missing = [
        one
        for one in found_in(page, SOURCE)
        if ("/" in one or is_lecture)
        and not any(name.endswith(f"/{one}") for name in FILE_NAMES)
    ]

    assert missing == []
    for names_of_listing in found_in(page, LISTING):
        assert listing(*re.findall(r'"([^"]+)"', names_of_listing))


def test_api_reference_names_exist(page: Path) -> None:
    for name in found_in(page, DESCRIBED):
        assert find(name) is not None
