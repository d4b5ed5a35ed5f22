"""Scenarios: who is there, linked how, what is done to them, and what goes wrong.

A scenario is data. `play` runs it in virtual time, `play_on_sockets` on the loopback.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from hashlib import blake2b
from typing import Any

from p2pkit.core import Address, Codec, Event, Settings
from p2pkit.core.topologies import Links
from p2pkit.faults import Constant, Link

LATENCY_S = 0.01
FIRST_PORT = 7000


@dataclass(frozen=True)
class NodeAt:
    """A placeholder for the address of node `number` among a method's arguments."""

    number: int


@dataclass(frozen=True)
class Act:
    """A scheduled call of a node's method.

    Parameters
    ----------
    at_s : float
        When, in seconds of the run.
    node : int
        At which node.
    verb : str
        The method's name.
    args : tuple
        Its arguments; a `NodeAt` becomes that node's address.
    """

    at_s: float
    node: int
    verb: str
    args: tuple[Any, ...] = ()


@dataclass(frozen=True)
class Cut:
    """A temporary network partition.

    Parameters
    ----------
    from_s, until_s : float
        When, in seconds of the run.
    groups : tuple of tuple of int
        The parts, by numbers of nodes.
    """

    from_s: float
    until_s: float
    groups: tuple[tuple[int, ...], ...]


@dataclass(frozen=True)
class Fate:
    """What becomes of a node: it is killed, paused, resumed or started again.

    Parameters
    ----------
    at_s : float
        When, in seconds of the run.
    node : int
        Which node.
    what : {"kill", "stop", "pause", "resume", "start"}
        What happens; who is started again begins with nothing.
    """

    at_s: float
    node: int
    what: str


@dataclass(frozen=True)
class Scenario:
    """The description of one scripted run.

    Parameters
    ----------
    nodes : int
        How many; they are called ``n00``, ``n01`` and so on.
    seed : int
        Seeds all randomness of the run.
    config : Settings
        Settings of all nodes.
    links : list of (int, int), optional
        The topology, which gives each node its initial contacts. Default: complete.
    joins : mapping of int to tuple of int, optional
        Instead of links: the nodes that each node joins through.
    starts_s : mapping of int to float, optional
        When nodes start that are not there from the beginning.
    acts, cuts, fates : tuple
        What is done, in any order.
    lasts_s : float
        Seconds of the run.
    link : Link
        What packets cross.
    most_messages : int
        A run that sends more is stopped.
    subnet : int
        Second number of all addresses, 127.`subnet`.x.y, from 1 to 254. A run must not
        depend on it.
    ids : tuple of int
        What nodes have as ``ctx.me.id``, by number; their numbers if not given.
    places : tuple of (int, int)
        The last two numbers of each node's address, where it matters who shares a /24.
        On sockets all nodes are ports of one address.
    others : mapping of int to type
        Nodes that run another class than the one under test.
    """

    nodes: int
    seed: int
    config: Settings
    links: Links | None = None
    joins: dict[int, tuple[int, ...]] | None = None
    starts_s: dict[int, float] = field(default_factory=dict)
    acts: tuple[Act, ...] = ()
    cuts: tuple[Cut, ...] = ()
    fates: tuple[Fate, ...] = ()
    lasts_s: float = 30.0
    link: Link = field(default_factory=lambda: Link(latency=Constant(LATENCY_S)))
    most_messages: int = 200_000
    subnet: int = 1
    ids: tuple[int, ...] = ()
    places: tuple[tuple[int, int], ...] = ()
    others: Mapping[int, type[Any]] = field(default_factory=dict)

    def but(self, **changes: Any) -> Scenario:
        """Return the same scenario with some changes."""
        return replace(self, **changes)

    def name(self, node: int) -> str:
        """Return the name of a node."""
        return f"n{node:0{len(str(self.nodes - 1))}d}"

    def address(self, node: int) -> Address:
        """Return where a node is, in virtual time."""
        net, machine = self.places[node] if self.places else divmod(node, 256)
        return f"127.{self.subnet}.{net}.{machine}", FIRST_PORT

    def node_id(self, node: int) -> int:
        """Return the id of a node."""
        return self.ids[node] if self.ids else node

    def known_by(self, node: int) -> tuple[int, ...]:
        """Return the initial contacts of a node, by number."""
        if self.joins is not None:
            return self.joins.get(node, ())
        if self.links is None:
            return tuple(one for one in range(self.nodes) if one != node)
        ends = [b if a == node else a for a, b in self.links if node in (a, b)]
        return tuple(sorted(set(ends)))


@dataclass(frozen=True)
class ProtocolSpec:
    """The interface that a protocol under test must implement.

    The class is made as ``Class(ctx, config)``, with the `core.Context` that all
    protocols have. It has ``bootstrap(contacts)``, ``receive(sender, message)`` and the
    public methods; on streams also ``on_connected(peer)`` and ``on_closed(peer)``. A
    method returns a plain value immediately; a longer operation ends with an event.

    Parameters
    ----------
    codec : Codec
        The wire format. What it refuses to encode was never sent.
    config : type
        Class of the settings.
    verbs : tuple of str
        Methods that may be called from outside; they return plain values.
    events : tuple of type
        Events that it may emit; others are an error in the class.
    messages : tuple of type
        Messages that it may send.
    carrier : {"datagram", "stream"}
        What it runs on.
    most_sends : int
        Messages that may leave a node in one call; a loop that never ends stops here.
    most_timers : int
        Timers that may be set in one call.
    """

    codec: Codec
    config: type[Settings]
    verbs: tuple[str, ...]
    events: tuple[type[Event], ...] = ()
    messages: tuple[type[Any], ...] = ()
    carrier: str = "datagram"
    most_sends: int = 2_000
    most_timers: int = 1_000


# Seeds: numbers for a purpose, drawn from words, the same on every machine.

SEED_BYTES = 4
"""Small enough to be typed by whoever repeats a run."""


def seed_of(*parts: object) -> int:
    """Return the seed that stands for some words.

    Examples
    --------
    >>> seed_of("lab1", "1.2") == seed_of("lab1", "1.2")
    True
    >>> seed_of("lab1", "1.2") == seed_of("lab1", "1.3")
    False
    """
    text = "/".join(str(part) for part in parts)
    digest = blake2b(text.encode(), digest_size=SEED_BYTES).digest()
    return int.from_bytes(digest, "big")


def seeds_of(seed: int, count: int) -> Iterator[int]:
    """Yield the seeds of `count` runs that belong together."""
    for number in range(count):
        yield seed_of(seed, number)
