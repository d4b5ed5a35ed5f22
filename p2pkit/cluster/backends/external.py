"""Cluster support for nodes that are external programs rather than protocols."""

NO_CLOCK_FAULT = (
    "an external server reads the machine's clock: leave out the clock fault"
)


def is_external(protocol_class: object) -> bool:
    """Return whether a class runs an external program, as `harness.Server` does."""
    return getattr(protocol_class, "is_external", False) is True
