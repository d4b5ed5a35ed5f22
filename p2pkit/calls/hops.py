"""Counts the hops of an operation's messages, as a counter in each message would.

The rule is that of ``core/hops.py``: a node adds one when it passes a message on or
asks again, and none when it answers or retransmits. A `Reply` is an answer. Of other
messages, only the class tells: it is *outward* if one of its messages was the first to
be sent to a node.
"""

from collections import Counter
from collections.abc import Mapping
from typing import NamedTuple

from p2pkit.calls.joined_log import LoggedMessage

Parents = Mapping[LoggedMessage, LoggedMessage | None]
"""Messages in the order sent, each with the one that caused it, or None."""

_Link = tuple[str, str]
_Kind = tuple[str, bool | None]


class Place(NamedTuple):
    """Where a message stands in its operation."""

    hop: int
    is_forward: bool  # else it is on the way back


class _Chain(NamedTuple):
    """A chain of causes."""

    hops: int = 0
    last_hop: LoggedMessage | None = None
    nodes: int = 0  # as bits


def places_of(parents: Parents, origin: str) -> dict[LoggedMessage, Place]:
    """Return the place of each message of an operation that began at `origin`."""
    firsts: dict[str, LoggedMessage] = {}
    for message in parents:
        if message.target != origin:
            firsts.setdefault(message.target, message)
    outward = {_kind(message) for message in firsts.values()}
    reached_from = _reached_from(parents, origin)
    echoes = _echoes(parents, reached_from, outward)
    answers = set[_Kind]()
    forward_links = set[_Link]()
    bits: dict[str, int] = {}
    chains: dict[LoggedMessage | None, _Chain] = {None: _Chain()}
    places = {}
    for message, cause in parents.items():
        link = message.source, message.target
        source, target = (bits.setdefault(name, 1 << len(bits)) for name in link)
        hops, last_hop, nodes = chains[cause]
        goes_back = nodes & target or reached_from.get(message.source) == message.target
        if message.sent.is_reply or message in echoes or source == target:
            is_forward = False
        elif _kind(message) in outward or not goes_back:
            is_forward = True
        else:  # an answer, or a later phase such as a commit
            if cause and _kind(cause) in outward:
                answers.add(_kind(message))
            is_forward = link in forward_links and _kind(message) not in answers
        if is_forward:
            forward_links.add(link)
            hops += not _is_resent(message, last_hop)
            last_hop = message
        chains[message] = _Chain(hops, last_hop, nodes | source | target)
        places[message] = Place(hops, is_forward)
    return places


def _is_resent(message: LoggedMessage, earlier: LoggedMessage | None) -> bool:
    """Return whether a message repeats the last hop of its chain, as on a refusal."""
    if earlier is None or earlier.sent.what != message.sent.what:
        return False
    return (earlier.source, earlier.target) == (message.source, message.target)


def _kind(message: LoggedMessage) -> _Kind:
    """Return a message's class, which `Description.useful` may divide in two."""
    return message.sent.kind, message.sent.is_useful


def _reached_from(parents: Parents, origin: str) -> dict[str, str]:
    """Return, for each node but the origin, the sender of its first message."""
    senders: dict[str, str] = {}
    for message in sorted(parents, key=lambda message: message.arrived_s):
        if message.receipts and message.target != origin:
            senders.setdefault(message.target, message.source)
    return senders


def _echoes(
    parents: Parents, reached_from: Mapping[str, str], outward: set[_Kind]
) -> set[LoggedMessage]:
    """Return the way back of a ping or a wave that has one class for both ways.

    Unlike a walker that steps back, an echo comes from every node, and leads only to
    other echoes. Unlike the copies of a flood, it is all that its cause leads to.
    """
    echoes = {
        message
        for message in parents
        if _kind(message) in outward
        and reached_from.get(message.source) == message.target
    }
    effects = Counter(parents.values())
    is_echo = (
        {message.source for message in echoes} == reached_from.keys()
        and all(effects[parents[message]] == 1 for message in echoes)
        and all(sent in echoes for sent, cause in parents.items() if cause in echoes)
    )
    return echoes if is_echo else set()
