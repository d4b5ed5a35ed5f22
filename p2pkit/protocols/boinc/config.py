"""Settings: the rules of a project, and what kind of crowd our volunteers are."""

from __future__ import annotations

from typing import Annotated, Literal

from msgspec import Meta

from p2pkit.core import LocalProtocolError
from p2pkit.core.aliases import OddsAliases

MAX_FILE_BYTES = 2 << 20
"""Longest program, input or output: each travels in one message."""

MEAN_GFLOPS = 1 / 0.1734
"""Speed of an average volunteer; ``machine.py`` has the source."""

FLAWS = "slow", "lying", "colluding", "vanishing", "greedy"
"""What a volunteer is that is not ``honest``; each is a setting, a share of all."""

Probability = Annotated[float, Meta(ge=0, le=1)]
Positive = Annotated[float, Meta(gt=0, le=1e9)]
Count = Annotated[int, Meta(ge=1)]


class BoincConfig(OddsAliases, frozen=True, kw_only=True):
    """Settings of a project and of its volunteers."""

    # So many equal results decide a unit: the majority of 2 * quorum - 1
    quorum: Annotated[int, Meta(ge=1, le=10)] = 2
    # Whether all hosts of an account have one vote together
    one_per_account: bool = False
    # When a task is issued again; see `allowed_s`
    deadline_s: Positive | None = None
    # Copies beyond the quorum for hosts with nothing else to do; see `spare_copies`
    backups: Annotated[int, Meta(ge=0, le=30)] | None = None
    # Whether hosts with a good record work unchecked, and those with a bad one go
    adaptive: bool = False
    trust_after: Count = 10  # confirmed results in a row, as in BOINC
    audit_probability: Probability = 0.05  # of replicating a trusted host's unit
    ban_after: Count = 3  # more results outvoted than confirmed
    # Whether all copies of a unit go to the same system and make of processor
    homogeneous: bool = False
    spot_probability: Probability = 0.0  # of the project recomputing a result
    credit: Literal["fixed", "least", "claimed"] = "fixed"
    gflop: Positive = 0.1  # estimated work of a unit; credit is counted in GFLOP too
    per_host: Annotated[int, Meta(ge=1, le=100)] = 4  # tasks at a time
    max_output_bytes: Annotated[int, Meta(ge=1, le=MAX_FILE_BYTES)] = 1 << 20
    max_hosts: Count = 100_000  # and as many accounts

    slow: Probability = 0.0  # compute at a tenth of their speed
    lying: Probability = 0.0  # each makes up wrong results of its own
    colluding: Probability = 0.0  # all make up the same wrong result
    vanishing: Probability = 0.0  # leave for good in the middle of a task
    greedy: Probability = 0.0  # compute correctly, and claim ten times the work
    lie_probability: Probability = 1.0  # of a liar or colluder lying about a task
    honest_for: Annotated[int, Meta(ge=0)] = 0  # tasks before its first lie
    platforms: Count = 1  # makes of processor; each rounds differently
    gflops: Positive | None = None  # speed of all; drawn for each if not given
    churn: bool = False  # whether machines are switched off and on

    def __post_init__(self) -> None:
        if round(sum(getattr(self, flaw) for flaw in FLAWS), 9) > 1:
            reason = f"the shares {', '.join(FLAWS)} add up to more than 1: lower one"
            raise LocalProtocolError(reason)
        if self.homogeneous and self.spot_probability:
            raise LocalProtocolError(
                "a spot check would ban honest hosts that round unlike the project's "
                "machine: choose homogeneous or spot_probability"
            )

    @property
    def unit_s(self) -> float:
        """How long an average volunteer takes for a unit."""
        return self.gflop / (self.gflops or MEAN_GFLOPS)

    @property
    def allowed_s(self) -> float:
        """The deadline; if none is set, ten times `unit_s` and at least ten minutes."""
        return self.deadline_s or max(600.0, 10 * self.unit_s)

    @property
    def spare_copies(self) -> int:
        """The backups; if not set none, but 16 with churn, where hosts stay away."""
        return 16 * self.churn if self.backups is None else self.backups

    @property
    def poll_s(self) -> float:
        """How long a volunteer without work waits before it asks again."""
        return max(0.5, self.unit_s / 4)
