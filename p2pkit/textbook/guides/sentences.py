"""One sentence for each message of a textbook protocol, for guides and for views.

The functions named after a protocol say only what a message holds, which is true of
any edited copy. Those named ``explain_`` also say why the listing sends it. Messages
are recognized by the names of their classes, since a pasted listing has its own.
"""

from collections.abc import Callable
from typing import Any

from p2pkit.core import Address
from p2pkit.protocols.spread_drawing import is_a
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
            return f"{source} pings {target}."
        case "Answer" if message.value is not None:
            return f"{source} returns the value to {target}."
        case "Answer" if message.peers:
            named = listed(map(name_of, message.peers))
            return f"{source} replies to {target}, and names {named}."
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
            named = listed(map(name_of, message.preceding))
            return f"{source} names {named} to {target} as the next to ask."
        case "Answer" if message.successors:
            after = name_of(message.successors[0])
            return f"{source} names {after} to {target} as its successor."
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
            return f"{source} replies to {target} that it was no news."
    return ""


def flooding(source: str, target: str, message: Any, _: NameOf) -> str:
    """Return the sentence for a message of a flood, or an empty one."""
    match type(message).__name__:
        case "Query":
            limit = f"hops = {message.hops}, TTL = {message.ttl}"
            return f"{source} sends the query to {target}, with {limit}."
        case "QueryHit":
            return f"{source} sends a hit to {target}."
    return ""


def random_walk(source: str, target: str, message: Any, _: NameOf) -> str:
    """Return the sentence for a message of a random walk, or an empty one."""
    match type(message).__name__:
        case "Query":
            return f"{source} passes a walker to {target}."
        case "Check":
            return f"{source} asks {target} whether the walker should go on."
        case "CheckReply":
            order = "go on" if message.is_wanted else "stop"
            return f"{source} tells the walker at {target} to {order}."
        case "QueryHit":
            return f"{source} sends a hit to {target}."
    return ""


def explain_kademlia(source: str, target: str, message: Any, name_of: NameOf) -> str:
    """Return the sentence for a message of the listing of Kademlia."""
    match type(message).__name__:
        case "Ping":
            return f"{source} checks whether its contact {target} is alive."
        case "Answer" if message.peers:
            named = listed(map(name_of, message.peers))
            return f"{source} names the closest nodes that it knows: {named}."
    return kademlia(source, target, message, name_of)


def explain_chord(source: str, target: str, message: Any, name_of: NameOf) -> str:
    """Return the sentence for a message of the listing of Chord."""
    match type(message).__name__:
        case "Answer" if message.preceding:
            return f"{source} names nodes that are closer to the key."
        case "Answer" if message.successors:
            after = name_of(message.successors[0])
            return f"{source} knows no closer node, and names its successor, {after}."
    return chord(source, target, message, name_of)


def explain_rumor(source: str, target: str, message: Any, name_of: NameOf) -> str:
    """Return the sentence for a message of the listing of rumor mongering."""
    if is_a(message, "Feedback") and not message.was_news:
        return f"{source} knew it, so the call of {target} was wasted."
    return rumor(source, target, message, name_of)


def explain_flooding(source: str, target: str, message: Any, _: NameOf) -> str:
    """Return the sentence for a message of the listing of flooding."""
    match type(message).__name__:
        case "Query":
            verb = "sends" if message.hops == 1 else "forwards"
            left = message.ttl - message.hops
            return f"{source} {verb} the query to {target}, where its TTL is {left}."
        case "QueryHit":
            return f"{source} passes the hit back to {target}."
    return ""


def explain_random_walk(source: str, target: str, message: Any, name_of: NameOf) -> str:
    """Return the sentence for a message of the listing of random walks."""
    match type(message).__name__:
        case "Query":
            return f"{source} passes a walker to a neighbor: {target}."
        case "QueryHit":
            return f"{source} has the file, and answers {target} directly."
    return random_walk(source, target, message, name_of)
