"""The course as students get it: lectures in reading order, no outputs, no checks."""

import json
import os
import posixpath
import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from p2pkit.classroom.lectures.hidden_cells import with_hidden_answers
from p2pkit.runtime.files import replace_file

PARTS = {
    "Introduction": ("00_start_here", "01_what_is_p2p", "02_reading_the_overlay"),
    "Packets and faults": (
        "03_inside_a_packet", "04_partitions_and_recovery", "04b_writing_a_node",
    ),
    "Distributed hash tables": (
        "05_kademlia", "06_consistent_hashing", "07_chord", "08_dht_compared",
    ),
    "Gossip": ("09_gossip", "10_membership", "11_broadcast"),
    "Unstructured search": ("12_flooding", "13_random_walks", "14_discovery"),
    "Sharing and storing data": ("15_swarm", "16_keeping_data", "17_agreeing"),
    "The open Internet": ("18_behind_routers", "19_first_attacks"),
    "Testing and design": ("20_testing_a_protocol", "21_choosing_a_design"),
    "Optional case studies": (
        "case1_bandwidth", "case2_edonkey", "case3_live_streaming", "case4_updates",
        "case5_content_addressing", "case6_volunteer_computing",
        "case7_attacks_on_the_wire", "case8_privacy", "case9_blockchain",
        "case10_other_designs",
    ),
}  # fmt: skip
"""The reading order: each part with the names of its notebooks in ``notebooks/``.

All parts but the last are the core path.
"""

LECTURES = "lectures"
"""The folder of the student's copies."""

ORIGINALS = ".copied"
"""Subfolder in which `update` keeps a copy of each file, to detect edits."""

LINK = re.compile(r"(?s)(?P<code>`+).*?(?P=code)|(?<=\]\()(?![a-z]+:)[^)#\s]+")
_CHECK = re.compile(r"\n*<!-- check\n.*?-->", re.DOTALL)
_NBVAL_MARK = re.compile(r"^# NBVAL_\w+\n+", re.MULTILINE)

_TEXTBOOK = Path(__file__).parents[2] / "textbook"
_LISTING = re.compile(r"(?m)^\[.*\]\(\.\./p2pkit/textbook/(?P<file>\w+\.py)\)$")


def numbered_paths(notebooks: Path) -> dict[str, str]:
    """Map each lecture's name to its path in the student's copy, in reading order.

    ``07_chord`` becomes ``3_distributed_hash_tables/07_chord.ipynb``. A notebook that
    `PARTS` does not list, such as a teacher's own, goes to ``more/``.
    """
    names = {path.stem for path in notebooks.glob("*.ipynb")}
    paths: dict[str, str] = {}
    for number, (part, lectures) in enumerate(PARTS.items(), start=1):
        folder = f"{number}_{part.lower().replace(' ', '_')}"
        for name in filter(names.__contains__, lectures):
            paths[name] = f"{folder}/{name}.ipynb"
    return paths | {name: f"more/{name}.ipynb" for name in sorted(names - set(paths))}


def subject_of(path: str) -> str:
    """Return a lecture's name without folder, number and suffix, such as ``chord``."""
    return re.sub(r"^(case)?\d+[a-z]?_", "", Path(path).stem)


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

    def link(match: re.Match[str]) -> str:
        if match["code"]:  # a call such as `rules[name](graph)` is no link
            return match[0]
        target = posixpath.normpath(posixpath.join(posixpath.dirname(old), match[0]))
        folder = posixpath.dirname(new) or "."
        return posixpath.relpath(moved.get(target, target), folder)

    return LINK.sub(link, text)


def with_listings(text: str) -> str:
    """Replace each line that only links to a textbook file with that file's source."""

    def block(match: re.Match[str]) -> str:
        source = (_TEXTBOOK / match["file"]).read_text("utf-8")
        return f"```python\n{source}```"

    return _LISTING.sub(block, text)


def student_files(source: Path, *, with_labs: bool = False) -> dict[str, bytes]:
    """Return the student's copy of the course in `source`, by relative path.

    It holds the lectures; `with_labs` adds the released labs and the manual.
    """
    moved = {
        f"notebooks/{name}.ipynb": f"{LECTURES}/{path}"
        for name, path in numbered_paths(source / "notebooks").items()
    }
    manual = "docs/**/*.md", "docs/real_bugs/*.py"
    others = ("labs/lab*.ipynb", "labs/*.md", *manual) if with_labs else ()
    paths = [path for pattern in others for path in source.glob(pattern)]
    kept = [path.relative_to(source).as_posix() for path in paths]
    files = {}
    for old, new in (moved | {path: path for path in kept}).items():
        text = (source / old).read_text("utf-8")
        if old.endswith(".py"):
            files[new] = text.encode()
            continue
        if old.endswith(".md"):
            files[new] = rewrite_links(with_listings(text), old, new, moved).encode()
            continue
        try:
            notebook = json.loads(text)
            if old in moved:
                notebook = with_hidden_answers(without_checks(notebook))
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
    """Write `files` into `folder`, never over a file that the student has edited.

    An unedited copy is replaced by its newer version, or removed if the course dropped
    or moved it. An edited copy of a renumbered lecture moves to the new name. Returns
    the edited files that a newer version would have replaced.
    """
    record = folder / ORIGINALS
    originals = {
        path.relative_to(record).as_posix(): path.read_bytes()
        for path in record.rglob("*")
        if path.is_file()
    }
    _follow_renumbering(folder, originals, files)
    outdated = []
    for name in sorted({*originals, *files}):
        path = folder / name
        old, new = originals.get(name), files.get(name)
        is_edited = path.exists() and path.read_bytes() not in (old, new)
        if is_edited:
            if old is not None and old != new:
                outdated.append(name)
        elif new is None:
            path.unlink(missing_ok=True)
            (record / name).unlink()
        elif old != new or not path.exists():
            _write_with_original(path, record / name, new)
    return outdated


def _follow_renumbering(
    folder: Path, originals: dict[str, bytes], files: Mapping[str, bytes]
) -> None:
    """Give each renumbered notebook its new name, in `folder` and in `originals`."""
    added = {subject_of(name): name for name in files.keys() - originals.keys()}
    for old_name in sorted(originals.keys() - files.keys()):
        new_name = added.get(subject_of(old_name), old_name)
        is_notebook = Path(old_name).suffix == Path(new_name).suffix == ".ipynb"
        if is_notebook and not (folder / new_name).exists():
            _move_notebook(folder, old_name, new_name)
            originals[new_name] = originals.pop(old_name)


def _move_notebook(folder: Path, old_name: str, new_name: str) -> None:
    """Move a notebook, its original, and the log of the reader's guesses."""
    for root in (folder, folder / ORIGINALS):
        if (root / old_name).exists():  # a deleted copy still has its guesses
            os.renames(root / old_name, root / new_name)  # removes emptied folders
    old_log, new_log = _work_log(folder / old_name), _work_log(folder / new_name)
    if old_log.exists() and not new_log.exists():
        os.renames(old_log, new_log)


def _work_log(notebook: Path) -> Path:
    return notebook.with_name(f".{notebook.name}.work")


def _write_with_original(path: Path, original: Path, content: bytes) -> None:
    """Write a file atomically, and then the copy that later shows if it was edited."""
    replace_file(path, content)  # half a file would count as an edit
    replace_file(original, content)
