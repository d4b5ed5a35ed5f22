"""The picture of a fetch leads to the node that served the block."""

import pytest

from p2pkit.scenes.director import director
from tests.systems.scene_user import using


@pytest.mark.slow
def test_green_leads_only_to_the_node_that_served_the_block():
    with using("ipfs") as user:
        user.wait(3)
        user.act("add", "n01")
        user.act("get", "n04")
        user.do("kill", node="n01")
        user.act("get", "n06")
        user.wait(3)
        summary = director(user.cluster).latest_report().summary

    assert summary.finders == ["n04"]
    assert [(x.source, x.target) for x in summary.messages if x.leads] == [
        ("n06", "n04")
    ]
