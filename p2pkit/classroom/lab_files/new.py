"""Write a small working lab for a teacher to start from."""

import re
from pathlib import Path
from typing import Any

from p2pkit.classroom.lab_files.release import (
    BEGIN,
    END,
    SETUP_TAG,
    SOLUTION,
    Course,
    Mark,
    write,
)
from p2pkit.classroom.labs.lab import slugs
from p2pkit.core import LabError
from p2pkit.core.libraries import load

NAME = re.compile(r"(lab\d+_)?[a-z][a-z0-9_]*")

TITLE = "How far is a key on a ring?"

PACKAGE_TEMPLATE = f"""\
from p2pkit.classroom.labs import define_lab
from p2pkit.core import MsgpackCodec, Protocol, Reply, Request


class Query(Request, frozen=True):
    key: int


class Distance(Reply, frozen=True):
    steps: int


class RingProtocol(Protocol):
    codec = MsgpackCodec(Query, Distance)


define_lab(__name__, "{TITLE}")
"""

CHECKS_TEMPLATE = """\
from p2pkit.classroom.labs.check import check
from p2pkit.harness import OneNode, sends

from . import Distance, Query, RingProtocol


@check("1.1", "A node answers queries", points=100, names="Responder")
def answers(subject, case):
    node = OneNode(subject.protocol("Responder", RingProtocol), node_id=10)
    for key, steps in (13, 3), (5, 11):
        claim = f"key {key} is {steps} steps from node 10"
        yield sends(claim, node.hear(0, Query(key)), [(0, Distance(steps))])
"""

TASK = (
    "A ring has 16 positions, and a node is at `self.ctx.me.id`. Answer each "
    "`Query(key)` with `Distance(steps)`, counted clockwise from the node to the key."
)

EXERCISE = f"""\
def clockwise(start, key, size):
    ### {BEGIN} {SOLUTION}
    return (key - start) % size
    ### {END} {SOLUTION}


class Responder(RingProtocol):
    def receive(self, sender, query):
        ### {BEGIN} {SOLUTION}
        return Distance(clockwise(self.ctx.me.id, query.key, 16))
        ### {END} {SOLUTION}"""


def new_lab(course: Course, name: str) -> Path:
    """Write a lab's source notebook and its package; return its folder.

    A name without ``labN_`` gets the next free number. Raises `LabError` if the name is
    invalid or taken.
    """
    match = NAME.fullmatch(name)
    if match is None:
        reason = (
            f"cannot name a lab {name!r}: use lowercase letters, digits and "
            "underscores, as in tides or lab14_tides"
        )
        raise LabError(reason)
    taken = [*slugs(), *course.slugs]
    numbers = [
        int(prefix[1])
        for existing in taken
        if (prefix := re.match(r"lab(\d+)", existing))
    ]
    slug = name if match[1] else f"lab{max(numbers, default=0) + 1}_{name}"
    folder = course.source_path(slug).parent
    if slug in taken or folder.exists():
        reason = f"the lab {slug} already exists: choose another name"
        raise LabError(reason)
    package = folder / slug
    package.mkdir(parents=True)
    (package / "__init__.py").write_text(PACKAGE_TEMPLATE, "utf-8")
    (package / "checks.py").write_text(CHECKS_TEMPLATE, "utf-8")
    write(_notebook(slug), course.source_path(slug))
    return folder


def _notebook(slug: str) -> Any:
    v4 = load("nbformat.v4", "notebook")

    def code(source: str, mark: Mark, *tags: str) -> Any:
        metadata = {"nbgrader": mark.metadata(), "tags": list(tags)}
        return v4.new_code_cell(source, metadata=metadata)

    setup = (
        f"from p2pkit.classroom.labs import {slug}\n"
        f"from p2pkit.classroom.labs.{slug} import *\n\n"
        f'lab = {slug}.open(globals(), student="", ticket="generic")'
    )
    check = Mark("check-1-1", grade=True, locked=True, points=100)
    cells = [
        v4.new_markdown_cell(f"# {TITLE}\n\n{TASK}"),
        code(setup, Mark("setup", locked=True), SETUP_TAG),
        code(EXERCISE, Mark("exercise-1", solution=True)),
        code('lab.check("1.1")', check),
    ]
    kernel = {"name": "python3", "display_name": "Python 3", "language": "python"}
    return v4.new_notebook(cells=cells, metadata={"kernelspec": kernel})
