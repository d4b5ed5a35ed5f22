"""Stored runs: load a run folder to view, check and plot the run."""

import json
import logging
import sys
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from hashlib import sha256
from itertools import chain
from math import inf
from pathlib import Path
from typing import TYPE_CHECKING, Any
from zlib import crc32

import msgspec

from p2pkit.core import ClusterError, Contact, Counters, Edge, Event, Record
from p2pkit.core.complete_graph import Members, Others
from p2pkit.core.driver import infrequent_gc
from p2pkit.core.trace import Trace, kept
from p2pkit.core.trace_losses import Losses
from p2pkit.observe._old_runs import OLD_LIMIT, LegacyReader, decode, split_records
from p2pkit.observe.calls import Call
from p2pkit.observe.snapshot import (
    NodeSnapshot,
    Snapshot,
    linked_to_all,
    with_edges,
    with_tuples,
)
from p2pkit.observe.stored_values import Unread as Unread
from p2pkit.observe.stored_values import dump, has_unread, load
from p2pkit.protocols.registry import named
from p2pkit.runtime.files import replace_file, user_path

if TYPE_CHECKING:
    import networkx as nx

FORMAT_VERSION = 5
"""Version of run folders. 1 has no overlay, no calls and no version number; 2 has no
sequence numbers in its calls, and abbreviates long values; up to 3, values have neither
qualified type names nor field names; up to 4, steps have no parents."""

LAST_LEGACY_VERSION = 3
"""The last version that `LegacyReader` reads."""

# Maximum size of a stored trace or final state, and of ``run.json``.
MAX_FILE_BYTES = 256 << 20
MAX_METADATA_BYTES = 16 << 20


class StoredHistory(tuple[Call, ...]):
    """The calls of a stored run; `incomplete` is as in `History`."""

    incomplete = ""


class _StoredTrace(Trace):
    gap = ""  # why records may be missing, if `let_go` does not count them all
    old_digest = ""  # of an old file, whose events may have other fields today

    def __len__(self) -> int:
        if self.gap:
            raise self._error()
        return super().__len__()

    def digest(self) -> str:
        """Return the run's digest; raise `ClusterError` if a record is missing."""
        gap = self.gap or (self.let_go and f"lacks {self.let_go:,} records")
        if gap or any(map(has_unread, kept(self))):
            reason = (
                f"cannot compute the run's digest: the stored trace "
                f"{gap or 'has an Unread'}; "
                "use cluster.trace.digest(), or compare the records"
            )
            raise ClusterError(reason)
        return self.old_digest or super().digest()


class Kept:
    """A finished run, loaded from its folder.

    It can replace a cluster wherever that is only read: in ``watch`` and ``still``, in
    checks of histories, in oracles that call no node, and in plots of the final state.

    Classes are found among registered protocols and imported modules, so import your
    own first. A value of any other class is `Unread`. So is an instance of a subclass
    of a built-in type, an object with attributes beyond its fields, a reference back to
    an enclosing object, and a value whose shared parts would repeat too often. A trace
    that has an `Unread` or has dropped records has no digest.

    A node whose ``inspect()`` raised as the run closed has no details. If its
    ``neighbors()`` raised, the run has no overlay.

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

    _snapshot: Snapshot | None

    def __init__(self, folder: str | Path, *, max_bytes: int = MAX_FILE_BYTES) -> None:
        path = user_path(folder)
        try:
            self._load(path, max_bytes)
        except (RecursionError, MemoryError) as error:
            is_large = isinstance(error, MemoryError)
            cause = "too large" if is_large else "nested too deeply"
            reason = f"cannot open the run in {path}: its data is {cause}"
            raise ClusterError(reason) from None
        except (OSError, ValueError, msgspec.DecodeError) as error:
            reason = f"{path} holds no run that has ended: {error}"
            raise ClusterError(reason) from error
        except (LookupError, TypeError, AttributeError) as error:
            reason = f"cannot open the run in {path}: its files are damaged ({error!r})"
            raise ClusterError(reason) from error

    @infrequent_gc()
    def _load(self, path: Path, max_bytes: int) -> None:
        about = _read(path / "run.json", min(max_bytes, MAX_METADATA_BYTES))
        self.about: dict[str, Any] = json.loads(about)
        version = self.about.get("format", 1)
        if version > FORMAT_VERSION:
            reason = f"{path} was written by a newer p2pkit: upgrade to open it"
            raise ClusterError(reason)
        # Not for its class alone: this also imports the protocol's events.
        protocol = named(self.about["protocol"])
        trace = _read(path / "trace.msgpack", max_bytes)
        end = _read(path / "end.msgpack", max_bytes) if version > 1 else b""
        if version > LAST_LEGACY_VERSION:
            self._load_current(trace, end)
        else:
            self._load_legacy(trace, end, version, protocol)
        if gap := self._trace.gap:
            logging.getLogger("p2pkit").warning("the trace in %s %s", path, gap)

    def _load_current(self, trace: bytes, end: bytes) -> None:
        let_go, records = _decode_file(trace, "trace.msgpack")
        snapshot, calls, incomplete = _decode_file(end, "end.msgpack")
        sums = [crc32(trace), crc32(end)]
        if "running" in self.about or self.about.get("crc32", sums) != sums:
            reason = "its .msgpack files are damaged, or those of another run"
            raise ValueError(reason)
        self._set_contents(records, snapshot, calls, incomplete)
        for kind, indexes in self.about.get("linked_to_all", {}).items():
            nodes = self.snapshot().nodes
            edges = Members(
                Edge(kind, Contact(node.id, node.address)) for node in nodes
            )
            shared = {index: Others(edges, index) for index in indexes}
            self._snapshot = with_tuples(with_edges(self.snapshot(), shared))
        self._trace.let_go = let_go
        if "dropped" in self.about:
            self._trace._losses = msgspec.convert(self.about["dropped"], Losses)
            if self._trace._losses.count > let_go:  # hosts dropped the others
                self._trace._gap_at = let_go + len(records)
        elif let_go:  # 0.3.0 stored only their number
            until_s = records[0].at_s if records else inf
            self._trace._losses = Losses(let_go, until_s, kinds=None, items=None)

    def _load_legacy(self, trace: bytes, end: bytes, version: int, kind: Any) -> None:
        module, _, name = self.about["protocol"].rpartition(".")
        kind = kind or getattr(sys.modules.get(module), "__dict__", {}).get(name)
        if self.about.get("routers"):
            named("turn")  # the events of NAT traversal
        old = LegacyReader(version, kind, module)
        records = [old.read(record, Record) for record in split_records(trace)]
        snapshot, calls, *rest = decode(end) if version > 1 else (None, [])
        calls = [old.read_call(call, any(rest)) for call in calls]
        if version == 2 and len(calls) == OLD_LIMIT:
            rest = [f"only its last {OLD_LIMIT:,} operations were kept"]
        self._set_contents(records, old.read(snapshot, Snapshot), calls, "".join(rest))
        self._trace.old_digest = sha256(trace).hexdigest()
        # A lower bound, since a node counts its events from its last start.
        stored = Counter(record.node for record in records)
        nodes = self._snapshot.nodes if self._snapshot else ()
        missing = sum(
            max(0, node.counters.events - stored[node.name]) for node in nodes
        )
        self._trace.let_go = missing
        if missing:
            self._trace.gap = f"lacks at least {missing:,} records that nodes emitted"
        elif len(records) == OLD_LIMIT:
            self._trace.gap = f"may lack records before its last {OLD_LIMIT:,}"
        if self._trace.gap:
            self._trace._losses = Losses(max(1, missing), inf, kinds=None, items=None)

    def _set_contents(
        self, records: Sequence[Any], snapshot: Any, calls: Sequence[Any], gap: str
    ) -> None:
        """Validate and keep what was read; `gap` says what the calls lack."""
        if not (
            all(type(x) is Record and isinstance(x.event, Event) for x in records)
            and all(type(call) is Call for call in calls)
            and isinstance(snapshot, Snapshot | None)
        ):
            reason = "a record, a call or the overlay is of another type"
            raise TypeError(reason)
        self._snapshot = snapshot
        self._trace = _StoredTrace(limit=max(1, len(records)))
        for record in records:
            self._trace.append(record)
        self.trace: Trace = self._trace
        self.history = StoredHistory(calls)
        lost = next((call.verb for call in calls if has_unread(call)), None)
        unread = lost and f"the values of {lost}() could not be stored or read"
        self.history.incomplete = gap or unread or ""

    @property
    def seed(self) -> int:
        """The run's random seed."""
        if not isinstance(seed := self.about.get("seed"), int):
            reason = f"the run.json of this run is damaged: its seed is {seed!r}"
            raise ClusterError(reason)
        return seed

    def snapshot(self, details: bool = True) -> Snapshot:
        """Return all nodes as they were when the run ended.

        Raises `ClusterError` if the final state was not stored.
        """
        if self._snapshot is None:
            reason = (
                "this run was stored without its overlay: read its trace, or "
                f"repeat the run with the seed {self.seed}"
            )
            raise ClusterError(reason)
        return self._snapshot

    def graph(self) -> "nx.DiGraph[str]":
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
        return len(self._snapshot.nodes) if self._snapshot else int(self.about["nodes"])

    def __getitem__(self, index: int) -> NodeSnapshot:
        return self.snapshot().nodes[index]

    def __iter__(self) -> Iterator[NodeSnapshot]:
        return iter(self.snapshot().nodes)

    def __repr__(self) -> str:
        protocol = self.about["protocol"].rpartition(".")[2]
        return f"<Kept run of {len(self)} {protocol} nodes, seed {self.seed}>"


def save_final_state(
    folder: Path, trace: Trace, snapshot: Snapshot | None, calls: Iterable[Call]
) -> dict[str, Any]:
    """Write the trace and the final state for `Kept`; return what ``run.json`` adds."""
    records = dump((trace.let_go, tuple(kept(trace))))
    shared = linked_to_all(snapshot) if snapshot else {}
    if snapshot and shared:
        snapshot = with_edges(snapshot, dict.fromkeys(chain(*shared.values()), ()))
    end = dump((snapshot, tuple(calls), getattr(calls, "incomplete", "")))
    replace_file(folder / "end.msgpack", end)
    replace_file(folder / "trace.msgpack", records)
    facts: dict[str, Any] = {"crc32": [crc32(records), crc32(end)]}
    if shared:
        facts["linked_to_all"] = shared
    if (losses := trace._losses).count:
        storable = msgspec.structs.replace(losses, items=None)
        facts["dropped"] = msgspec.to_builtins(storable, order="deterministic")
    return facts


def _read(path: Path, max_bytes: int) -> bytes:
    if (size := path.stat().st_size) > max_bytes:
        hint = "; pass a larger max_bytes= to open it" * (path.suffix != ".json")
        reason = f"{path} has {size:,} bytes, and the limit is {max_bytes:,}{hint}"
        raise ClusterError(reason)
    if not path.is_file():  # reading a pipe could block forever
        reason = f"{path.name} is not a regular file"
        raise ValueError(reason)
    return path.read_bytes()


def _decode_file(data: bytes, name: str) -> Any:
    try:
        return load(data)
    except msgspec.DecodeError as error:
        reason = f"{name} is truncated or damaged"
        raise ValueError(reason) from error
