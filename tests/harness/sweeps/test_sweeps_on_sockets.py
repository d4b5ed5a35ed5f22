"""What a sweep prints, and its cache of cells that run clusters on sockets."""

import os
import socket
import sys
import time
from pathlib import Path

import pandas as pd
import pytest

from p2pkit import Cluster, measure_cost
from p2pkit.harness import sweep
from p2pkit.textbook import Flooding

pytestmark = pytest.mark.slow


class Reader(Flooding):
    def read(self, path):
        return Path(path).read_text() + os.environ.get("GREETING", "")

    def listen(self):
        with socket.socket() as sock:
            sock.bind(("127.0.0.1", 0))


def search(seed, carrier):
    with Cluster(Flooding, 4, carrier=carrier, processes=1, seed=seed) as cluster:
        cluster.wait_ready()[1].share("song")
        with measure_cost(cluster) as cost:
            cluster[0].search("song")
    return cost.calls().assign(ran_at=time.time())


def read(seed, path):
    with Cluster(Reader, 1, processes=1, seed=seed) as cluster:
        return {"text": cluster[0].read(path), "ran_at": time.time()}


def reach_outside(seed, how):
    with Cluster(Reader, 1, processes=1, seed=seed) as cluster:
        if how == "program":
            cluster.spawn([sys.executable, "-c", ""])
        else:
            cluster[0].listen()
    return time.time()


def test_the_calls_of_both_backends_are_cached_with_their_results(tmp_path, caplog):
    grid = {"carrier": ["virtual", "real"]}

    first, second = (sweep(search, grid, 1, cache=tmp_path) for _ in range(2))

    pd.testing.assert_frame_equal(first, second)
    assert all(second.result)
    assert not caplog.messages


def test_a_cell_runs_again_if_what_a_node_read_has_changed(tmp_path, monkeypatch):
    file = tmp_path / "text"

    def run():
        return sweep(read, {"path": [str(file)]}, 1, cache=tmp_path / "cells").iloc[0]

    file.write_text("a")
    assert run().ran_at == run().ran_at
    file.write_text("b")
    assert run().text == "b"
    monkeypatch.setenv("GREETING", "c")
    assert run().text == "bc"


@pytest.mark.parametrize("how", ["program", "socket"])
def test_programs_and_sockets_beside_the_nodes_are_not_cached(how, tmp_path, caplog):
    sweep(reach_outside, {"how": [how]}, 1, cache=tmp_path)

    assert "what other programs do is unknown" in caplog.text
    assert not list(tmp_path.iterdir())


@pytest.mark.parametrize(
    ("progress", "expected"), [("auto", "sweep: 1 of 1 cells\n"), ("none", "")]
)
def test_prints_its_progress_and_no_cost(progress, expected, capfd):
    sweep(search, {"carrier": ["virtual"]}, 1, progress=progress)

    assert capfd.readouterr() == ("", expected)
