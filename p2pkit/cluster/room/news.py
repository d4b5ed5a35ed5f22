"""What a room's server tells the lecturer's process; `connection` is a number."""

from typing import Any, NamedTuple


class Arrived(NamedTuple):
    """A student needs a new node; she gives up the seat that `replaces` names."""

    name: str
    connection: int
    replaces: str


class Back(NamedTuple):
    """A student's session goes on after a gap, on a new connection."""

    name: str
    connection: int


class Left(NamedTuple):
    """A student's connection has ended."""

    name: str
    connection: int


class Resigned(NamedTuple):
    """A student has given up her seat."""

    name: str
    connection: int


class Requested(NamedTuple):
    """A student wants to call her node."""

    name: str
    connection: int
    request: int
    verb: str
    args: tuple[Any, ...]
    has_omissions: bool  # the history lacks some of her values


News = Arrived | Back | Left | Resigned | Requested
