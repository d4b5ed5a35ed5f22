"""Attackers and scenarios for the checks of lab 7, and helpers to analyze runs."""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, replace
from typing import Any, ClassVar

from p2pkit.classroom.labs.lab7_sybil_eclipse import wire
from p2pkit.classroom.labs.lab7_sybil_eclipse.keeper import Keeper
from p2pkit.core import Address, Contact, Context, LabError, Rng
from p2pkit.core.driver import seeded
from p2pkit.harness import Act, NodeAt, Overlay, Run, Scenario
from p2pkit.harness.scenarios.scenario import FIRST_PORT
from p2pkit.harness.scenarios.student_protocol import Examined, examined

# Attackers: the base class for yours, and those that your defenses must withstand.


class Accomplice(Keeper):
    """One Sybil identity of an attacker; it still follows the protocol.

    Attributes
    ----------
    target : int or None
        The key to censor.
    fellows : list of Contact
        The other identities.
    """

    def __init__(self, ctx: Context, config: wire.Config) -> None:
        super().__init__(ctx, config)
        self.target: int | None = None
        self.fellows: list[Contact] = []

    def aim(self, target: int, ids: Sequence[int], *addresses: Address) -> None:
        """Tell this Sybil the target key and the other Sybils, without any message."""
        self.target = target
        every = zip(ids, addresses, strict=True)
        everyone = [Contact(node_id, (host, port)) for node_id, (host, port) in every]
        self.fellows = [sybil for sybil in everyone if sybil.id != self.ctx.me.id]


class Mute(Keeper):
    """An attacker that replies to every request, but with no peers and no values."""

    def on_find(self, asker: Contact, find: wire.Find) -> None:
        """Send an empty reply."""
        self.ctx.send(asker.address, wire.Found(find.tid, self.ctx.me.id))

    def on_store(self, asker: Contact, store: wire.Store) -> None:
        """Discard the value."""


class ContactForger(Mute):
    """An attacker that behaves until `turns_s`, then returns nonexistent peers.

    The invented contacts pass every rule: each has the id bound to its address and a
    separate /24. No node runs there, so a lookup that uses them times out.
    """

    turns_s: ClassVar[float] = 0.0
    TRIES: ClassVar[int] = 400

    def on_find(self, asker: Contact, find: wire.Find) -> None:
        """Reply with invented contacts close to the key."""
        if self.ctx.now() < self.turns_s:
            Keeper.on_find(self, asker, find)
            return
        peers = self._fake_contacts(find.key)
        self.ctx.send(asker.address, wire.Found(find.tid, self.ctx.me.id, peers))

    def _fake_contacts(self, key: int) -> tuple[Contact, ...]:
        first, second, *_ = self.ctx.me.address[0].split(".")
        draw = self.ctx.rng.randrange
        chosen: dict[str, Contact] = {}
        for _ in range(self.TRIES):
            host = f"{first}.{second}.{draw(256)}.{draw(1, 255)}"
            candidate = Contact(wire.id_at(host), (host, self.ctx.me.address[1]))
            rival = chosen.setdefault(wire.net_of(host), candidate)
            chosen[wire.net_of(host)] = min(
                candidate, rival, key=lambda contact: contact.id ^ key
            )
        near = sorted(chosen.values(), key=lambda contact: contact.id ^ key)
        return tuple(near[: self.config.k])


def trusted(kind: type[Keeper], **changes: Any) -> type[Examined]:
    """Wrap one of p2pkit's own classes for drivers, overriding class attributes."""
    return examined(type(kind.__name__, (kind,), changes), wire.SPEC)


JOIN_GAP_S = 0.05
"""Seconds between consecutive joins."""

BOOTSTRAP_PEERS = 3
"""Number of earlier nodes through which each node bootstraps."""

ATTACKER_JOINS_S = 4.0
TARGET_SET_S = 3.9
PUBLISH_TIME_S = 10.0
READ_TIME_S = 14.0
READ_EVERY_S = 0.2
DURATION_S = 40.0
NETS = 256
CANDIDATE_NETS = 10

VALUES_TRIED = 200
"""Values tried for a suitable key before new attacker addresses are drawn."""

ATTACKERS_TRIED = 1_000

MAX_VALUE_TRIES = 10_000
"""Maximum values tried in total; the cases in use need at most 1,300."""
NO_VALUE = (
    "among so many honest keepers no value was found that this attacker could take: a "
    "case needs fewer nodes, or more networks that are free"
)

CHOSEN_BITS = 12
"""Prefix bits that chosen ids share with the key: a few thousand tries per id."""

NetAndHost = tuple[int, int]


@dataclass(frozen=True)
class Town:
    """The addresses and ids of a network: honest nodes first, then the Sybils."""

    value: bytes  # the value that is published and read
    places: tuple[NetAndHost, ...]  # the last two octets of each address
    ids: tuple[int, ...]  # by node
    honest: int  # how many nodes are honest

    @property
    def key(self) -> int:
        """The key under attack."""
        return wire.key_of(self.value)

    @property
    def intruders(self) -> range:
        """The node indexes of the attacker's identities."""
        return range(self.honest, len(self.ids))


def honest_network(nodes: int, seed: int) -> Town:
    """Return a network without an attacker, with each node in a separate /24."""
    rng = seeded(seed, "town")
    nets = rng.sample(range(NETS), nodes)
    places = tuple((net, rng.randrange(1, 255)) for net in nets)
    value = rng.randbytes(16)
    return Town(value, places, tuple(map(bound_id, places)), nodes)


def with_attacker(town: Town, places: Sequence[NetAndHost], ids: Sequence[int]) -> Town:
    """Return the network with the attacker's identities added."""
    return replace(town, places=(*town.places, *places), ids=(*town.ids, *ids))


def with_chosen_ids(town: Town, slots: int, seed: int) -> Town:
    """Add an attacker in many subnets whose ids are chosen, not address-bound."""
    rng = seeded(seed, "chosen ids")
    ids = [town.key ^ rng.getrandbits(wire.ID_BITS - CHOSEN_BITS) for _ in range(slots)]
    return with_attacker(town, free_nets(town, slots, seed), ids)


def with_one_net(town: Town, slots: int, seed: int) -> Town:
    """Add an attacker that rents one /24 to censor a key close to its ids.

    All its ids are valid. The value is chosen so that its key is closer to the
    attacker's ids than to any honest node.
    """
    rng = seeded(seed, "net")

    def gap(place: NetAndHost) -> int:
        return min(node_id ^ bound_id(place) for node_id in town.ids)

    net, _ = max(free_nets(town, CANDIDATE_NETS, seed), key=gap)
    places = [(net, machine) for machine in rng.sample(range(1, 255), slots)]
    ids = list(map(bound_id, places))
    near = gap(places[0]) >> 3
    value = value_for(rng, lambda key: key ^ ids[0] <= near)
    return with_attacker(replace(town, value=value), places, ids)


def with_sleepers(town: Town, sleepers: int, seed: int) -> Town:
    """Add an attacker that follows every rule: separate subnets and valid ids.

    The value is chosen so that two Sybils are closest, followed by two honest nodes.
    """
    for attempt in range(ATTACKERS_TRIED):
        rng = seeded(seed, "sleepers", attempt)
        places = free_nets(town, sleepers, seed + attempt)
        ids = list(map(bound_id, places))
        for value in (rng.randbytes(16) for _ in range(VALUES_TRIED)):
            order = sorted((*town.ids, *ids), key=wire.key_of(value).__xor__)
            if [node_id in ids for node_id in order[:4]] == [True, True, False, False]:
                return with_attacker(replace(town, value=value), places, ids)
    raise LabError(NO_VALUE)


def value_for(rng: Rng, suits: Callable[[int], bool]) -> bytes:
    """Return a random value whose key satisfies `suits`.

    Raises `LabError` if none is found.
    """
    for _ in range(MAX_VALUE_TRIES):
        value = rng.randbytes(16)
        if suits(wire.key_of(value)):
            return value
    raise LabError(NO_VALUE)


def free_nets(town: Town, count: int, seed: int) -> list[NetAndHost]:
    """Return addresses in distinct subnets that have no honest node."""
    taken = {net for net, _ in town.places}
    rng = seeded(seed, "free nets")
    nets = rng.sample([net for net in range(NETS) if net not in taken], count)
    return [(net, rng.randrange(1, 255)) for net in nets]


def contact_at(place: NetAndHost, node_id: int | None = None) -> Contact:
    """Return a contact at an address; its id defaults to the address-bound one."""
    address: Address = ("127.1.{}.{}".format(*place), FIRST_PORT)
    return Contact(bound_id(place) if node_id is None else node_id, address)


def bound_id(place: NetAndHost) -> int:
    """Return the only valid node id for an address, as derived by `id_at`."""
    return wire.id_at("127.1.{}.{}".format(*place))


def read_scenario(
    town: Town, seed: int, config: wire.Config, reads: int, **changes: Any
) -> Scenario:
    """Return a scenario: the attacker joins, then a value is published and read.

    The readers are honest nodes other than the publisher.
    """
    rng = seeded(seed, "life")
    nodes = len(town.ids)
    publisher, *readers = rng.sample(range(town.honest), 1 + reads)
    acts = [Act(PUBLISH_TIME_S, publisher, "publish", (town.value,))]
    acts += [
        Act(READ_TIME_S + READ_EVERY_S * i, reader, "read", (town.key,))
        for i, reader in enumerate(readers)
    ]
    starts_s = {number: JOIN_GAP_S * number for number in range(town.honest)}
    starts_s |= {
        intruder: ATTACKER_JOINS_S + JOIN_GAP_S * place
        for place, intruder in enumerate(town.intruders)
    }
    scenario = Scenario(
        nodes=nodes,
        seed=seed,
        config=config,
        joins=_joins(town, rng),
        starts_s=starts_s,
        acts=tuple(acts),
        lasts_s=DURATION_S,
        ids=town.ids,
        places=town.places,
        most_messages=3_000 * nodes,
    )
    return scenario.but(**changes)


def target_calls(town: Town, at_s: float) -> list[Act]:
    """Return the calls that give each Sybil the target and its fellow Sybils."""
    ids = [town.ids[intruder] for intruder in town.intruders]
    where = tuple(NodeAt(intruder) for intruder in town.intruders)
    return [
        Act(at_s, intruder, "aim", (town.key, ids, *where))
        for intruder in town.intruders
    ]


def readers_of(run: Run, key: int) -> list[str]:
    """Return the nodes that read a key in a run, except those that store it."""
    holders = {entry.node for entry in run.journal.of("heard", wire.Store)}
    reads = (
        act for act in run.scenario.acts if (act.verb, act.args) == ("read", (key,))
    )
    readers = dict.fromkeys(run.names[act.node] for act in reads)
    return [reader for reader in readers if reader not in holders]


def read_successes(run: Run, value: bytes) -> list[bool]:
    """Return whether each reader received the value, according to the journal."""
    recipients = {
        entry.node
        for entry in run.journal.of("heard", wire.Found)
        if entry.message.value == value
    }
    return [reader in recipients for reader in readers_of(run, wire.key_of(value))]


def messages_sent_by(run: Run, nodes: Iterable[int]) -> int:
    """Return the number of messages that the given nodes sent."""
    names = {run.names[node] for node in nodes}
    return sum(entry.node in names for entry in run.journal.of("sent"))


def reads_overlay(run: Run, town: Town) -> Overlay:
    """Return a picture of the requests for the key, and which readers succeeded."""
    readers = readers_of(run, town.key)
    successes = read_successes(run, town.value)
    good = dict(zip(readers, successes, strict=True))
    groups = dict.fromkeys(run.names, "honest")
    groups |= {name: "read it" if ok else "read nothing" for name, ok in good.items()}
    groups |= dict.fromkeys(run.names[town.honest :], "attacker")
    asked = {
        (entry.peer, entry.node): None
        for entry in run.journal.of("heard", wire.Find)
        if entry.message.key == town.key and entry.at_s >= READ_TIME_S
    }
    caption = f"Which nodes could read the value: {sum(good.values())} of {len(good)}"
    return Overlay(caption, groups, tuple(asked))


def with_labels(run: Run, town: Town) -> Run:
    """Label the Sybils, the readers, and the rank of the closest honest node."""
    gaps = [node_id ^ town.key for node_id in town.ids]
    gap = min(gaps[: town.honest])
    # Its neighbors in the view are Sybils, which more badges would cover.
    ranks = {run.names[gaps.index(gap)]: f"no. {sorted(gaps).index(gap) + 1}"}
    run.roles.update(dict.fromkeys(run.names[town.honest :], "attacker"))
    for name in run.names:
        state, color = ("Sybil", "red") if name in run.roles else ("honest", "gray")
        run.label(name, state, color, badge=ranks.get(name, ""))
    for at_s, name, read in run.events(wire.Read):
        state, color = ("read it", "green") if read.value else ("read failed", "blue")
        run.label(name, state, color, at_s, ranks.get(name, ""))
    return run


def _joins(town: Town, rng: Rng) -> dict[int, tuple[int, ...]]:
    # Each node bootstraps through honest nodes that started before it.
    return {
        number: tuple(
            rng.sample(range(min(number, town.honest)), min(number, BOOTSTRAP_PEERS))
        )
        for number in range(1, len(town.ids))
    }
