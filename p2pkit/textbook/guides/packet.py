"""The guide to one packet: a lookup's first request by layers, and the lookup's cost.

Its nodes are the kit's Kademlia, because that has a real wire format.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import ClassVar

from p2pkit.core import Id, PeerUnreachable
from p2pkit.core.description import (
    SAMPLE_WORDS,
    Actor,
    Description,
    Look,
    Script,
    Stage,
    Trail,
    expect,
)
from p2pkit.core.guide import Guide, Opened, Sent, Slide
from p2pkit.core.value_text import counted
from p2pkit.protocols.kademlia import Kademlia
from p2pkit.protocols.kademlia import messages as m
from p2pkit.protocols.kademlia.description import DESCRIPTIONS
from p2pkit.protocols.kademlia.distance import ID_BITS
from p2pkit.textbook.guides.wording import listed

ID_BYTES = ID_BITS // 8

FIXED_TIMERS = m.KademliaConfig(min_timeout_s=5)
"""Round trips were measured before the links got their latency, so the adaptive timers
would repeat requests."""

ASKER = "looks up the value"
HOLDS = "holds the value"
REQUEST = "request"
REPLY = "reply"

PLACES = (
    (-1.0, 0.0),
    (0.1, -0.19),
    (0.5, 0.19),
    (0.55, -0.19),
    (1.0, 0.12),
    (1.0, -0.14),
    (-0.78, 0.2),
    (-0.78, -0.2),
)
"""Of the first asker, the nodes that it asks, and the others, clear of its arrows."""

HEADERS = {
    "UDP": ("the ports of both programs", ("source port", "destination port")),
    "IPv4": ("the addresses of both hosts", ("source", "destination")),
    "Ethernet": ("the addresses for the next link", ("destination", "source")),
}
"""What each header is for, and the fields that say it; the innermost comes first."""


def _holds(node: Kademlia, key: int) -> bool:
    return node.storage.item(key, node.ctx.now()) is not None


def _contacts(node: Kademlia) -> list[int]:
    return [int(entry.contact.id) for entry in node.peers.table]


class _PacketStory:
    """The state that the slides draw, and the parts of the guide."""

    def __init__(self, stage: Stage, sent: list[Sent]) -> None:
        self.stage = stage
        self.sent = sent
        self.value: bytes = stage.memory.get("value", b"")
        self.asker = ""
        self.holders: list[Actor] = []

    @property
    def key(self) -> Id:
        return Id(m.Item(m.encode_value(self.value)).target)

    def slide(self, text: str, opened: Opened | None = None) -> Slide:
        holders = [holder.name for holder in self.holders]
        looks = {}
        for name, position in zip(self.stage.memory["order"], PLACES, strict=True):
            color = ASKER if name == self.asker else "gray"
            rings = [HOLDS] * (name in holders)
            looks[name] = Look(color, position=position, rings=rings)
        sent = opened.sent if opened else ()
        arrows = [_arrow(packet) for packet in sent]
        return Slide(text, looks, messages=arrows, sent=sent, opened=opened)

    def find_holders(self) -> Script:
        alive = self.stage.alive
        held = yield [node.apply(_holds, self.key) for node in alive]
        self.holders = [node for node, holds in zip(alive, held, strict=True) if holds]

    def store_value(self) -> Script:
        """Store a value; return a node to fetch it, ideally knowing no holder."""
        nodes = self.stage.alive
        for word in SAMPLE_WORDS:
            self.value = self.stage.memory["value"] = word.encode()
            yield min(nodes, key=lambda node: node.id ^ self.key).put(self.value)
            yield from self.find_holders()
            holders = {holder.id for holder in self.holders}
            tables = yield [node.apply(_contacts) for node in nodes]
            for node, contacts in zip(nodes, tables, strict=True):
                if holders.isdisjoint([node.id, *contacts]):
                    return node
        return max(nodes, key=lambda node: node.id ^ self.key)

    def look_up(self, asker: Actor) -> Script:
        """Fetch the value, and return the requests and replies in the order sent."""
        self.asker = asker.name
        start = len(self.sent)
        with suppress(PeerUnreachable):  # the slides show that no reply came
            yield asker.get(self.key)
        # Requests to a dead node are resent until they time out, and are its cost too.
        yield self.stage.config.timeout_s
        asked = set()
        messages = []
        for packet in self.sent[start:]:
            if packet.source == asker.name and isinstance(packet.message, m.Get):
                asked.add((packet.target, packet.message.tid))
                messages.append(packet)
            elif (
                packet.target == asker.name
                and (packet.source, packet.message.tid) in asked
            ):
                messages.append(packet)
        return messages

    def tell_payload(self, request: Sent) -> Iterator[Slide]:
        payload = Opened([request], "payload", hidden=list(HEADERS))
        size = len(request.data)
        own = ID_BYTES + len(request.message.tid)
        rest = size - own - ID_BYTES
        yield self.slide(
            f"Its first request, to {request.target}, is a payload of {size} bytes.",
            payload,
        )
        yield self.slide(
            f"The marked {ID_BYTES} bytes are the key of the value.",
            payload._replace(marked=["target"]),
        )
        yield self.slide(
            f"The sender's id and a transaction id take {own} more.",
            payload._replace(marked=["sender_id", "tid"]),
        )
        yield self.slide(
            f"The other {rest} are the format's names and punctuation.",
            payload._replace(marked=["other bytes"]),
        )

    def tell_headers(self, request: Sent) -> Iterator[Slide]:
        hidden = list(HEADERS)
        for layer, (purpose, fields) in HEADERS.items():
            hidden = hidden[1:]
            yield self.slide(
                f"{layer} puts {request.layers[layer]} bytes in front, with {purpose}.",
                Opened([request], layer, fields, hidden),
            )
        yield self.slide(
            "Those are zeros here, because the packet never leaves this machine.",
            Opened([request], "Ethernet", HEADERS["Ethernet"][1]),
        )
        yield self.slide(
            f"So the packet has {request.wire_bytes} bytes, and "
            f"{request.header_bytes} of them are headers.",
            Opened([request]),
        )

    def tell_messages(self, messages: Sequence[Sent]) -> Iterator[Slide]:
        """Tell each message, but all requests to one node in one slide."""
        requests = Counter(x.target for x in messages if isinstance(x.message, m.Get))
        for message in messages:
            if not isinstance(message.message, m.Get):
                yield self.tell_message(message)
            elif message.target in requests:
                yield self.tell_message(message, requests.pop(message.target))

    def tell_message(self, sent: Sent, times: int = 1) -> Slide:
        opened = Opened([sent], "payload")
        size = f"{sent.wire_bytes} bytes"
        if isinstance(sent.message, m.Get):
            how = ", in a packet" if times == 1 else f" {times} times, in packets"
            text = f"{sent.source} asks {sent.target}{how} of {size}."
            return self.slide(text, opened)
        if sent.message.item is None:
            contacts = counted(len(sent.message.nodes or ()), "contact")
            text = f"{sent.source} lacks the value, and returns {contacts} in {size}."
            return self.slide(text, opened._replace(marked=["nodes"]))
        useful = len(self.value)
        text = f"{sent.source} returns the value: {useful} of this packet's {size}."
        return self.slide(text, opened._replace(marked=["value"], value=self.value))

    def tell_cost(self, messages: Sequence[Sent]) -> Iterator[Slide]:
        wire_bytes = sum(message.wire_bytes for message in messages)
        header_bytes = sum(message.header_bytes for message in messages)
        is_found = any(getattr(message.message, "item", None) for message in messages)
        total = Opened(messages, "value", value=self.value * is_found)
        packets = counted(len(messages), "packet")
        yield self.slide(
            f"The whole lookup put {wire_bytes:,} bytes on the wire, in {packets}.",
            total,
        )
        if not is_found:
            yield self.slide("No node that it asked has returned the value.", total)
            return
        useful = len(self.value)
        yield self.slide(
            f"Headers took {header_bytes:,} of them, and the DHT's own fields "
            f"{wire_bytes - header_bytes - useful:,}.",
            total,
        )
        yield self.slide(
            f"The {useful} bytes that {self.asker} wanted were "
            f"{100 * useful / wire_bytes:.1f} % of the traffic.",
            total,
        )


def _arrow(sent: Sent) -> Trail:
    is_request = isinstance(sent.message, m.Get)
    color = REQUEST if is_request else REPLY
    return Trail((sent.source, sent.target), "", color, dashed=not is_request)


def _script(stage: Stage, sent: list[Sent]) -> Script:
    story = _PacketStory(stage, sent)
    asker = yield from story.store_value()
    messages = yield from story.look_up(asker)
    expect(messages[-1].message.item, "the lookup did not find the value")
    ends = [name for message in messages for name in (message.source, message.target)]
    stage.memory["order"] = list(dict.fromkeys([*ends, *(x.name for x in stage.seats)]))
    holders = listed(story.holders)
    yield story.slide(
        f"{asker} wants the value “{story.value.decode()}”, which {holders} hold."
    )
    yield from story.tell_payload(messages[0])
    yield from story.tell_headers(messages[0])
    yield from story.tell_messages(messages[1:])
    yield from story.tell_cost(messages)


def look_up(stage: Stage, sent: list[Sent]) -> Script:
    """Fetch the value at a node that lacks it, packet by packet."""
    story = _PacketStory(stage, sent)
    yield from story.find_holders()
    yield story.slide(f"The value is now at {listed(story.holders)}.")
    holders = {holder.name for holder in story.holders}
    others = [node for node in stage.alive if node.name not in holders]
    if not others:
        yield story.slide("Every live node holds the value: restart another one.")
        return
    messages = yield from story.look_up(stage.pick(others))
    if not messages:
        yield story.slide(f"{story.asker} sends no request.")
        return
    yield from story.tell_messages(messages)
    yield from story.tell_cost(messages)


GUIDE = Guide(
    _script,
    {ASKER: "orange", HOLDS: "green", REQUEST: "red", REPLY: "purple"},
    nodes=len(PLACES),
    options={"config": FIXED_TIMERS, "k": 2, "alpha": 1},
    action=look_up,
)


class PacketGuide(Kademlia):
    """A node of the guide."""

    description: ClassVar[Description] = replace(
        DESCRIPTIONS[Kademlia], title="One packet", guide=GUIDE
    )
