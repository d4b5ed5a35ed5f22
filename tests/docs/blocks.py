"""Find the code blocks of a page, and compare their output with what it shows."""

import re
from doctest import ELLIPSIS, NORMALIZE_WHITESPACE, OutputChecker
from pathlib import Path

PAGE = Path(__file__).parents[2] / "docs" / "testing.md"
BLOCK = re.compile(r'^```(\w+)(?: title="([^"]*)")?\n(.*?)^```$', re.M | re.S)


def matches(said: str, printed: str) -> bool:
    """Return whether two texts match, ignoring numbers and with `...` as a wildcard."""
    said, printed = (re.sub(r"[\d.]*\d", "1", one) for one in (said, printed))
    return OutputChecker().check_output(said, printed, ELLIPSIS | NORMALIZE_WHITESPACE)
