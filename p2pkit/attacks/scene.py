"""The scene of ``p2pkit demo eclipse``: one value, its readers, and the user's attack.

The first node publishes a value, and random honest nodes keep reading it. Actions start
and stop an eclipse attack on its key, and switch the defenses of all honest nodes.
"""

from cmath import rect
from collections import Counter
from math import pi, sqrt
from typing import ClassVar

from p2pkit.attacks.eclipse import Eclipse
from p2pkit.core import Address, Id, Rng, short
from p2pkit.core.description import (
    Actor,
    Attack,
    Chart,
    Description,
    Drawing,
    Look,
    Overview,
    Scene,
    Script,
    Stage,
    Status,
    expect,
)
from p2pkit.core.value_text import counted
from p2pkit.protocols.kademlia import Kademlia, KademliaConfig
from p2pkit.protocols.kademlia.description import DESCRIPTIONS
from p2pkit.protocols.kademlia.hardened import make_id, net_of
from p2pkit.protocols.kademlia.messages import Item, encode_value
from p2pkit.protocols.kademlia.switchable import SwitchableKademlia
from p2pkit.protocols.lookup_drawing import ROUTE, draw_lookup

PAGE = b"a page that the attacker wants to censor"
KEY = Id(Item(encode_value(PAGE)).target)

MAX_SYBILS = 128
"""Maximum attackers of one scene, stopped ones included."""

CONFIG = KademliaConfig(item_expire_s=10, republish_s=3, timeout_s=2)
"""Copies expire within seconds, not hours."""

FAST_REFRESH = {"look_around_s": 5, "refresh_s": 5, "questionable_s": 5}
"""Attackers keep pinging their contacts, to return when a defense is switched off."""

READS = 3
"""Reads in each round of the workload."""

HOLDER = "honest, stores the value"
HONEST = "honest"
CLOSEST = "accepted as the closest to the key"

GOLDEN_ANGLE = pi * (3 - sqrt(5))
"""Points that are this far apart fill a spiral evenly."""


def setup(stage: Stage) -> Script:
    """Store the value that the attack will target in the DHT."""
    yield [Status("Attack", "not started"), Status("Defenses", "off")]
    yield stage[0].put(PAGE)


def workload(stage: Stage) -> Script:
    """Read the value at some honest nodes, and look up its key at one."""
    yield from _apply_defenses(stage)
    readers = [stage.pick(_honest_nodes(stage)) for _ in range(READS)]
    _, *values = yield [
        readers[0].lookup(KEY),
        *(reader.get(KEY) for reader in readers),
    ]
    successes = values.count(PAGE)
    text = f"{successes} of {READS} reads of key {short(KEY)} found the value."
    expect(successes == READS or stage.memory.get("attacks"), text)
    return text


def start_attack(
    stage: Stage, sybils: int = 16, subnets: int = 1, valid_ids: bool = False
) -> Script:
    """Add Sybils next to the key; with valid ids, as close as BEP 42 allows."""
    attacks = stage.memory.setdefault("attacks", {})  # the Sybils of each plan
    plan = sybils, subnets, valid_ids
    text = f"{counted(sybils, 'Sybil')} in {counted(subnets, 'subnet')}"
    expect(not _attackers(stage), "an attack is running: stop it first")
    if plan in attacks:
        yield [stage[index].restart() for index in attacks[plan]]
    else:
        left = MAX_SYBILS - sum(map(len, attacks.values()))
        expect(
            1 <= subnets <= sybils <= left,
            f"cannot add {text}: this scene has room for {left} more, "
            "and each subnet needs at least one",
        )
        first = len(stage.seats)
        settings = {"target": KEY, "bep42": valid_ids, **FAST_REFRESH}
        yield Attack(Eclipse, sybils, subnets, settings)
        attacks[plan] = [seat.index for seat in stage.seats[first:] if seat.is_attacker]
    yield Status("Attack", text + ", valid ids" * valid_ids)
    return f"{text} started. Old copies expire within {stage.config.item_expire_s:g} s."


def stop_attack(stage: Stage) -> Script:
    """Kill all attackers."""
    attackers = _attackers(stage)
    expect(attackers, "no attack is running: start one first")
    yield [*(attacker.kill() for attacker in attackers), Status("Attack", "stopped")]
    return "The attackers are dead. Lookups are slow until their entries time out."


def set_defenses(
    stage: Stage,
    one_per_subnet: bool = False,
    check_ids: bool = False,
    disjoint_paths: bool = False,
) -> Script:
    """Switch the checked defenses on at all honest nodes, and the others off."""
    hosts = {seat.address[0] for seat in stage.seats}
    expect(
        len(hosts) > 1 or not (one_per_subnet or check_ids),
        "these defenses need one IP address per node, and here all nodes share one: "
        "run the scene in virtual time",
    )
    stage.memory["defenses"] = {
        "max_per_net": int(one_per_subnet),
        "bep42": "enforce" if check_ids else False,
        "paths": 3 if disjoint_paths else 1,
    }
    yield from _apply_defenses(stage)
    names = ["one contact per /24"] * one_per_subnet + ["BEP 42 ids"] * check_ids
    text = ", ".join(names + ["3 disjoint paths"] * disjoint_paths) or "off"
    yield Status("Defenses", text)
    return f"Defenses: {text}."


def read(node: Actor) -> Script:
    """Read the value at one node, and follow its requests."""
    value = yield node.get(KEY)
    return f"{node} found {'the' if value == PAGE else 'no'} value under {short(KEY)}."


def _honest_nodes(stage: Stage) -> list[Actor]:
    return [node for node in stage.alive if not stage.seats[node.index].is_attacker]


def _attackers(stage: Stage) -> list[Actor]:
    running = (
        seat for seat in stage.seats if seat.is_attacker and seat.state != "dead"
    )
    return [stage[seat.index] for seat in running]


def _apply_defenses(stage: Stage) -> Script:
    """Give the defenses to the nodes that lack them, such as new or restarted ones."""
    wanted = stage.memory.get("defenses")
    defended = stage.memory.setdefault("defended", {})
    honest = [node.index for node in _honest_nodes(stage)]
    due = {index: (stage.seats[index].restarts, wanted) for index in honest}
    due = {index: setup for index, setup in due.items() if defended.get(index) != setup}
    if wanted and due:
        yield [stage[index].configure(**wanted) for index in due]
        defended.update(due)


def _look(node: Kademlia) -> Look:
    """Color a node by its copy; its data are its defenses and its closest contacts."""
    config = node.config
    has_copy = node.storage.item(KEY, node.ctx.now()) is not None
    contacts = [node.ctx.me, *node.peers.table.closest(KEY, config.k)]
    nets = {f"{contact.id:x}": net_of(contact.address[0]).hex() for contact in contacts}
    data = {"k": config.k, "max_per_net": config.max_per_net, "nets": nets}
    return Look(HOLDER if has_copy else HONEST, data=data)


def _accepted(overview: Overview) -> list[str]:
    """Return where a lookup of the key ends, given the honest nodes' defenses.

    A lookup takes the k closest nodes that some honest routing table has admitted,
    and at most `max_per_net` from one subnet.
    """
    honest = [look.data for look in overview.looks.values() if look.color]
    if not honest:
        return []
    k = honest[0]["k"]
    max_per_net = honest[0]["max_per_net"] or k
    nets = {int(id_, 16): net for node in honest for id_, net in node["nets"].items()}
    taken = Counter[str]()
    accepted = []
    for name in sorted(overview.ids, key=lambda name: overview.ids[name] ^ KEY):
        if net := nets.get(overview.ids[name]):
            taken[net] += 1
            accepted += [name] * (taken[net] <= max_per_net)
    return accepted[:k]


def _combine(overview: Overview) -> dict[str, Look]:
    """Place the accepted nodes at the key, and the others around them by distance."""
    routes = draw_lookup(
        overview, lambda node_id, key: (node_id ^ key) / 2**160, keys=1
    )
    names = sorted(overview.ids, key=lambda name: overview.ids[name] ^ KEY)
    accepted = _accepted(overview)
    others = [name for name in names if name not in accepted]
    known = {**overview.looks, **overview.dead}
    k = len(accepted)
    looks = {}
    for rank, name in enumerate([*accepted, *others, *overview.dead]):
        color = known[name].color
        is_close = rank < k
        radius = sqrt(0.5 + (rank - k) / len(known)) if not is_close else 0.33
        point = rect(radius, rank * (2 * pi / k if is_close else GOLDEN_ANGLE))
        trails = routes[name].trails if name in routes else ()
        looks[name] = Look(
            color,
            badge=str(rank + 1) if is_close and color else "",
            values={HONEST: is_close and bool(color), "Sybils": is_close and not color},
            position=(1.4 * point.real, point.imag),
            group=CLOSEST * is_close,
            trails=[trail._replace(label="") for trail in trails],
        )
    return looks


class EclipseScene(SwitchableKademlia):
    """An honest node of the scene."""

    description: ClassVar[Description] = Description(
        topic="Security and privacy",
        title="Eclipse attack",
        summary="Honest Kademlia nodes keep reading one value. Sybils that take all k "
        "places next to its key make it disappear, unless a defense keeps them out.",
        hints=(
            "Start the attack, and watch the reads fail as the old copies expire.",
            "Set the defense one per subnet: the reads succeed again.",
            "Stop the attack, and start one from 8 subnets: that defense fails.",
        ),
        actions=(start_attack, stop_attack, set_defenses, read),
        scene=Scene(
            workload,
            setup,
            latency_s=0.02,
            nodes=24,
            options={"config": CONFIG},
            meters=True,
        ),
        drawing=Drawing(
            _look,
            Chart("Who is accepted as the closest?", "bars"),
            colors={HOLDER: "green", HONEST: "blue", "Sybils": "red", ROUTE: "orange"},
            edges={"bucket": "selected"},
            combine=_combine,
            is_state=True,
            _number="rank by distance to the key",
        ),
        tables=DESCRIPTIONS[Kademlia].tables,
        colors=DESCRIPTIONS[Kademlia].colors,
        useful=DESCRIPTIONS[Kademlia].useful,
        _narration=DESCRIPTIONS[Kademlia]._narration,
        guide="eclipse-guide",
    )

    @staticmethod
    def choose_id(
        rng: Rng, address: Address, config: KademliaConfig | None = None
    ) -> int:
        """Return an id that fits BEP 42, so that the check can be switched on later."""
        return make_id(address[0], rng)
