"""A simulated Mainline DHT, in which the student's node is a black box."""

from collections import deque
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial
from itertools import count
from typing import Any, cast

from p2pkit.classroom.labs.check import Case
from p2pkit.classroom.labs.lab13_project.wire import SPEC, Config, Datagram, Output
from p2pkit.core import Address, Contact, Protocol, RemoteProtocolError, format_address
from p2pkit.core.driver import seeded
from p2pkit.core.errors import brief
from p2pkit.faults import Constant, Link, Plan
from p2pkit.harness import Fate, Run, Scenario, Subject, require_whole, seed_of
from p2pkit.harness.conformance.kademlia import KrpcPeer
from p2pkit.harness.conformance.udp_client import TIMEOUT_S, Line
from p2pkit.harness.scenarios.comparison import Text, abridged, name_call
from p2pkit.harness.scenarios.message_journal import Entry, Journal, gap_line
from p2pkit.harness.scenarios.runner import LAST_EVENTS
from p2pkit.harness.scenarios.student_errors import StudentError
from p2pkit.protocols.kademlia import Kademlia, krpc
from p2pkit.protocols.kademlia.messages import Query, Reply, Unanswerable
from p2pkit.sim import Simulation

K = 8
LATENCY_S = 0.02
COMMAND_TIMEOUT_S = 20.0
MAX_MESSAGES = 30_000


def parse(data: bytes) -> Any:
    """Return the KRPC message in a datagram, or a `Datagram` if it holds none."""
    with suppress(RemoteProtocolError):
        return krpc.read(data)
    return Datagram(data)


def where(node: Any) -> str:
    """Return the address of a node or a puppet, as commands and results write it."""
    return format_address(getattr(node, "ctx", node).me.address)


def key_of(message: Any) -> int:
    """Return the target or the infohash that a query asks about, or else 0."""
    return getattr(message, "target", 0) or getattr(message, "infohash", 0)


def program_port(subject: Subject) -> int | None:
    """Return the free port that the bridge to a real program chose; else None."""
    protocol = subject.protocol("Hosted", SPEC)
    return getattr(getattr(protocol, "inside", None), "port", None)


class KrpcJournal(Journal):
    """A journal that shows valid KRPC messages by their fields, and others as sent."""

    def _record(self, node: Any, peer: Any, way: Any, message: Any, data: Any) -> None:
        message = parse(data) if isinstance(message, Datagram) else message
        if isinstance(message, Datagram | Unanswerable):
            message = Datagram(cast("bytes", Text(brief(data))))
        super()._record(node, peer, way, message, data)


class Puppet(Protocol):
    """A node that a check controls, with the methods of a socket for `conform`."""

    codec = SPEC.codec
    testbed: Testbed
    inbox: deque[bytes]
    script: Callable[..., object] | None  # called with the puppet and each query

    def receive(self, sender: Address, message: Datagram) -> None:
        """Keep a datagram, and pass a query to the script."""
        self.inbox.append(message.data)
        if self.script and isinstance(query := parse(message.data), Query):
            self.script(self, query)

    def getsockname(self) -> Address:
        """Return this node's address."""
        return self.ctx.me.address

    def send(self, data: bytes) -> None:
        """Send a datagram to the student's node."""
        self._deadline_s = self.ctx.now() + TIMEOUT_S
        self.ctx.send(self.testbed.node.me.address, Datagram(data))

    def respond(self, query: Query, *contacts: Contact, peers: Any = ()) -> None:
        """Respond to a query, and name some contacts and peers."""
        self.send(krpc.write(Reply(query.tid, self.ctx.me.id, contacts, b"tk", peers)))

    def recv(self, _size: int) -> bytes:
        """Return the next datagram; time out if none follows the last `send` soon."""
        self.testbed.wait(self._deadline_s - self.ctx.now(), lambda: self.inbox)
        if not self.inbox:
            raise TimeoutError
        return self.inbox.popleft()


class Testbed:
    """The student's `node`, and ``case["size"]`` of our Kademlia nodes, the `peers`.

    With `is_joined`, the peers have full routing tables and the node has joined; else
    nobody knows anybody. No peer refreshes its table, so the network is quiet.
    Another `variant` has the same ids, but its nodes draw other random numbers.
    """

    def __init__(
        self, subject: Subject, case: Case, is_joined: bool = False, variant: str = ""
    ) -> None:
        protocol = subject.protocol("Hosted", SPEC)
        size = case["size"]
        self._port = program_port(subject) or 6881
        self.config = Config(minute_s=case.given.get("minute_s", 60.0))
        self.rng = seeded(case.seed, "testbed")
        self._numbers = count(1)
        self._results: dict[str, list[str]] = {}  # by the number of the command
        # The node can see the simulation's seed, which must not reveal the case's.
        seed = seed_of(case.seed, f"network{variant}")
        link = Link(latency=Constant(LATENCY_S))
        self.sim = Simulation(seed=seed, faults=Plan(link=link), on_record=self._record)
        self.sim.tap = self.journal = KrpcJournal({}, self.sim.now, MAX_MESSAGES)
        self.run = Run(Scenario(1 + size, case.seed, self.config), self.journal)
        self.node = self.add(protocol, config=self.config)
        self.peers = [self.add(Kademlia) for _ in range(size)]
        if is_joined:
            for peer in self.peers:
                for other in self.rng.sample(self.peers, size):
                    peer.protocol.peers.on_response(other.me)
            self.command("join", self.peers[0])

    def add(self, protocol: Any, node_id: int = 0, config: Any = None) -> Any:
        """Start a node on a /24 of its own, by default with a random id."""
        number = len(self.run.nodes)
        node_id = node_id or self.key()
        address = f"127.13.{number}.1", self._port
        self.journal.names[address] = name = self.run.scenario.name(number)
        node = self.sim.add(name, protocol, address, config=config, node_id=node_id)
        self.run.nodes.append(node)
        return node

    def puppet(self, script: Any = None, node_id: int = 0) -> Any:
        """Start a `Puppet`, which answers no query unless it has a script."""
        puppet = self.add(Puppet, node_id).protocol
        puppet.testbed = self
        puppet.inbox = deque()
        puppet.script = script
        return puppet

    def trail(self, key: int, *peers: Address, spread: bool = False) -> list[Any]:
        """Start five puppets, ever closer to a key, and let the node ping the first.

        Each names the next only if asked about that key, so no crawl finds them in
        advance. The last one has the `peers`, or with `spread`, each has one of them.
        All name the student's node too.
        """

        def guide(step: int, puppet: Puppet, query: Any) -> None:
            is_asked = key_of(query) == key
            ahead = [x.ctx.me for x in trail[step + 1 : step + 2] if is_asked]
            values = peers[step : step + 1] if spread else () if ahead else peers
            puppet.respond(
                query, self.node.me, *ahead, peers=values if is_asked else ()
            )

        trail = [self.puppet(partial(guide, x), key ^ 1 << 90 - x) for x in range(5)]
        self.command("ping", trail[0])
        return trail

    def client(self) -> KrpcPeer:
        """Return a client on a new host, which sends queries and answers none."""
        return KrpcPeer(Line(self.node.me.address, self.puppet()))

    def key(self) -> int:
        """Return a random id or infohash."""
        return self.rng.getrandbits(160)

    def closest(self, key: int, among: Iterable[Any] = ()) -> list[Any]:
        """Return the K nodes closest to a key; by default among all peers."""
        return sorted(among or self.peers, key=lambda node: node.me.id ^ key)[:K]

    def wait(self, seconds: float, until: Callable[[], object] = bool) -> None:
        """Let time pass until a condition holds; raise if the student's node fails."""
        end_s = self.sim.now() + seconds
        while self.sim.now() < end_s and not until():
            self.sim.advance(LATENCY_S)
            if self.node.protocol.failure:
                self.run.note_failures()
            require_whole(self.run)

    def commands(self, lines: Iterable[str]) -> list[Any]:
        """Give five commands a second; return their results, None for a missing one."""
        numbers: list[str] = []
        for line in lines:
            self.wait(0.2 if numbers else 0.0)
            numbers.append(str(next(self._numbers)))
            typed = f"{numbers[-1]} {line}"
            try:
                self.node.protocol.command(typed)
            except StudentError as error:
                name_call(error, f"the command {typed!r}")
                raise
        self.wait(COMMAND_TIMEOUT_S, lambda: self._results.keys() >= {*numbers})
        return [self._results.get(number) for number in numbers]

    def command(self, verb: str, peer: Any = None) -> Any:
        """Give one command, with the address of a node or a puppet if there is one."""
        return self.commands([f"{verb} {where(peer)}" if peer else verb])[0]

    def publish(self, torrents: int) -> dict[int, str]:
        """Let random peers announce torrents; return each infohash with its peer."""
        published = {}
        operations = []
        self.sim.tap = None  # the view is about the student's node
        for peer in self.rng.choices(self.peers, k=torrents):
            key = self.key()
            port = self.rng.randrange(1024, 65536)
            operations.append(peer.protocol.announce(key, port))
            published[key] = format_address((peer.me.address[0], port))
        self.wait(
            COMMAND_TIMEOUT_S, lambda: all(operation.done for operation in operations)
        )
        self.sim.tap = self.journal
        return published

    def misses(self, published: dict[int, str]) -> list[str]:
        """Look up torrents; describe each result other than the announced peer."""
        results = self.commands(f"get_peers {key:040x}" for key in published)
        return [
            f"`get_peers {key:040x}` gave {abridged(result)}, not {[peer]}"
            for (key, peer), result in zip(published.items(), results, strict=True)
            if {*(result or ())} != {peer}
        ]

    def disrupt(self, crashing: list[Any], loss: float = 0.0) -> None:
        """Crash some peers, and lose a share of all datagrams from now on."""
        self.sim.faults.link = Link(latency=Constant(LATENCY_S), loss=loss)
        fates = [Fate(self.sim.now(), int(peer.name[1:]), "kill") for peer in crashing]
        self.run.scenario = self.run.scenario.but(fates=tuple(fates))
        for peer in crashing:
            peer.kill()

    def sent(self) -> list[Entry]:
        """Return all that the student's node has sent."""
        return [
            entry for entry in self.journal.of("sent") if entry.node == self.node.name
        ]

    def log_of(self, key: int) -> tuple[str, ...]:
        """Return the node's last queries about a key; other lookups overlap them."""
        queries = [entry for entry in self.sent() if key_of(entry.message) == key]
        cut = len(queries) - LAST_EVENTS
        lines = self.run._lines(queries[-LAST_EVENTS:], [])
        return (gap_line(cut), *lines) if cut > 0 else tuple(lines)

    def _record(self, record: Any) -> None:
        if isinstance(record.event, Output) and (words := record.event.line.split()):
            self._results.setdefault(words[0], words[1:])
