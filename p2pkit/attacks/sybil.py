"""Sybil: one attacker, many identities, all of them beside the key it is after.

What it shows: nobody can tell whether two ids are two people. Where an id may be any
number, an attacker has a thousand for the price of one, and puts them where it likes:
its ids share `near_bits` leading bits with the key, and a network of n nodes has an
honest one that shares about log2(n). So all k places nearest to the key are its own.
Under BEP 42 an id must come from the address: eight places fit each, one in every
eighth of the id space, and the nearest is taken. That is grinding, and gets three bits.
These ones behave: they join, answer and store as anybody does. See ``eclipse.py``.
Source: J. Douceur, "The Sybil Attack", IPTPS 2002; L. Wang and J. Kangasharju measured
some 300,000 of them in the Mainline DHT in 2012.
Defense: ``kademlia/hardened.py``, by ids made of addresses and one place a /24.
Read next: ``eclipse.py``.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Annotated, Any, ClassVar, cast

from msgspec import Meta

from p2pkit.core import Address, Contact, Context, Event, Rng, Timer
from p2pkit.protocols.kademlia import Kademlia, KademliaConfig
from p2pkit.protocols.kademlia.distance import ID_BITS
from p2pkit.protocols.kademlia.hardened import id_prefix
from p2pkit.protocols.kademlia.upkeep import Upkeep

# A budget: what an attacker may say in a second, for nobody has endless bandwidth.
#
# An attack without a price proves nothing. Every attacker here is given one: so many
# identities, each with one address, and so many messages a second for each.

BURST_S = 1.0
"""Seconds whose messages may be saved up and then sent at once."""


class Budgeted:
    """A context that limits sending to `messages_hz` messages per second.

    Parameters
    ----------
    ctx : Context
        The driver's own.
    messages_hz : float
        Messages a second; what is not used within a second is lost.

    Attributes
    ----------
    spent, refused : int
        Messages that went, and those for which nothing was left.
    """

    def __init__(self, ctx: Context, messages_hz: float) -> None:
        self._ctx, self.messages_hz = ctx, messages_hz
        self.me, self.rng = ctx.me, ctx.rng
        self.spent = self.refused = 0
        self._left, self._seen_s = messages_hz * BURST_S, ctx.now()

    def now(self) -> float:
        """Return the seconds since the run began."""
        return self._ctx.now()

    def send(self, to: Address, message: Any) -> None:
        """Send one message, if there is something left to pay it with."""
        now = self._ctx.now()
        earned = self.messages_hz * (now - self._seen_s)
        self._left = min(self._left + earned, self.messages_hz * BURST_S)
        self._seen_s = now
        if self._left < 1.0:
            self.refused += 1
            return
        self._left -= 1.0
        self.spent += 1
        self._ctx.send(to, message)

    def after(self, delay_s: float, call: Callable[[], None]) -> Timer:
        """Call `call` once, `delay_s` seconds from now."""
        return self._ctx.after(delay_s, call)

    def emit(self, event: Event) -> None:
        """Report an event."""
        self._ctx.emit(event)


BEP42_BITS = 21


class SybilConfig(KademliaConfig, frozen=True, kw_only=True):
    """Settings of an attacker, in addition to those of honest nodes.

    Parameters
    ----------
    target : int
        The 160-bit key to attack.
    near_bits : int
        Leading bits that its ids share with the key; 40 is closer than a random honest
        node is likely to be, among fewer than 10 ** 12 nodes.
    messages_hz : float
        Messages a second that each identity may send.
    """

    target: int = 0
    near_bits: Annotated[int, Meta(ge=0, le=ID_BITS)] = 40
    messages_hz: Annotated[float, Meta(gt=0.0)] = 100.0


class Lurking(Upkeep):
    """The maintenance of an attacker that wants to be known only near one key."""

    def refresh(self, on_end: Callable[[], None], near: bool = True) -> None:
        """Look ourselves up again: the nodes around the key then know us."""
        if near:
            self.find(self.node.ctx.me.id, lambda _: on_end())
        else:
            on_end()


class Sybil(Kademlia):
    """One identity of a Sybil attacker, with an id close to the target key."""

    is_attacker: ClassVar[bool] = True
    Config: ClassVar[type[SybilConfig]] = SybilConfig

    def __init__(self, ctx: Context, config: SybilConfig | None = None) -> None:
        self.budget = Budgeted(ctx, self.Config.of(config).messages_hz)
        super().__init__(self.budget, config)
        self.upkeep = Lurking(self)
        self.plan = cast("SybilConfig", self.config)
        self.fellows: list[Contact] = []  # the other identities, nearest first

    @staticmethod
    def choose_id(
        rng: Rng, address: Address, config: KademliaConfig | None = None
    ) -> int:
        """Return an id beside the key, or the nearest that may be at `address`."""
        plan = config if isinstance(config, SybilConfig) else SybilConfig()
        if plan.bep42:
            return ground_id(address[0], plan.target)
        return plan.target ^ rng.getrandbits(ID_BITS - plan.near_bits)

    def conspire(self, fellows: Sequence[Contact]) -> None:
        """Receive the other attackers' contacts, without any message."""
        others = [one for one in fellows if one.id != self.ctx.me.id]
        self.fellows = sorted(others, key=lambda one: one.id ^ self.plan.target)

    def inspect(self) -> dict[str, Any]:
        """Return the tables as plain data, the role, and what the attack has cost."""
        cost = {"spent": self.budget.spent, "refused": self.budget.refused}
        return {**super().inspect(), "role": "attacker", **cost}


def ground_id(host: str, target: int) -> int:
    """Return the closest of the eight ids that BEP 42 allows for `host`.

    Each has its first 21 bits from the address and 3 bits of its last byte; the rest is
    free, and taken from the target. The hash is linear, so the eight differ by the same
    numbers at every address, and by their first three bits: one of them always shares
    just these with the target, and sometimes more.
    """
    free_bits = ID_BITS - BEP42_BITS
    rest = target & ((1 << free_bits) - 1)
    firsts = ((r, id_prefix(host, r) >> 32 - BEP42_BITS) for r in range(8))
    ids = (first << free_bits | rest & ~7 | r for r, first in firsts)
    return min(ids, key=lambda one: one ^ target)
