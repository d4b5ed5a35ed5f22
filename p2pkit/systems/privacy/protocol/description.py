"""Dandelion and onion routing: actions, scenes and tables, see `core.description`."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from typing import Any

from p2pkit.core import topologies
from p2pkit.core.description import (
    Actor,
    Description,
    PanelTable,
    Peer,
    Scene,
    Script,
    expect,
)
from p2pkit.protocols.rumor import Learned, rumor_id
from p2pkit.protocols.scripts import await_spread, random_workload, receivers
from p2pkit.systems.privacy.protocol.dandelion import Dandelion, Stemmed
from p2pkit.systems.privacy.protocol.onion import HOPS, Onion

STEM_WAIT_S = 60.0
"""Maximum wait for a diffusion to start; a lost stem waits for a random timer."""


def publish(node: Actor, text: str = "hello") -> Script:
    """Start a rumor, and see where its diffusion begins."""
    stage = node.stage
    rumor = rumor_id(text.encode())
    stems = (yield node.inspect()).get("embargoed", ())
    if rumor in stems or (yield node.knows(rumor)):
        return f"{node} already knows {text!r}: publish another text."
    yield node.publish(text.encode())
    reached = partial(receivers, stage, rumor, Learned)
    yield from stage.until(reached, f"the diffusion of {text!r} to start", STEM_WAIT_S)
    summary = yield from await_spread(stage, repr(text), reached)
    stem = [name for name, event in stage.events(Stemmed) if event.what == rumor]
    first = (x for x, it in stage.events(Learned) if it.what == rumor and not it.sender)
    way = f"along a stem of {len(stem)} nodes" if stem else "in an onion"
    return f"{node} sent a rumor {way}, and {next(first, node)} diffused it: {summary}."


def send(node: Actor, to: Actor | None = None, text: str = "hello") -> Script:
    """Send a message through three relays to another node, by default a random one."""
    stage = node.stage
    to = to or stage.pick(one for one in stage.alive if one.index != node.index)
    path = yield node.send(to.address, text.encode())
    inbox = (yield to.inspect())["inbox"]
    expect(text.encode() in inbox, f"{to} acknowledged {text!r} but does not have it")
    entry, middle, last = map(stage.name_of, path)
    return f"{node} sent {text!r} to {to}: entry {entry}, middle {middle}, exit {last}."


def _sparse_options(nodes: int) -> dict[str, Any]:
    links = topologies.small_world(nodes, 4, 0.3, 0) if nodes > 5 else "complete"
    return {"topology": links, "delay_s": 0.5, "embargo_s": 4.0}


def _route_tables(node: Dandelion) -> Iterator[PanelTable]:
    rows = ((Peer(a) if a else "own rumors", Peer(b)) for a, b in node.routes.items())
    yield PanelTable("Stem routes", ("from", "to"), rows)
    counts = [(len(node.memory), len(node.embargoes))]
    yield PanelTable("Rumors", ("known", "under embargo"), counts)


def _relay_tables(node: Onion) -> Iterator[PanelTable]:
    yield PanelTable("Guards", ("relay",), ([Peer(one)] for one in node.guards))
    texts = ([one.decode(errors="replace")] for one in node.inbox)
    yield PanelTable("Messages from unknown senders", ("text",), texts)
    keys = ((Peer(one), key) for one, key in sorted(node.directory.keys.items()))
    yield PanelTable("Directory", ("relay", "public key"), keys)


DESCRIPTIONS = {
    Dandelion: Description(
        topic="Security and privacy",
        title="Dandelion",
        summary="A rumor travels along one path, the stem, before it is diffused, so "
        "it seems to start at another node.",
        hints=(
            "Publish two texts at one node: both stems take the same route.",
            "Kill a node's stem peer and publish: the embargo timer saves the rumor.",
        ),
        actions=(publish,),
        scene=Scene(
            random_workload(publish),
            period_s=3.0,
            concurrency=2,
            latency_s=0.15,
            nodes=24,
            options=_sparse_options,
        ),
        tables=_route_tables,
        colors=("Stem", "Tell"),
    ),
    Onion: Description(
        topic="Security and privacy",
        title="Onion routing",
        summary="A message passes three relays, and each removes one layer of "
        "encryption, so no relay learns both the sender and the destination.",
        hints=(
            "Send several messages from one node: the entry, its guard, stays.",
            "Kill that guard and send again: the node does not pick another.",
        ),
        actions=(send, publish),
        scene=Scene(
            random_workload(lambda node, text: send(node, text=text)),
            period_s=1.5,
            latency_s=0.25,
            nodes=12,
            min_nodes=HOPS + 2,
            edges=("guard",),
        ),
        tables=_relay_tables,
        colors=("Cell", "Receipt", "Tell", "Key"),
        layout="circle",
    ),
}
