"""Pairwise averaging: two nodes replace their values with the mean of the two.

What it shows: the sum of all values never changes and their variance shrinks by a
constant factor a round, so all soon hold the mean; the pairing strategy determines the
factor.
Source: Jelasity, Montresor, Babaoglu, "Gossip-based aggregation in large dynamic
networks", ACM TOCS 23 (2005), section 3. There an exchange is atomic; here the peer
answers with the difference it took, so that exchanges may overlap and the sum holds.
Read next: ``messages.py``, ``push_sum.py``.
"""

from collections.abc import Sequence
from typing import Any, ClassVar

from msgspec import msgpack

from p2pkit.core import (
    Address,
    Context,
    MsgpackCodec,
    Operation,
    Recent,
    RemoteProtocolError,
    validate,
)
from p2pkit.protocols._saved import load
from p2pkit.protocols.averaging.messages import (
    STATE_LOST,
    UNSETTLED,
    Offer,
    PairwiseConfig,
    PendingOffer,
    Roster,
    SavedExchanges,
    Settle,
    check_number,
    require_number,
)
from p2pkit.protocols.fixed_view import Rounds

MAX_ANSWERED = 4096
"""Maximum peers whose last offer is remembered, so that a resend is applied once."""


class PairwiseAveraging(Rounds):
    """A node that estimates the global mean by averaging with one peer at a time.

    It does not notice departures, and rounding errors stay: about 1e-16 of the largest
    value ever held, per exchange.
    """

    codec: ClassVar[MsgpackCodec] = MsgpackCodec(Offer, Settle)
    Config = PairwiseConfig
    config: PairwiseConfig
    _state_loss = STATE_LOST  # what a cluster reports at a restart without state

    def __init__(self, ctx: Context, config: PairwiseConfig) -> None:
        super().__init__(ctx, config)
        self.value = self.own = 0.0
        self.pending: PendingOffer | None = None
        self._answered: Recent[Address, Settle] = Recent(MAX_ANSWERED)
        self._roster: Roster | None = None
        if config.pairing == "matching":
            wanted = "with peer sampling no node knows all others, so pairing is "
            wanted += '"sequential" or "random"'
            validate(self.topology is not None, wanted, config.pairing)
            self._phase_s = 0.0

    def hold(self, value: float) -> None:
        """Set this node's input to the average; may be called again to change it."""
        self.value += require_number(value) - self.own
        self.own = float(value)

    def estimate(self) -> float:
        """Return this node's estimate of the mean of all values."""
        return self.value

    def inspect(self) -> dict[str, Any]:
        """Return the node's own value and its estimate of the mean."""
        return {"own": self.own, "estimate": self.value}

    def save(self) -> bytes:
        """Serialize the values and open exchanges; losing any changes the sum."""
        answered = list(self._answered.items())
        return msgpack.encode((self.own, self.value, self.pending, answered))

    def restore(self, saved: bytes) -> None:
        """Load what `save` returned."""
        state = load(saved, SavedExchanges)
        self.own = state.own
        self.value = state.value
        self.pending = state.pending
        self._answered.update(state.answered)

    def bootstrap(self, contacts: Sequence[Address]) -> Operation[None]:
        """Keep `contacts` as the view, and act from the next round on."""
        self._roster = None
        if self.config.pairing == "matching":
            self._roster = Roster(self.ctx.me.address, contacts)
        return super().bootstrap(contacts)

    def receive(self, sender: Address, message: Offer | Settle) -> None:
        """Handle one message."""
        if isinstance(message, Offer):
            self._on_offer(sender, message)
        else:
            self._on_settle(sender, message)

    def on_round(self) -> None:
        """Send our estimate to a peer for averaging, or resend an unanswered one."""
        pending = self.pending
        if pending is None or pending.resends >= self.config.resends:
            peer = self._partner()
            if peer is None:
                return
            if pending is not None:
                self.ctx.emit(UNSETTLED)
            offer = Offer(self.ctx.rng.getrandbits(32), self.value)
            pending = self.pending = PendingOffer(peer, offer)
        else:
            pending.resends += 1
        self.ctx.send(pending.peer, pending.offer)

    def _partner(self) -> Address | None:
        if self._roster is not None:
            return self._roster.partner_to_call(self.round)
        return self.pick() if self.view else None

    def _schedule_round(self) -> None:
        if self.config.pairing != "random":
            super()._schedule_round()
            return
        wait_s = self.ctx.rng.expovariate(1 / self.config.round_s)
        self._timer = self.ctx.after(wait_s, self._on_round_timer)

    def _on_offer(self, sender: Address, message: Offer) -> None:
        check_number(message.value)
        last = self._answered.pop(sender, None)
        if last is None or last.number != message.number:
            taken = (message.value - self.value) / 2
            self.value += taken
            last = Settle(message.number, taken)
        self._answered.put(sender, last)
        self.ctx.send(sender, last)

    def _on_settle(self, sender: Address, message: Settle) -> None:
        ours = self.pending
        if ours is None or (ours.peer, ours.offer.number) != (sender, message.number):
            raise RemoteProtocolError("reply to an unknown offer")
        check_number(message.taken)
        self.pending = None
        self.value -= message.taken
