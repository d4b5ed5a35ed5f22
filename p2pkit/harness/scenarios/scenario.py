"""Scenarios: the nodes, topology, calls and faults of a scripted run.

A scenario is data. `play` runs it in virtual time, `play_on_sockets` on the loopback.
"""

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
        Time of the call, in seconds since the run began.
    node : int
        The number of the node to call.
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
        Start and end, in seconds since the run began.
    groups : tuple of tuple of int
        The node numbers on each side of the partition.
    """

    from_s: float
    until_s: float
    groups: tuple[tuple[int, ...], ...]


@dataclass(frozen=True)
class Fate:
    """A scheduled node fault: a kill, stop, pause, resume or restart.

    A restarted node draws the same numbers from ``ctx.rng`` as after its first start.

    Parameters
    ----------
    at_s : float
        Time of the fault, in seconds since the run began.
    node : int
        The number of the affected node.
    what : {"kill", "stop", "pause", "resume", "start"}
        The kind of fault; a restarted node begins with empty state.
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
        Number of nodes; they are named ``n00``, ``n01`` and so on.
    seed : int
        Seeds all randomness of the run.
    config : Settings
        Settings of all nodes.
    links : list of (int, int), optional
        The topology, which gives each node its initial contacts. Default: complete.
    joins : mapping of int to tuple of int, optional
        Instead of links: the nodes that each node joins through.
    starts_s : mapping of int to float, optional
        Start times of the nodes that join late.
    acts, cuts, fates : tuple
        The calls, partitions and node faults, in any order.
    lasts_s : float
        Duration of the run in seconds.
    link : Link
        The network model that all packets pass through.
    most_messages : int
        A run that sends more is stopped.
    subnet : int
        Second octet of all addresses, 127.`subnet`.x.y, from 1 to 254. A run must not
        depend on it.
    ids : tuple of int
        Each node's ``ctx.me.id``; by default its number.
    places : tuple of (int, int)
        The last two octets of each node's address, if sharing a /24 matters.
        On real sockets all nodes share one IP address.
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
        """Return a copy of the scenario with some fields changed."""
        return replace(self, **changes)

    def name(self, node: int) -> str:
        """Return the name of a node."""
        return f"n{node:0{len(str(self.nodes - 1))}d}"

    def address(self, node: int) -> Address:
        """Return a node's address in virtual time."""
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
            return tuple(peer for peer in range(self.nodes) if peer != node)
        ends = [b if a == node else a for a, b in self.links if node in (a, b)]
        return tuple(sorted(set(ends)))


@dataclass(frozen=True)
class ProtocolSpec:
    """The interface that a protocol under test must implement.

    The class is built as ``Class(ctx, config)``, with the `core.Context` that all
    protocols have. It has ``bootstrap(contacts)``, ``receive(sender, message)`` and the
    public methods; on streams also ``on_connected(peer)`` and ``on_closed(peer)``. A
    method returns a plain value immediately; a longer operation, such as an ``async``
    method that has to wait, ends with an event.

    Parameters
    ----------
    codec : Codec
        The wire format. A message that it cannot encode is not sent.
    config : type
        Class of the settings.
    verbs : tuple of str
        Methods that may be called from outside; they return plain values.
    events : tuple of type
        Events that it may emit; others are an error in the class.
    messages : tuple of type
        Messages that it may send.
    carrier : {"datagram", "stream"}
        The transport that it uses.
    most_sends : int
        Maximum number of messages sent in one call; this stops an infinite loop.
    most_timers : int
        Maximum number of timers set in one call.
    """

    codec: Codec
    config: type[Settings]
    verbs: tuple[str, ...]
    events: tuple[type[Event], ...] = ()
    messages: tuple[type[Any], ...] = ()
    carrier: str = "datagram"
    most_sends: int = 2_000
    most_timers: int = 1_000


# Seeds: derived from labels by hashing, so they are the same on every machine.

SEED_BYTES = 4
"""Seed size; small enough to type when repeating a run."""


def seed_of(*parts: object) -> int:
    """Derive a seed by hashing the given labels.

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
    """Derive `count` seeds from one base seed."""
    yield from (seed_of(seed, number) for number in range(count))
