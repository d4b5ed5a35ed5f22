"""The control plane's messages: pickles, sent over an authenticated channel.

Only the controller and its host processes hold the keys, which are made for one cluster
and passed on an inherited channel, or by Dask on other machines. The data plane never
unpickles.

A message is a list of items, since sending one costs far more than its size does. Each
item's value is pickled separately, so one that cannot be loaded fails alone.
"""

from functools import lru_cache
from types import WrapperDescriptorType
from typing import Any, cast

import msgspec
from msgspec.structs import astuple

from p2pkit.core import (
    ClusterError,
    Event,
    Finished,
    LocalProtocolError,
    Operation,
    Record,
    Step,
)
from p2pkit.core.driver import signal_name
from p2pkit.core.error_reports import user_line
from p2pkit.pickling.packing import pack_for_parent, unpack
from p2pkit.pickling.unpickling import Call

Item = tuple[str, int, bytes]
"""A command or a kind of reply, the call's number (0 in a report), and a pickle."""

MAX_SHARED_VALUES = 16_384
"""Maximum ids, keys and names that records share; the least recent are forgotten."""


class HostStartup(msgspec.Struct, frozen=True):
    """What a host process needs to start; sent on a private channel."""

    endpoint: str  # the controller's ZeroMQ endpoint
    # CURVE keys in Z85: the controller's public one, and the pair of the hosts
    server_key: str
    public_key: str
    secret_key: str
    # Where the controller imports from, so that hosts find the same modules
    sys_path: list[str]
    preload: list[str]  # modules that the supervisor imports before it forks
    is_remote: bool = False  # whether hosts may run on other machines


def pack_reply(kind: str, number: int, value: Any) -> Item:
    """Pack a host's reply or report."""
    return kind, number, pack_for_parent(value)


def pack_error(call: int, error: BaseException) -> Item:
    """Pack a failed call; an error that cannot be pickled is sent as text."""
    if isinstance(error, LocalProtocolError) and (place := user_line(error)):
        error.add_note(f"It was raised {place}")  # the traceback stays in this process
    try:
        item = pack_reply("failed", call, _without_init(error))
        unpack(item[2])  # some errors pickle but cannot be unpickled
    except Exception:  # noqa: BLE001  # whatever a student's error class raises
        fallback = ClusterError(f"{type(error).__name__}: {error}")
        item = pack_reply("failed", call, fallback)
    return item


def _without_init(error: BaseException) -> object:
    """Return what unpickles as `error`, without another call of its ``__init__``.

    Pickle would pass it ``args``, which often hold a message and not its parameters.
    """
    kind = type(error)
    if hasattr(kind.__reduce__, "__code__") or hasattr(kind.__reduce_ex__, "__code__"):
        return error  # its class says how it is pickled
    _, args, *state = cast("tuple[Any, ...]", error.__reduce__())
    attributes: dict[str, Any] = dict(*state)
    default_state = object.__getstate__(error)
    if isinstance(default_state, tuple):  # the second item holds the slots
        attributes |= default_state[1]
    return Call(_rebuild_error, kind, args, attributes)


def _rebuild_error(
    kind: type[BaseException], args: tuple[Any, ...], attributes: dict[str, Any]
) -> BaseException:
    error = kind.__new__(kind, *args)
    # The built-in base derives its own fields from `args`, as `OSError` does `errno`.
    inits = (vars(base).get("__init__") for base in kind.__mro__)
    built_in = next(init for init in inits if isinstance(init, WrapperDescriptorType))
    built_in(error, *args)
    for name, value in attributes.items():
        object.__setattr__(error, name, value)  # also of a frozen dataclass
    return error


def pack_outcome(call: int, operation: Operation[Any]) -> Item:
    """Pack the result or the error of an operation that has ended."""
    if operation.error is not None:
        return pack_error(call, operation.error)
    try:
        return pack_reply("done", call, operation.result)
    except Exception as error:  # noqa: BLE001  # pickling may raise anything
        reason = f"the result of {operation.verb} cannot be sent: {error}"
        return pack_error(call, ClusterError(reason))


class NotSent(Event, frozen=True):
    """A trace placeholder for an event that its host process could not pickle."""

    event: str  # the event's class
    why: str  # the error message, with the remedy


def pack_records(records: list[Record]) -> Item:
    """Pack records; an event that cannot be pickled is replaced by `NotSent`."""
    try:
        return pack_reply("records", 0, [_as_row(record) for record in records])
    except Exception:  # noqa: BLE001  # pickling may raise anything
        sendable = [_picklable_record(record) for record in records]
        return pack_reply("records", 0, sendable)


def _as_row(record: Record) -> Record | tuple[Any, ...]:
    """Return a `Finished` record as tuples, which pickle several times as fast."""
    event = record.event
    if type(event) is not Finished or type(event.steps) is not tuple:
        return record
    if not all(type(x) is Step and type(x.returned) is tuple for x in event.steps):
        return record
    hash(event)  # raises unless `_shared` can take its values
    *head, steps, error, is_empty = astuple(event)
    return record.at_s, record.node, head, list(map(astuple, steps)), error, is_empty


def unpack_record(row: Record | tuple[Any, ...]) -> Record:
    """Return the record for an item of the list that `pack_records` has packed."""
    if isinstance(row, Record):
        return row
    at_s, node, (number, verb, target, ok, began_s), step_rows, error, is_empty = row
    steps = []
    times_s: dict[float, float] = {}  # requests that are sent together share theirs
    for peer, hop, asked_s, ended_s, outcome, returned, *rest in step_rows:
        asked_s = times_s.setdefault(asked_s, asked_s)
        ended_s = times_s.setdefault(ended_s, ended_s)
        ids = tuple(map(_shared, returned))
        request = _shared(peer), hop, asked_s
        steps.append(Step(*request, ended_s, _shared(outcome), ids, *rest))
    call = number, _shared(verb), _shared(target)
    event = Finished(*call, ok, began_s, tuple(steps), error, is_empty)
    return Record(at_s, _shared(node), event)


@lru_cache(maxsize=MAX_SHARED_VALUES, typed=True)
def _shared(value: Any) -> Any:
    """Return an earlier copy of a value, so that a trace holds each id only once."""
    return value


def _picklable_record(record: Record) -> Record:
    try:
        pack_reply("records", 0, record)
    except Exception as error:  # noqa: BLE001  # pickling may raise anything
        why = (
            "this event cannot be sent out of its host process "
            f"({type(error).__name__}: {error}): put plain values into events"
        )
        event = NotSent(type(record.event).__name__, why)
        return Record(record.at_s, record.node, event)
    return record


def unpack_value(kind: str, inner: bytes) -> tuple[str, Any]:
    """Unpack a value from a host; one that cannot be unpickled becomes a failure."""
    try:
        return kind, unpack(inner)
    except BaseException as error:  # noqa: BLE001  # whatever a student's class raises
        reason = (
            "a value from a host process cannot be unpickled "
            f"({type(error).__name__}: {error}): return plain values from methods, "
            "and start a new cluster after reloading a module"
        )
        return "failed", ClusterError(reason)


def describe_exit(code: int) -> str:
    """Return why a host process ended, given its return code."""
    if code >= 0:
        return f"it ended with exit status {code}"
    name = signal_name(-code)
    hint = ", as when the system runs out of memory" if name == "SIGKILL" else ""
    return f"it was ended by {name}{hint}"
