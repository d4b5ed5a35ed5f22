"""Every hint of every scene can be carried out with the view's commands."""

import pytest

from p2pkit.protocols.registry import bundled_targets
from p2pkit.scenes.director import director
from p2pkit.scenes.start import SCENES
from tests.support.sizes import thorough
from tests.systems.hint_steps import PICKS, STEPS
from tests.systems.scene_user import using

WITH_NAMED_ARROWS = "turn", "edonkey", "plumtree", "dandelion", "ipfs"
"""Scenes whose hints promise an arrow, which a long workload could take away."""


def test_the_hints_of_every_scene_are_carried_out():
    # The server's scene is that of its clients.
    assert {*STEPS, "ed2k-server"} == {*bundled_targets(), *SCENES}


@pytest.mark.slow
@pytest.mark.parametrize(
    "picks",
    [PICKS[0], *(pytest.param(pair, marks=thorough) for pair in PICKS[1:])],
    ids="-".join,
)
@pytest.mark.parametrize(
    "scene",
    # Its 48 walks take seconds, and the textbook's scene has the same hints.
    [pytest.param(name, marks=[thorough] * (name == "random-walk")) for name in STEPS],
)
def test_hints_can_be_carried_out(scene, picks):
    beginnings, steps = STEPS[scene]
    with using(scene) as user:
        written = director(user.cluster).about()["hints"]
        for hint, beginning in zip(written, beginnings, strict=True):
            assert hint.startswith(beginning)
        user.wait(60 if scene in WITH_NAMED_ARROWS else 1)
        steps(user, *picks)


@pytest.mark.thorough
@pytest.mark.parametrize("scene", STEPS)
def test_hints_can_be_carried_out_after_churn_a_restart_and_heal(scene):
    _, steps = STEPS[scene]
    with using(scene) as user:
        user.do("churn", value=60)
        user.wait(40)
        user.do("churn", value=0)
        for node in ("n00", "n03"):  # churn spares the first, which is often a server
            user.do("restart", node=node)
        user.do("heal")
        user.wait(30)
        steps(user, *PICKS[0])
