"""Sandbox helpers for tests, with a minimal protocol."""

from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from p2pkit.classroom.cells.slicing import imported
from p2pkit.classroom.labs.lab1_gossip import Config, Learned, Tell
from p2pkit.classroom.sandbox import isolation
from p2pkit.classroom.sandbox.child import Cell
from p2pkit.classroom.sandbox.isolation import Limits
from p2pkit.classroom.sandbox.sandbox import Sandbox
from p2pkit.core import MsgpackCodec
from p2pkit.harness import ProtocolSpec

LAB = "p2pkit.classroom.labs.lab1_gossip"
LIMITS = Limits(cpu_s=1, reply_s=5.0)
SPEC = ProtocolSpec(
    codec=MsgpackCodec(Tell),
    config=Config,
    verbs=("count",),
    events=(Learned,),
    messages=(Tell,),
)

needs_sandbox = pytest.mark.skipif(
    bool(isolation.why_no_seccomp()),
    reason=f"{isolation.why_no_seccomp()}: use Linux with seccomp",
)

PROTOCOL = """
from p2pkit.classroom.labs.lab1_gossip import Learned, Station, Tell

class Node(Station):
    heard = 0
    def receive(self, sender, message):
        {body}
    def count(self):
        return self.heard
"""


def protocol(body: str) -> str:
    """Return the source of a protocol class whose `receive` has the given body."""
    return PROTOCOL.format(body=body.replace("\n", "\n        "))


@contextmanager
def sandbox_of(*sources: str, limits: Limits = LIMITS) -> Iterator[Sandbox]:
    """Yield a sandbox that has loaded the given cells."""
    cells = [Cell(n, f"cell {n}", text) for n, text in enumerate(sources, start=1)]
    with Sandbox([LAB, *imported(sources)], limits) as sandbox:
        sandbox.load(cells)
        yield sandbox
