"""Exceptions. Each message says what failed, where, and what to do next.

``definite`` is true if the requested operation certainly did not take effect.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from reprlib import Repr
from typing import Any, Self

from p2pkit.runtime.notebook_errors import render_traceback


class P2PError(Exception):
    """The base class of all errors that p2pkit raises deliberately."""

    definite: bool = True

    def _render_traceback_(self) -> list[str]:
        return render_traceback(self)

    def _page_text(self) -> str:
        """Return the message for a demo's page, whose reader cannot type Python."""
        return str(self)


class ProtocolError(P2PError):
    """A rule of the protocol was broken."""


class LocalProtocolError(ProtocolError):
    """The local caller made an invalid request: fix the calling code."""


class RemoteProtocolError(ProtocolError):
    """A peer sent an invalid message; drivers count it by reason and drop it.

    Parameters
    ----------
    reason : str
        A short fixed phrase that names a counter. It must not contain values from the
        message, or a peer could create any number of counters.
    """

    def __init__(self, reason: str) -> None:
        super().__init__(reason)
        self.reason = reason


class RequestTimeout(P2PError, TimeoutError):
    """No response arrived in time; the request may still have taken effect."""

    definite = False


class TransportError(P2PError):
    """A socket operation failed."""


class PeerUnreachable(TransportError):
    """No connection to the peer could be made, or it broke."""


class FrameTooLarge(TransportError):
    """A message exceeds the maximum size of its transport."""


class ClusterError(P2PError):
    """A cluster operation failed."""


class SpawnFailed(ClusterError):
    """A host process did not start."""


class ControlLost(ClusterError):
    """The control connection to a host process was lost, along with its nodes."""

    definite = False


class CaptureError(P2PError):
    """Packets could not be captured, written or read."""


class LabError(P2PError):
    """A message for a student: what was expected, what happened, and what to try."""


class CrashWarning(UserWarning):
    """A node crashed on a bug in its class, outside any call that could raise it."""


class InvariantViolated(AssertionError):
    """An invariant does not hold: a bug in p2pkit, or one that a lab demonstrates."""


def about_dead_node(error: P2PError, name: str) -> P2PError:
    """Mark an error, so that a cluster adds why the node of this name has died."""
    vars(error)["_dead_node"] = name
    return error


MAX_REPR_LENGTH = 100
"""Maximum characters of a user's value that an error message quotes."""

_SHORT_REPR = Repr()
_SHORT_REPR.maxstring = _SHORT_REPR.maxother = _SHORT_REPR.maxlong = MAX_REPR_LENGTH


def brief(value: Any) -> str:
    """Format a value for an error message, omitting the middle if it is long.

    Examples
    --------
    >>> brief(["a", 1.5]), len(brief("x" * 100_000))
    ("['a', 1.5]", 100)
    """
    try:
        return _SHORT_REPR.repr(value)
    except ValueError:  # Python refuses to print an integer of thousands of digits
        return f"<{type(value).__name__} too large to show>"


def validate(
    holds: object, wanted: str, given: Any, kind: type[Exception] = LocalProtocolError
) -> None:
    """Raise `kind` with the expected and the given value, unless `holds` is true."""
    if not holds:
        reason = f"{wanted}, not {brief(given)}"
        raise kind(reason)


@contextmanager
def close_on_error(resource: Any) -> Iterator[None]:
    """Close a resource if the block fails; otherwise leave it open."""
    try:
        yield
    except BaseException:
        resource.close()
        raise


@contextmanager
def os_errors_as(kind: type[P2PError], what: str) -> Iterator[None]:
    """Turn an `OSError` into `kind`, with `what` and the system's reason as message."""
    try:
        yield
    except OSError as error:
        reason = f"{what}: {error.strerror}"
        raise kind(reason) from error


class Closing:
    """Makes a class a context manager that calls its `close` on any exit."""

    def close(self) -> None:
        """Release the resource."""
        raise NotImplementedError

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *error: object) -> None:
        self.close()
