"""A project's events; each is emitted after its cause has been committed."""

from p2pkit.core import Event


class Issued(Event, frozen=True):
    """A host was given a task: one copy of a work unit."""

    task: str
    host: int


class TaskFailed(Event, frozen=True):
    """A task missed its deadline or could not be run; its unit is issued again."""

    task: str
    host: int
    why: str


class Accepted(Event, frozen=True):
    """A unit's result was accepted from these hosts; a ban may reopen it."""

    unit: str
    hosts: tuple[int, ...]


class GivenUp(Event, frozen=True):
    """A unit has failed permanently and will have no result."""

    unit: str
    why: str


class Credited(Event, frozen=True):
    """A host was granted credit for a task; a negative amount revokes credit."""

    task: str
    host: int
    credit: float


class Banned(Event, frozen=True):
    """A host gets no more work, and its votes are void."""

    host: int


class Starved(Event, frozen=True):
    """Units are open, but no task is running and no host is eligible for one."""

    why: str


class Refused(Event, frozen=True):
    """A request was rejected; `reason` names its counter, and `why` explains it."""

    reason: str
    why: str
