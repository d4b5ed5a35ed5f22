"""The guide to the eclipse attack: a read, the Sybils, and the subnet limit."""

from collections.abc import Sequence
from dataclasses import replace
from typing import ClassVar

from p2pkit.attacks import scene
from p2pkit.attacks.scene import KEY, PAGE
from p2pkit.core import PeerUnreachable
from p2pkit.core.description import (
    Actor,
    Description,
    Drawing,
    Look,
    Overview,
    Script,
    Stage,
    Trail,
    expect,
)
from p2pkit.core.guide import Guide, Sent, Slide
from p2pkit.protocols.kademlia import Kademlia
from p2pkit.protocols.kademlia import messages as m
from p2pkit.protocols.kademlia.distance import ID_BITS
from p2pkit.protocols.kademlia.hardened import net_of

K = 3
SHOWN_BITS = 10
"""Leading bits of a distance that a node shows."""

CONFIG = m.KademliaConfig.of(scene.CONFIG, min_timeout_s=scene.CONFIG.timeout_s)
"""The scene's settings with fixed timers, so that a read asks one node at a time."""

READER = "reader"
SYBIL = "Sybil"
ACCEPTED = f"accepted as one of the {K} closest"
HOLDS = "holds the value"
MACHINE = "one subnet"

Lookup = tuple[list[Sent], list[Sent]]
"""The requests of a node, and the replies to them."""


def _holds(node: Kademlia) -> bool:
    return node.storage.item(KEY, node.ctx.now()) is not None


def _closest_contact(node: Kademlia) -> int | None:
    return next((int(contact.id) for contact in node.peers.table.closest(KEY, 1)), None)


def _distance_text(node_id: int) -> str:
    shown = (node_id ^ KEY) >> ID_BITS - SHOWN_BITS
    return f"d = {shown}" if shown else "d < 1"


def _names(names: Sequence[str]) -> str:
    return " and ".join(filter(None, [", ".join(names[:-1]), *names[-1:]])) or "no node"


class _EclipseStory:
    """The state that the slides draw, and the parts of the guide."""

    def __init__(self, stage: Stage, sent: list[Sent]) -> None:
        self.stage = stage
        self.sent = sent
        honest = (stage[seat.index] for seat in stage.seats if not seat.is_attacker)
        self.honest = sorted(honest, key=lambda node: node.id ^ KEY)
        live = [node for node in self.honest if node.is_alive]
        self.reader = (live or self.honest)[-1]
        self.publisher = self.honest[-2]
        self.holders: list[str] = []
        self.accepted: list[str] = stage.memory.get("accepted", [])

    @property
    def sybils(self) -> list[Actor]:
        attackers = (
            self.stage[seat.index] for seat in self.stage.seats if seat.is_attacker
        )
        return sorted(attackers, key=lambda sybil: sybil.id ^ KEY)

    def look(self, node: Actor, color: str, position: tuple[float, float]) -> Look:
        name = node.name
        badge = _distance_text(node.id)
        if color == SYBIL and self.accepted and name not in self.accepted:
            badge += "\nignored"
        if name == self.publisher.name:
            badge += "\npublisher"
        rings = [HOLDS] * (name in self.holders and node.is_alive)
        rings += [ACCEPTED] * (name in self.accepted and node.is_alive)
        return Look(color, badge, position=position, rings=rings)

    def slide(self, text: str, messages: Sequence[Sent] = (), label: str = "") -> Slide:
        looks = {}
        for rank, node in enumerate(self.honest):
            color = READER if node.name == self.reader.name else "gray"
            position = -0.6 + 0.23 * rank, 0.3 if rank % 2 else -0.3
            looks[node.name] = self.look(node, color, position)
        for rank, node in enumerate(self.sybils):
            look = self.look(node, SYBIL, (-1.0, 0.3 * (rank - 1)))
            looks[node.name] = look._replace(group=MACHINE)
        arrows = [_arrow(message, label) for message in messages]
        return Slide(text, looks, messages=arrows, sent=messages)

    def find_holders(self) -> Script:
        alive = self.stage.alive
        held = yield [node.apply(_holds) for node in alive]
        self.holders = [x.name for x, holds in zip(alive, held, strict=True) if holds]

    def tell_renewal(self) -> Script:
        """Find the holders again, and tell of new ones: renewals run all the time."""
        before = self.holders
        yield from self.find_holders()
        if added := [name for name in self.holders if name not in before]:
            yield self.slide(
                f"Meanwhile, a renewal stores the value at {_names(added)}."
            )

    def find_accepted(self) -> Script:
        """Let the reader look up the key, and note the nodes that it ends with."""
        contacts = yield self.reader.lookup(KEY)
        self.accepted = [self.stage.name_of(contact.id) for contact in contacts]
        self.stage.memory["accepted"] = self.accepted

    def exchange(self, node: Actor, kind: type[m.Query], start: int) -> Lookup:
        """Return a node's requests of a kind since `start`, and the replies."""
        sent = self.sent[start:]
        ours = (
            packet
            for packet in sent
            if packet.source == node.name and type(packet.message) is kind
        )
        requests = {(request.target, request.message.tid): request for request in ours}
        replies = [
            packet
            for packet in sent
            if isinstance(packet.message, m.Reply)
            and packet.target == node.name
            and (packet.source, packet.message.tid) in requests
        ]
        return list(requests.values()), replies

    def publish(self) -> Script:
        """Store the value; return one request to each receiver, and their replies."""
        start = len(self.sent)
        yield self.publisher.put(PAGE)
        yield from self.find_holders()
        stores, replies = self.exchange(self.publisher, m.Put, start)
        by_target = {store.target: store for store in stores}
        return list(by_target.values()), list({x.source: x for x in replies}.values())

    def read(self) -> Script:
        """Narrate a read, and return whether it found the value."""
        closest = yield self.reader.apply(_closest_contact)
        start = len(self.sent)
        is_found = (yield self.reader.get(KEY)) == PAGE
        yield from self.tell_renewal()
        requests, replies = self.exchange(self.reader, m.Get, start)
        reader = self.reader
        if not requests:
            state = "holds the value itself" if is_found else "knows no node to ask"
            yield self.slide(f"{reader} {state}.")
            return is_found
        first, *later = requests
        is_closest = self.stage.name_of(closest) == first.target
        reason = ", the closest in its routing table" * is_closest
        yield self.slide(
            f"To read, {reader} first asks {first.target}{reason}.", [first]
        )
        if later:
            reply = replies[0] if replies else None
            if reply and reply.source == first.target and not reply.message.item:
                yield self.tell_referral(replies.pop(0))
            asked = _names(list(dict.fromkeys(request.target for request in later)))
            yield self.slide(f"Then {reader} asks {asked}.", later)
        if is_found:
            if empty := [miss for miss in replies if not miss.message.item]:
                text = f"No value comes from {_names([miss.source for miss in empty])}."
                yield self.slide(text, empty, "no value")
            last = next(response for response in replies if response.message.item)
            text = (
                f"{last.source} returns the value, so the read succeeds, and ends here."
            )
            yield self.slide(text, [last], "the value")
        else:
            text = "None of the closest returns the value, so the read fails."
            yield self.slide(text, replies, "no value")
        return is_found

    def tell_referral(self, reply: Sent) -> Slide:
        named = _names(
            [self.stage.name_of(contact.id) for contact in reply.message.nodes or ()]
        )
        text = f"{reply.source} returns no value, and names {named}."
        return self.slide(text, [reply], "no value")

    def introduce(self) -> Script:
        yield self.slide(
            "Nodes stand by their distance d to a key, the closest at the left."
        )
        stores, _ = yield from self.publish()
        closest = [node.name for node in self.honest[:K]]
        expect(set(self.holders) == set(closest), f"{self.holders} hold the value")
        text = f"{self.publisher} stores a value at the k = {K} closest nodes."
        yield self.slide(text, stores, "store")
        yield from self.find_accepted()
        expect(self.accepted == closest, f"the reader has found {self.accepted}")
        yield self.slide(
            f"The reader {self.reader} accepts the same {K} as the closest."
        )
        expect((yield from self.read()), "the first read has failed")

    def is_captured(self) -> Script:
        sybils = [sybil.name for sybil in self.sybils]
        lookups = yield [node.lookup(KEY) for node in (self.reader, self.publisher)]
        return all(
            [self.stage.name_of(contact.id) for contact in closest] == sybils
            for closest in lookups
        )

    def attack(self) -> Script:
        self.accepted = []
        yield from scene.start_attack(self.stage, K)
        yield self.slide(f"An attacker starts {K} nodes on one machine: the Sybils.")
        yield self.slide(
            f"It picks {K} different ids, closer to the key than any honest one."
        )
        yield from self.stage.until(self.is_captured, "the Sybils to become known")
        yield from self.find_accepted()
        yield self.slide(
            f"So {self.reader} now accepts only Sybils as the {K} closest."
        )
        stores, replies = yield from self.publish()
        sybils = {sybil.name for sybil in self.sybils}
        expect(
            {store.target for store in stores} == sybils, "an honest node got a store"
        )
        text = f"{self.publisher} renews the value regularly, but now at the Sybils."
        yield self.slide(text, stores, "store")
        expect(sybils.isdisjoint(self.holders), "a Sybil has kept the value")
        yield self.slide(
            "They confirm the store, and discard the value.", replies, "ok"
        )
        expire_s = self.stage.config.item_expire_s
        yield expire_s
        yield from self.find_holders()
        expect(not self.holders, f"{self.holders} still hold the value")
        yield self.slide(
            f"The honest copies are not renewed, and expire in {expire_s:g} s."
        )
        expect(
            not (yield from self.read()), "the read has succeeded despite the Sybils"
        )
        yield self.slide("That is an eclipse: every honest node works, yet reads fail.")

    def defend(self) -> Script:
        subnets = {net_of(sybil.address[0]) for sybil in self.sybils}
        expect(len(subnets) == 1, "the Sybils are in several subnets")
        yield self.slide(
            "Ids are free, but all these Sybils have addresses in one subnet."
        )
        yield from scene.set_defenses(self.stage, one_per_subnet=True)
        yield from self.find_accepted()
        sybils = {sybil.name for sybil in self.sybils}
        honest = [name for name in self.accepted if name not in sybils]
        expect(len(honest) == K - 1, f"the reader accepts {self.accepted}")
        yield self.slide(
            "The defense: every node accepts only one peer from each subnet."
        )
        yield self.slide(
            f"The Sybils keep one place, and {_names(honest)} get the others."
        )
        stores, _ = yield from self.publish()
        expect(set(honest) <= set(self.holders), f"only {self.holders} hold the value")
        text = f"So the next renewal reaches {_names(honest)} again."
        yield self.slide(text, stores, "store")
        expect((yield from self.read()), "the read has failed despite the defense")
        yield self.slide(f"To take all {K} places, an attacker now needs {K} subnets.")


def _arrow(sent: Sent, label: str) -> Trail:
    is_reply = isinstance(sent.message, m.Reply)
    color = "purple" if is_reply else "red"
    return Trail((sent.source, sent.target), label, color, dashed=is_reply)


def _script(stage: Stage, sent: list[Sent]) -> Script:
    story = _EclipseStory(stage, sent)
    yield from story.introduce()
    yield from story.attack()
    yield from story.defend()


def read_the_value(stage: Stage, sent: list[Sent]) -> Script:
    """Read the value at the live node that is farthest from its key."""
    story = _EclipseStory(stage, sent)
    yield from story.find_holders()
    yield story.slide(f"The value is now at {_names(story.holders)}.")
    if not story.reader.is_alive:
        yield story.slide("No honest node is running: click one to restart it.")
        return
    was_stored = bool(story.holders)
    yield from scene.set_defenses(stage, one_per_subnet=True)  # at restarted nodes too
    try:
        yield from story.find_accepted()
        yield from story.tell_renewal()
        yield story.slide(
            f"{story.reader} accepts {_names(story.accepted)} as the closest."
        )
        is_found = yield from story.read()
    except PeerUnreachable:
        story.accepted = []
        yield from story.find_holders()
        yield story.slide(f"No peer replies to {story.reader}, so the read fails.")
        return
    if was_stored and not is_found and not story.holders:
        yield story.slide("The last copy was not renewed, and has expired meanwhile.")


GUIDE = Guide(
    _script,
    {READER: "orange", SYBIL: "red", ACCEPTED: "blue", HOLDS: "green"},
    nodes=8,
    options={"config": CONFIG, "k": K, "alpha": 1},
    action=read_the_value,
)


def _combine(overview: Overview) -> dict[str, Look]:
    """Draw the running cluster as the slides do."""
    accepted = scene._accepted(overview)
    looks = {}
    for name, look in overview.looks.items():
        rings = [HOLDS] * (look.color == scene.HOLDER) + [ACCEPTED] * (name in accepted)
        if look.color:
            looks[name] = Look("gray", _distance_text(overview.ids[name]), rings=rings)
        else:  # a Sybil is drawn as a star, which has no room for a badge
            looks[name] = Look(rings=rings)
    return looks


class EclipseGuide(scene.EclipseScene):
    """An honest node of the guide."""

    description: ClassVar[Description] = replace(
        scene.EclipseScene.description,
        summary="Sybils next to a key hide its value, unless a defense keeps them out.",
        hints=(
            "Select an honest node, and read the value.",
            "Set no defense, wait 10 s, and read again.",
            "Set one per subnet, stop the attack, and start one from 3 subnets.",
        ),
        drawing=Drawing(
            scene._look,
            colors={ACCEPTED: "blue", HOLDS: "green"},
            edges={"bucket": "selected"},
            combine=_combine,
            is_state=True,
        ),
        guide=GUIDE,
    )
