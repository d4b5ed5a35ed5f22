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
