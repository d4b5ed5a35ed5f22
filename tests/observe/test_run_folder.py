"""A saved run can be reopened, drawn and checked with the same results."""

import os
from pathlib import Path

import pytest

from p2pkit import Cluster, check
from p2pkit.core import ClusterError, Finished, Joined, Record
from p2pkit.core.canonical import canonical
from p2pkit.harness.checkers.history import Register, linearizable
from p2pkit.observe import Kept
from p2pkit.observe._old_runs import _RECORD_PREFIX, split_records
from p2pkit.observe.run_folder import Unread, save_final_state
from p2pkit.protocols import PROTOCOLS, Kademlia
from p2pkit.scenes.start import start_scene
from p2pkit.view import still
from tests.harness.quorum import Quorum

STORED = Path(__file__).parents[1] / "data" / "stored-0.1.0"


def test_reopened_run_matches_the_original(tmp_path: Path) -> None:
    with Cluster(Quorum, 3, seed=7, carrier="virtual", run_folder=tmp_path) as cluster:
        cluster[0].write(5)
        cluster[1].read()
        seen = cluster.snapshot(details=True)
        drawn = still(cluster.graph()).svg()  # a run is stored without its drawing

    kept = Kept(tmp_path)

    assert kept.snapshot().nodes[2].edges == seen.nodes[2].edges
    assert kept.counters == seen.totals()
    assert kept.trace.digest() == cluster.trace.digest()
    assert list(map(str, kept.history)) == list(map(str, cluster.history))
    assert linearizable(Register(0))(kept)
    assert check.connected(kept)
    assert still(kept).svg() == drawn


@pytest.mark.parametrize("name", ["run-virtual", "run-real"])
def test_runs_of_the_first_release_open(name: str) -> None:
    kept = Kept(STORED / name)

    assert len(kept.trace.of(Joined)) == len(kept)
    assert not kept.trace.of(Unread)
    assert all(one.event.ok for one in kept.trace.of(Finished))
    with pytest.raises(ClusterError, match="stored without its overlay"):
        kept.graph()


def test_a_folder_without_a_run_is_refused(tmp_path: Path) -> None:
    with pytest.raises(ClusterError, match="holds no run that has ended"):
        Kept(tmp_path)


def test_events_of_unknown_class_are_preserved(tmp_path: Path) -> None:
    with Cluster(Kademlia, 2, carrier="virtual", run_folder=tmp_path):
        pass
    trace, note = tmp_path / "trace.msgpack", tmp_path / "run.json"
    trace.write_bytes(trace.read_bytes().replace(b"\xa6Joined", b"\xa6Moined"))
    note.write_text(note.read_text().replace('"crc32"', '"unchecked"'))

    with pytest.raises(ClusterError, match="has an Unread"):
        Kept(tmp_path).trace.digest()
    assert Kept(tmp_path).trace.of(Unread)[0].event.kind == "Moined"


def test_rejects_newer_format_version(tmp_path: Path) -> None:
    (tmp_path / "run.json").write_text('{"format": 99}')

    with pytest.raises(ClusterError, match="written by a newer p2pkit"):
        Kept(tmp_path)


@pytest.mark.parametrize(
    ("name", "change", "cause"),
    [
        ("trace.msgpack", lambda data: data[:-5], "truncated or damaged"),
        ("trace.msgpack", lambda data: data * 40_000, "limit is 1,000,000"),
        ("end.msgpack", lambda data: b"\x91" * 100_000 + b"\xc0", "nested too deeply"),
        ("run.json", lambda data: b"[" * 100_000, "nested too deeply"),
        ("run.json", lambda data: b"[]", "damaged"),
    ],
)
def test_a_damaged_or_oversize_run_is_refused(tmp_path, name, change, cause):
    with Cluster(Kademlia, 2, carrier="virtual", seed=1, run_folder=tmp_path):
        pass
    (tmp_path / name).write_bytes(change((tmp_path / name).read_bytes()))

    with pytest.raises(ClusterError, match=cause):
        Kept(tmp_path, max_bytes=1_000_000)


def test_a_payload_that_looks_like_records_is_kept_whole():
    records = [
        Record(float(n), "n0", Unread("x", (_RECORD_PREFIX * n,))) for n in range(9)
    ]

    found = split_records(b"".join(map(canonical, records)))

    assert [one[3][2] for one in found] == [[_RECORD_PREFIX * n] for n in range(9)]


@pytest.mark.parametrize("rewinds", [1, 2])
def test_a_rewound_run_is_stored_without_the_undone_branch(tmp_path, rewinds):
    with Cluster(
        Kademlia, 4, carrier="virtual", seed=7, run_folder=tmp_path
    ) as cluster:
        key = cluster.wait_ready()[0].put(b"hello")
        cluster.advance(1)
        moment_s = cluster.now()
        for _ in range(rewinds):
            cluster[1].put(b"undone")
            cluster.kill(3)
            cluster.rewind(moment_s)
        cluster[3].get(key)
        cluster.add(1)

    kept = Kept(tmp_path)

    assert len(kept) == len(kept.alive) == 5
    assert [one.verb for one in kept.history] == ["put", "get"]
    assert list(kept.trace) == list(cluster.trace)


@pytest.mark.slow
@pytest.mark.parametrize("name", PROTOCOLS)
def test_saved_run_round_trips_for_every_protocol(tmp_path, name):
    with start_scene(name, carrier="virtual") as cluster:
        cluster.advance(6)
        run = cluster.trace, cluster.snapshot(details=True), cluster.history
        save_final_state(tmp_path, *run)
        live = list(run[0]), run[1], list(run[2])
    (tmp_path / "run.json").write_text('{"format": 4, "protocol": "unknown.Class"}')

    kept = Kept(tmp_path)

    assert (list(kept.trace), kept.snapshot(), list(kept.history)) == live


@pytest.mark.parametrize("name", ["chord", "kademlia", "rumor"])
def test_saved_run_is_at_most_20_percent_larger_than_in_format_version_3(
    tmp_path, name
):
    kind = PROTOCOLS[name]
    with Cluster(kind, 8, carrier="virtual", seed=1, run_folder=tmp_path) as cluster:
        before = canonical(
            [cluster.wait_ready().snapshot(details=False), *cluster.trace]
        )

    size = sum(one.stat().st_size for one in tmp_path.glob("*.msgpack"))

    assert size <= 1.2 * len(before)


def test_a_reused_folder_does_not_show_the_earlier_run(tmp_path):
    with Cluster(Kademlia, 2, carrier="virtual", run_folder=tmp_path):
        pass

    with (
        Cluster(Quorum, 3, carrier="virtual", run_folder=tmp_path),
        pytest.raises(ClusterError, match="holds no run that has ended"),
    ):
        Kept(tmp_path)


@pytest.mark.parametrize("closes_first", [True, False])
def test_cluster_warns_and_does_not_save_if_its_run_folder_was_reused(
    tmp_path, closes_first
):
    old = Cluster(Kademlia, 2, seed=1, carrier="virtual", run_folder=tmp_path).start()
    new = Cluster(Kademlia, 3, seed=1, carrier="virtual", run_folder=tmp_path).start()
    if not closes_first:
        new.close()
    with pytest.warns(UserWarning, match="seed 1 was not saved"):
        old.close()
    new.close()

    kept = Kept(tmp_path)
    assert len(kept) == kept.about["nodes"] == 3
    assert kept.trace.digest() == new.trace.digest()


@pytest.mark.parametrize("name", ["trace.msgpack", "end.msgpack", "run.json"])
def test_a_file_of_another_run_is_refused(tmp_path, name):
    for seed in 1, 2:
        folder = tmp_path / str(seed)
        Cluster(
            Kademlia, 1 + seed, seed=seed, carrier="virtual", run_folder=folder
        ).start().close()
    (tmp_path / "1" / name).replace(folder / name)

    with pytest.raises(ClusterError, match="of another run"):
        Kept(folder)


def test_a_failed_start_leaves_the_earlier_run(tmp_path):
    class Broken(Kademlia):
        def __init__(self, *args, **kwargs):
            raise ZeroDivisionError

    Cluster(Kademlia, 2, carrier="virtual", run_folder=tmp_path).start().close()
    before = {one: one.read_bytes() for one in tmp_path.iterdir()}

    with pytest.raises(ClusterError, match="ZeroDivisionError"):
        Cluster(Broken, 3, carrier="virtual", run_folder=tmp_path).start()

    assert {one: one.read_bytes() for one in tmp_path.iterdir()} == before


def test_a_trace_that_dropped_records_has_no_digest(tmp_path):
    with Cluster(Kademlia, 2, carrier="virtual", run_folder=tmp_path) as cluster:
        cluster.trace.limit = 1
        cluster.add(1)

    with pytest.raises(ClusterError, match=f"lacks {cluster.trace.let_go} records"):
        Kept(tmp_path).trace.digest()


def test_a_pipe_in_place_of_a_file_is_refused(tmp_path):
    os.mkfifo(tmp_path / "run.json")

    with pytest.raises(ClusterError, match="not a regular file"):
        Kept(tmp_path)
