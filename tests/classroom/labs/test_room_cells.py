"""The last cell of labs 1 to 4 joins a room, but never while a lab is checked."""

import os
import socket
import subprocess
import sys
from collections import Counter
from contextlib import ExitStack
from time import strftime

import pytest
from nbformat.v4 import new_code_cell, new_notebook

from p2pkit import Cluster, Room
from p2pkit.classroom.lab_files import marked, write
from p2pkit.classroom.labs import LabSession, find
from p2pkit.classroom.labs.check_report import NO_PICTURES
from p2pkit.classroom.labs.lab1_gossip.wire import MAX_IDS, rumor_id
from p2pkit.classroom.labs.modules import LOADED_MODULE
from p2pkit.core import Heard, format_address, topologies
from tests.classroom.labs.solutions import COURSE
from tests.classroom.labs.solved_classes import NODES, names_of, solved
from tests.repository import tree

pytestmark = pytest.mark.sockets

ROOMS = {
    "lab1_gossip": {"nodes": 4},
    "lab2_search": {"topology": topologies.ring(4)},
    "lab3_chord": {"nodes": 4, "bits": 24},
    "lab4_kademlia": {"nodes": 4, "k": 3},
}


@pytest.fixture(autouse=True)
def own_home(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("USERPROFILE", str(tmp_path))


@pytest.fixture
def unused_address():
    """Yield an address that listens; fail if anything has connected to it."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        yield format_address(listener.getsockname())
        listener.setblocking(False)
        with pytest.raises(BlockingIOError):
            listener.accept()


def room_cell(slug, address, code="7K2M-Q9XD-4TWA"):
    cells = COURSE.source(slug).cells
    [source] = [cell.source for cell in cells if "lab.can_join(" in cell.source]
    for name, value in {"address": address, "code": code, "name": "Mia"}.items():
        source = source.replace(f'demo_{name} = ""', f'demo_{name} = "{value}"')
    return source


def solved_names(slug, module="__lab__"):
    names = names_of(COURSE.source(slug)) | {"__name__": module}
    return names | {"lab": LabSession(find(slug), names)}


@pytest.mark.slow
@pytest.mark.parametrize("slug", ROOMS)
def test_the_cell_joins_a_room(slug, monkeypatch):
    monkeypatch.delenv("PYTEST_CURRENT_TEST")
    monkeypatch.setattr(LabSession, "can_run", lambda _, name: name == NODES[slug])
    names = solved_names(slug)
    with Room(solved(slug), seed=1, **ROOMS[slug]) as room:
        exec(room_cell(slug, room.address, room.code), names)

        with names["demo_me"]:
            assert room["Mia"].state == "alive"


@pytest.mark.slow
def test_lab_1_spreads_a_new_rumor_each_time_that_its_cell_runs(monkeypatch):
    slug = "lab1_gossip"
    monkeypatch.setattr(LabSession, "can_join", lambda *_: True)
    names = solved_names(slug)
    with Room(solved(slug), seed=1, **ROOMS[slug]) as room, ExitStack() as guests:

        def rumors_at_all_others():
            receipts = [x for x in room.trace.of(Heard) if x.node != "Mia"]
            counts = Counter(record.event.what for record in receipts)
            return sum(count == len(room) - 1 for count in counts.values())

        for runs in 1, 2:
            exec(room_cell(slug, room.address, room.code), names)
            guests.enter_context(names["demo_me"])
            second = strftime("%S")

            room.wait_until(lambda _, runs=runs: rumors_at_all_others() == runs)
            room.wait_until(lambda _, second=second: strftime("%S") != second)


@pytest.mark.slow
def test_lab_4_stores_a_name_only_in_a_second_step(monkeypatch, capsys):
    slug = "lab4_kademlia"
    monkeypatch.setattr(LabSession, "can_join", lambda *_: True)
    names = solved_names(slug)
    with Room(solved(slug), seed=1, answer_s=2, **ROOMS[slug]) as room:
        exec(room_cell(slug, room.address, room.code), names)
        with names["demo_me"]:
            assert "stored" not in capsys.readouterr().out

            names["demo_store"]()

            key = int(capsys.readouterr().out.split()[-1].rstrip("."), 16)
            assert any(room[1].get(key) == b"Mia" for _ in range(20))


def test_lab_4_ends_a_join_that_begins_after_a_peers_message():
    with Cluster(solved("lab4_kademlia"), nodes=4, carrier="virtual") as cluster:
        first = cluster[0]  # the others have written to it, and it has had no contact
        assert first.knows()

        first.bootstrap([cluster[1].address], timeout_s=1)


def publish_in_isolation(cluster, count):
    """Return the ids of rumors that only a digest can bring to the other node."""
    texts = [b"news %d" % number for number in range(count)]
    cluster.partition([[0, 1], [2]])
    for text in texts:
        cluster[0].publish(text)
    cluster.advance(10)
    cluster.heal()
    cluster.advance(5)
    return [rumor_id(text) for text in texts]


@pytest.mark.slow
def test_lab_1_repairs_up_to_its_limit_and_then_names_it(caplog):
    with Cluster(solved("lab1_gossip"), nodes=3, carrier="virtual", seed=1) as cluster:
        rumors = publish_in_isolation(cluster, MAX_IDS)
        assert all(map(cluster[2].knows, rumors))
        assert not caplog.messages

        cluster[0].publish(b"one too many")
        cluster.advance(2)

        [warning] = caplog.messages
        assert f"more than {MAX_IDS} rumors" in warning


@pytest.mark.parametrize("slug", ROOMS)
def test_the_cell_does_nothing_without_an_address(slug, monkeypatch, capsys):
    monkeypatch.delenv("PYTEST_CURRENT_TEST")
    names = solved_names(slug)

    exec(room_cell(slug, ""), names)

    assert "demo_me" not in names
    assert capsys.readouterr().out == ""


@pytest.mark.parametrize("slug", ROOMS)
def test_the_graders_kernel_does_not_connect(slug, unused_address, monkeypatch):
    monkeypatch.delenv("PYTEST_CURRENT_TEST")
    monkeypatch.setenv(NO_PICTURES, "1")

    exec(room_cell(slug, unused_address), solved_names(slug))


@pytest.mark.parametrize("slug", ROOMS)
def test_code_that_a_check_loads_does_not_connect(slug, unused_address, monkeypatch):
    monkeypatch.delenv("PYTEST_CURRENT_TEST")

    exec(room_cell(slug, unused_address), solved_names(slug, LOADED_MODULE))


@pytest.mark.slow
@pytest.mark.timeout(180)
def test_nbval_and_a_later_check_do_not_connect(tmp_path, unused_address):
    source = COURSE.source("lab1_gossip")
    code = {mark.grade_id: cell.source for cell, mark in marked(source)}
    joining = room_cell("lab1_gossip", unused_address).replace("Repair", "Push")
    sources = code["setup"], code["open"], code["push"], joining, 'lab.check("1.1")'
    write(new_notebook(cells=list(map(new_code_cell, sources))), tmp_path / "lab.ipynb")
    command = [sys.executable, "-m", "pytest", "-q", "--nbval-current-env", "--nbval"]
    environment = os.environ | {"PYTHONPATH": str(tree.ROOT)}
    del environment["PYTEST_CURRENT_TEST"]

    result = subprocess.run(
        command, cwd=tmp_path, env=environment, capture_output=True, text=True
    )

    assert result.stdout.splitlines()[-1].startswith("5 passed"), result.stdout
