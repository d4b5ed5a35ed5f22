"""The commit that p2pkit was built from; ``hatch_build.py`` runs this file too."""

import os
import subprocess
import sys
from functools import cache
from pathlib import Path

SHIPPED = ("? p2pkit/", "? notebooks/", "? labs/", "? docs/")
"""How ``git status`` lists an untracked file that a build could include."""


@cache
def commit(root: Path = Path(__file__).parents[2]) -> str:
    """Return the commit's hash, with ``, modified`` if files differed; or ``unknown``.

    A build and ``git archive`` write it into ``_commit.txt``. Otherwise git is asked,
    but only about p2pkit's own folder: an enclosing repository is somebody else's.
    """
    env = {k: v for k, v in os.environ.items() if not k.startswith("GIT_")}
    git = ["git", "--git-dir=.git", "--no-optional-locks", "status", "--porcelain=v2"]
    git += ["--branch", "--untracked-files=normal", "-z"]
    try:
        if (stamp := (root / "p2pkit/_commit.txt").read_text("utf-8"))[:1] != "$":
            return stamp.strip()
        if b'\nname = "p2pkit"' not in (root / "pyproject.toml").read_bytes():
            return "unknown"
        done = subprocess.run(git, cwd=root, env=env, capture_output=True, check=True)
    except OSError, subprocess.CalledProcessError:
        return "unknown"
    head, *lines = done.stdout.decode(errors="replace").split("\0")
    is_modified = any(line.startswith(("1 ", "2 ", "u ", *SHIPPED)) for line in lines)
    revision = head.removeprefix("# branch.oid ")
    return (
        "unknown" if revision == "(initial)" else revision + ", modified" * is_modified
    )


def origin() -> dict[str, str]:
    """Return the version and the commit, as run folders and released labs hold them."""
    return {"p2pkit": sys.modules["p2pkit"].__version__, "commit": commit()}
