"""The questions that refer to a lab's view can be answered from its last frame."""

from pathlib import Path
from typing import Any

import pytest

from p2pkit.classroom.lab_files import Course, export
from p2pkit.classroom.lab_files.release import run_in_process
from p2pkit.classroom.labs import LabSession, find

pytestmark = pytest.mark.slow

COURSE = Course(Path(__file__).parents[3] / "labs")


def solve(slug: str) -> tuple[dict[str, Any], dict[str, list[int]]]:
    """Return the solution's names, and the final badges of its view by state."""
    names: dict[str, Any] = {"__name__": "__lab__"}
    assert run_in_process(export(COURSE.source(slug)), names) == []
    frames = LabSession(find(slug), names).run().playback().frames().take()
    looks = {name: look for frame in frames for name, look in frame.looks.items()}
    badges: dict[str, list[int]] = {}
    for look in looks.values():
        if look.badge:
            badges.setdefault(look.color, []).append(int(look.badge.split()[-1]))
    return names, badges


def test_a_rank_shows_how_many_sybils_are_closest_to_the_key() -> None:
    names, ranks = solve("lab7_sybil_eclipse")

    assert list(ranks.values()) == [[names["answer_2"] + 1]]


def test_peers_show_their_uploads() -> None:
    names, uploads = solve("lab8_swarm")

    assert uploads["seeder"] == [names["answer_1"]]
    assert max(uploads["has the file"]) == names["answer_2"]


def test_server_shows_its_tasks_and_hosts_their_results() -> None:
    names, counts = solve("lab9_volunteers")

    assert counts["all units right"] == [names["answer_1"]]
    assert sum(counts["wrong results"]) == names["answer_2"]


def test_nodes_agree_on_the_paid_shop_and_show_their_undone_blocks() -> None:
    names, undone = solve("lab10_chain")

    assert [sum(one) for one in undone.values()] == [names["answer_1"]]
