"""History checkers: registers, eventually consistent objects, logs, transactions."""

from p2pkit.harness.checkers.history import (  # isort: skip
    Call, Model, Register, budget, converges, eventually, last_write, linearizable,
    monotonic_reads, read_your_writes,
)  # fmt: skip

__all__ = [
    "Call", "Model", "Register", "budget", "converges", "eventually", "last_write",
    "linearizable", "monotonic_reads", "read_your_writes",
]  # fmt: skip
