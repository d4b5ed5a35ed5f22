"""SWIM and Serf: actions, scene and tables, see `core.description`."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from ipaddress import ip_address

from p2pkit.core import Address
from p2pkit.core.description import (
    Actor,
    Chart,
    Description,
    Drawing,
    Look,
    Overview,
    PanelTable,
    Scene,
    Script,
    Stage,
    Trail,
    expect,
)
from p2pkit.core.value_text import counted
from p2pkit.protocols.scripts import BASE_CONTRACT, await_spread, random_workload
from p2pkit.protocols.swim.messages import Compound, User, ViewChanged
from p2pkit.protocols.swim.node import Swim
from p2pkit.protocols.swim.serf import Serf, UserEvent

CRASH_EVERY = 12
"""Rounds of the workload between two crashes."""

MEMBER = "member (squares: how it sees n00, n01, …)"
SENDER = "sent the user event"
HAS_EVENT = "has it (number: Lamport time)"
WAITING = "gossip has not reached it"
MAX_CELLS = 16


def ping(node: Actor, peer: Actor | None = None) -> Script:
    """Probe a member directly; a random one if none is chosen."""
    stage = node.stage
    peer = peer or stage.pick(
        other for other in stage.alive if other.index != node.index
    )
    took_s = yield node.ping(peer.address)
    return f"{node} pinged {peer}, which answered in {1000 * took_s:.1f} ms."


def publish(node: Actor, event: str = "deploy") -> Script:
    """Gossip a user event to every member."""
    stage = node.stage
    yield node.publish(event)

    def reached() -> set[str]:
        return {
            name for name, received in stage.events(UserEvent) if received.name == event
        }

    spread = yield from await_spread(stage, repr(event), reached)
    return f"{node} sent the event {event!r}; {spread}."


def query(node: Actor, name: str = "uptime") -> Script:
    """Ask every member and collect the responses."""
    responses = yield node.query(name)
    return f"{node} asked {name!r}; {counted(len(responses), 'member')} responded."


def _answer_queries(nodes: Sequence[Actor]) -> Script:
    yield [node.answer("uptime", b"up") for node in nodes]


def _probe_or_crash(stage: Stage) -> Script:
    """Ping a member; periodically crash the last node and wait for detection."""
    victim = stage[-1]
    others = [member for member in stage.alive if member.index != victim.index]
    if stage.number % CRASH_EVERY != 1 or not victim.is_alive or "down" in stage.memory:
        node = stage.pick(others)
        return (
            yield from ping(
                node, stage.pick(member for member in others if member is not node)
            )
        )

    def noticed() -> set[str]:
        changes = stage.events(ViewChanged)
        return {
            name
            for name, change in changes
            if (change.peer, change.state) == (victim.id, "dead")
        }

    began_s = stage.memory["down"] = stage.now()
    yield victim.kill()
    try:
        yield from await_spread(stage, f"the failure of {victim}", noticed, others)
        took_s = stage.now() - began_s
        yield 3.0  # so that the view shows it as dead
    finally:
        del stage.memory["down"]
    if not stage[victim.index].is_alive:
        yield victim.restart()
    return (
        f"{victim} was killed; all members declared it dead within {took_s:.1f} s, "
        "and it has restarted."
    )


def _look(node: Swim) -> Look:
    """Report the membership list, and the probe of this period."""
    me = node.ctx.me.address
    probe = node.detector.probe
    sees = {member.address: str(member.state) for member in node.members} | {
        me: "alive"
    }
    states = list(sees.values())
    trails = []
    if probe is not None and probe.helpers and not probe.is_answered:
        target = probe.member.address
        waiting = node.pings.waiting.get(probe.seq)
        helpers = sorted(waiting.sources - {target}) if waiting else []
        trails = [
            Trail((me, helper, target), "indirect", "purple") for helper in helpers
        ]
        trails.append(Trail((me, target), "no ack", "orange", dashed=True))
    return Look(
        values={state: states.count(state) for state in ("suspect", "dead")},
        trails=trails,
        sees=sees,
    )


def _with_cells(look: Look, addresses: Mapping[str, Address]) -> Look:
    """Show a membership list as one square for each node, in the order of names."""
    if not look.sees or len(addresses) > MAX_CELLS:
        return look
    cells = [look.sees.get(addresses[name], "") for name in sorted(addresses)]
    return look._replace(color=MEMBER, cells=cells)


def _serf_look(node: Serf) -> Look:
    """Report the latest user event, and the members that do not seem to be alive."""
    doubts = {x.address: str(x.state) for x in node.members if str(x.state) != "alive"}
    return Look(sees=doubts or None, data=max(node.delegate.recent, default=None))


def _mark_event(overview: Overview) -> dict[str, Look]:
    """Color the members by the user event with the highest Lamport time."""
    newest = max(
        (look.data for look in overview.looks.values() if look.data), default=None
    )
    if newest is None:
        return {}
    time, title, payload = newest
    event = UserEvent(title, payload, time)
    arrivals = [record for record in overview.records if record.event == event]
    holders = sum(look.data == newest for look in overview.looks.values())
    # The earliest arrival is the sender's only if no record has been dropped.
    is_complete = len(arrivals) >= holders
    sender = min(arrivals, key=lambda record: record.at_s).node if is_complete else None
    looks = {}
    for name, look in overview.looks.items():
        if look.data != newest:
            looks[name] = look._replace(color=WAITING)
        elif name == sender:
            badge = f"event {title[:MAX_CELLS]!r}"
            looks[name] = look._replace(color=SENDER, badge=badge)
        else:
            looks[name] = look._replace(color=HAS_EVENT, badge=str(time))
    return looks


def _tables(node: Swim) -> Iterator[PanelTable]:
    members = sorted(
        node.members,
        key=lambda x: (str(x.state) == "alive", ip_address(x.address[0]), x.address[1]),
    )
    rows = (
        (member.contact, str(member.state), member.incarnation) for member in members
    )
    yield PanelTable("Membership list", ("member", "state", "incarnation"), rows)


def _check_members(node: Actor) -> Script:
    """Fail unless the node lists exactly the running nodes as alive."""
    stage = node.stage
    rows = yield node.list_members()
    listed = {tuple(row["address"]) for row in rows if row["state"] == "alive"}
    wrong = sorted(
        map(stage.name_of, listed ^ {member.address for member in stage.alive})
    )
    expect(not wrong, f"it is wrong about whether {', '.join(wrong)} is alive")


def _is_useful(message: object) -> bool:
    parts = message.parts if isinstance(message, Compound) else [message]
    return any(isinstance(part, User) for part in parts)


_SWIM = Description(
    useful=_is_useful,
    topic="Membership",
    title="SWIM",
    summary="Failure detection: each node probes one member per period, asks "
    "others to probe if it gets no answer, and gossips suspicions.",
    hints=(
        "Select any node but the last, which the workload kills now and then: watch "
        "that one go from alive to suspect to dead.",
        "Cut one link, and select one of its ends: it still lists the other as alive, "
        "because other members probe that one for it.",
        "Freeze a node for two seconds: it refutes the suspicion.",
    ),
    actions=(ping,),
    scene=Scene(_probe_or_crash, nodes=12, min_nodes=3),
    layout="circle",
    drawing=Drawing(
        _look,
        Chart("Entries in all membership lists", "total"),
        colors={"alive": "blue", "suspect": "yellow", "dead": "red", MEMBER: "blue"},
        edges={"suspect": "yellow"},
        is_state=True,
        _complete=_with_cells,
    ),
    tables=_tables,
    colors=("Ping", "Ack", "IndirectPing", "Suspect", "Dead", "Compound"),
    wire="p2pkit.observe.capture.wires.memberlist:WIRE",
    layers="p2pkit.observe.capture.layers.memberlist:Memberlist",
)

DESCRIPTIONS = {
    Swim: replace(_SWIM, contracts=(replace(BASE_CONTRACT, check=_check_members),)),
    Serf: replace(
        _SWIM,
        title="Serf",
        summary="User events and queries ride on SWIM's gossip and reach every member "
        "within a few rounds.",
        hints=(
            "Pause the workload, publish an event, and watch it spread.",
            "Kill a member, select another, and run a query: one response is missing.",
        ),
        actions=(publish, query, ping),
        scene=Scene(
            random_workload(publish),
            lambda stage: _answer_queries(stage.alive),
            period_s=3.0,
            nodes=12,
            latency_s=0.1,
            options={"gossip_s": 0.5, "gossip_nodes": 2},
            _after_restart=_answer_queries,
        ),
        drawing=Drawing(
            _serf_look,
            Chart("Gossip of user events among members"),
            colors={
                SENDER: "purple",
                HAS_EVENT: "green",
                WAITING: "gray",
                "suspect": "yellow",
                "dead": "red",
            },
            edges={"suspect": "yellow"},
            combine=_mark_event,
            is_state=True,
        ),
        colors=("User", "Compound", "Ping", "Ack"),
    ),
}
