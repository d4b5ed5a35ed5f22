"""The summary of one operation, as plain data from which every picture of it is drawn.

`summary_builder` makes one from a followed operation, and `path_summary` from a trace.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from typing import Literal

from msgspec import Struct, field

from p2pkit.core.hops import hops_to_reach

Shape = Literal["spreads", "passed", "lookup", "other"]
"""Its layout: nodes multiply its messages, pass each on, or are asked about a key."""

Route = Literal["copies", "requests", "all"]
"""Which messages can be forward: those that its class names as such, or else all."""

Role = Literal["useful", "wasted", "result", "lost", "other"]
"""How a message is drawn. Only its class can say that it was wasted."""

USEFUL = "useful"
OVERHEAD = "protocol overhead"
WASTE = "waste"
UNCLASSIFIED = "unclassified"
HEADERS = "headers"
PARTS = USEFUL, OVERHEAD, WASTE, UNCLASSIFIED, HEADERS
"""What the bytes on the wire were spent on."""

DOWN = "down"
"""The reason for a loss that only the death of its receiver explains."""


class CallMessage(Struct, kw_only=True, gc=False):
    """One message. The *forward* ones (copies, walkers, requests) form a tree."""

    number: int  # from 1, in the order sent; as `Hop.number`
    source: str
    target: str
    kind: str
    at_s: float
    took_s: float
    role: Role = "other"
    part: str = UNCLASSIFIED  # what its payload was spent on
    parent: int = 0  # the earlier forward message that led to it; 0 for the call
    hop: int = 0  # how often it was passed on since the call; see ``hops.py``
    is_forward: bool = False
    is_first: bool = False  # the first forward message to arrive at its target
    leads: bool = False  # it is on the way from the call to the first finder
    loss: str = ""  # why it was lost, if that is its role; a trace does not say
    held_by: str = ""  # the fault that has stalled its stream; it may yet arrive
    delayed_by: str = ""  # the same, once it has arrived
    wire_bytes: int = 0  # with headers; 0 if it is from a trace
    arrived_bytes: int = 0  # of all its copies
    # Only in an attack
    claimed: str = ""  # the owner of its source address, if the attacker has sent it
    is_answer: bool = False  # it goes to the address that its chain of causes claimed
    refusal: str = ""  # why its receiver dropped it; its role is then ``lost``

    @property
    def drawn_role(self) -> Role:
        """Its role in a picture: while it is held back, it looks lost."""
        return "lost" if self.held_by else self.role


class Account(Struct):
    """The packets of some messages, and their bytes for each of `PARTS`."""

    packets: int = 0
    parts: dict[str, int] = {}  # empty if the bytes are not known
    is_estimate: bool = False  # TCP's segments are computed, not captured
    dropped_bytes: int = 0  # of messages that never reached the wire, with headers
    duplicated_bytes: int = 0  # of the copies that an injected fault added

    @property
    def sent_bytes(self) -> int:
        """The size of all that the nodes sent, whatever faults made of it."""
        return self.wire_bytes + self.dropped_bytes - self.duplicated_bytes

    @property
    def wire_bytes(self) -> int:
        """The size of all packets."""
        return sum(self.parts.values())


class HopSummary(Struct):
    """The forward messages of one hop."""

    hop: int
    messages: int
    new: int  # nodes that they reached first
    wasted: int
    lost: int
    dropped: int = 0
    answers: int = 0


class CallSummary(Struct, kw_only=True):
    """Who asked, what came of it, and what it cost."""

    title: str  # the method or the action
    origin: str
    shape: Shape
    messages: list[CallMessage]
    others: int  # nodes besides the origin that it could have reached
    route: Route = "all"
    key: int | None = None
    result: str = ""  # what the call returned, in a few words
    error: str = ""
    took_s: float | None = None  # until its result or its error
    spread_s: float | None = None  # until its rumor had reached the last new node
    rumor: str = ""  # the text of that, in quotes
    finders: list[str] = []  # nodes from which the result came, the earliest first
    result_hops: int | None = None  # to the node that gave it, if that is known
    # Nodes that a lookup reached only by other messages, such as pings that it set off
    off_route: list[str] = []
    knew: list[str] = []  # other nodes that had its rumor before it began
    down: list[str] = []  # the receivers of the messages that were lost as `DOWN`
    held: dict[str, int] = {}  # how many of its messages wait at each paused node
    sentence: str = ""
    by_hop: list[HopSummary] = []
    cost: Account = field(default_factory=Account)
    notes: list[str] = []  # in which ways the counts may be inexact
    uncounted: str = ""  # the note on timers that may have sent for it
    is_attack: bool = False  # its origin is no node, but has injected packets
    is_storm: bool = False  # nodes go on and on forwarding what they have seen
    is_complete: bool = True
    is_lower_bound: bool = False
    has_open_requests: bool = False  # its events do not tell whether they arrived
    may_have_more_hops: bool = False  # its events leave some hops open

    @property
    def forward(self) -> list[CallMessage]:
        """The messages of the tree, parents first."""
        return [message for message in self.messages if message.is_forward]

    @property
    def reached(self) -> int:
        """The number of other nodes that its route has reached, or `off_route`."""
        return sum(message.is_first for message in self.messages) + len(self.off_route)

    @property
    def hops(self) -> int:
        """The most hops that it took to reach a node of its route."""
        return hops_of_route(message for message in self.messages if message.is_first)


def hops_of_route(messages: Iterable[CallMessage]) -> int:
    """Return the most hops after which these messages first went to a node."""
    return hops_to_reach((message.target, message.hop) for message in messages)


def summarize_hops(forward: Iterable[CallMessage]) -> list[HopSummary]:
    """Return the counts of each hop, in order."""
    by_hop = defaultdict[int, list[CallMessage]](list)
    for message in forward:
        by_hop[message.hop].append(message)
    summaries = []
    for hop, messages in sorted(by_hop.items()):
        dropped = sum(bool(message.refusal) for message in messages)
        answers = sum(sent.is_answer and sent.role != "lost" for sent in messages)
        plain = [sent for sent in messages if not (sent.refusal or sent.is_answer)]
        new = sum(message.is_first for message in plain)
        roles = Counter(message.role for message in messages)
        lost = roles["lost"] - dropped
        summaries.append(
            HopSummary(hop, len(messages), new, roles["wasted"], lost, dropped, answers)
        )
    return summaries


def mark_firsts(arrived: Iterable[CallMessage], origin: str) -> None:
    """Mark the earliest of these messages at each node but the origin."""
    reached = {origin}
    for message in arrived:
        message.is_first = message.target not in reached
        reached.add(message.target)


def is_passed_along(messages: Sequence[CallMessage]) -> bool:
    """Return whether forward messages were passed on, and none was multiplied."""
    children = Counter[int]()
    for message in messages:
        if message.is_forward and message.parent:
            parent = messages[message.parent - 1]
            if message.source != parent.target or message.hop != parent.hop + 1:
                return False
            children[message.parent] += 1
    return set(children.values()) == {1}
