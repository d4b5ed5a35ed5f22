"""The README states true sizes, and quotes the current source."""

import re

import pytest

from tests.repository import tree

TEXT = " ".join((tree.ROOT / "README.md").read_text("utf-8").split())
FILES = sorted(tree.PACKAGE.rglob("*.py"))
KIT = [
    path
    for path in FILES
    if path.parent == tree.PACKAGE
    or path.relative_to(tree.PACKAGE).parts[0] in tree.KIT
]
LISTINGS = [tree.ROOT / one for one in re.findall(r"p2pkit/textbook/\w+\.py", TEXT)]


def lines_of(files):
    return sum(map(tree.line_count, files))


@pytest.mark.parametrize(
    ("subject", "files"),
    [("kit", KIT), ("whole package", FILES), ("five listings", LISTINGS)],
    ids=["kit", "package", "listings"],
)
def test_code_size_stated_in_the_readme_is_a_fair_rounding(subject, files):
    (stated,) = re.findall(rf"{subject} ha(?:s|ve) about ([\d,]+) lines", TEXT)

    assert int(stated.replace(",", "")) == pytest.approx(lines_of(files), rel=0.1)


def test_the_excerpt_stands_in_the_textbook_file():
    (excerpt,) = re.findall(r"```py (.*?) ```", TEXT)
    source = (tree.PACKAGE / "textbook" / "rumor.py").read_text("utf-8")

    assert excerpt in " ".join(source.split())
