"""What a run folder cannot hold is marked, and never blocks or breaks the run."""

import json
import os
import subprocess
import sys
from collections import deque
from dataclasses import dataclass
from decimal import Decimal
from hashlib import sha256

import pytest

from p2pkit import Cluster, check
from p2pkit.core import (
    CaptureError,
    ClusterError,
    Contact,
    Id,
    Joined,
    LabError,
    Record,
    Settings,
)
from p2pkit.core.canonical import canonical
from p2pkit.harness.checkers.history import converges
from p2pkit.harness.trials.results import Case
from p2pkit.observe import Kept, ring, run_folder
from p2pkit.observe.calls import Call, brief
from p2pkit.observe.capture import packets
from p2pkit.observe.stored_values import Unread, as_json, dump, has_unread, load
from p2pkit.protocols import Chord, Kademlia
from tests.harness.quorum import Quorum
from tests.observe.old_runs import old_history, old_run


@dataclass
class Peer:
    links: list


@dataclass
class Route:
    via: Contact


class Store:
    def write(self, value): ...
    def read(self): ...
    def reset(self, value=None): ...
    def name(self) -> str: ...
    def table(self) -> dict[int, str]: ...
    def price(self) -> Decimal | None: ...
    def route(self) -> Route: ...


STORE = f"{__name__}.Store"


@pytest.mark.parametrize(
    ("verb", "args", "result", "is_lost"),
    [
        ("write", (), "None", True),
        ("reset", (), "'done'", True),
        ("read", (), "{1: 'a'}", True),
        ("read", (), "<Thing object at 0x1>", True),
        ("table", (), "a table", True),
        ("read", (), brief(b"x" * 300), True),
        ("write", (brief("it's" * 300),), None, True),
        ("route", (), Route(Contact(5, ("127.0.0.1", 1))), True),
        ("read", (), "None", False),
        ("read", (), "text", False),
        ("name", (), "[a]", False),
        ("write", (1,), "{1: 'a'}", False),
    ],
)
def test_values_lost_by_format_2_are_unread(tmp_path, verb, args, result, is_lost):
    history = old_history(tmp_path, STORE, verb, result, args)

    assert has_unread(history[0]) == bool(history.incomplete) == is_lost
    assert is_lost or history[0].result == result


def test_old_decimal_is_restored_from_its_annotation(tmp_path):
    assert old_history(tmp_path, STORE, "price", Decimal("1.5"))[0].result == Decimal(
        "1.5"
    )


def test_old_struct_of_a_module_that_is_not_imported_is_unread(tmp_path):
    history = old_history(tmp_path, "other.Store", "read", ["Ballot9", 1])

    assert history[0].result == Unread("Ballot9", (1,))


@pytest.mark.parametrize("count", [2, 3])
def test_old_run_at_the_limit_may_lack_records_and_calls(tmp_path, monkeypatch, count):
    monkeypatch.setattr(run_folder, "OLD_LIMIT", 3)
    calls = [Call(0, "read", (), 0.0)] * count

    kept = old_run(tmp_path, STORE, [Joined(1)] * count, calls, 2)

    assert bool(kept.history.incomplete) == (count == 3)
    if count == 3:
        with pytest.raises(ClusterError, match="may lack records"):
            kept.trace.digest()
    else:
        data = (tmp_path / "trace.msgpack").read_bytes()
        assert kept.trace.digest() == sha256(data).hexdigest()


def test_old_trace_cut_between_records_is_reported(tmp_path, caplog):
    with Cluster(Kademlia, 3, carrier="virtual", seed=1) as cluster:
        end, records = cluster.wait_ready().snapshot(), list(cluster.trace)
    old_run(tmp_path, "p2pkit.protocols.kademlia.node.Kademlia")
    (tmp_path / "end.msgpack").write_bytes(canonical([end, []]))
    (tmp_path / "trace.msgpack").write_bytes(b"".join(map(canonical, records[:-2])))

    trace = Kept(tmp_path).trace

    assert trace.let_go == 2
    assert "lacks at least 2 records" in caplog.text
    with pytest.raises(ClusterError, match="lacks at least 2 records"):
        trace.digest()


def mesh():
    peers = [Peer([]) for _ in range(40)]
    for one in peers:
        one.links += peers
    return peers[0]


def ladder():
    top = Peer([b"x" * 100_000])
    for _ in range(40):
        top = Peer([top, top])
    return top


@pytest.mark.parametrize("make", [mesh, ladder, lambda: deque([ladder()])])
def test_value_with_exponentially_many_paths_is_unread(make):
    calls = Call(0, "f", (make(),), 0.0, result=make()), Call(0, "g", (1,), 0.0)

    data = dump((None, calls))

    first, second = load(data)[1]
    assert len(data) < 100_000
    assert has_unread(first.args[0])
    assert has_unread(first.result)
    assert second == calls[1]


def test_shared_parts_are_stored_exactly():
    row = [0] * 300
    value = [row] * 300, [Record(0.0, "n00", Joined(1))] * 50, [b"x" * 1000] * 5000

    assert load(dump(value)) == value


class Weights(Settings, frozen=True):
    cost: dict[tuple[int, int], float]
    key: Id


class Weighted(Kademlia):
    class Config(Kademlia.Config, frozen=True):
        weights: Weights | None = None


def test_settings_are_stored_in_full(tmp_path):
    given = {"weights": Weights({(0, 1): 0.5}, Id(77)), "run_folder": tmp_path}
    Cluster(Weighted, 1, carrier="virtual", **given).wait_ready().close()

    stored = Kept(tmp_path).about["settings"]["weights"]
    assert stored == {"cost": [[[0, 1], 0.5]], "key": 77}


@pytest.mark.parametrize(
    ("value", "stored"),
    [
        ({Id(5): Id(7)}, {"5": 7}),
        ({1: "a", "1": "b"}, [[1, "a"], ["1", "b"]]),
        ({frozenset({1}): 2}, [[[1], 2]]),
    ],
)
def test_setting_with_any_keys_is_json(value, stored):
    assert json.loads(json.dumps(as_json(value))) == stored


@pytest.mark.parametrize(
    "items", [(None, 1), (Id(1 << 100), Id(1 << 99)), ("a", b"a"), ((1, None), (1, 2))]
)
def test_set_of_mixed_items_has_a_digest(items):
    assert canonical(set(items)) == canonical(load(dump(set(items))))
    assert canonical(Peer([set(items)])) != canonical(Peer([set(items[1:])]))


@pytest.mark.parametrize(
    ("kind", "oracle"),
    [
        (Kademlia, check.k_closest),
        (Chord, lambda run: ring.owners(run, [1])),
        (Quorum, converges(lambda node: node.read())),
    ],
)
def test_oracle_that_calls_nodes_refuses_a_stored_run(tmp_path, kind, oracle):
    with Cluster(kind, 3, carrier="virtual", seed=1, run_folder=tmp_path) as cluster:
        cluster.wait_ready()

    with pytest.raises(ClusterError, match="stored run cannot be called"):
        oracle(Kept(tmp_path))


@pytest.mark.parametrize(
    "text",
    [
        "('a', 'b', [])",
        "(1, 0, [])",
        "(1, 3, [], 'x')",
        "(1, 3, [], 0, -1.0)",
        "(1, 3, [], 0, None, (1,))",
        "(1, 3, ['ab'])",
        "(1, 3, [(1.0, 'explode', (0,))])",
        "(1, 3, [(1.0, 'call', (0,))])",
        "(1, 3, [(1.0, 'kill', ('n00',))])",
    ],
)
def test_rejects_a_malformed_case(text):
    with pytest.raises(LabError, match="cannot parse the case"):
        Case.read(text)


@pytest.mark.slow
def test_class_of_a_scene_is_found_in_a_new_process():
    code = (
        "from p2pkit.protocols.registry import named;"
        "assert named('p2pkit.protocols.traversal.description.Phone');"
        "assert named('p2pkit.protocols.bittorrent.description.Announcer')"
    )

    assert subprocess.run([sys.executable, "-c", code], check=False).returncode == 0


@pytest.mark.parametrize("make", [os.mkdir, os.mkfifo])
def test_rejects_capture_metadata_that_is_not_a_file(tmp_path, make):
    make(tmp_path / "a.json")

    with pytest.raises(CaptureError, match="not a regular file"):
        packets.read(tmp_path / "a.pcapng")
