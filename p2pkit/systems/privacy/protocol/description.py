"""Dandelion and onion routing: actions, scenes and tables, see `core.description`."""

from collections.abc import Iterator, Sequence
from functools import partial
from itertools import pairwise
from typing import Any

from p2pkit.core import Finished, Heard, topologies
from p2pkit.core.description import (
    Actor,
    Chart,
    Description,
    Drawing,
    Hue,
    Look,
    Narration,
    Overview,
    PanelTable,
    Peer,
    Scene,
    Script,
    Stage,
    Trail,
    _ArrowNames,
    _Sent,
    expect,
)
from p2pkit.core.value_text import counted
from p2pkit.protocols.rumor import Learned, rumor_id
from p2pkit.protocols.scripts import await_spread, random_workload, receivers
from p2pkit.protocols.useful import of_class
from p2pkit.systems.privacy.protocol.dandelion import Dandelion, EmbargoExpired, Stemmed
from p2pkit.systems.privacy.protocol.onion import HOPS, Onion

STEM_TIMEOUT_S = 60.0
"""Maximum wait for a diffusion to start; a lost stem waits for a random timer."""

SOURCE = "source"
STEM = "stem phase"
FLUFF = "fluff phase"
STARTER = "starts the fluff"
UNAWARE = "not reached"
SENDER = "sender"
IDLE = "other relay"
LAYERS = "guard", "middle relay", "exit relay", "destination"
"""The nodes of a circuit after the sender; a layer has the color of its remover."""


def publish(node: Actor, text: str = "hello") -> Script:
    """Start a rumor, and see where its diffusion begins."""
    stage = node.stage
    rumor = rumor_id(text.encode())
    stems = (yield node.inspect()).get("embargoed", ())
    if rumor in stems or (yield node.knows(rumor)):
        return f"{node} already knows {text!r}: publish another text."
    yield node.publish(text.encode())
    reached = partial(receivers, stage, rumor, Learned)
    yield from stage.until(
        reached, f"the diffusion of {text!r} to start", STEM_TIMEOUT_S
    )
    summary = yield from await_spread(stage, repr(text), reached)
    return f"{node} sent {text!r} {_way_of(stage, rumor, node.name)}; {summary}."


def _way_of(stage: Stage, rumor: bytes, source: str) -> str:
    """Return how a rumor got to the node that diffused it, and why that one did."""
    stem = [event for _, event in stage.events(Stemmed) if event.what == rumor]
    diffusers = (
        name
        for name, event in stage.events(Learned)
        if event.what == rumor and not event.sender
    )
    first = next(diffusers, source)
    if not stem:
        return f"in an onion, and {first} diffused it"
    way = f"along a stem of {counted(len(stem), 'node')}"
    if (first, EmbargoExpired(rumor)) in stage.events(EmbargoExpired):
        return f"{way}, and {first} started the fluff when its embargo timer expired"
    if first in {stage.name_of(event.sender) for event in stem if event.sender}:
        return f"{way}, which looped back to {first}, so {first} started the fluff"
    return f"{way}, and {first} started the fluff by chance"


def _name_stem(messages: Sequence[_Sent]) -> _ArrowNames:
    stem = [sent.number for sent in messages if sent.kind == "Stem"]
    names: dict[int, tuple[str, Hue]] = dict.fromkeys(stem, ("stem hop", "green"))
    if stem:
        names[stem[-1]] = "end of the stem", "pink"
    return names


def send(node: Actor, to: Actor | None = None, text: str = "hello") -> Script:
    """Send a message through three relays to another node, by default a random one."""
    stage = node.stage
    to = to or stage.pick(peer for peer in stage.alive if peer.index != node.index)
    path = yield node.send(to.address, text.encode())
    inbox = (yield to.inspect())["inbox"]
    expect(text.encode() in inbox, f"{to} acknowledged {text!r} but does not have it")
    relays = zip(LAYERS, map(stage.name_of, path), strict=False)
    way = ", ".join(f"{role} {name}" for role, name in relays)
    return f"{node} sent {text!r} to {to}: {way}."


def _sparse_options(nodes: int) -> dict[str, Any]:
    links = topologies.small_world(nodes, 4, 0.3, 0) if nodes > 5 else "complete"
    return {"topology": links, "delay_s": 0.5, "embargo_s": 4.0}


def _draw_rumor(overview: Overview) -> dict[str, Look]:
    """Draw how each node first received the rumor that was published last."""
    heard = [(x.node, x.event) for x in overview.records if isinstance(x.event, Heard)]
    begun = [x.what for _, x in heard if isinstance(x, Stemmed) and not x.sender]
    if not begun:  # there is none, or its start is no longer among the records
        return {}
    looks: dict[str, Look] = {}
    for name, event in heard:
        if [event.what] != begun[-1:]:
            continue
        phase = STEM if isinstance(event, Stemmed) else FLUFF
        if name not in looks:
            trail = Trail((event.sender, name), "", phase, dashed=phase == FLUFF)
            looks[name] = Look(phase, trails=[trail]) if event.sender else Look(SOURCE)
        if phase == FLUFF and not event.sender:
            looks[name] = looks[name]._replace(badge=STARTER, rings=[STARTER])
    return {name: looks.get(name, Look(UNAWARE)) for name in overview.looks}


def _draw_circuit(overview: Overview) -> dict[str, Look]:
    """Draw the latest circuit, and around each node the layers that it sent on."""
    looks = dict.fromkeys(overview.looks, Look(IDLE))
    names = {node_id: name for name, node_id in overview.ids.items()}
    for record in reversed(overview.records):
        if isinstance(done := record.event, Finished) and done.steps:
            path = [record.node, *(names.get(step.peer, "") for step in done.steps)]
            for hop, (name, to) in enumerate(pairwise([*path, ""])):
                role = (SENDER, *LAYERS)[hop]
                left = LAYERS[hop:]
                badge = f"{role}: {len(left)} layer{'s' * (len(left) != 1)}"
                trails = [Trail((name, to), "", outer) for outer in left[:1]]
                looks[name] = Look(role, badge, rings=left[::-1], trails=trails)
            return {name: looks[name] for name in overview.looks}
    return {}


def _route_tables(node: Dandelion) -> Iterator[PanelTable]:
    rows = ((Peer(a) if a else "own rumors", Peer(b)) for a, b in node.routes.items())
    yield PanelTable("Stem routes", ("from", "to"), rows)
    counts = [(len(node.memory), len(node.embargoes))]
    yield PanelTable("Rumors", ("known", "under embargo"), counts)


def _relay_tables(node: Onion) -> Iterator[PanelTable]:
    yield PanelTable("Guards", ("relay",), ([Peer(guard)] for guard in node.guards))
    texts = ([message.decode(errors="replace")] for message in node.inbox)
    yield PanelTable("Messages from unknown senders", ("text",), texts)
    keys = ((Peer(relay), key) for relay, key in sorted(node.directory.keys.items()))
    yield PanelTable("Directory", ("relay", "public key"), keys)


DESCRIPTIONS = {
    Dandelion: Description(
        topic="Security and privacy",
        title="Dandelion",
        summary="A rumor travels along one path, the stem, before it is diffused, so "
        "it seems to start at another node.",
        hints=(
            "Pause the workload and publish two texts at one node: both stems start "
            "with the same hop.",
            "Kill the next node on that stem and publish again at the same source: the "
            "embargo timer starts the fluff.",
        ),
        actions=(publish,),
        scene=Scene(
            random_workload(publish),
            period_s=3.0,
            concurrency=1,
            latency_s=0.15,
            nodes=24,
            options=_sparse_options,
        ),
        layout="force",
        drawing=Drawing(
            chart=Chart("Spread of the latest rumor"),
            colors={
                SOURCE: "red",
                STEM: "green",
                FLUFF: "yellow",
                STARTER: "cyan",
                UNAWARE: "gray",
            },
            edges={"view": "faint", "stem": "purple"},
            combine=_draw_rumor,
        ),
        tables=_route_tables,
        useful=of_class("Stem", "Tell"),
        colors=("Stem", "Tell"),
        _narration=Narration(name_arrows=_name_stem),
        _maintenance=("p2pkit.systems.privacy",),
    ),
    Onion: Description(
        topic="Security and privacy",
        title="Onion routing",
        summary="A message passes three relays, and each removes one layer of "
        "encryption, so no relay learns both the sender and the destination.",
        hints=(
            "Pause the workload and send several messages from one node: its guard "
            "stays the same.",
            "Kill that guard and send again from the same node: it fails, as a new "
            "guard could be a spy.",
        ),
        actions=(send, publish),
        scene=Scene(
            random_workload(lambda node, text: send(node, text=text)),
            period_s=2.5,
            latency_s=0.25,
            nodes=12,
            min_nodes=HOPS + 2,
            edges=("guard",),
        ),
        drawing=Drawing(
            colors={
                SENDER: "blue",
                **dict(zip(LAYERS, ("red", "orange", "green", "purple"), strict=True)),
                IDLE: "gray",
            },
            edges={"guard": "selected", "view": "selected"},
            combine=_draw_circuit,
        ),
        tables=_relay_tables,
        useful=of_class("Cell", "Tell"),
        colors=("Cell", "Receipt", "Tell", "Key"),
        layout="circle",
        _maintenance=("p2pkit.systems.privacy",),
    ),
}
