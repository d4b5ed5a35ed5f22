"""The random generator of a searched node.

With an ordinary generator, each draw would make a new state, so a node that draws a
timeout for each message would never repeat one.
"""

import pickle
import random  # noqa: TID251  # for the base class; every draw is overridden
import sys
from collections.abc import Sequence
from hashlib import shake_128

MAX_OPTIONS = 5
"""Maximum options of a draw for which the search tries every outcome."""

MAX_CHOICES = 3
"""Maximum such draws per step; a loop that rejects outcomes must end."""

ID_RANGE = 1 << 16
"""Size of a range beyond which a draw is taken for an id, which must not repeat."""

EXTREME = 1e-6
"""Distance from 0 or 1 within which the two outcomes of ``random()`` lie."""


def global_generators() -> dict[str, object]:
    """Return the state of the generator of each module that has one."""
    states: dict[str, object] = {"random": random.getstate()}
    if (module := sys.modules.get("numpy.random")) is not None:
        states["numpy.random"] = pickle.dumps(module.get_state(legacy=False))
    return states


class ModelRandom(random.Random):
    """A generator whose small choices the search makes, and whose state is two counts.

    Ids are numbered. Other values are the same in each step, until a step that is no
    delivery draws one: those steps are bounded, so the states stay finite.
    """

    def __init__(self, name: str) -> None:
        super().__init__(0)
        self._name = name
        self.ids = self.rounds = 0
        self.has_fixed_draws = False  # whether it drew what the search does not vary
        self.has_extreme_draws = False  # whether `random` returned almost 0 or 1
        self.begin_step(None, is_delivery=False)

    def begin_step(self, choices: Sequence[int] | None, *, is_delivery: bool) -> None:
        """Prescribe the first outcomes of a step's small choices; the rest are 0.

        Without `choices`, they are drawn like other values.
        """
        self._choices = choices
        self._is_delivery = is_delivery
        self._draws = 0
        self.options: list[int] = []  # of each small choice so far

    def random(self) -> float:
        """Return a fraction near 0 or near 1, so ``random() < p`` goes both ways.

        Distributions such as `uniform` call this too, and get one ordinary fraction.
        """
        fraction = self._draw(53) / (1 << 53)
        is_for_distribution = sys._getframe(1).f_globals is vars(random)
        if is_for_distribution or not self._can_choose():
            return fraction
        self.has_extreme_draws = True
        lowest = 1 - EXTREME if self._randbelow(2) else 0.0
        return lowest + fraction * EXTREME

    def getrandbits(self, k: int, /) -> int:
        """Return an integer of `k` bits."""
        if 1 << k <= MAX_OPTIONS:
            return self._randbelow(1 << k)
        self.ids += 1
        return self._hash(k, "id", self.ids)

    def _randbelow(self, n: int) -> int:
        """Return an integer below `n`; `choice`, `sample` and `randrange` call this."""
        if n <= 1:
            return 0
        if n > ID_RANGE:
            return self.getrandbits(n.bit_length() + 32) % n
        if n > MAX_OPTIONS or not self._can_choose():
            return self._draw(53) % n
        index = len(self.options)
        choices = self._choices or ()
        self.options.append(n)
        return choices[index] % n if index < len(choices) else 0

    def _can_choose(self) -> bool:
        return self._choices is not None and len(self.options) < MAX_CHOICES

    def _draw(self, bits: int) -> int:
        if not (self._draws or self._is_delivery):
            self.rounds += 1
        self._draws += 1
        return self._hash(bits, self.rounds, self._draws)

    def _hash(self, bits: int, *parts: object) -> int:
        self.has_fixed_draws = True
        data = shake_128(repr((self._name, parts)).encode()).digest(bits // 8 + 1)
        return int.from_bytes(data, "big") % (1 << bits)
