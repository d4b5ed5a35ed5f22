"""An action that needs no other node says so, and claims no route."""

import pytest

from p2pkit.scenes.director import director
from tests.systems.scene_user import using

pytestmark = pytest.mark.slow


def told(user, action, node, **values):
    """Return the headline of an action, once its messages have ended."""
    user.act(action, node, **values)
    user.wait(3)
    return director(user.cluster).latest_report().summary.sentence


@pytest.mark.parametrize("scene", ["edonkey", "central-index"])
def test_the_owner_of_a_file_already_has_it(scene):
    with using(scene) as user:
        user.pause_workload()
        sentence = told(user, "download", "n01", words="birch")

    assert sentence.startswith("n01 already has 'birch song")


def test_edonkey_downloads_a_file_once():
    with using("edonkey") as user:
        user.pause_workload()
        first, second = (told(user, "download", "n10", words="birch") for _ in range(2))

    assert first.startswith("n10 has verified all")
    assert second.startswith("n10 already has 'birch song 1.mp3'")
    assert "reached" not in second


def test_ipfs_fetches_only_what_lacks_a_block():
    with using("ipfs") as user:
        user.pause_workload()
        cid = user.cluster[1].add({"a": b"first", "b": b"second"})
        assert "n01 already has" in told(user, "get", "n01", cid=cid)
        assert "n02 fetched" in told(user, "get", "n02", cid=f"{cid}/a")
        again = told(user, "get", "n02", cid=f"{cid}/a")
        assert again.startswith(f"n02 already has {cid}/a: b'first'")
        assert "reached" not in again
        assert "n02 fetched" in told(user, "get", "n02", cid=cid)
        assert "no 'c'" in user.act("get", "n02", cid=f"{cid}/c", ok=False)
        assert "nonsense" in user.act("get", "n02", cid="nonsense", ok=False)


def test_a_seeder_already_has_the_torrent():
    with using("bittorrent") as user:
        assert "n03 has the whole file after" in user.act("download", "n03")
        assert user.act("download", "n00") == "n00 already has the whole file."


def test_a_node_behind_a_nat_punches_no_hole_to_itself():
    with using("turn") as user:
        user.pause_workload()
        name = user.colored("port-restricted NAT")[0]
        assert "cannot call itself" in user.act("call", name, peer=name, ok=False)
        user.cluster[name].ring(user.cluster[name].address)
        assert (name, name) not in [trail[0] for trail in user.trails]
