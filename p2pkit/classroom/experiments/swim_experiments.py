"""Membership experiments in virtual time: SWIM's metrics for any parameters.

Each function builds a cluster, injects one kind of fault, and returns measurements; its
docstring gives the expected values as formulas of the same parameters.
"""

import heapq
import math
from collections import Counter
from typing import Any

from p2pkit.classroom.experiments import SmallNetwork
from p2pkit.core import Address, Event, InvariantViolated, Message, Record, validate
from p2pkit.core.driver import seeded
from p2pkit.faults import Constant, Link, Partition
from p2pkit.protocols.swim import Swim
from p2pkit.protocols.swim.messages import (
    Alive,
    Compound,
    Dead,
    ProbeFailed,
    PushPull,
    ViewChanged,
)

LATENCY_S = 0.005

JOIN_S = 60.0
"""Time limit for a wave of nodes to join, in virtual seconds."""

# Virtual seconds allowed for members to converge, and between repair rounds.
SETTLE_S = 120
REPAIR_PERIOD_S = 5

BOOTSTRAP_PEERS = 3

PAPER_CONFIG: dict[str, Any] = {
    "round_robin": False, "local_health": False, "confirmations": False,
    "buddy": False, "hearsay": True, "push_pull_s": 1e6, "dead_probe_s": 1e6,
}  # fmt: skip
"""Settings for SWIM as the paper analyzes it: random probes, no later extensions."""


class Group(SmallNetwork):
    """A converged SWIM cluster; `records` holds its events since it converged."""

    def __init__(
        self, n: int, seed: int, protocol: type[Any] = Swim, **settings: Any
    ) -> None:
        config = protocol.Config.of(**settings)
        super().__init__(
            protocol, n, seed, config, port=7946, digits=4, latency_s=LATENCY_S
        )
        self.rng = seeded(seed, "experiment")
        self._start_converged() if issubclass(protocol, Swim) else self._join()
        self.records.clear()

    def reports[E: Event](self, kind: type[E]) -> list[tuple[Record, E]]:
        """Return the records of one kind of event, each with its event."""
        return [
            (record, record.event)
            for record in self.records
            if isinstance(record.event, kind)
        ]

    def advance(self, seconds: float) -> None:
        """Advance virtual time."""
        self.sim.advance(seconds)

    def set_loss(self, odds: float) -> None:
        """Drop each datagram with probability `odds` from now on."""
        self.plan.link = Link(latency=Constant(LATENCY_S), loss=odds)

    @property
    def period_s(self) -> float:
        """The protocol period in seconds."""
        config = self.nodes[0].protocol.config
        return float(getattr(config, "probe_s", None) or config.period_s)

    def forge(self, to: Any, source: Address, *messages: Message) -> None:
        """Deliver a datagram with the spoofed address `source` to a member.

        It is delivered only inside this simulation, never to a real socket.
        """
        whole = messages[0] if len(messages) == 1 else Compound(messages)
        data = type(to.protocol).codec.encode(whole)
        now_s = self.sim.now()
        self.sim.scheduler.deliver_at(now_s, to.me.address, source, data)

    def state_counts(self, about: Any) -> Counter[str]:
        """Count the live members by the state that they attribute to `about`."""
        name = about.protocol.name
        others = [x for x in self.nodes if x is not about and x.state == "alive"]
        return Counter(
            next((str(x.state) for x in members if x.name == name), "unknown")
            for members in (node.protocol.members for node in others)
        )

    def partition(self, *groups: list[Any]) -> None:
        """Partition the network into groups; with no groups, heal it."""
        self.plan.clear()
        if groups:
            sides = [{node.me.address for node in group} for group in groups]
            self.plan.add(Partition(sides))

    def sent(self) -> int:
        """Return how many datagrams all members have sent."""
        sent = (pair for node in self.nodes for pair in node.counters.sent.items())
        return sum(tally.messages for name, tally in sent if name != "PushPull")

    def view_sizes(self) -> list[int]:
        """Return how many others each living member lists as alive."""
        return [
            sum(edge.kind == "member" for edge in node.protocol.neighbors())
            for node in self.nodes
            if node.state == "alive"
        ]

    def is_quiet(self) -> bool:
        """Return whether every member knows all others and has no update queued."""
        alive = [node for node in self.nodes if node.state == "alive"]
        gossips = [getattr(node.protocol, "gossip", None) for node in alive]
        is_complete = all(view == len(self.nodes) - 1 for view in self.view_sizes())
        return is_complete and not any(
            len(gossip.queue) for gossip in gossips if gossip
        )

    def settle(self) -> None:
        """Advance time until the group converges, triggering repair where needed."""
        for second in range(1, SETTLE_S + 1):
            if self.is_quiet():
                return
            if second % REPAIR_PERIOD_S == 0:
                for node, view in zip(self.nodes, self.view_sizes(), strict=True):
                    if view < len(self.nodes) - 1:
                        node.protocol.maintain()
            self.advance(1.0)
        message = f"after {SETTLE_S} s members still disagree: {self.view_sizes()}"
        raise InvariantViolated(message)

    def _start_converged(self) -> None:
        for node in self.nodes:
            node.protocol.bootstrap([])
        own = [node.protocol.sync.table().entries[0] for node in self.nodes]
        for node in self.nodes:
            node.protocol.adopt(PushPull(False, tuple(own)))
        self.settle()

    def _join(self) -> None:
        inside: list[Any] = []
        while len(inside) < len(self.nodes):
            wave = self.nodes[len(inside) :][: max(1, len(inside))]
            joins = []
            for node in wave:
                via = self.rng.sample(inside, min(BOOTSTRAP_PEERS, len(inside)))
                known = [member.me.address for member in via]
                joins.append(node.protocol.bootstrap(known))
            for operation in joins:
                self.sim.run(operation, JOIN_S)
            inside += wave
        self.settle()


def first_detection(n: int, trials: int, seed: int, **settings: Any) -> list[int]:
    """Return the number of periods until the first probe of a failed member.

    Expected with random probes: ``1 / (1 - (1 - 1 / (n - 1)) ** (n - 1))`` on average,
    about 1.58 for any n; with ``round_robin=True`` at most 2 n - 1.

    In each of `trials` trials, a random one of `n` members stops responding.
    `**settings` are fields of `SwimConfig` that override the paper's.
    """
    validate(n >= 2, "this experiment needs at least 2 members", n)
    usual: dict[str, Any] = PAPER_CONFIG | {"suspicion_mult": 100}
    group = Group(n, seed, **(usual | settings))
    period_s = group.period_s
    waited = []
    for _ in range(trials):
        group.advance(group.rng.random() * period_s)
        victim = group.rng.choice(group.nodes)
        began_s = group.sim.now()
        group.records.clear()
        victim.pause()

        noticed: list[float] = []
        while not noticed:
            assert group.sim.now() < began_s + 4 * n * period_s, "nobody noticed"
            group.advance(period_s / 4)
            noticed = [
                probe.began_s
                for _, probe in group.reports(ProbeFailed)
                if probe.peer == victim.me.id and probe.began_s >= began_s
            ]
        waited.append(math.ceil((min(noticed) - began_s) / period_s))
        victim.resume()
        group.settle()
    return waited


def false_alarms(
    n: int, loss: float, helpers: int, periods: int, seed: int, **settings: Any
) -> float:
    """Return the false positives per member within one expected detection time.

    With q = 1 - loss: ``(1 - q**2) * (1 - q**4)**helpers * e / (e - 1)``, the failed
    probes of one member in the e / (e - 1) periods that the first detection takes.
    """
    usual: dict[str, Any] = PAPER_CONFIG | {"suspicion_mult": 100, "helpers": helpers}
    group = Group(n, seed, **(usual | settings))
    group.set_loss(loss)
    group.advance(periods * group.period_s)
    failed = len(group.reports(ProbeFailed))
    return failed / (n * periods) * math.e / (math.e - 1)


def expected_false_alarms(loss: float, helpers: int) -> float:
    """Return the paper's value of `false_alarms`.

    Examples
    --------
    >>> round(expected_false_alarms(0.05, 1), 4)
    0.0286
    """
    q = 1.0 - loss
    return (1 - q**2) * (1 - q**4) ** helpers * math.e / (math.e - 1)


def load(
    n: int, periods: int, seed: int, protocol: type[Any] = Swim, **settings: Any
) -> float:
    """Return the datagrams per member and period in a group without failures.

    With SWIM about 2 whatever n is, a ping and an ack; with `Heartbeats` n - 1.
    """
    usual = PAPER_CONFIG if protocol is Swim else {}
    group = Group(n, seed, protocol, **(usual | settings))
    before = group.sent()
    group.advance(periods * group.period_s)
    return (group.sent() - before) / (n * periods)


def death(n: int, seed: int, **settings: Any) -> dict[str, float]:
    """Kill one member; return when the others suspected it and declared it dead.

    Times are seconds after the crash: `suspected_s` and `dead_s` for the first member,
    `last_s` for the last. `share` is the fraction that learned of it, 0 to 1.
    """
    validate(n >= 2, "this experiment needs at least 2 members", n)
    group = Group(n, seed, **settings)
    victim = group.rng.choice(group.nodes)
    began_s = group.sim.now()
    victim.kill()
    # An unconfirmed suspicion lasts 6 log10(n) periods times `suspicion_mult`.
    group.advance(max(200, 25 * settings.get("suspicion_mult", 0)) * group.period_s)
    changes = [
        (record.at_s - began_s, change.state)
        for record, change in group.reports(ViewChanged)
        if change.peer == victim.me.id
    ]
    suspected = [at_s for at_s, state in changes if state == "suspect"]
    dead = [at_s for at_s, state in changes if state == "dead"]
    return {
        "suspected_s": min(suspected, default=math.nan),
        "dead_s": min(dead, default=math.nan),
        "last_s": max(dead, default=math.nan),
        "share": len(dead) / (n - 1),
    }


def slow_members(
    n: int,
    slow: int,
    seed: int,
    seconds: float = 120.0,
    stuck_s: float = 16.0,
    awake_s: float = 0.01,
    **settings: Any,
) -> dict[str, int]:
    """Pause some members repeatedly, as on an overloaded machine; count false deaths.

    Each is paused for about `stuck_s` and runs for about `awake_s`; the durations are
    exponentially distributed and independent.

    Returns `false`, how often any member declared a healthy member dead, and
    `false_at_healthy`, how often a healthy member did so.
    """
    validate(0 <= slow <= n, f"slow is a number of members from 0 to {n}", slow)
    group = Group(n, seed, **settings)
    slow_nodes = group.rng.sample(group.nodes, slow)
    until_s = group.sim.now() + seconds
    turns = [(group.sim.now(), i) for i in range(slow)]
    while turns and turns[0][0] < until_s:
        at_s, i = heapq.heappop(turns)
        group.advance(at_s - group.sim.now())
        is_stuck = slow_nodes[i].state == "paused"
        (slow_nodes[i].resume if is_stuck else slow_nodes[i].pause)()
        lasts_s = group.rng.expovariate(1 / (awake_s if is_stuck else stuck_s))
        heapq.heappush(turns, (at_s + lasts_s, i))
    names = {node.name for node in slow_nodes}
    ids = {node.me.id for node in slow_nodes}
    wrong = [
        record.node
        for record, change in group.reports(ViewChanged)
        if change.state == "dead" and change.peer not in ids
    ]
    healthy = sum(name not in names for name in wrong)
    return {"false": len(wrong), "false_at_healthy": healthy}


# Packet loss, partitions and spoofed updates, for which there is no closed form.

NON_MEMBER: Address = ("127.66.6.6", 6666)
"""An address that belongs to no member."""


def lossy(
    n: int, loss: float, seconds: float, seed: int, **settings: Any
) -> dict[str, int]:
    """Inject packet loss while all members stay alive; count the false alarms."""
    settings.setdefault("push_pull_s", 1e6)
    group = Group(n, seed, **settings)
    group.set_loss(loss)
    group.advance(seconds)
    changes = [change.state for _, change in group.reports(ViewChanged)]
    return {
        "failed probes": len(group.reports(ProbeFailed)),
        "suspected": changes.count("suspect"),
        "taken for dead": changes.count("dead"),
    }


def halves(
    n: int,
    seed: int,
    cut_s: int,
    whole_s: int,
    seconds: int,
    dead_probe_s: float = 30.0,
    rejoin: bool = True,
) -> list[float]:
    """Partition a SWIM group for a while; return the mean membership size over time.

    Value `i` is sampled `i` seconds after the start, before any partition or heal in
    that second.
    """
    group = Group(n, seed, dead_probe_s=dead_probe_s, rejoin=rejoin)
    mean_sizes = []
    for second in range(seconds):
        mean_sizes.append(sum(group.view_sizes()) / n)
        if second == cut_s:
            group.partition(group.nodes[: n // 2], group.nodes[n // 2 :])
        if second == whole_s:
            group.partition()
        group.advance(1.0)
    return mean_sizes


def outsider(n: int, seed: int) -> tuple[Counter[str], dict[str, int]]:
    """Send every member a report from a non-member that one of them is dead.

    Returns
    -------
    beliefs : Counter of str
        The states that the others attribute to that member a second later.
    rejected : dict of str to int
        One member's rejected messages, by reason.
    """
    validate(n >= 4, "this experiment needs at least 4 members", n)
    group = Group(n, seed)
    victim = group.nodes[3]
    for node in group.nodes:
        group.forge(node, NON_MEMBER, Dead(1, victim.protocol.name, node.protocol.name))
    group.advance(1.0)
    return group.state_counts(victim), group.nodes[0].counters.rejected.copy()


def forged(n: int, seed: int, quarters: int = 12, **settings: Any) -> list[int]:
    """Send one member a spoofed report that another member is dead.

    Returns how many members believe it, every quarter of a second.
    """
    validate(n >= 6, "this experiment needs at least 6 members", n)
    group = Group(n, seed, **settings)
    recipient = group.nodes[0]
    victim = group.nodes[3]
    spoofed = group.nodes[5]
    claim = Dead(1, victim.protocol.name, spoofed.protocol.name)
    group.forge(recipient, spoofed.me.address, claim)
    dead = []
    for _ in range(quarters):
        group.advance(0.25)
        dead.append(group.state_counts(victim)["dead"])
    return dead


def ghost(n: int, seed: int, seconds: int = 60) -> tuple[Counter[str], Counter[str]]:
    """Kill a member while an attacker keeps spoofing updates that it is alive.

    Returns the states that the others attribute to it, as two counters: when the
    attacker stops, and 30 s later.
    """
    validate(n >= 6, "this experiment needs at least 6 members", n)
    group = Group(n, seed)
    victim = group.nodes[3]
    spoofed = group.nodes[5]
    victim.kill()
    for second in range(0, seconds, 2):
        claim = Alive(2 + second, victim.protocol.name, victim.me.address)
        group.forge(group.nodes[second % n], spoofed.me.address, claim)
        group.advance(2.0)
    during = group.state_counts(victim)
    group.advance(30.0)
    return during, group.state_counts(victim)
