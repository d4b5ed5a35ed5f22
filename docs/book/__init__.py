"""Builds the site's generated pages; `make docs` runs `execute`, then mkdocs."""

from pathlib import Path

ROOT = Path(__file__).parents[2]

BUILT = ROOT / "build" / "book"
"""Executed lectures and recordings; not committed."""

PLAYGROUND = ROOT / "build" / "playground"
"""The playground's part of the site; not committed."""
