"""The picture of a download names the file's owner as its source, not the server."""

import pytest

from p2pkit.scenes.director import director
from tests.systems.scene_user import using


@pytest.mark.slow
def test_the_server_is_not_the_source_of_a_download():
    with using("edonkey") as user:
        user.pause_workload()
        user.act("download", "n02", words="birch")
        user.wait(3)

        assert director(user.cluster).latest_report().summary.finders == ["n01"]
        assert "no other peer" in user.act("download", "n02", words="nope", ok=False)


@pytest.mark.slow
@pytest.mark.parametrize("scene", ["edonkey", "central-index"])
def test_green_leads_straight_to_the_owner(scene):
    with using(scene) as user:
        user.pause_workload()
        user.act("download", "n07", words="birch")
        user.wait(3)
        summary = director(user.cluster).latest_report().summary

    green = [(sent.source, sent.target) for sent in summary.messages if sent.leads]
    assert (green, summary.finders) == ([("n07", "n01")], ["n01"])
