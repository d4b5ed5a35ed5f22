"""The story of one operation, as plain data from which every picture of it is drawn.

`story_builder` makes one from a followed operation, and `path_story` from a trace.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable
from typing import Literal

from msgspec import Struct

Shape = Literal["spreads", "passed", "lookup", "other"]
"""Nodes multiply its messages, pass each on, or are asked about a key."""

Role = Literal["useful", "wasted", "result", "lost", "other"]
"""What a message was good for. Only its class can say that it was wasted."""


class StoryMessage(Struct, kw_only=True):
    """One message. The *forward* ones (copies, walkers, requests) form a tree."""

    number: int  # from 1, in the order sent; as `Hop.number`
    source: str
    target: str
    kind: str
    at_s: float
    took_s: float
    role: Role = "other"
    parent: int = 0  # the earlier forward message that led to it; 0 for the call
    hop: int = 0  # its depth in the tree; that of its parent if it is not forward
    wire_bytes: int = 0  # with headers; 0 if not known
    is_forward: bool = False
    is_first: bool = False  # the first forward message to arrive at its target
    leads: bool = False  # it is on the way from the call to the first finder


class CostPart(Struct):
    """The messages with one role."""

    role: Role
    label: str
    messages: int
    wire_bytes: int


class HopSummary(Struct):
    """The forward messages of one hop."""

    hop: int
    messages: int
    new: int  # nodes that they reached first
    wasted: int
    lost: int


class Story(Struct, kw_only=True):
    """Who asked, what came of it, and what it cost."""

    title: str  # the method or the action
    origin: str
    shape: Shape
    messages: list[StoryMessage]
    others: int  # nodes besides the origin that it could have reached
    key: int | None = None
    result: str = ""  # what the call returned, in a few words
    error: str = ""
    finders: list[str] = []  # nodes from which the result came, the earliest first
    sentence: str = ""
    bar: list[CostPart] = []  # empty if the bytes are not known
    by_hop: list[HopSummary] = []
    packets: int = 0
    wire_bytes: int = 0
    notes: list[str] = []  # in which ways the counts may be inexact
    is_complete: bool = True
    is_lower_bound: bool = False

    @property
    def forward(self) -> list[StoryMessage]:
        """The messages of the tree, parents first."""
        return [message for message in self.messages if message.is_forward]


def summarize_hops(forward: Iterable[StoryMessage]) -> list[HopSummary]:
    """Return the counts of each hop, in order."""
    by_hop = defaultdict[int, list[StoryMessage]](list)
    for message in forward:
        by_hop[message.hop].append(message)
    summaries = []
    for hop, messages in sorted(by_hop.items()):
        roles = Counter(message.role for message in messages)
        new = sum(message.is_first for message in messages)
        summary = HopSummary(hop, len(messages), new, roles["wasted"], roles["lost"])
        summaries.append(summary)
    return summaries


def mark_firsts(arrived: Iterable[StoryMessage], origin: str) -> None:
    """Mark the earliest of these messages at each node but the origin."""
    reached = {origin}
    for message in arrived:
        message.is_first = message.target not in reached
        reached.add(message.target)


def is_passed_along(forward: Iterable[StoryMessage]) -> bool:
    """Return whether messages were passed on, and none was multiplied."""
    children = Counter(message.parent for message in forward if message.parent)
    return set(children.values()) == {1}
