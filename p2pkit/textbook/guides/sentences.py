"""One sentence for each message of a textbook protocol, for guides and for views.

A sentence says only what the message shows. Messages are recognized by the names of
their classes, since a pasted listing has classes of its own.
"""

from collections.abc import Callable
from typing import Any

from p2pkit.core import Address
from p2pkit.textbook.guides.wording import listed

NameOf = Callable[[Address], str]

WHY_LOG_N = (
    "Ids are spread evenly, so half the distance holds half the nodes.",
    "Halving n nodes takes log₂ n steps: only 20 for a million.",
)
"""From a distance that halves to the length of a lookup, in both DHTs."""


def kademlia(source: str, target: str, message: Any, name_of: NameOf) -> str:
    """Return the sentence for a message of Kademlia, or an empty one."""
    match type(message).__name__:
        case "FindNode":
            return f"{source} asks {target} for nodes close to the key."
        case "FindValue":
            return f"{source} asks {target} for the value."
        case "Store":
            return f"{source} asks {target} to store the value."
        case "Ping":
            return f"{source} checks whether its contact {target} is alive."
        case "Answer" if message.value is not None:
            return f"{source} returns the value to {target}."
        case "Answer" if message.peers:
            named = listed(map(name_of, message.peers))
            return f"{source} names the closest nodes that it knows: {named}."
        case "Answer":
            return f"{source} replies to {target}."
    return ""


def chord(source: str, target: str, message: Any, name_of: NameOf) -> str:
    """Return the sentence for a message of Chord, or an empty one."""
    match type(message).__name__:
        case "FindSuccessor":
            return f"{source} asks {target} for the way to the key."
        case "Store":
            return f"{source} asks {target} to store the value."
        case "Fetch":
            return f"{source} asks {target} for the value."
        case "Answer" if message.value is not None:
            return f"{source} returns the value to {target}."
        case "Answer" if message.preceding:
            return f"{source} names nodes that are closer to the key."
        case "Answer" if message.successors:
            after = name_of(message.successors[0])
            return f"{source} knows no closer node, and names its successor, {after}."
        case "Answer":
            return f"{source} replies to {target}."
    return ""


def rumor(source: str, target: str, message: Any, _: NameOf) -> str:
    """Return the sentence for a message of rumor mongering, or an empty one."""
    match type(message).__name__:
        case "Tell":
            return f"{source} calls {target}, and tells it the rumor."
        case "Feedback" if message.was_news:
            return f"{source} replies to {target} that it was news."
        case "Feedback":
            return f"{source} knew it, so the call of {target} was wasted."
    return ""


def flooding(source: str, target: str, message: Any, _: NameOf) -> str:
    """Return the sentence for a message of a flood, or an empty one."""
    match type(message).__name__:
        case "Query":
            verb = "sends" if message.hops == 1 else "forwards"
            left = message.ttl - message.hops
            return f"{source} {verb} the query to {target}, where its TTL is {left}."
        case "QueryHit":
            return f"{source} passes the hit back to {target}."
    return ""


def random_walk(source: str, target: str, message: Any, _: NameOf) -> str:
    """Return the sentence for a message of a random walk, or an empty one."""
    match type(message).__name__:
        case "Query":
            return f"{source} passes a walker to a neighbor: {target}."
        case "Check":
            return f"{source} asks {target} whether the walker should go on."
        case "CheckReply":
            order = "go on" if message.is_wanted else "stop"
            return f"{source} tells the walker at {target} to {order}."
        case "QueryHit":
            return f"{source} has the file, and answers {target} directly."
    return ""
