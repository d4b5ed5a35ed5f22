"""What a scene draws equals an independent reading of its nodes or its trace."""

import re
from itertools import pairwise

import pytest

from p2pkit.attacks.scene import CONFIG, KEY
from p2pkit.protocols.rumor import Learned, rumor_id
from p2pkit.systems.privacy.protocol.dandelion import Stemmed
from p2pkit.systems.storage.protocol.messages import key_of
from p2pkit.systems.storage.protocol.reed_solomon import encode
from tests.systems.scene_user import using

pytestmark = pytest.mark.slow


def states(user):
    """Return each node's look with what the node itself reports."""
    return [(look, user.cluster[name].inspect()) for name, look in user.looks.items()]


@pytest.mark.parametrize("seed", [1, 7])
def test_nat_types_and_paths_are_those_of_the_routers(seed):
    with using("turn", seed=seed) as user:
        user.pause_workload()
        user.do("kill", node="n05")
        user.do("restart", node="n05")
        routers = user.cluster.routers
        for name, look in user.looks.items():
            assert look.color.split()[0] == routers.kind(name)
        caller, callee, *_ = user.colored("symmetric NAT")
        user.act("call", caller, peer=callee)
        path = user.looks[caller].trails[-1][0]
        assert path[::2] == (caller, callee)
        assert path[1] in routers.traffic().relays


def test_a_dead_node_keeps_its_place():
    with using("boinc") as user:
        before = {name: one.position for name, one in user.looks.items()}
        user.do("kill", node="n11")
        user.wait(1)
        assert {k: x.position for k, x in user.scene.looks.items()} == before
        assert len(set(before.values())) == 12


def test_eclipse_boxes_the_closest_nodes():
    with using("eclipse", 24) as user:
        for sybils in (0, CONFIG.k):
            looks = user.looks
            closest = sorted(user.cluster, key=lambda one: one.id ^ KEY)[: CONFIG.k]
            assert {k for k in looks if looks[k].group} == {x.name for x in closest}
            assert user.scene.samples[-1][1]["Sybils"] == sybils
            if not sybils:
                user.act("start_attack", "n00")


def test_replicas_beyond_a_partition_are_stale():
    with using("crdt") as user:
        user.pause_workload()
        user.do("partition", nodes=["n01", "n02"])
        for _ in range(2):  # the second delta replaces the first
            user.act("increment", "n05")
            assert user.colored("stale replica") == ["n01", "n02"]
        for look, state in states(user):
            assert int(look.badge.split()[0]) == state["PNCounter"].get("likes", 0)
        user.do("heal")
        user.until(lambda: not user.colored("stale replica"))
        user.act("add", "n05")
        for look, state in states(user):
            assert sum(map(bool, look.cells)) == len(state["ORSet"]["cart"])


def test_stem_and_fluff_are_those_of_the_trace():
    with using("dandelion") as user:
        user.pause_workload()
        user.act("publish", "n03", text="news")
        stem, fluff = (
            [
                x.node
                for x in user.cluster.trace.of(kind)
                if x.event.what == rumor_id(b"news")
            ]
            for kind in (Stemmed, Learned)
        )
        assert {x[0] for x in user.trails if not x[3]} == set(pairwise(stem))
        assert user.colored("source") == ["n03"]
        assert user.colored("fluff phase") == sorted(set(fluff) - set(stem))
        assert user.looks[fluff[0]].badge


def test_each_node_of_a_circuit_removes_one_layer():
    with using("onion") as user:
        user.pause_workload()
        sender, to, *relays = re.findall(r"n\d\d", user.act("send", "n03"))
        path = [sender, *relays, to]
        assert [len(user.looks[one].rings) for one in path] == [4, 3, 2, 1, 0]
        assert {one[0] for one in user.trails} == set(pairwise(path))
        for before, after in pairwise(path):
            assert user.looks[before].rings[-1] == user.looks[after].color


def test_fragments_are_drawn_at_their_holders():
    assert b"".join(encode(b"data", k=2, n=4)[:2]) == b"data"
    with using("storage") as user:
        for look, state in states(user):
            index = state["fragments"].get(key_of(b"hello").hex(), 4)
            assert look.badge == ["D1", "D2", "P1", "P2", ""][index]
        assert len(user.colored("no fragment")) == 8


def test_ipfs_draws_stored_blocks_and_their_sender():
    with using("ipfs") as user:
        user.pause_workload()
        cid = user.act("add", "n01").split()[-1]
        user.act("get", "n02")
        assert (("n01", "n02"), cid[:16] + "…") in [one[:2] for one in user.trails]
        for look, state in states(user):
            assert len(look.cells) == int(look.badge) == state["blocks"]


def test_edonkey_draws_ids_and_parts():
    with using("edonkey") as user:
        user.wait(2.4)
        for look, state in states(user):
            if state["role"] == "peer":
                assert look.color.startswith("low") == state["is_low"]
                shares = list(state["files"].values())[-2:]
                assert sum(map(bool, look.cells)) == 4 * sum(shares)


def test_boinc_draws_credit_and_tasks():
    with using("boinc") as user:
        user.wait(5)
        credits = {one.name: one.credit for one in user.cluster[0].hosts()}
        assert any(credits.values())
        for look, state in states(user):
            if state["role"] == "volunteer":
                assert int(look.badge) == round(credits[state["host"]])
                assert (look.color == "computing") == bool(state["task"])


def test_updates_draw_versions_as_a_release_spreads():
    with using("updates") as user:
        seen = set()
        for _ in range(30):
            user.wait(0.15)
            newest = user.cluster[0].inspect()["version"]
            for look, state in states(user):
                seen.add(look.color)
                assert look.badge.endswith(f"v{state['version']}")
                assert ("older" in look.color) == (state["version"] < newest)
                if look.color == "has the signed release":
                    assert state["pieces"] == state["count"]
                if "older" not in look.color:
                    assert look.cells.count("verified block") == state["pieces"]
        assert len(seen) == 4


def test_tracker_groups_peers_by_swarm():
    with using("tracker") as user:
        user.wait(5)
        groups = {}
        for name, look in user.looks.items():
            groups.setdefault(look.group, []).append(name)
        assert groups.pop("") == ["n00"]
        swarms = [sorted(row["nodes"]) for row in user.table("n00", "Swarms")]
        assert sorted(map(sorted, groups.values())) == sorted(swarms)
        assert user.colored("seeder") == ["n04", "n08"]


@pytest.mark.parametrize("scene", ["bittorrent", "stream"])
def test_colors_are_the_roles(scene):
    with using(scene) as user:
        user.wait(3)
        assert all(state["role"] in look.color for look, state in states(user))


def test_bitcoin_draws_heights_and_mempools():
    with using("bitcoin") as user:
        user.wait(2.5)
        for look, state in states(user):
            assert int(look.badge) == state["height"]
            assert len(look.cells) == state["mempool"]
