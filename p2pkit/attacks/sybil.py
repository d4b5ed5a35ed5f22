"""Sybil attack: one attacker runs many identities, all close to a target key.

What it shows: no node can tell whether two ids have the same owner. If ids are free to
choose, an attacker creates a thousand at no cost and places them anywhere. Its ids
share `near_bits` leading bits with the key, while the closest of n honest nodes shares
about log2(n), so the attacker holds all k closest positions. Under BEP 42 an id derives
from the IP address: each address allows eight prefixes, one in every eighth of the id
space, and the attacker picks the closest. This id grinding gains three bits. These
Sybils join, reply and store like honest nodes; those of ``eclipse.py`` lie.

Source: J. Douceur, "The Sybil Attack", IPTPS 2002; L. Wang and J. Kangasharju measured
about 300,000 Sybils in the Mainline DHT in 2012.
Defense: ``kademlia/hardened.py``: ids derived from addresses, and one contact per /24.
Read next: ``eclipse.py``.
"""

from collections.abc import Callable, Sequence
from typing import Annotated, Any, ClassVar, cast

from msgspec import Meta

from p2pkit.core import Address, Contact, Context, Event, Rng, Timer
from p2pkit.core.causes import node_of
from p2pkit.protocols.kademlia import Kademlia, KademliaConfig
from p2pkit.protocols.kademlia.distance import ID_BITS
from p2pkit.protocols.kademlia.hardened import id_prefix
from p2pkit.protocols.kademlia.maintenance import Maintenance

# A rate limit for attackers, since none has unlimited bandwidth.
#
# An attack with unlimited resources proves nothing, so every attacker has a budget: a
# number of identities, each with one address and a maximum message rate.

BURST_S = 1.0
"""The token bucket's size, in seconds of sending at the full rate."""


class Budgeted:
    """A context that limits sending to `messages_hz` messages per second.

    Parameters
    ----------
    ctx : Context
        The driver's context, which this one wraps.
    messages_hz : float
        Messages per second; unused allowance accumulates for up to one second.

    Attributes
    ----------
    spent, refused : int
        The numbers of messages sent, and dropped by the rate limit.
    """

    def __init__(self, ctx: Context, messages_hz: float) -> None:
        self._ctx = ctx
        self._node = node_of(ctx)
        self.messages_hz = messages_hz
        self.me = ctx.me
        self.rng = ctx.rng
        self.spent = self.refused = 0
        self._tokens = messages_hz * BURST_S
        self._refilled_s = ctx.now()

    def now(self) -> float:
        """Return the seconds since the run began."""
        return self._ctx.now()

    def monotonic(self) -> float:
        """Return seconds on a clock that never steps."""
        return self._ctx.monotonic()

    def send(self, to: Address | Contact, message: Any) -> None:
        """Send one message, or drop it if the rate limit is exceeded."""
        now = self._ctx.now()
        earned = self.messages_hz * (now - self._refilled_s)
        self._tokens = min(self._tokens + earned, self.messages_hz * BURST_S)
        self._refilled_s = now
        if self._tokens < 1.0:
            self.refused += 1
            return
        self._tokens -= 1.0
        self.spent += 1
        self._ctx.send(to, message)

    def after(self, delay_s: float, call: Callable[[], None]) -> Timer:
        """Schedule `call` to run once, `delay_s` seconds from now."""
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
        Messages per second that each identity may send.
    """

    target: int = 0
    near_bits: Annotated[int, Meta(ge=0, le=ID_BITS)] = 40
    messages_hz: Annotated[float, Meta(gt=0.0)] = 100.0


class Lurking(Maintenance):
    """Routing table maintenance that makes an attacker known only near one key."""

    async def refresh_buckets(self, near: bool = True) -> None:
        """Look up our own id again, so that the nodes near the key learn of us."""
        if near:
            await self.find(self.node.ctx.me.id)

    def refresh(self, on_end: Callable[[], None], near: bool = True) -> None:
        """Run `refresh_buckets`, and then call `on_end`."""
        refreshing = self.node._async_tasks.spawn(self.refresh_buckets(near))
        refreshing.then(lambda _: on_end())


class Sybil(Kademlia):
    """One identity of a Sybil attacker, with an id close to the target key."""

    is_attacker: ClassVar[bool] = True
    Config: ClassVar[type[SybilConfig]] = SybilConfig

    def __init__(self, ctx: Context, config: SybilConfig | None = None) -> None:
        self.budget = Budgeted(ctx, self.Config.of(config).messages_hz)
        super().__init__(self.budget, config)
        self.maintenance = Lurking(self)
        self.plan = cast("SybilConfig", self.config)
        self.fellows: list[Contact] = []  # the other identities, nearest first

    @staticmethod
    def choose_id(
        rng: Rng, address: Address, config: KademliaConfig | None = None
    ) -> int:
        """Return an id next to the key, or the closest one that BEP 42 allows."""
        plan = config if isinstance(config, SybilConfig) else SybilConfig()
        if plan.bep42:
            return ground_id(address[0], plan.target)
        return plan.target ^ rng.getrandbits(ID_BITS - plan.near_bits)

    def conspire(self, fellows: Sequence[Contact]) -> None:
        """Receive the other attackers' contacts, without any message."""
        others = [fellow for fellow in fellows if fellow.id != self.ctx.me.id]
        self.fellows = sorted(others, key=lambda fellow: fellow.id ^ self.plan.target)

    def inspect(self) -> dict[str, Any]:
        """Return the node's state as plain data, with its role and message counts."""
        cost = {"spent": self.budget.spent, "refused": self.budget.refused}
        return {**super().inspect(), "role": "attacker", **cost}


def ground_id(host: str, target: int) -> int:
    """Return the closest of the eight ids that BEP 42 allows for `host`.

    The address fixes an id's first 21 bits, given 3 bits of its last byte; the other
    bits are free, and copied from the target. The hash is linear, so the eight prefixes
    differ by the same values at every address, and all differ in their first three
    bits: one always shares those three with the target, and sometimes more.
    """
    free_bits = ID_BITS - BEP42_BITS
    rest = target & ((1 << free_bits) - 1)
    firsts = ((r, id_prefix(host, r) >> 32 - BEP42_BITS) for r in range(8))
    ids = (first << free_bits | rest & ~7 | r for r, first in firsts)
    return min(ids, key=lambda node_id: node_id ^ target)
