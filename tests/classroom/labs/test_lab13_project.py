"""The term project: a second design, the sandbox, and the node as a real program."""

import ast
import linecache
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from p2pkit import Cluster
from p2pkit.classroom.lab_files import Course
from p2pkit.classroom.lab_files.release import export, run_in_process
from p2pkit.classroom.lab_files.verify import points_of, valid_cases
from p2pkit.classroom.labs import LabSession, find
from p2pkit.classroom.labs.lab13_project.testbed import parse
from p2pkit.classroom.lectures.torrent_client import TorrentClient
from p2pkit.core import Id, format_address
from p2pkit.core.libraries import bdecode, bencode
from p2pkit.harness import LocalSubject
from p2pkit.protocols import Kademlia
from tests.classroom.labs.solved_classes import names_with
from tests.support.libtorrent_client import require_libtorrent

pytestmark = pytest.mark.slow

COURSE, SLUG = Course(Path(__file__).parents[3] / "labs"), "lab13_project"

on_linux = pytest.mark.skipif(sys.platform != "linux", reason="needs all of 127/8")

SEARCH = f"""
import gc, sys, types
from p2pkit.classroom.sandbox import guards

def loaded():
    functions = [x for x in gc.get_objects() if isinstance(x, types.FunctionType)]
    return any(".kademlia" in (one.__module__ or "") for one in functions)

guards.load_allowed(["p2pkit.classroom.labs.{SLUG}"])
before = loaded()
guards.unload_checks()
print(before, loaded(), "bencode2" in sys.modules)
"""


@pytest.fixture
def notebook() -> dict[str, Any]:
    """Return the names of the solved notebook, with its tools for programs."""
    source = COURSE.source(SLUG)
    cells = [one.source for one in source.cells if one.cell_type == "code"]
    names: dict[str, Any] = {"__name__": "__lab__"}
    assert run_in_process(export(source), names) == []
    parts = ("def bdecode(", "class Node:", "def main(", "def check_program(")
    for part in parts:
        # Like a kernel without history: only `linecache` has the cells.
        cell, name = next(one for one in cells if part in one), f"<cell {part}>"
        linecache.cache[name] = len(cell), None, cell.splitlines(keepends=True), name
        exec(compile(cell, name, "exec"), names)
    return names


@pytest.fixture
def argv(notebook: dict[str, Any], tmp_path: Path) -> list[str]:
    """Return the command of the solution's program, which cannot import p2pkit."""
    return [sys.executable, "-I", "-S", notebook["save_program"](tmp_path / "node.py")]


@pytest.fixture
def node(notebook: dict[str, Any], argv: list[str]) -> Iterator[Any]:
    with notebook["RunningNode"](argv) as running:
        yield running


def test_saved_program_begins_with_a_future_import_of_a_later_cell(
    notebook: dict[str, Any], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    future = "from __future__ import annotations\n"
    name = "<cell class Node:>"
    size, _, lines, _ = linecache.cache[name]  # type: ignore[misc]
    monkeypatch.setitem(linecache.cache, name, (size, None, [future, *lines], name))

    text = notebook["save_program"](tmp_path / "node.py").read_text("utf-8")

    assert text.startswith(future)
    compile(text, "node.py", "exec")


@pytest.mark.thorough
def test_solution_of_another_design_earns_every_point(notebook: dict[str, Any]) -> None:
    lab, path = find(SLUG), COURSE.source_path(SLUG).with_name("second_solution.txt")
    hidden = valid_cases(COURSE.source(SLUG), lab)
    exec(path.read_text("utf-8"), notebook)
    subject = LocalSubject(notebook, lab.all_closed)

    points = {one.id: points_of(lab, one, subject, "", hidden[one.id]) for one in lab}

    assert points == {one.id: one.points for one in lab}


def test_sample_datagrams_are_those_of_our_kademlia() -> None:
    text = "\n".join(x.source for x in COURSE.source(SLUG).cells)
    samples = [ast.literal_eval(x) for x in re.findall(r'^b"d1:.*"$', text, re.M)]

    messages = [parse(one) for one in samples]

    assert len(samples) == 10
    assert None not in messages
    assert [bencode(bdecode(one)) for one in samples] == samples
    assert messages[4].nodes[0].address == ("127.13.4.1", 6881)
    assert list(messages[-1].peers) == [("127.13.1.1", 7007)]


def test_sandboxed_node_has_no_kademlia_in_memory() -> None:
    command = [sys.executable, "-c", SEARCH]

    printed = subprocess.run(command, capture_output=True, check=True, text=True).stdout

    assert printed.split() == ["True", "False", "False"]


@on_linux
@pytest.mark.sockets
@pytest.mark.parametrize("check_id", ["1.1", "2.1"])
def test_program_passes_a_check_on_real_sockets(
    notebook: dict[str, Any], argv: list[str], check_id: str
) -> None:
    assert notebook["check_program"](argv, check_id) == find(SLUG)[check_id].points


@on_linux
@pytest.mark.sockets
@pytest.mark.parametrize(
    "code", ["raise SystemExit(1)", "print('ready', flush=True); input()"]
)
def test_program_that_exits_earns_nothing(notebook: dict[str, Any], code: str) -> None:
    assert notebook["check_program"]([sys.executable, "-c", code], "2.1") == 0


@on_linux
@pytest.mark.sockets
def test_libtorrent_finds_a_peer_through_the_solution(node: Any) -> None:
    require_libtorrent()
    with Cluster(Kademlia, 16, processes=1, seed=13, progress="none") as cluster:
        cluster.wait_ready()
        node.ask(f"join {format_address(cluster.addresses[0])}")
        node.ask(f"announce {'ab' * 20} 7007")

        with TorrentClient(node.address) as client:  # it is told no other address
            assert client.get_peers(Id.parse("ab" * 20)) == [("127.0.0.1", 7007)]

        edges = (edge for one in cluster.snapshot().nodes for edge in one.edges)
        assert node.address in {edge.to.address for edge in edges}


@on_linux
@pytest.mark.sockets
def test_libtorrent_finds_a_peer_that_only_the_solution_stores(
    notebook: dict[str, Any], argv: list[str], node: Any
) -> None:
    require_libtorrent()
    with notebook["RunningNode"](argv) as other:
        other.ask(f"join {format_address(node.address)}")
        other.ask(f"announce {'cd' * 20} 7007")

        with TorrentClient(node.address) as client:
            assert client.get_peers(Id.parse("cd" * 20)) == [("127.0.0.1", 7007)]


@on_linux
@pytest.mark.sockets
@pytest.mark.parametrize("has_libtorrent", [True, False])
def test_last_section_can_run_twice(
    notebook: dict[str, Any],
    argv: list[str],
    has_libtorrent: bool,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    python = require_libtorrent() if has_libtorrent else "no-such-python"
    monkeypatch.setenv("P2PKIT_LIBTORRENT_PYTHON", python)
    cells = (one.source for one in COURSE.source(SLUG).cells)
    cell = next(one for one in cells if "TorrentClient(" in one)
    with Cluster(Kademlia, 8, processes=1, seed=13, progress="none") as cluster:
        notebook.update(demo_argv=argv, demo_net=cluster.wait_ready())
        exec(cell, notebook)
        first = notebook["demo_node"]
        exec(cell, notebook)

        with notebook["demo_members"], notebook["bound_socket"](first.address):
            pass  # the first program has released its port

    printed = capsys.readouterr().out
    finales = printed.count("libtorrent finds your peer: [('127.0.0.1', 7007)]")
    skips = printed.count("skipped and costs no points")
    assert (finales, skips) == ((2, 0) if has_libtorrent else (0, 2))
    assert "Stopped here" not in printed


@on_linux
@pytest.mark.sockets
@pytest.mark.parametrize(
    ("body", "text"),
    [
        ("raise NotImplementedError()", "is not written yet"),
        ("1 / 0", "\nZeroDivisionError: division by zero\n"),
        ("print(line.split()[0], flush=True)", "`table` is empty"),
    ],
)
def test_last_section_says_why_it_stopped(
    notebook: dict[str, Any],
    argv: list[str],
    body: str,
    text: str,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    monkeypatch.setenv("FORCE_COLOR", "1")  # as a notebook's kernel does
    program = Path(argv[-1])
    code = program.read_text("utf-8").removesuffix("main()\n")
    code += f"def broken(_, line):\n    {body}\nNode.on_command = broken\nmain()\n"
    program.write_text(code, "utf-8")
    cell = next(x for x in COURSE.source(SLUG).cells if "TorrentClient(" in x.source)
    with notebook["bound_socket"](("127.0.0.1", 0)) as silent:
        network = SimpleNamespace(addresses=[silent.getsockname()])
        notebook.update(demo_argv=argv, demo_net=network)
        exec(cell.source, notebook)
        notebook["demo_members"].close()

    assert text in capsys.readouterr().out


def test_view_gives_the_students_node_its_own_state(notebook: dict[str, Any]) -> None:
    frames = notebook["lab"].run().playback().frames().take()

    looks = {name: look for frame in frames for name, look in frame.looks.items()}

    assert looks["n00"].color == "found enough"


def verdict_after_edit(check_id: str, old: str, new: str) -> Any:
    lab = find(SLUG)
    subject = LocalSubject(names_with(SLUG, ("node", old, new)))
    return lab[check_id].examine(subject, lab.case(check_id, "generic"))


@pytest.mark.parametrize(
    ("new", "claim", "fault"),
    [
        ("[:7]", "`find_node` gives the eight closest nodes", "gave 7 results"),
        ("[: 45 if self.waiting else K]", "a lookup queries at most 40", "queried "),
    ],
)
def test_a_wrong_lookup_is_shown_with_the_rule_that_it_breaks_and_its_queries(
    new: str, claim: str, fault: str
) -> None:
    verdict = verdict_after_edit("5.1", "self.key))[:K]", f"self.key)){new}")

    finding = verdict.findings[0]
    assert not finding.holds
    assert finding.claim.startswith(claim)
    assert fault in finding.measured
    (key,) = re.findall("[0-9a-f]{40}", finding.measured)
    assert {*re.findall(r"target=(\w+)", "".join(verdict.events))} == {key}


def test_the_log_of_an_attack_shows_its_datagrams() -> None:
    verdict = verdict_after_edit("8.1", "= 60, 50", "= 600, 50")

    assert verdict.share < 1
    assert "find_node(" in "".join(verdict.events)


def test_replays_the_run_whose_log_ends_at_an_early_failure() -> None:
    names = names_with(
        SLUG, ("node", "MAX_TORRENTS = 60, 50,", "MAX_TORRENTS = 60, 1,")
    )
    lab = LabSession(find(SLUG), names)

    # The first of four runs is the forger's, and the last has a longer minute.
    assert lab.replay("6.1")._source.scenario.config.minute_s == 1.0
