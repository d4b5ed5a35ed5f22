"""A simulated Mainline DHT, in which the student's node is a black box."""

from collections import deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from functools import partial
from typing import Any, cast

from p2pkit.classroom.labs.check import Case
from p2pkit.classroom.labs.lab13_project.log import (
    COMMAND_TIMEOUT_S,
    Command,
    KrpcRun,
    fields_of,
    is_query,
)
from p2pkit.classroom.labs.lab13_project.wire import SPEC, Config, Datagram, Output
from p2pkit.core import Address, Contact, Protocol, RemoteProtocolError, format_address
from p2pkit.core.driver import seeded
from p2pkit.core.errors import brief
from p2pkit.faults import Constant, Link, Plan
from p2pkit.harness import Fate, Scenario, Subject, require_whole, seed_of
from p2pkit.harness.conformance.kademlia import KrpcPeer
from p2pkit.harness.conformance.udp_client import TIMEOUT_S, Line
from p2pkit.harness.scenarios.comparison import Text, name_call
from p2pkit.harness.scenarios.message_journal import Entry, Journal
from p2pkit.harness.scenarios.student_errors import StudentError
from p2pkit.protocols.kademlia import Kademlia, krpc
from p2pkit.protocols.kademlia.messages import Error, Query, Reply, Unanswerable
from p2pkit.sim import Simulation

K = 8
LATENCY_S = 0.02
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


def get_token(client: KrpcPeer, key: bytes) -> Any:
    """Ask the node for a token; return empty bytes if it gives none."""
    return client.reply(b"get_peers", info_hash=key).get(b"token", b"")


def program_port(subject: Subject) -> int | None:
    """Return the free port that the bridge to a real program chose; else None."""
    protocol = subject.protocol("Hosted", SPEC)
    return getattr(getattr(protocol, "inside", None), "port", None)


def _transaction_of(entry: Entry) -> tuple[str, str]:
    """Return what a query and its response have in common."""
    return entry.peer, repr(fields_of(entry.data).get(b"t"))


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
        self._commands: dict[str, Command] = {}  # by their numbers, as text
        self._clients: set[str] = set()  # their names
        # The node can see the simulation's seed, which must not reveal the case's.
        seed = seed_of(case.seed, f"network{variant}")
        link = Link(latency=Constant(LATENCY_S))
        self.sim = Simulation(seed=seed, faults=Plan(link=link), on_record=self._record)
        self.sim.tap = self.journal = KrpcJournal({}, self.sim.now, MAX_MESSAGES)
        self.run = KrpcRun(Scenario(1 + size, case.seed, self.config), self.journal)
        self.node = self.add(protocol, config=self.config)
        self.peers = [self.add(Kademlia) for _ in range(size)]
        if is_joined:
            for peer in self.peers:
                for other in self.rng.sample(self.peers, size):
                    peer.protocol.peers.on_response(other.me)
            self.joining = self.command("join", self.peers[0])

    def add(self, protocol: Any, node_id: int = 0, config: Any = None) -> Any:
        """Start a node on a /24 of its own, by default with a random id."""
        number = len(self.run.nodes)
        node_id = node_id or self.key()
        address = f"127.13.{number}.1", self._port
        name = self.run.scenario.name(number)
        node = self.sim.add(name, protocol, address, config=config, node_id=node_id)
        self.run.add(node)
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
        puppet = self.puppet()
        self._clients.add(self.journal.name_of(puppet.getsockname()))
        return KrpcPeer(Line(self.node.me.address, puppet))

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

    def commands(self, texts: Iterable[str]) -> list[Command]:
        """Give five commands a second, and wait for their results."""
        given: list[Command] = []
        for text in texts:
            self.wait(0.2 if given else 0.0)
            given.append(
                Command(number := len(self._commands) + 1, text, self.sim.now())
            )
            self._commands[str(number)] = given[-1]
            typed = f"{number} {text}"
            try:
                self.node.protocol.command(typed)
            except StudentError as error:
                name_call(error, f"the command {typed!r}")
                raise
        self.wait(COMMAND_TIMEOUT_S, lambda: all(x.result is not None for x in given))
        for command in given:
            command.is_over = True
        return given

    def command(self, verb: str, peer: Any = None) -> Command:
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

    def _own_entries(self, start: int = 0) -> Iterator[Entry]:
        """Yield the messages of the student's node, from an index of the journal."""
        entries = self.journal.entries[start:]
        return (entry for entry in entries if entry.node == self.node.name)

    def exchanges(self, start: int = 0, client: KrpcPeer | None = None) -> list[Entry]:
        """Return the queries of one client or of all, and the node's responses."""
        names = self._clients
        if client is not None:
            names = {self.journal.name_of((client.line.host, client.port))}
        return [
            entry
            for entry in self._own_entries(start)
            if entry.peer in names
            and (entry.way == "heard" or not is_query(entry.data))
        ]

    def messages_with(self, peer: str) -> Iterator[Entry]:
        """Yield the messages between the student's node and the node at an address."""
        addresses = self.run.addresses
        return (x for x in self._own_entries() if addresses.get(x.peer) == peer)

    def refusal_by(self, peer: str) -> str:
        """Return the end of a sentence on the last error from an address, if any."""
        heard = (x.message for x in self.messages_with(peer) if x.way == "heard")
        errors = [message for message in heard if isinstance(message, Error)]
        return (
            f", and sent error {errors[-1].code}: {errors[-1].text}" if errors else ""
        )

    def log_of(self, command: Command, peer: str = "") -> tuple[str, ...]:
        """Return the messages of a command, or only those with the node at `peer`."""
        since_s = 0.0 if command.text == "table" else command.at_s
        messages = self.messages_with(peer) if peer else self._own_entries()
        entries = [entry for entry in messages if entry.at_s >= since_s]
        if not command.key:
            during = [entry for entry in entries if entry.at_s <= command.until_s]
            return self.run.log_of(during, command)
        queries = [x for x in entries if x.way == "sent" and is_query(x.data)]
        own = self._queries_of(command, queries, is_any_form=bool(peer))
        transactions = {*map(_transaction_of, own)}
        skipped = {*map(id, queries)} - {*map(id, own)}
        related = [
            entry
            for entry in entries
            if id(entry) not in skipped and _transaction_of(entry) in transactions
        ]
        return self.run.log_of(related, command)

    def _queries_of(
        self, command: Command, queries: list[Entry], *, is_any_form: bool
    ) -> list[Entry]:
        """Return the queries with a command's key, among those of overlapping lookups.

        A wrong query may lack the key. So with `is_any_form`, or if none has the key,
        return all that have no key of another command.
        """
        with_key = [query for query in queries if command.key in query.data]
        if with_key and not is_any_form:
            return with_key
        others = {other.key for other in self._commands.values()} - {b"", command.key}
        return [x for x in queries if not any(key in x.data for key in others)]

    def _record(self, record: Any) -> None:
        if not isinstance(record.event, Output):
            return
        number, *words = record.event.line.split() or [""]
        named = [self._commands[number]] if number in self._commands else []
        for command in named or self._commands.values():
            if command.result is not None or command.is_over:
                continue
            if named or not command.printed:
                command.printed.append(record)
            if named:
                command.result = words
