"""The course as students get it: lectures in reading order, no outputs, no checks."""

import json
import posixpath
import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any

PARTS = {
    "Introduction": ("00_start_here", "what_is_p2p", "01_reading_the_overlay"),
    "Distributed hash tables": (
        "kademlia", "consistent_hashing", "chord", "dht_compared",
    ),
    "Gossip": ("gossip", "membership", "broadcast"),
    "Unstructured search": ("flooding", "random_walks", "supernodes", "discovery"),
    "Content and computing": (
        "swarm", "edonkey", "live_streaming", "updates", "content_addressing",
        "volunteer_computing",
    ),
    "On the wire": ("inside_a_packet", "bandwidth", "behind_routers"),
    "Security": ("first_attacks", "attacks_on_the_wire", "privacy", "blockchain"),
    "Fault tolerance": (
        "partitions_and_recovery", "keeping_data", "agreeing", "testing_a_protocol",
    ),
    "Conclusion": ("choosing_a_design",),
}  # fmt: skip
"""The reading order: each part with the names of its notebooks in ``notebooks/``."""

LECTURES = "lectures"
"""The folder of the student's copies."""

ORIGINALS = ".copied"
"""Subfolder in which `update` keeps a copy of each file, to detect edits."""

LINK = re.compile(r"(?<=\]\()(?![a-z]+:)[^)#\s]+")
_CHECK = re.compile(r"\n*<!-- check\n.*?-->", re.DOTALL)
_NBVAL_MARK = re.compile(r"^# NBVAL_\w+\n+", re.MULTILINE)


def numbered_paths(notebooks: Path) -> dict[str, str]:
    """Map each lecture's name to its path in the student's copy, in reading order.

    ``chord`` becomes ``2_distributed_hash_tables/06_chord.ipynb``. A notebook that
    `PARTS` does not list, such as a teacher's own, goes to ``more/``.
    """
    names = {path.stem for path in notebooks.glob("*.ipynb")}
    paths: dict[str, str] = {}
    for number, (part, lectures) in enumerate(PARTS.items(), start=1):
        folder = f"{number}_{part.lower().replace(' ', '_')}"
        for name in filter(names.__contains__, lectures):
            paths[name] = f"{folder}/{len(paths) + 1:02}_{name.lstrip('01_')}.ipynb"
    return paths | {name: f"more/{name}.ipynb" for name in sorted(names - set(paths))}


def without_checks(notebook: dict[str, Any]) -> dict[str, Any]:
    """Return a lecture without the cells, comments and marks that only tests need."""
    cells = [
        cell | {"source": _NBVAL_MARK.sub("", _CHECK.sub("", "".join(cell["source"])))}
        for cell in notebook["cells"]
        if "check" not in cell["metadata"].get("tags", ())
    ]
    return notebook | {"cells": cells}


def rewrite_links(text: str, old: str, new: str, moved: Mapping[str, str]) -> str:
    """Rewrite the links of a Markdown file that moves from path `old` to `new`.

    `moved` maps the old paths of other files to their new ones.
    """

    def link(found: re.Match[str]) -> str:
        target = posixpath.normpath(posixpath.join(posixpath.dirname(old), found[0]))
        folder = posixpath.dirname(new) or "."
        return posixpath.relpath(moved.get(target, target), folder)

    return LINK.sub(link, text)


def student_files(source: Path, *, with_labs: bool = False) -> dict[str, bytes]:
    """Return the student's copy of the course in `source`, by relative path.

    It holds the lectures; `with_labs` adds the released labs and the manual.
    """
    moved = {
        f"notebooks/{name}.ipynb": f"{LECTURES}/{path}"
        for name, path in numbered_paths(source / "notebooks").items()
    }
    others = ("labs/lab*.ipynb", "labs/*.md", "docs/**/*.md") if with_labs else ()
    kept = [
        p.relative_to(source).as_posix() for one in others for p in source.glob(one)
    ]
    files = {}
    for old, new in (moved | {one: one for one in kept}).items():
        text = (source / old).read_text("utf-8")
        if old.endswith(".md"):
            files[new] = rewrite_links(text, old, new, moved).encode()
            continue
        try:
            notebook = json.loads(text)
            notebook = without_checks(notebook) if old in moved else notebook
        except (ValueError, KeyError, TypeError) as error:
            reason = f"{source / old} is not a notebook ({error!r}); fix or remove it"
            raise ValueError(reason) from error
        for cell in notebook["cells"]:
            if cell["cell_type"] == "markdown":
                cell["source"] = rewrite_links("".join(cell["source"]), old, new, moved)
            elif cell["cell_type"] == "code":
                cell |= {"outputs": [], "execution_count": None}
        files[new] = json.dumps(notebook, indent=1, ensure_ascii=False).encode()
    return files


def update(folder: Path, files: Mapping[str, bytes]) -> list[str]:
    """Write `files` into `folder`, and never touch a file that the student has edited.

    An unedited copy is replaced by its newer version, or removed if the course dropped
    or moved it. Returns the edited files that a newer version would have replaced.
    """
    record = folder / ORIGINALS
    written = {
        path.relative_to(record).as_posix(): path.read_bytes()
        for path in record.rglob("*")
        if path.is_file()
    }
    outdated = []
    for name in sorted({*written, *files}):
        path, old, new = folder / name, written.get(name), files.get(name)
        if path.exists() and path.read_bytes() not in (old, new):
            if old is not None and old != new:
                outdated.append(name)
        elif new is None:
            path.unlink(missing_ok=True)
            (record / name).unlink()
        elif old != new or not path.exists():
            for one in (path, record / name):
                one.parent.mkdir(parents=True, exist_ok=True)
                one.write_bytes(new)
    return outdated
