"""The kit installs and works on a Windows Python, under Wine: `make windows-test`."""

import platform

import pytest

from p2pkit.core import ClusterError
from tests.cluster.room.machine import (
    Machine,
    call_all,
    converge,
    join,
    leave,
    next_warning,
    open_room,
    read_all,
    runs_a_class,
    until,
)
from tests.package.wine import Wine

pytestmark = [pytest.mark.installs, pytest.mark.thorough, pytest.mark.timeout(3600)]


@pytest.fixture(scope="module")
def wine(repository, uv, tmp_path_factory):
    wine = Wine(tmp_path_factory.mktemp("wine"))
    wine.install_windows()
    wine.download_wheels(uv)
    wine.install_p2pkit(repository)
    return wine


@pytest.fixture
def windows(wine):
    with wine.start_machine() as machine:
        assert machine.run(platform.system) == "Windows"
        yield machine


@pytest.fixture
def linux(windows, tmp_path):
    """A machine that shares its loopback with the Windows one."""
    with Machine.start(windows.enter, tmp_path / "home") as machine:
        yield machine


def test_the_short_list_passes_after_a_students_install(wine):
    tests = ["@tests/package/short_list.txt", "tests/net/test_network.py"]
    tests += ["-k", "not non_local_address"]  # Wine binds it
    report = wine.run(wine.python, "-m", "pytest", *tests, cwd=wine.clone)

    print(report)  # noqa: T201


@pytest.mark.parametrize("lecturers_system", ["Linux", "Windows"])
def test_a_guest_joins_a_room_on_the_other_system(windows, linux, lecturers_system):
    lecturer, laptop = linux, windows
    if lecturers_system == "Windows":
        lecturer, laptop = windows, linux
    room = lecturer.run(open_room, "Kademlia", 6)

    seat = laptop.run(join, *room, "Zoë", "Kademlia")

    lecturer.run(converge, "connected")
    key = laptop.put("a song")
    assert lecturer.run(call_all, "get", key) == [b"a song"] * 6
    laptop.run(leave)
    until(lambda: "dead" in lecturer.run(read_all, "state").values())
    assert laptop.run(join, *room, "Zoë", "Kademlia") == seat
    assert laptop.get(key) == b"a song"
    lecturer.run(leave)
    assert "closed the room" in laptop.run(next_warning)
    with pytest.raises(ClusterError, match="no room is open at"):
        laptop.run(join, *room, "Ada", "Kademlia")


def test_a_class_that_loops_on_windows_is_interrupted(windows, linux):
    room = linux.run(open_room, "Kademlia", 4)
    seat = windows.run(join, *room, "Ada", "Loops")

    with pytest.raises(ClusterError, match="not answered for 5 s; it was in spin at"):
        windows.spin()

    until(lambda: not windows.run(runs_a_class))
    assert windows.run(join, *room, "Ada", "Kademlia") == seat
    assert windows.get(windows.put("a song")) == b"a song"
