"""The plan: which rules hold now, in order, and the link behind them all."""

from __future__ import annotations

from collections.abc import Iterable
from copy import deepcopy

from msgspec.structs import replace

from p2pkit.core import Address, LocalProtocolError
from p2pkit.faults.link import (
    LONGEST_S,
    Chance,
    Constant,
    Link,
    Packet,
    Rule,
    Verdict,
    require_odds,
    resend_delay_s,
)
from p2pkit.faults.nat import Internet

_DIRECT = Link()


class Plan:
    """An ordered list of rules over a default link; drivers ask it and obey.

    The first rule that gives a verdict wins, and what no rule decides goes over
    `link`. A change holds from the next packet on. A plan keeps copies, so that what
    a rule remembers (a queue that is full) does not pass from one run to the next.

    Parameters
    ----------
    rules : iterable of Rule
        The rules that hold from the start.
    link : Link, optional
        What every other packet crosses. Without one, a driver puts its own there:
        no delay on real sockets, 10 ms in virtual time.

    Attributes
    ----------
    fixed_delay_s : float or None
        The delay of every packet if no rule and no chance is involved, so that a
        driver need not ask; None if it must.
    internet : Internet or None
        The routers between the nodes, see `route`.

    Examples
    --------
    >>> from p2pkit.faults import Loss
    >>> plan = Plan(link=Link())
    >>> plan.fixed_delay_s
    0.0
    >>> handle = plan.add(Loss(0.1))
    >>> plan.fixed_delay_s is None
    True
    >>> plan.remove(handle)
    >>> plan.fixed_delay_s
    0.0
    """

    def __init__(self, rules: Iterable[Rule] = (), link: Link | None = None) -> None:
        self._rules = dict(enumerate(deepcopy(tuple(rules)), 1))
        self._next_handle = len(self._rules) + 1
        self._link = deepcopy(link)
        self.fixed_delay_s: float | None = None
        self.internet: Internet | None = None
        self._refresh()

    @property
    def rules(self) -> tuple[Rule, ...]:
        """The rules that hold, in order of asking."""
        return tuple(self._rules.values())

    @property
    def link(self) -> Link | None:
        """The link behind all rules; setting it changes it for the next packet."""
        return self._link

    @link.setter
    def link(self, link: Link | None) -> None:
        self._link = deepcopy(link)
        self._refresh()

    def add(self, rule: Rule) -> int:
        """Append a rule, and return the handle that removes it."""
        handle = self._next_handle
        self._next_handle += 1
        self._rules[handle] = deepcopy(rule)
        self._refresh()
        return handle

    def remove(self, handle: int) -> None:
        """Take a rule out.

        Raises
        ------
        LocalProtocolError
            If no rule has that handle (any more).
        """
        if self._rules.pop(handle, None) is None:
            reason = f"no rule has the handle {handle}: it was removed, or never added"
            raise LocalProtocolError(reason)
        self._refresh()

    def clear(self) -> None:
        """Take every rule out; the link stays."""
        self._rules.clear()
        self._refresh()

    def route(self, internet: Internet) -> None:
        """Put routers between the nodes; rules go on naming nodes where they listen."""
        self.internet = internet
        self._refresh()

    def judge(self, packet: Packet, rng: Chance) -> Verdict:
        """Return what becomes of `packet`."""
        if self.internet is not None:
            source, to = map(self.internet.node_at, (packet.source, packet.to))
            packet = Packet(source, to, packet.size, packet.at_s, packet.stream)
        for rule in self._rules.values():
            verdict = rule.judge(packet, rng)
            if verdict is not None:
                return verdict
        link = self._link or _DIRECT
        if self._impairments:
            link = _impaired(link, self._impairments, packet)
        return link.judge(packet, rng)

    def _refresh(self) -> None:
        self._impairments = [one for one in self.rules if isinstance(one, Impairment)]
        fixed_s = self._link.fixed_delay_s if self._link else 0.0
        self.fixed_delay_s = None if self._rules or self.internet else fixed_s


# Rules: partitions, cuts, losses, and a link model for some packets only.

Addresses = Iterable[Address] | None
"""Which nodes, by the address each listens at; None for all of them."""


class Partition:
    """The network falls into groups that do not hear each other.

    Parameters
    ----------
    groups : iterable of iterables of Address
        The parts; a node in none of them talks to everyone.
    """

    def __init__(self, groups: Iterable[Iterable[Address]]) -> None:
        self.groups = tuple(frozenset(group) for group in groups)
        self._group = {
            address: number
            for number, group in enumerate(self.groups)
            for address in group
        }

    def judge(self, packet: Packet, rng: Chance) -> Verdict | None:
        """Drop what crosses from one group to another."""
        source, to = self._group.get(packet.source), self._group.get(packet.to)
        if source is None or to is None or source == to:
            return None
        return Verdict((), "partition")


class OneWayCut:
    """Nothing gets from `sources` to `targets`; the other way all is well."""

    def __init__(self, sources: Addresses, targets: Addresses) -> None:
        self._sources, self._targets = _set_of(sources), _set_of(targets)

    def judge(self, packet: Packet, rng: Chance) -> Verdict | None:
        """Drop what goes the cut way."""
        if _matches(packet, self._sources, self._targets):
            return Verdict((), "one-way cut")
        return None


class Isolate:
    """These nodes send and get nothing, not even among themselves."""

    def __init__(self, addresses: Iterable[Address]) -> None:
        self._addresses = frozenset(addresses)

    def judge(self, packet: Packet, rng: Chance) -> Verdict | None:
        """Drop what comes from or goes to one of them."""
        if packet.source in self._addresses or packet.to in self._addresses:
            return Verdict((), "isolated")
        return None


class Loss:
    """Some packets get lost; the others go on to the next rule.

    Parameters
    ----------
    odds : float
        Probability in ``[0, 1]``; a message on a stream is sent again instead.
    sources, targets : iterable of Address, optional
        Only packets from and to these nodes; all if not given.
    """

    def __init__(
        self, odds: float, sources: Addresses = None, targets: Addresses = None
    ) -> None:
        require_odds("loss", odds)
        self.odds = odds
        self._sources, self._targets = _set_of(sources), _set_of(targets)

    def judge(self, packet: Packet, rng: Chance) -> Verdict | None:
        """Drop a packet with the rule's odds."""
        if not _matches(packet, self._sources, self._targets):
            return None
        if packet.stream:
            delay_s = resend_delay_s(self.odds, rng)
            return Verdict((delay_s,)) if delay_s else None
        return Verdict((), "loss") if rng.random() < self.odds else None


class Flapping:
    """Another rule that comes and goes: it holds in every second stretch of time.

    Parameters
    ----------
    rule : Rule
        What judges packets while it holds.
    every_s : float
        How long it holds, and how long it does not, in seconds.
    """

    def __init__(self, rule: Rule, every_s: float) -> None:
        if not every_s > 0:
            reason = f"a flapping rule changes after more than 0 s, not {every_s:g}"
            raise LocalProtocolError(reason)
        self.rule, self.every_s = rule, every_s

    def judge(self, packet: Packet, rng: Chance) -> Verdict | None:
        """Ask the other rule while it holds."""
        is_on = packet.at_s // self.every_s % 2 == 0
        return self.rule.judge(packet, rng) if is_on else None


class Only:
    """Another rule, such as a `Link`, for some packets only.

    Parameters
    ----------
    rule : Rule
        What judges the packets that match.
    sources, targets : iterable of Address, optional
        Only packets from and to these nodes; all if not given.
    """

    def __init__(
        self, rule: Rule, sources: Addresses = None, targets: Addresses = None
    ) -> None:
        self.rule = rule
        self._sources, self._targets = _set_of(sources), _set_of(targets)

    def judge(self, packet: Packet, rng: Chance) -> Verdict | None:
        """Ask the other rule about packets that match."""
        if _matches(packet, self._sources, self._targets):
            return self.rule.judge(packet, rng)
        return None


class Impairment:
    """Makes the plan's link worse in one way. Unlike links, several of them add up.

    Parameters
    ----------
    field : {"latency", "loss", "duplication", "reordering", "corruption"}
        What gets worse.
    much : float
        Odds, which strike independently of the link's and of each other; or seconds,
        whose sum takes the place of the link's latency.
    node : Address, optional
        Only packets from or to this node; all if not given.
    peer : Address, optional
        Only packets between `node` and this one.
    """

    def __init__(
        self,
        field: str,
        much: float,
        node: Address | None = None,
        peer: Address | None = None,
    ) -> None:
        self.field, self.much, self.node, self.peer = field, much, node, peer

    def judge(self, packet: Packet, rng: Chance) -> None:
        """Leave the packet to the next rule: its turn comes at the link."""


def _impaired(link: Link, impairments: list[Impairment], packet: Packet) -> Link:
    delay_s = 0.0
    for one in impairments:
        ends = (None, packet.source, packet.to)
        if one.node not in ends or one.peer not in ends:
            continue
        if one.field == "latency":
            delay_s = min(delay_s + one.much, LONGEST_S)
            link = replace(link, latency=Constant(delay_s))
        else:
            odds = getattr(link, one.field)
            link = replace(link, **{one.field: odds + (1.0 - odds) * one.much})
    return link


def _set_of(addresses: Addresses) -> frozenset[Address] | None:
    return None if addresses is None else frozenset(addresses)


def _matches(
    packet: Packet,
    sources: frozenset[Address] | None,
    targets: frozenset[Address] | None,
) -> bool:
    return (sources is None or packet.source in sources) and (
        targets is None or packet.to in targets
    )
