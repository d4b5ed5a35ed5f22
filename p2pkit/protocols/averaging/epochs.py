"""Epochs: push-sum restarts regularly, because a lost share is never recovered.

A node that hears of a later epoch joins it with its own value and weight 1, and ignores
shares of earlier ones. A changed value starts an epoch too: adding the difference to a
sum whose weight has leaked away would give an arbitrarily large estimate. For the same
reason a node that arrives in the middle of an epoch adds its value only to the next.
Source: Jelasity, Montresor, Babaoglu, "Gossip-based aggregation in large dynamic
networks", ACM TOCS 23 (2005), section 4. Read first: ``push_sum.py``.
"""

from math import nan

from msgspec import Struct, msgpack

from p2pkit.core import Context, Dropped, RemoteProtocolError
from p2pkit.protocols._saved import load
from p2pkit.protocols.averaging.messages import (
    Epoch,
    PushSumConfig,
    Share,
    check_number,
    require_number,
)

MIN_WEIGHT = 1e-200
"""An epoch ends early below this weight, before halving underflows to zero."""

LISTEN_ROUNDS = 10
"""Rounds for which a new node only listens, to learn whether an epoch is under way. It
hears a share per round on average, and none at all with a probability of e ** -10."""

TOLERANCE = 1e-4
"""Largest difference, relative to the largest value seen, that counts as agreement."""

UNCONVERGED = Dropped(
    "a push-sum epoch before the estimates agreed, so they are inaccurate",
    "raise epoch_rounds",
)

MAX_INTERRUPTED = 10
"""Epochs in a row that changed inputs may end before agreement, as during a set-up."""

INTERRUPTED = Dropped(
    "push-sum epochs because inputs keep changing, so the estimates are inaccurate",
    "call hold() less often, lower round_s, or use PairwiseAveraging",
)


class SavedState(Struct, array_like=True):
    """A node's persistent state."""

    own: float
    sum: float
    weight: float
    epoch: Epoch = (0, 0)
    result: float | None = None


class Epochs:
    """A node's input, and its sum and weight in the current epoch."""

    sum: float
    weight: float
    _age: int
    _scale: float
    _is_closed: bool

    def __init__(
        self, ctx: Context, config: PushSumConfig, *, has_arrivals: bool = False
    ) -> None:
        self.ctx = ctx
        self.config = config
        self._has_arrivals = has_arrivals
        self._listening = LISTEN_ROUNDS if has_arrivals else 0  # rounds left
        self.own = 0.0
        self.result: float | None = None  # of the last epoch, if no input has changed
        self._epoch: Epoch = (0, 0)
        self._interrupted = 0
        self._enter(self._epoch)

    def hold(self, value: float) -> None:
        """Set the input; a change starts a new epoch."""
        own = self.own
        self.own = require_number(value)
        if self._listening:
            return
        if self._epoch == (0, 0) and (self.sum, self.weight, self._age) == (own, 1, 0):
            self.sum = self.own  # nothing has been shared yet
        elif self.own != own:
            self._enter((self._epoch[0] + 1, 0))

    def save(self) -> bytes:
        """Serialize the fields of `SavedState`."""
        state = self.own, self.sum, self.weight, self._epoch, self.result
        return msgpack.encode(state)

    def restore(self, saved: bytes) -> None:
        """Load what `save` returned."""
        state = load(saved, SavedState)
        self.own = state.own
        self.sum = state.sum
        self.weight = state.weight
        self._epoch = state.epoch
        self.result = state.result
        self._age = 1
        self._listening = 0
        if self.weight < MIN_WEIGHT:
            self._enter((self._epoch[0] + 1, 0))

    def admit(self, share: Share) -> bool:
        """Validate a share, and return whether it counts; join its epoch if later."""
        check_number(share.weight)
        if share.weight <= 0:
            raise RemoteProtocolError("a weight that is not positive")
        check_number(share.sum / share.weight)
        if share.epoch > self._epoch:
            self._enter(share.epoch)
        if share.epoch == self._epoch:
            self._is_closed |= share.is_closed
            self._heard = self._age, share.sum / share.weight
            self._scale = max(self._scale, abs(self._heard[1]))
        return share.epoch == self._epoch

    def begin_round(self) -> bool:
        """Start the next epoch if this one is over; return whether to send a share."""
        if self._listening:
            self._listening -= 1
            if not self._listening and not self._is_closed:
                self.sum = self.sum + self.own
                self.weight = self.weight + 1
            return False
        if self._age >= self.config.epoch_rounds or self.weight < MIN_WEIGHT:
            if not self._agrees() and self._heard[0] > self._age / 2:
                self.ctx.emit(UNCONVERGED)
            self._enter((self._epoch[0], self._epoch[1] + 1))
        self._age += 1
        self._is_closed |= self._has_arrivals and self._age > LISTEN_ROUNDS
        return True

    def share(self) -> Share:
        """Return a share that equals this node's sum and weight."""
        return Share(self.sum, self.weight, self._epoch, self._is_closed)

    def _agrees(self) -> bool:
        """Return whether the last share of this epoch matches our estimate."""
        return abs(self._heard[1] - self.sum / self.weight) <= TOLERANCE * self._scale

    def _enter(self, epoch: Epoch) -> None:
        if epoch != self._epoch and self._age and self.weight:
            is_cut = epoch[0] > self._epoch[0] and not self._agrees()
            self._interrupted = self._interrupted + 1 if is_cut else 0
            if self._interrupted >= MAX_INTERRUPTED:
                self.ctx.emit(INTERRUPTED)
        is_periodic = epoch == (self._epoch[0], self._epoch[1] + 1)
        is_final = is_periodic and self._age > self.config.epoch_rounds / 2
        self.result = self.sum / self.weight if is_final else None
        self._epoch = epoch
        self._age = 0  # in rounds
        self._heard = 0, nan  # the age at the last share, and that peer's estimate
        self._scale = abs(self.own)
        self._is_closed = False
        self.sum, self.weight = (0.0, 0.0) if self._listening else (self.own, 1.0)
