"""The guide to reflection: a forged source address, and address validation."""

from collections.abc import Sequence
from dataclasses import replace
from typing import ClassVar

from p2pkit.attacks.spoofing import KademliaProber
from p2pkit.core import Id
from p2pkit.core.description import (
    Actor,
    Attack,
    Description,
    Drawing,
    Look,
    Script,
    Spoof,
    Stage,
    Trail,
    expect,
)
from p2pkit.core.guide import Guide, Sent, Slide
from p2pkit.protocols.kademlia import Kademlia
from p2pkit.protocols.kademlia import messages as m
from p2pkit.protocols.kademlia.description import DESCRIPTIONS

VALUE = b"x" * 900
KEY = Id(m.Item(m.encode_value(VALUE)).target)
SERVERS = 3

BYTES_PER_WIDTH = 130
"""The packet size that is drawn as an arrow of the usual width."""

SETTLE_S = 6.0
"""Longer than a request's timeout, so that all retransmissions are counted."""

ATTACKER = "attacker"
VICTIM = "victim"
SERVER = "DHT node"
REQUEST = "request (width = bytes)"
REFLECTED = "sent in return"


def _validate_addresses(node: Kademlia) -> None:
    """Switch on the defense of ``kademlia/amplification.py`` at a running node."""
    config = node.Config.of(node.config, max_reply_factor=1.0, check_sends=1)
    node.config = node.peers.config = config
    node.peers.limiter.factor = config.max_reply_factor


def _validates(node: Kademlia) -> bool:
    return bool(node.config.max_reply_factor)


def _has_left(node: Kademlia) -> bool:
    return node.has_left


def _holds(node: Kademlia) -> bool:
    return node.storage.item(KEY, node.ctx.now()) is not None


def _total(messages: Sequence[Sent]) -> int:
    return sum(message.wire_bytes for message in messages)


def _is_reflected(sent: Sent, requests: Sequence[Sent]) -> bool:
    """Return whether a message answers a request, or checks its source address."""
    tids = [
        request.message.tid for request in requests if request.target == sent.source
    ]
    if isinstance(sent.message, m.Query):
        return bool(tids) and isinstance(sent.message, m.Ping)
    return sent.message.tid in tids


class _ReflectionStory:
    """The roles that the slides draw, and the parts of the guide."""

    def __init__(self, stage: Stage, sent: list[Sent]) -> None:
        self.stage = stage
        self.sent = sent
        self.servers = [stage[index] for index in range(SERVERS)]
        self.victim = stage[SERVERS]
        self.attacker = stage[SERVERS + 1]
        self.defended: list[str] = []

    def slide(
        self, text: str, messages: Sequence[Sent] = (), earlier: Sequence[Sent] = ()
    ) -> Slide:
        shown = [*earlier, *messages]
        spent = _total(
            [packet for packet in shown if packet.source == self.attacker.name]
        )
        hit = _total([packet for packet in shown if packet.target == self.victim.name])
        looks = {}
        for server in self.servers:
            badge = "pings\nfirst" * (server.name in self.defended)
            looks[server.name] = Look(
                SERVER, badge, position=(0, 0.34 * (server.index - 1))
            )
        sends = f"sends\n{spent:,} B" if spent else ATTACKER
        gets = f"gets\n{hit:,} B" if hit else VICTIM
        looks[self.attacker.name] = Look(ATTACKER, sends, position=(-1.0, 0.0))
        looks[self.victim.name] = Look(VICTIM, gets, position=(1.0, 0.0))
        trails = [self.arrow(packet) for packet in earlier]
        return Slide(text, looks, trails, [*map(self.arrow, messages)], sent=shown)

    def find_defended(self) -> Script:
        alive = [server for server in self.servers if server.is_alive]
        validates = yield [node.apply(_validates) for node in alive]
        self.defended = [
            server.name for server, is_on in zip(alive, validates, strict=True) if is_on
        ]

    def arrow(self, sent: Sent) -> Trail:
        label = f"{sent.wire_bytes:,} B"
        if sent.claimed:
            label += f", “from {sent.claimed}”"
        elif isinstance(sent.message, m.Ping):
            label = f"ping, {label}"
        color = REQUEST if sent.source == self.attacker.name else REFLECTED
        width = sent.wire_bytes / BYTES_PER_WIDTH
        return Trail((sent.source, sent.target), label, color, width=width)

    def query(self, server: Actor) -> m.Get:
        """Return a query under a known node's id: a new id would also draw a ping."""
        known = self.servers[server.index - 1]
        return m.Get(self.stage.rng.randbytes(4), known.id, False, KEY)

    def forge(self, servers: Sequence[Actor]) -> Script:
        """Send requests as the victim; return them and the reflected messages."""
        start = len(self.sent)
        source = self.victim.address
        queries = [(server, self.query(server)) for server in servers]
        yield [Spoof(source, server.address, query) for server, query in queries]
        requests = [self.as_sent(server, query) for server, query in queries]
        yield SETTLE_S
        arrived = [
            sent for sent in self.sent[start:] if sent.target == self.victim.name
        ]
        return requests, [sent for sent in arrived if _is_reflected(sent, requests)]

    def as_sent(self, server: Actor, query: m.Get) -> Sent:
        """Return a forged query, which no node's driver has sent, with its sizes."""
        data = Kademlia.codec.encode(query)
        layers = {**self.stage.memory["layers"], "payload": len(data)}
        ends = self.attacker.name, server.name
        return Sent(self.stage.now(), *ends, query, data, layers, self.victim.name)

    def ask_honestly(self) -> Script:
        server = self.servers[1]
        start = len(self.sent)
        yield self.attacker.probe(server.address, self.query(server))
        yield SETTLE_S
        ends = {self.attacker.name, server.name}
        between = (x for x in self.sent[start:] if {x.source, x.target} == ends)
        request, reply = between
        self.stage.memory["layers"] = request.layers  # those of every datagram
        yield self.slide(
            f"{self.attacker} asks {server} for the value, in a packet of "
            f"{request.wire_bytes} bytes.",
            [request],
        )
        yield self.slide(
            f"The reply has {reply.wire_bytes:,} bytes, and goes to the request's "
            "source address.",
            [reply],
            [request],
        )

    def attack(self) -> Script:
        server = self.servers[1]
        victim = self.victim
        requests, replies = yield from self.forge([server])
        expect(len(replies) == 1, f"{victim} was sent {len(replies)} packets")
        yield self.slide(
            f"Now {self.attacker} writes {victim}'s address as the source: a forgery.",
            requests,
        )
        yield self.slide(
            f"{server} cannot tell, so it sends the large reply to {victim}.",
            replies,
            requests,
        )
        requests, replies = yield from self.forge(self.servers)
        yield self.slide(
            f"{self.attacker} sends such a forged request to every DHT node.", requests
        )
        yield self.slide(
            f"They all reply to {victim}, which never asked.", replies, requests
        )
        yield self.slide(
            f"That is reflection with amplification: {_factor(requests, replies)}.",
            earlier=[*requests, *replies],
        )

    def defend(self) -> Script:
        yield [server.apply(_validate_addresses) for server in self.servers]
        yield from self.find_defended()
        yield self.slide(
            "The defense: before a large reply, check the address with a ping."
        )
        requests, pings = yield from self.forge(self.servers)
        are_pings = [isinstance(ping.message, m.Ping) for ping in pings]
        expect(
            are_pings == [True] * SERVERS,
            "the victim was not sent one ping by each node",
        )
        yield self.slide(f"{self.attacker} forges its requests again.", requests)
        yield self.slide(
            f"Each node sends {self.victim} only a small ping.", pings, requests
        )
        everything = [*requests, *pings]
        yield self.slide(
            f"{self.victim} does not answer, so the large replies are never sent.",
            earlier=everything,
        )
        expect(_total(pings) < _total(requests), "the pings outweigh the requests")
        yield self.slide(
            f"The attack no longer pays: {_factor(requests, pings)}.",
            earlier=everything,
        )


def _factor(requests: Sequence[Sent], reflected: Sequence[Sent]) -> str:
    return f"{_total(reflected) / _total(requests):.1f} bytes arrive per byte sent"


def _script(stage: Stage, sent: list[Sent]) -> Script:
    yield stage[0].put(VALUE)
    yield stage[SERVERS].leave()  # the victim runs no DHT, and so answers no ping
    yield Attack(KademliaProber, 1)
    story = _ReflectionStory(stage, sent)
    held = yield [server.apply(_holds) for server in story.servers]
    expect(all(held), "a DHT node lacks the value")
    yield story.slide(f"Three DHT nodes hold a value of {len(VALUE)} bytes.")
    yield story.slide(
        f"{story.attacker} wants to flood {story.victim}, which runs no DHT."
    )
    yield from story.ask_honestly()
    yield from story.attack()
    yield from story.defend()


def forge_requests(stage: Stage, sent: list[Sent]) -> Script:
    """Send each live DHT node one request in the victim's name."""
    story = _ReflectionStory(stage, sent)
    yield from story.find_defended()
    yield story.slide("Kill a DHT node and restart it, and it has lost the defense.")
    servers = [server for server in story.servers if server.is_alive]
    for node in (story.attacker, story.victim):
        if not node.is_alive:
            yield story.slide(f"The attack needs {node}: click it to restart it.")
            return
    if not servers:
        yield story.slide("No DHT node is running: click one to restart it.")
        return
    requests, reflected = yield from story.forge(servers)
    victim = story.victim
    yield story.slide(
        f"{story.attacker} forges requests in the name of {victim}.", requests
    )
    text = f"At {victim}, {_factor(requests, reflected)}."
    yield story.slide(text, reflected, requests)
    if story.defended and not (yield victim.apply(_has_left)):
        yield story.slide(
            f"Since its restart, {victim} runs the DHT and answers pings, so its "
            "address passes the check.",
            earlier=[*requests, *reflected],
        )


GUIDE = Guide(
    _script,
    {
        ATTACKER: "red",
        SERVER: "blue",
        VICTIM: "orange",
        REQUEST: "red",
        REFLECTED: "purple",
    },
    nodes=SERVERS + 1,
    options={"config": m.KademliaConfig(look_around_s=900)},
    action=forge_requests,
)


class ReflectionGuide(Kademlia):
    """A node of the guide."""

    description: ClassVar[Description] = replace(
        DESCRIPTIONS[Kademlia],
        title="Reflection attack",
        summary="The DHT nodes of the attack, its victim, and the attacker.",
        drawing=Drawing(
            lambda node: Look(VICTIM if node.has_left else SERVER),
            colors={SERVER: "blue", VICTIM: "orange"},
            edges={"bucket": "selected"},
        ),
        guide=GUIDE,
    )
