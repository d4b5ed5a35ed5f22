"""The control plane's messages: pickles, over an encrypted channel of our own alone.

Only the controller and its own host processes hold the keys, which are made for one
cluster and handed over on an inherited channel, or by Dask on other machines. The data
plane never unpickles.
"""

from __future__ import annotations

import inspect
import io
import linecache
import pickle
import sys
import uuid
import weakref
from collections.abc import Iterable
from functools import cache
from operator import attrgetter
from pathlib import Path
from types import CodeType, FunctionType, new_class
from typing import Any

import cloudpickle  # type: ignore[import-untyped]  # ships no types
import msgspec
import zmq
import zmq.utils.z85

from p2pkit.core import ClusterError, Event, Record

HEARTBEAT_MS = 2_000
"""Time between two heartbeats on a control connection."""

SILENCE_MS = 30_000
"""How long a control connection may be silent. A host sees its controller's death at
once on its life line; this is for a connection that hangs, and long enough that a
controller stopped in a debugger keeps its cluster."""

MAX_IN_FLIGHT = 100_000
"""Calls that may wait for their reply; also the bound of each control socket."""


class Handover(msgspec.Struct, frozen=True):
    """What a host process must be told, on a channel that nobody else can read."""

    endpoint: str  # where the controller listens, as ZeroMQ names it
    # CURVE keys in Z85: the controller's public one, and the pair of the hosts
    server_key: str
    public_key: str
    secret_key: str
    # Where the controller imports from, so that hosts find the same modules
    sys_path: list[str]
    preload: list[str]  # modules that the supervisor imports before it forks


_carried = {"__main__"}
"""Modules whose classes and functions go by value."""


def carry(made: Iterable[Any]) -> None:
    """Have classes and functions go by value if no other process can import them.

    So it is in tests, which pytest may load from where nothing is imported.
    """
    names = {getattr(one, "__module__", None) or "__main__" for one in made}
    for name in names - {"__main__"}:
        is_known = _is_found(name.partition(".")[0], *sys.path)
        if not is_known and name in sys.modules:
            cloudpickle.register_pickle_by_value(sys.modules[name])
            _carried.add(name)


@cache
def _is_found(name: str, *folders: str) -> bool:
    """Whether a process that looks in the same folders finds a module."""
    return any(one.find_spec(name, None) for one in sys.meta_path)


def pack(value: Any) -> bytes:
    """Pickle a value of the controller: what its ``__main__`` holds goes by value."""
    return dumps(value)


def pack_reply(kind: str, number: int, value: Any) -> bytes:
    """Pack what a host says: its value apart, so that a bad one spoils nothing else.

    Values go by reference where that will do: it is faster.
    """
    try:
        inner = pickle.dumps(value, protocol=5)
    except (pickle.PicklingError, AttributeError, TypeError):
        inner = pack(value)
    return pickle.dumps((kind, number, inner), protocol=5)


def pack_error(call: int, error: BaseException) -> bytes:
    """Pack a failed call; an error that cannot be sent goes as a sentence."""
    try:
        data = pack_reply("failed", call, error)
        unpack(unpack(data)[2])  # some errors pickle well and cannot be made again
    except Exception:  # noqa: BLE001  # whatever a student's error class raises
        sentence = ClusterError(f"{type(error).__name__}: {error}")
        data = pack_reply("failed", call, sentence)
    return data


class NotSent(Event, frozen=True):
    """Stands in a trace for an event that could not leave its host process."""

    event: str  # the event's class
    why: str  # what became of it, and what to do, as a sentence


def pack_records(let_go: int, records: list[Record]) -> bytes:
    """Pack what nodes reported; an event that cannot be sent goes as `NotSent`."""
    try:
        return pack_reply("records", let_go, records)
    except Exception:  # noqa: BLE001  # pickling may raise anything
        sendable = [_sendable(one) for one in records]
        return pack_reply("records", let_go, sendable)


def _sendable(record: Record) -> Record:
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


def pack_news(news: bytes) -> bytes:
    """Pack what changed at a host's nodes, see `cluster.news`."""
    return pack_reply("news", 0, news)


def unpack_value(kind: str, inner: bytes) -> tuple[str, Any]:
    """Unpack what a host says; what cannot be made again here is a failure."""
    try:
        return kind, unpack(inner)
    except Exception as error:  # noqa: BLE001  # whatever a student's class raises
        sentence = (
            "the result cannot be made again in this process "
            f"({type(error).__name__}: {error}): return plain values from verbs"
        )
        return "failed", ClusterError(sentence)


unpack = pickle.loads


def make_keys() -> tuple[str, str]:
    """Return a new CURVE pair, public and secret, in Z85."""
    public, secret = zmq.curve_keypair()
    return public.decode(), secret.decode()


def bind_router(context: zmq.Context[Any], server_secret: str) -> zmq.Socket[bytes]:
    """Return the controller's socket, with its key and bounds, not yet bound."""
    router: zmq.Socket[bytes] = context.socket(zmq.ROUTER)
    router.linger = 0
    router.curve_server = 1
    router.curve_secretkey = server_secret.encode()
    router.router_mandatory = 1
    router.sndhwm = router.rcvhwm = MAX_IN_FLIGHT
    return router


def connect_dealer(
    context: zmq.Context[Any], handover: Handover, identity: bytes
) -> zmq.Socket[bytes]:
    """Return a host's socket, connected to its controller."""
    dealer: zmq.Socket[bytes] = context.socket(zmq.DEALER)
    dealer.linger = 1_000
    dealer.identity = identity
    dealer.curve_serverkey = handover.server_key.encode()
    dealer.curve_publickey = handover.public_key.encode()
    dealer.curve_secretkey = handover.secret_key.encode()
    dealer.heartbeat_ivl = HEARTBEAT_MS
    dealer.heartbeat_timeout = dealer.heartbeat_ttl = SILENCE_MS
    dealer.sndhwm = dealer.rcvhwm = MAX_IN_FLIGHT
    dealer.connect(handover.endpoint)
    return dealer


class DoorKeeper:
    """Answers ZeroMQ's question who may connect: whoever holds the cluster's key."""

    def __init__(self, context: zmq.Context[Any], public_key: str) -> None:
        self._allowed = zmq.utils.z85.decode(public_key.encode())
        self.socket = context.socket(zmq.REP)
        self.socket.linger = 0
        # The address and the frames are those of RFC 27, "ZAP".
        self.socket.bind("inproc://zeromq.zap.01")

    def answer(self) -> None:
        """Answer one request that has arrived."""
        frames = self.socket.recv_multipart()
        good = frames[5:] == [b"CURVE", self._allowed]
        status = [b"200", b"OK"] if good else [b"400", b"this key is not ours"]
        self.socket.send_multipart([b"1.0", frames[1], *status, b"", b""])


# Message and settings classes from a cell, on their way to another process.
#
# cloudpickle makes a class again as an empty shell and fills it afterwards; a msgspec
# struct takes its fields only when it is made. So structs that no module holds travel
# here as their fields and their configuration, and get their methods afterwards.
#
# A class that travels there and back is itself again: each has a number, and a process
# remembers the classes that it has made or sent.

StructMeta = type(msgspec.Struct)

CONFIG = (
    "frozen", "eq", "order", "array_like", "gc", "repr_omit_defaults", "omit_defaults",
    "forbid_unknown_fields", "weakref", "dict", "cache_hash", "tag", "tag_field",
)  # fmt: skip
"""The options of a struct class, which its `__struct_config__` reports."""

_numbers: weakref.WeakKeyDictionary[type, str] = weakref.WeakKeyDictionary()
_classes: weakref.WeakValueDictionary[str, type] = weakref.WeakValueDictionary()


class Pickler(cloudpickle.Pickler):  # type: ignore[misc]  # ships no types
    """cloudpickle, and struct classes from a cell."""

    def reducer_override(self, value: Any) -> Any:
        """Say how to make `value` again, where we know better."""
        if isinstance(value, StructMeta) and not _is_importable(value):
            return _reduce(value)
        return super().reducer_override(value)


def dumps(value: Any) -> bytes:
    """Pickle a value; what no module holds goes by value."""
    with io.BytesIO() as file:
        Pickler(file).dump(value)
        return file.getvalue()


def _is_importable(kind: type) -> bool:
    module = sys.modules.get(kind.__module__)
    if module is None or kind.__module__ in _carried:
        return False
    try:
        return attrgetter(kind.__qualname__)(module) is kind
    except AttributeError:
        return False


def _reduce(kind: Any) -> tuple[Any, ...]:
    number = _numbers.get(kind)
    if number is None:
        number = _numbers[kind] = uuid.uuid4().hex
        _classes[number] = kind
    own = vars(kind).get("__annotations__", {})
    infos = [one for one in msgspec.structs.fields(kind) if one.name in own]
    options = {name: getattr(kind.__struct_config__, name) for name in CONFIG}
    options["rename"] = {one.name: one.encode_name for one in infos}
    options["module"] = kind.__module__
    options["kw_only"] = _is_kw_only(kind, own)
    names = {one.name for one in infos}
    extras = {
        name: value
        for name, value in vars(kind).items()
        if name not in names and _is_extra(name, value)
    }
    fields = [_field(one) for one in infos]
    made_of = (number, kind.__qualname__, kind.__bases__, fields, options)
    return _make, made_of, extras, None, None, _fill


def _field(info: msgspec.structs.FieldInfo) -> tuple[Any, ...]:
    if info.default_factory is not msgspec.NODEFAULT:
        default = msgspec.field(default_factory=info.default_factory)
        return info.name, info.type, default
    if info.default is not msgspec.NODEFAULT:
        return info.name, info.type, info.default
    return info.name, info.type


def _is_kw_only(kind: type, own: dict[str, Any]) -> bool:
    parameters = inspect.signature(kind).parameters.values()
    return any(one.kind is one.KEYWORD_ONLY for one in parameters if one.name in own)


def _is_extra(name: str, value: Any) -> bool:
    if isinstance(value, (FunctionType, classmethod, staticmethod, property)):
        return True
    return name == "__doc__" or not name.startswith("__")


def _make(
    number: str,
    name: str,
    bases: tuple[type, ...],
    fields: list[tuple[Any, ...]],
    options: dict[str, Any],
) -> type:
    known = _classes.get(number)
    if known is not None:
        return known
    # Not msgspec.defstruct: it fails if a base has a metaclass of its own.
    body = {one[0]: one[2] for one in fields if one[2:]}
    body["__annotations__"] = {one[0]: one[1] for one in fields}
    body["__module__"] = options.pop("module")
    kind = new_class(
        name.rpartition(".")[2], bases, options, lambda to: to.update(body)
    )
    kind.__qualname__ = name
    _classes[number] = kind
    _numbers[kind] = number
    return kind


def _fill(kind: type, extras: dict[str, Any]) -> None:
    for name, value in extras.items():
        if vars(kind).get(name) is not value:
            setattr(kind, name, value)


# The source lines of classes from a notebook cell, so that tracebacks show them.
#
# A cell is no file that a host could read. Its lines stand in `linecache` of the
# process that ran it; they are sent along with the class.


def gather(protocol_class: type) -> dict[str, list[str]]:
    """Return the lines of each source that `protocol_class` uses and no file holds.

    Follows base classes, methods, and the functions and classes of the same module
    that they name.
    """
    lines: dict[str, list[str]] = {}
    todo: list[Any] = list(protocol_class.__mro__)
    seen: set[int] = set()
    while todo:
        one = todo.pop()
        if id(one) in seen:
            continue
        seen.add(id(one))
        if isinstance(one, type):
            todo += (_function_in(value) for value in vars(one).values())
            todo += one.__mro__
        elif isinstance(one, FunctionType):
            _keep(one.__code__, lines)
            todo += _named_by(one)
    return lines


def install(lines: dict[str, list[str]]) -> None:
    """Let this process's tracebacks show these lines."""
    for name, text in lines.items():
        # No time of change: `linecache` then never looks for a file of that name.
        linecache.cache[name] = (sum(map(len, text)), None, text, name)


def _function_in(value: Any) -> Any:
    if isinstance(value, (staticmethod, classmethod)):
        return value.__func__
    return value.fget if isinstance(value, property) else value


def _named_by(function: FunctionType) -> list[Any]:
    module = function.__module__
    named = (function.__globals__.get(name) for name in function.__code__.co_names)
    return [one for one in named if getattr(one, "__module__", None) == module]


def _keep(code: CodeType, lines: dict[str, list[str]]) -> None:
    name = code.co_filename
    if name not in lines and not Path(name).is_file():
        text = linecache.getlines(name)
        if text:
            lines[name] = text
