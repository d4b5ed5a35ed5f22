"""In every path that a user passes, a leading ``~`` is the home folder."""

import os
from pathlib import Path

import pytest
from typer.testing import CliRunner

from p2pkit import Cluster, still, watch
from p2pkit.classroom import lab_files
from p2pkit.classroom.cli.lab import root_of
from p2pkit.classroom.grading.class_statistics import grades
from p2pkit.classroom.grading.settings import settings_in
from p2pkit.cli.app import build
from p2pkit.cli.guard import guarded
from p2pkit.harness import sweep
from p2pkit.harness.maelstrom.process import find_program
from p2pkit.harness.servers.machine import validated_argv
from p2pkit.observe import Kept, read_churn, read_topology
from p2pkit.observe.capture import Packets
from p2pkit.observe.capture.packets import SAMPLE_FOLDER
from p2pkit.protocols import Floodsub, Kademlia
from p2pkit.runtime.files import user_path
from p2pkit.systems.ipfs.service import add_path, open_blocks, write_path

LABS = Path(__file__).parents[1] / "labs"
SESSIONS = b"peer,start_s,end_s\n1,0,5\n"
CAPTURE = (SAMPLE_FOLDER / "swim.pcapng").read_bytes()


@pytest.fixture
def home(tmp_path, monkeypatch):
    """An empty home folder; nothing may appear in the working folder."""
    home, work = tmp_path / "home", tmp_path / "work"
    home.mkdir()
    work.mkdir()
    monkeypatch.setenv("HOME", str(home))
    monkeypatch.setenv("USERPROFILE", str(home))
    monkeypatch.chdir(work)
    yield home
    assert os.listdir(work) == []


def on_cluster(call, carrier="virtual"):
    def run(path):
        with Cluster(Kademlia, 3, carrier=carrier).wait_ready() as cluster:
            return call(cluster, path)

    return run


def save_view(cluster, path):
    with watch(cluster, where="still") as view:
        view.save(path)


def back_up_and_restore(cluster, path):
    cluster.backup(path)
    cluster.restore(path, in_place=True)


def capture(cluster, path):
    with cluster.capture(path, source="tap", overwrite=True):
        cluster[0].put(b"value")


def replay_churn(cluster, path):
    with cluster.churn(path):
        cluster.advance(6)
    return len(cluster.alive) < 3


def keep_run(path):
    with Cluster(Kademlia, 2, carrier="virtual", run_folder=path):
        pass
    Kept(path)


def count_nodes(path):
    with Cluster(Floodsub, topology=path, carrier="virtual") as cluster:
        return len(cluster)


def release_and_copy(path):
    course = lab_files.Course(LABS)
    lab_files.release(course, Path(path), slugs=["lab1_gossip"])
    notebook = lab_files.read(Path(path, "lab1_gossip.ipynb"))
    lab_files.write(notebook, Path(path, "copy.ipynb"))


def save_code_view(cluster, path):
    with watch(cluster, code=True, where="still") as view:
        cluster[0].put(b"value")
        view.save(path)


def copy_through_ipfs(path):
    with open_blocks(Path.home()) as blocks:
        root = add_path(LABS / "lab1_gossip.ipynb", blocks)
        write_path(root, blocks, path, print)
        assert add_path(path, blocks) == root


def command(*words):
    def run(path):
        result = CliRunner().invoke(build(), [word.format(path) for word in words])
        assert result.exit_code == 0, result.output

    return run


def case(name, *values, slow=False):
    return pytest.param(name, *values, id=name, marks=[pytest.mark.sockets] * slow)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "write"),
    [
        case("still.svg", on_cluster(lambda cluster, path: still(cluster).save(path))),
        case("view.html", on_cluster(save_view)),
        case(
            "pyvis.html",
            on_cluster(lambda c, path: still(c).to_pyvis().write_html(path)),
        ),
        case("code.html", on_cluster(save_code_view)),
        case("backup", on_cluster(back_up_and_restore)),
        case("run", keep_run),
        case("capture.pcapng", on_cluster(capture, "real"), slow=True),
        case("cache", lambda p: sweep(lambda seed: 1, {}, 1, cache=p), slow=True),
        case("handouts", release_and_copy),
        case("ipfs", copy_through_ipfs),
        case("course", command("labs", "new", "lab99_mine", "--course={}")),
    ],
)
def test_writes_to_the_home_folder(home, name, write):
    write(f"~/{name}")

    assert (home / name).exists()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "content", "is_read"),
    [
        case("edges.txt", b"1 2\n2 3\n", lambda path: len(read_topology(path)) == 3),
        case("overlay.txt", b"1 2\n2 3\n", lambda path: count_nodes(path) == 3),
        case("sessions.csv", SESSIONS, lambda path: read_churn(path).sessions),
        case("churn.csv", SESSIONS + b"2,0,9\n", on_cluster(replay_churn)),
        case("swim.pcapng", CAPTURE, lambda path: len(Packets.open(path))),
        case("grades.json", b"[]", lambda path: grades(path) == []),
        case("notes", b"", lambda _: root_of("~") == Path.home().resolve()),
        case("labs", b"", lambda _: lab_files.Course("~").root == Path.home()),
        case(
            "course.toml",
            b'out = "~/marks"',
            lambda path: settings_in(Path(path)).out == Path.home() / "marks",
        ),
    ],
)
def test_reads_from_the_home_folder(home, name, content, is_read):
    (home / name).write_bytes(content)

    assert is_read(f"~/{name}")


@pytest.mark.sockets
@pytest.mark.slow
@pytest.mark.skipif(os.name == "nt", reason="needs a shell script")
def test_finds_a_program_in_the_home_folder(home):
    program = home / "where"
    program.write_text("#!/bin/sh\ntouch started\necho done\n")
    program.chmod(0o700)

    with Cluster(Kademlia, 1) as cluster:
        cluster.spawn(["~/where"], cwd="~").wait_line("done")

    assert (home / "started").exists()
    assert validated_argv(["~/where", "~"], "a server") == [str(program), "~"]
    assert find_program("~/where") == str(program.resolve())


def test_a_command_expands_its_paths_and_no_other_value(home):
    received = {}

    guarded(received.update)(out=Path("~/a"), share=[Path("~")], key="~/a")

    assert received == {"out": home / "a", "share": [home], "key": "~/a"}


@pytest.mark.parametrize("name", ["~draft.svg", "~$grades.xlsx", "./~/a", "a/~/b"])
def test_another_tilde_is_part_of_a_name(home, name):
    assert user_path(user_path(name)).absolute() == Path.cwd() / name


@pytest.mark.sockets
@pytest.mark.skipif(os.name == "nt", reason="needs POSIX files")
def test_a_capture_keeps_the_links_of_the_file_that_it_replaces(home):
    (home / "a.pcapng").write_bytes(b"old")
    os.link(home / "a.pcapng", home / "b.pcapng")

    on_cluster(capture, "real")("~/a.pcapng")

    assert len(Packets.open("~/b.pcapng")) > 0
    assert sorted(os.listdir(home)) == ["a.json", "a.pcapng", "b.pcapng"]
