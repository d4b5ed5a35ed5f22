"""Local health: a slow node should not blame its peers for its own timeouts.

What it shows: a missed response is as much evidence against the prober as against the
target. So each miss lengthens our own period and timeout, each success shortens them,
and a response from a helper shows that the fault is not ours.
Source: Lifeguard, section IV.A (the Local Health Multiplier).
"""


class Health:
    """Lifeguard's local health multiplier: a score from 0 (healthy) to `most`.

    Examples
    --------
    >>> health = Health(most=8, is_on=True)
    >>> health.adjust(+2)
    >>> health.scale(1.0)
    3.0
    """

    def __init__(self, most: int, *, is_on: bool) -> None:
        self.most = most
        self.is_on = is_on
        self.score = 0

    def adjust(self, change: int) -> None:
        """Adjust the score: -1 for a success, +1 for a missed ack or a refutation."""
        self.score = min(self.most, max(0, self.score + change))

    def scale(self, seconds: float) -> float:
        """Scale a period or timeout by the local health multiplier."""
        return seconds * (self.score + 1) if self.is_on else seconds
