"""Convert a capture to message records and animation frames for the views.

A capture sees each message once, so its send and receive times are equal, and arrows in
a space-time diagram are vertical. A capture does not show a node's neighbors or when it
died, so edges connect the nodes that exchanged messages. Read first: ``messages.py``,
``observe/frames.py``.
"""

from collections.abc import Iterator
from itertools import pairwise

import numpy as np

from p2pkit.core import Address
from p2pkit.observe.capture.messages import Messages
from p2pkit.observe.capture.wires.wire import UNDECODED
from p2pkit.observe.frames import Film, Frame, Link, Mark, MessageTransit, NodeFrame

FRAME_COUNT = 400
"""Number of frames in a capture's animation when no frame duration is given."""

MIN_STEP_S = 0.001


def flights(messages: Messages) -> list[MessageTransit]:
    """Return a `MessageTransit` record for every message, in order of time."""
    hosts = messages.reading.hosts
    transits = []
    for index, at_s in enumerate(messages.at_s.tolist()):
        source = hosts[messages.source[index]]
        to = hosts[messages.destination[index]]
        kind = messages.types.name(index)
        kind = "" if kind in UNDECODED else kind
        transits.append(
            MessageTransit(at_s, at_s, source, to, kind, messages.data(index))
        )
    return sorted(transits, key=lambda transit: transit.at_s)


def film(messages: Messages, step_s: float | None = None) -> Film:
    """Return a capture as an animation of its messages and the links used so far.

    `step_s`: seconds of the run per frame; defaults to 1/400 of the capture's duration.
    """
    animation = Film()
    for frame in frames(messages, step_s):
        animation.append(frame)
    return animation


def frames(messages: Messages, step_s: float | None = None) -> Iterator[Frame]:
    """Yield the frames of `film`; the first one lists all participating nodes."""
    at_s = messages.at_s
    first_s = float(at_s.min(initial=np.inf)) if len(at_s) else 0.0
    duration_s = float(at_s.max() - first_s) if len(at_s) else 0.0
    step_s = step_s or max(duration_s / FRAME_COUNT, MIN_STEP_S)
    state = _ReplayState(messages)
    yield Frame(number=1, at_s=first_s, nodes=state.all_nodes())
    order = np.argsort(at_s, kind="stable")
    steps = ((at_s[order] - first_s) / step_s).astype(np.int64)
    bounds = np.flatnonzero(np.diff(steps, append=-1)) + 1
    for number, (begin, end) in enumerate(pairwise([0, *bounds.tolist()]), start=2):
        yield state.frame(number, order[begin:end].tolist())


class _ReplayState:
    """Tracks the nodes, their traffic totals and the links used so far."""

    def __init__(self, messages: Messages) -> None:
        self.messages = messages
        self.reading = messages.reading
        self.at_s = messages.at_s.tolist()
        hosts = self.reading.hosts
        addresses = self.reading.endpoints.addresses
        self.addresses: dict[str, Address] = {}  # of every sender and receiver, by name
        codes = np.union1d(messages.source, messages.destination).tolist()
        for code in sorted(codes, key=hosts.__getitem__):
            self.addresses.setdefault(hosts[code], addresses[code])
        self.known_nodes = set(self.reading.names.values())
        zeros = ("sent", "received", "sent_bytes", "received_bytes")
        self.totals = {name: dict.fromkeys(zeros, 0.0) for name in self.addresses}
        self.seen_links: set[Link] = set()

    def all_nodes(self) -> tuple[NodeFrame, ...]:
        return tuple(map(self._node, self.addresses))

    def frame(self, number: int, some: list[int]) -> Frame:
        marks = [self._mark(index) for index in some]
        links = {(mark.source, mark.target, "talked"): None for mark in marks}
        new = tuple(link for link in links if link not in self.seen_links)
        self.seen_links.update(new)
        busy = {name: None for mark in marks for name in (mark.source, mark.target)}
        return Frame(
            number=number,
            at_s=self.at_s[some[-1]],
            nodes=tuple(map(self._node, busy)),
            linked=new,
            marks=tuple(marks),
        )

    def _mark(self, index: int) -> Mark:
        messages = self.messages
        hosts = self.reading.hosts
        source = hosts[messages.source[index]]
        target = hosts[messages.destination[index]]
        size = int(messages.payload_bytes[index])
        for name, way in ((source, "sent"), (target, "received")):
            self.totals[name][way] += 1
            self.totals[name][f"{way}_bytes"] += size
        label = messages.types.name(index)
        return Mark("message", source, target, label, self.at_s[index], size_bytes=size)

    def _node(self, name: str) -> NodeFrame:
        is_ours = not self.known_nodes or name in self.known_nodes
        return NodeFrame(
            name,
            0,
            self.addresses[name],
            "alive" if is_ours else "foreign",
            "",
            dict(self.totals[name]),
        )
