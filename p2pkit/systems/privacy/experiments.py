"""What spies learn, and what hiding from them costs: one run per call.

A spy is an ordinary node that follows the protocol and keeps a log. It sends nothing
extra, so there is no attacker class. The estimators read only what spies received; the
truth is used to score them. All but `crowds` run the real protocol classes.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Sequence
from statistics import fmean
from typing import TYPE_CHECKING, Any, NamedTuple, cast

from p2pkit.classroom.experiments import ID_BITS, settled_cluster
from p2pkit.classroom.experiments.epidemics import GossipNetwork
from p2pkit.core import Address, Finished, Heard, LabError, Record, topologies
from p2pkit.core.driver import seeded
from p2pkit.core.trace import kept, select
from p2pkit.faults import Constant, Link
from p2pkit.observe.snapshot import total
from p2pkit.protocols import Kademlia
from p2pkit.protocols.rumor import Learned, rumor_id
from p2pkit.systems.privacy.protocol import Dandelion, Diffusion, Onion, Relayed
from p2pkit.systems.privacy.protocol.onion import Cell

if TYPE_CHECKING:
    from p2pkit.cluster import Cluster, Node
    from p2pkit.observe.capture import Packets
    from p2pkit.sim.simulation import SimNode

LATENCY_S = 0.05
"""One-way latency of every link, as across a continent."""

RUMOR_BYTES = 250
"""About the size of a Bitcoin transaction."""

LIMIT_S = 600.0
"""Time limit for a rumor or a circuit, in virtual seconds."""


def _spies(seed: int, nodes: int, share: float) -> set[int]:
    if not 0 <= share < 1 or nodes - round(share * nodes) < 2:
        reason = (
            f"spies={share} among {nodes} nodes: give a share from 0 to below 1 that "
            "leaves two honest nodes"
        )
        raise LabError(reason)
    return set(seeded(seed, "spies").sample(range(nodes), round(share * nodes)))


class SpiedNetwork(GossipNetwork):
    """A network in virtual time, in which a share of the nodes are spies."""

    def __init__(
        self, protocol: Any, nodes: int, seed: int, spies: float, **options: Any
    ) -> None:
        self.log: list[Record] = []  # what the spies saw
        self.spies: set[str] = set()
        super().__init__(protocol, nodes, seed, latency_s=LATENCY_S, **options)
        self.spies = {self.nodes[i].name for i in _spies(seed, nodes, spies)}
        self.honest = [node for node in self.nodes if node.name not in self.spies]
        if issubclass(protocol, Onion):
            addresses = [node.me.address for node in self.nodes]
            if options.get("links"):
                for node in self.nodes:
                    node.protocol.add_relays(addresses)
            self.sim.advance(1)
        self.log.clear()

    def saw(self, record: Record) -> None:
        """Store a trace record, and also add it to `log` if a spy node emitted it."""
        self.records.append(record)
        if record.node in self.spies:
            self.log.append(record)

    def sent_bytes(self, but: str = "") -> int:
        """Return the payload bytes sent so far, without those of one message type."""
        sent = total(node.counters for node in self.nodes).sent
        return sum(count.payload_bytes for kind, count in sent.items() if kind != but)


# Deanonymizing the source of a rumor.


class Accuracy(NamedTuple):
    """How well the spies identify the sources of rumors."""

    precision: float  # mean over rumors of 1 / (rumors blamed on its source), or 0
    recall: float  # share of the rumors blamed on their true source


def blame(records: Iterable[Record], spies: Collection[str]) -> dict[bytes, Address]:
    """Blame each rumor on the first node to send it to a spy (first-spy estimator).

    `records` may be the trace of any cluster that spreads rumors; `spies` are names.
    """
    blamed: dict[bytes, Address] = {}
    for record in sorted(select(records, Heard), key=lambda record: record.at_s):
        event = record.event
        if record.node in spies and isinstance(event, Heard) and event.sender:
            blamed.setdefault(event.what, event.sender)
    return blamed


def accuracy(blamed: dict[bytes, Address], sources: dict[bytes, Address]) -> Accuracy:
    """Return the precision and recall of guessed sources; one rumor per honest node.

    Examples
    --------
    >>> accuracy({b"1": "ann", b"2": "ann"}, {b"1": "ann", b"2": "bob"})
    Accuracy(precision=0.25, recall=0.5)
    """
    load = Counter(blamed.values())
    right = [node for rumor, node in sources.items() if blamed.get(rumor) == node]
    precision = sum(1 / load[node] for node in right)
    return Accuracy(precision / len(sources), len(right) / len(sources))


def _rumor(node: SimNode) -> bytes:
    return node.name.encode().ljust(RUMOR_BYTES)


def first_spy(
    seed: int,
    protocol: Any = Diffusion,
    spies: float = 0.1,
    nodes: int = 100,
    degree: int = 16,
    **settings: Any,
) -> Accuracy:
    """Let each honest node of a random regular graph publish a rumor; score the spies.

    `protocol` is `Diffusion`, `Dandelion` or `Onion`, with its `**settings`. `spies` is
    their share of the nodes. With `Onion`, a spy that is the sender's entry is assumed
    to recognize the rumor that follows, by its timing.
    """
    links = topologies.regular(nodes, degree, seed)
    if issubclass(protocol, Dandelion):  # all rumors fall into one epoch
        settings.setdefault("epoch_s", 2 * nodes * LIMIT_S)
    world = SpiedNetwork(protocol, nodes, seed, spies, links=links, **settings)
    blamed: dict[bytes, Address] = {}
    working = world.plan.link

    def is_seen() -> bool:
        events = (record.event for record in world.log)
        return any(isinstance(event, Heard) and event.what == rumor for event in events)

    if world.spies:
        for node in world.honest:
            rumor = rumor_id(_rumor(node))
            node.protocol.publish(_rumor(node))
            world.sim.run_until(is_seen, LIMIT_S)
            entry, _ = _observed_ends(world.log)
            if sender := entry or blame(world.log, world.spies).get(rumor):
                blamed[rumor] = sender
            # The guess is made, so drop the rest of the broadcast, which is most of it.
            world.plan.link = Link(loss=1.0)
            world.sim.advance(LIMIT_S)
            world.plan.link = working
            world.log.clear()
    return accuracy(
        blamed, {rumor_id(_rumor(node)): node.me.address for node in world.honest}
    )


def line(seed: int, spies: float = 0.1, nodes: int = 500, **settings: Any) -> Accuracy:
    """Measure the spies' accuracy against Dandelion on a ring, with no fluff phase.

    Each node's only neighbor is the next. A spy forwards nothing, which saves time
    and cannot change which spy receives a rumor first.
    """
    settings = {"fluff_probability": 0.0, "embargo_s": LIMIT_S} | settings
    world = SpiedNetwork(Dandelion, nodes, seed, spies, links=[], **settings)
    for node, after in zip(world.nodes, world.nodes[1:] + world.nodes, strict=False):
        if node.name not in world.spies:
            node.protocol.bootstrap([after.me.address])
    sources = {x.protocol.publish(x.name.encode()): x.me.address for x in world.honest}
    world.sim.advance(nodes * LATENCY_S)
    return accuracy(blame(world.log, world.spies), sources)


class BroadcastCost(NamedTuple):
    """The mean cost of one broadcast."""

    latency_s: float  # until the last node has the rumor
    total_bytes: float  # of all messages, without IP and UDP headers
    extra_bytes: float  # of those that are not part of the diffusion


def broadcast_cost(
    seed: int,
    protocol: Any = Diffusion,
    nodes: int = 100,
    degree: int = 16,
    rumors: int = 5,
    **settings: Any,
) -> BroadcastCost:
    """Spread `rumors` rumors in a random regular graph; return their mean cost."""
    if not 1 <= rumors <= nodes:
        reason = f"rumors={rumors}: each needs its own source, so give 1 to {nodes}"
        raise LabError(reason)
    links = topologies.regular(nodes, degree, seed)
    world = SpiedNetwork(protocol, nodes, seed, 0.0, links=links, **settings)
    setup_bytes = world.sent_bytes()
    took_s = []
    for node in seeded(seed, "sources").sample(world.nodes, rumors):
        began_s = world.sim.scheduler.now_s
        world.records.clear()
        node.protocol.publish(_rumor(node))
        world.sim.advance(LIMIT_S)
        times = [
            record.at_s for record in world.records if isinstance(record.event, Learned)
        ]
        if len(times) < nodes:
            reason = f"a rumor reached {len(times)} of {nodes} nodes: raise the degree"
            raise LabError(reason)
        took_s.append(max(times) - began_s)
    sent = (world.sent_bytes(but) - setup_bytes for but in ("", "Tell"))
    return BroadcastCost(fmean(took_s), *(total_bytes / rumors for total_bytes in sent))


# Linking senders to destinations.


def crowds(
    seed: int, honest: int, spies: int, paths: int, senders: int, forward: float = 0.8
) -> float:
    """Return the share of senders that spies see more than once, in a model of Crowds.

    A request goes to a random member, and from each to another with probability
    `forward`. The first spy on a path sees the member before it. Member 0 sends.
    """
    rng = seeded(seed, "crowds")

    def is_seen() -> bool:
        previous = 0
        while (member := rng.randrange(honest + spies)) < honest:
            if rng.random() >= forward:
                return False
            previous = member
        return previous == 0

    return fmean(sum(is_seen() for _ in range(paths)) > 1 for _ in range(senders))


# An onion's size with four layers and with two; it reveals a relay's position.
ENTRY_BYTES = 806
EXIT_BYTES = 644


def _observed_ends(log: Iterable[Record]) -> tuple[Address | None, Address | None]:
    """Return a circuit's sender and destination, as far as spies saw them."""
    by_size = {
        record.event.size_bytes: record.event
        for record in log
        if isinstance(record.event, Relayed)
    }
    entry = by_size.get(ENTRY_BYTES)
    last = by_size.get(EXIT_BYTES)
    return entry.previous if entry else None, last.next if last else None


class CircuitStats(NamedTuple):
    """What spies at both ends of circuits have learned."""

    compromised: float  # share of the circuits
    exposed: list[float]  # share of the users with such a circuit, after each round


def circuits(
    seed: int,
    spies: float = 0.2,
    guards: bool = True,
    rounds: int = 40,
    nodes: int = 30,
) -> CircuitStats:
    """Let every honest node send one onion per round to the same honest server.

    Circuits run one at a time, so spies can always match an entry with its exit.
    """
    world = SpiedNetwork(Onion, nodes, seed, spies, guards=guards)
    server, *users = world.honest
    linked: Counter[str] = Counter()
    exposed = []
    for _ in range(rounds):
        for user in users:
            world.log.clear()
            world.sim.run(user.protocol.send(server.me.address, b"hello"), LIMIT_S)
            if _observed_ends(world.log) == (user.me.address, server.me.address):
                linked[user.name] += 1
        exposed.append(len(linked) / len(users))
    return CircuitStats(linked.total() / (rounds * len(users)), exposed)


def hop_views(
    cluster: "Cluster", packets: "Packets", path: Sequence[Address], message: bytes
) -> list[dict[str, Any]]:
    """Return what each node of `path` finds in its own packets, using its own key.

    `packets` is a capture of one `Onion.send`; `path` is its relays and destination.
    """
    nodes = {node.address: node for node in cluster.alive}
    messages = packets.messages()
    rows = []
    ends = messages[["source", "destination"]]
    for node in (nodes[address] for address in path):
        own = messages[ends.isin([node.name]).any(axis=1)]
        cells = own.index[(own["destination"] == node.name) & (own["type"] == "Cell")]
        if len(cells) != 1:
            reason = f"{node.name} received {len(cells)} onions: capture a single send"
            raise LabError(reason)
        onion = cast("Cell", Onion.codec.decode(packets.said.data(cells[0]))).onion
        readable = [node.peel(onion).content, *map(packets.said.data, own.index)]
        row = {
            "node": node.name,
            "peers": sorted({*own["source"], *own["destination"]} - {node.name}),
            "onion_bytes": len(onion),
            "reads_message": any(message in data for data in readable),
        }
        rows.append(row)
    return rows


# Linking DHT lookups to their originators.


class LookupStats(NamedTuple):
    """What spies in a DHT have learned, and the mean cost of a lookup."""

    exposed: float  # share of the lookups whose key and originator they know
    latency_s: float
    total_bytes: float


def lookups(
    seed: int, spies: float = 0.1, onion: bool = False, nodes: int = 50, count: int = 40
) -> LookupStats:
    """Look up `count` random keys in Kademlia; a spy that is queried learns the key.

    With `onion`, node i also runs node i of an onion network, and sends each key to a
    random proxy, which looks it up. Spies must then also run the entry relay, and match
    both by timing. The cost counts the receipt as the reply.
    """
    rng = seeded(seed, "lookups")
    spying = _spies(seed, nodes, spies)
    relays = SpiedNetwork(Onion, nodes, seed, spies) if onion else None
    setup_bytes = relays.sent_bytes() if relays else 0
    exposed = 0
    took_s = 0.0
    sent_bytes = 0
    # Fixed timers: round trips measured before the latency is set would cause resends.
    with settled_cluster(Kademlia, nodes, seed, min_timeout_s=LIMIT_S) as dht:
        dht.link(latency=Constant(LATENCY_S))
        spy_ids = {dht[spy].id for spy in spying}
        for _ in range(count):
            user = asker = rng.choice([i for i in range(nodes) if i not in spying])
            key = rng.getrandbits(ID_BITS)
            knows_user = True
            if relays:
                asker = rng.choice([i for i in range(nodes) if i != user])
                sender = relays.nodes[user]
                proxy = relays.nodes[asker]
                relays.log.clear()
                took_s -= relays.sim.scheduler.now_s
                sent = sender.protocol.send(proxy.me.address, key.to_bytes(20))
                relays.sim.run(sent, LIMIT_S)
                took_s += relays.sim.scheduler.now_s
                key = int.from_bytes(proxy.protocol.inbox[-1])
                knows_user = _observed_ends(relays.log)[0] == sender.me.address
            began_s = dht.now()
            before_bytes = _bytes_of(dht[asker])
            dht[asker].lookup(key)
            took_s += dht.now() - began_s
            sent_bytes += _bytes_of(dht[asker]) - before_bytes
            steps = cast("Finished", select(kept(dht.trace), Finished)[-1].event).steps
            queried = {step.peer for step in steps} | {dht[asker].id}
            exposed += knows_user and bool(queried & spy_ids)
        sent_bytes += relays.sent_bytes() if relays else 0
    mean_bytes = (sent_bytes - setup_bytes) / count
    return LookupStats(exposed / count, took_s / count, mean_bytes)


def _bytes_of(node: Node) -> int:
    """Return one node's traffic; a cluster's includes all nodes' table maintenance."""
    tallies = *node.counters.sent.values(), *node.counters.received.values()
    return sum(tally.payload_bytes for tally in tallies)


def swarm_census(seed: int, nodes: int = 50, members: int = 20) -> float:
    """Return the share of a swarm that a nonmember lists with one `get_peers`."""
    if not 1 <= members < nodes:
        reason = f"members={members}: give 1 to {nodes - 1}, to leave an observer"
        raise LabError(reason)
    rng = seeded(seed, "swarm")
    with settled_cluster(Kademlia, nodes, seed) as dht:
        observer, *swarm = rng.sample(dht.alive, members + 1)
        infohash = rng.getrandbits(ID_BITS)
        for member in swarm:
            member.announce(infohash)
        listed = observer.get_peers(infohash)
        return fmean(member.address in listed for member in swarm)
