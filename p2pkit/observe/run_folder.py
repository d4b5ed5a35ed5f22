"""Stored runs: load a run folder to view, check and plot the run."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from importlib import import_module
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeVar

import msgspec

from p2pkit.core import (
    ClusterError,
    Contact,
    Counters,
    Edge,
    Event,
    Joined,
    Record,
    Tally,
)
from p2pkit.core.events import Step, Trace, canonical, decode_big_int
from p2pkit.observe.calls import Call, shown
from p2pkit.observe.snapshot import NodeSnapshot, Snapshot

if TYPE_CHECKING:
    import networkx as nx

T = TypeVar("T")

FORMAT = 3
"""Version of run folders. 1 has no overlay, no calls and no version number; 2 has no
sequence numbers in its calls, and abbreviates long values."""

MAX_FILE_BYTES, MAX_META_BYTES = 256 << 20, 16 << 20
"""Maximum size of a stored trace or final state, and of ``run.json``."""

STORED_STRUCTS: tuple[type[msgspec.Struct], ...] = (
    Call, Contact, Counters, Edge, NodeSnapshot, Record, Snapshot, Step, Tally,
)  # fmt: skip


class Unread(Event, frozen=True):
    """A stored event whose class no longer exists or has changed."""

    kind: str
    fields: tuple[Any, ...]


class StoredHistory(tuple[Call, ...]):
    """The calls of a stored run; `incomplete` is as in `History`."""

    incomplete = ""


class Kept:
    """A finished run, loaded from its folder.

    It can replace a cluster wherever that is only read: in ``watch`` and ``still``, in
    checks of histories, in oracles that call no node, and in plots.

    Parameters
    ----------
    folder : path
        The `run_folder` of the cluster.
    max_bytes : int
        Maximum size of each file in it, 256 MiB by default.

    Attributes
    ----------
    about : dict
        Protocol, settings, seed, rules and versions.
    trace : Trace
        The events that the nodes reported.
    history : tuple of Call
        Calls of nodes' methods; version 0.1.0 stored none.

    Raises
    ------
    ClusterError
        If the folder holds no run.
    """

    def __init__(self, folder: str | Path, *, max_bytes: int = MAX_FILE_BYTES) -> None:
        path = Path(folder)
        try:
            self._load(path, max_bytes)
        except (RecursionError, MemoryError) as error:
            cause = (
                "too large" if isinstance(error, MemoryError) else "nested too deeply"
            )
            reason = f"cannot open the run in {path}: its data is {cause}"
            raise ClusterError(reason) from None
        except (OSError, ValueError, msgspec.DecodeError) as error:
            reason = f"{path} holds no run that has ended: {error}"
            raise ClusterError(reason) from error
        except (LookupError, TypeError, AttributeError) as error:
            reason = f"cannot open the run in {path}: its files are damaged ({error!r})"
            raise ClusterError(reason) from error

    def _load(self, path: Path, max_bytes: int) -> None:
        about = _read(path / "run.json", min(max_bytes, MAX_META_BYTES))
        self.about: dict[str, Any] = json.loads(about)
        version = self.about.get("format", 1)
        if version > FORMAT:
            reason = f"{path} was kept by a newer p2pkit: upgrade to open it"
            raise ClusterError(reason)
        end: list[Any] = [None, []]
        if version > 1:
            end = _decode(_read(path / "end.msgpack", max_bytes))
        records = _records(_read(path / "trace.msgpack", max_bytes))
        kinds = _struct_classes(self.about["protocol"])
        self.trace = Trace(limit=max(1, len(records)))
        for one in records:
            self.trace.append(_rebuilt(one, kinds))
        self._snapshot, calls = (_rebuilt(one, kinds) for one in end[:2])
        self.history = StoredHistory(calls)
        self.history.incomplete = "".join(end[2:])

    @property
    def seed(self) -> int:
        """The run's random seed."""
        return int(self.about["seed"])

    def snapshot(self, details: bool = True) -> Snapshot:
        """Return all nodes as they were when the run ended.

        Raises `ClusterError` if the final state was not stored.
        """
        if self._snapshot is None:
            reason = (
                "this run was kept without its overlay: its trace is there, and the "
                f"same run may be had again with the seed {self.seed}"
            )
            raise ClusterError(reason)
        found: Snapshot = self._snapshot
        return found

    def graph(self) -> nx.DiGraph[str]:
        """Return the final overlay graph, see `observe.overlay_graph`."""
        from p2pkit.observe.graph import overlay_graph

        return overlay_graph(self.snapshot())

    @property
    def counters(self) -> Counters:
        """The counters of all nodes added up."""
        return self.snapshot().totals()

    @property
    def alive(self) -> Sequence[NodeSnapshot]:
        """The nodes that were alive at the end of the run."""
        return self.snapshot().alive

    def __len__(self) -> int:
        return int(self.about["nodes"])

    def __getitem__(self, index: int) -> NodeSnapshot:
        return self.snapshot().nodes[index]

    def __iter__(self) -> Iterator[NodeSnapshot]:
        return iter(self.snapshot().nodes)

    def __repr__(self) -> str:
        protocol = self.about["protocol"].rpartition(".")[2]
        return f"<Kept run of {len(self)} {protocol} nodes, seed {self.seed}>"


def save_final(folder: Path, snapshot: Snapshot | None, calls: Iterable[Call]) -> None:
    """Write the final snapshot and the call history that `Kept` loads."""
    nodes = (
        [_serializable(one, details=None) for one in snapshot.nodes] if snapshot else []
    )
    end = snapshot and Snapshot(snapshot.at_s, tuple(nodes))
    stored, incomplete = list[Call](), getattr(calls, "incomplete", "")
    for call in calls:
        stored.append(_serializable(call, args=(), result=shown(call.result)))
        if stored[-1] is not call:
            incomplete = f"the values of {call.verb}() could not be stored"
    (folder / "end.msgpack").write_bytes(canonical([end, stored, incomplete]))


def _serializable(value: T, **otherwise: Any) -> T:
    """Return a struct, with the `otherwise` fields replaced if it is unserializable."""
    try:
        canonical(value)
    except TypeError:
        return msgspec.structs.replace(value, **otherwise)  # type: ignore[type-var]
    return value


_RECORD_PREFIX = canonical(Record(0.0, "", Joined(0)))[:9]
"""The bytes that every encoded record starts with, up to its timestamp."""


def _read(path: Path, max_bytes: int) -> bytes:
    if (size := path.stat().st_size) > max_bytes:
        hint = "; pass a larger max_bytes= to open it" * (path.suffix != ".json")
        reason = f"{path} has {size:,} bytes, and the limit is {max_bytes:,}{hint}"
        raise ClusterError(reason)
    return path.read_bytes()


def _records(data: bytes) -> list[Any]:
    """Decode the concatenated msgpack values of a trace.

    They are decoded as one array. Its length is at most the number of record prefixes,
    which a payload may contain too, and is found by bisection.
    """
    low = 0
    count = high = data.count(_RECORD_PREFIX)
    while low <= high:
        array = b"\xdd" + count.to_bytes(4, "big") + data
        try:
            msgspec.msgpack.decode(array, type=msgspec.Raw)  # checks, builds nothing
        except msgspec.DecodeError as error:
            is_short = "trailing" in str(error)
            low, high = (count + 1, high) if is_short else (low, count - 1)
            count = (low + high) // 2
        else:
            found: list[Any] = _decode(array)
            return found
    message = "trace.msgpack is truncated or damaged"
    raise ValueError(message)


def _decode(data: bytes) -> Any:
    return msgspec.msgpack.decode(data, ext_hook=decode_big_int, strict=False)


def _struct_classes(protocol: str) -> dict[str, type[msgspec.Struct]]:
    """Return the struct classes that stored values may belong to, by name."""
    module, _, name = protocol.rpartition(".")
    with suppress(ImportError):  # its events then load as `Unread`
        import_module(module)
    with suppress(ImportError, AttributeError):
        getattr(import_module("p2pkit.protocols"), name)  # in case it has moved
    events = list[type[msgspec.Struct]]([Event])
    for one in events:
        events += one.__subclasses__()
    return {one.__name__: one for one in (*events, *STORED_STRUCTS)}


def _rebuilt(value: Any, kinds: Mapping[str, type[msgspec.Struct]]) -> Any:
    """Decode what `canonical` wrote; an event that cannot be rebuilt is `Unread`."""
    if isinstance(value, dict):
        return {key: _rebuilt(one, kinds) for key, one in value.items()}
    if not isinstance(value, list):
        return value
    kind = kinds.get(value[0]) if value and isinstance(value[0], str) else None
    if kind is None:
        return tuple(_rebuilt(one, kinds) for one in value)
    fields = [_rebuilt(one, kinds) for one in value[1:]]
    if kind is Record and not isinstance(fields[2], Event):
        fields[2] = Unread(fields[2][0], fields[2][1:])
    try:
        return kind(*fields)
    except TypeError:
        return Unread(value[0], tuple(fields))
