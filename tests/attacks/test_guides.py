"""The guides to a packet and to two attacks hold for any seed, and match their runs."""

import re
from functools import cache
from random import Random
from statistics import median

import pytest

from p2pkit.core import P2PError
from p2pkit.protocols.kademlia.amplification import ResponseLimiter
from p2pkit.scenes.director import director
from p2pkit.view.sessions.guides import GuidedRun

SEEDS = [
    pytest.param(range(1), id="one"),
    pytest.param(range(1, 150), id="many", marks=pytest.mark.thorough),
]

pytestmark = pytest.mark.timeout(300)


@cache
def run_of(name, seed):
    run = GuidedRun(name, seed)
    run.cluster.close()
    return run


def numbers_in(text):
    found = re.findall(r"(?<![\w.,])\d[\d,]*(?:\.\d)?", text)
    return [float(one.replace(",", "")) for one in found]


def ringed(drawn, ring):
    looks = drawn.scene.looks
    return {name for name in looks if any(ring in one for one in looks[name].rings)}


@pytest.mark.parametrize("seeds", SEEDS)
@pytest.mark.parametrize("name", ["packet", "eclipse", "reflection"])
def test_sentences_are_short_and_each_arrow_is_a_message(name, seeds):
    for seed in seeds:
        slides = run_of(name, seed).slides

        assert median(len(one.text.split()) for one in slides) <= 12, seed
        for text, scene, slide in slides:
            arrows = {tuple(one.peers) for one in (*slide.trails, *slide.messages)}
            assert arrows == {(one.source, one.target) for one in slide.sent}, seed
            assert set(re.findall(r"\b[nx]\d+", text)) <= set(scene.nodes), seed


@pytest.mark.parametrize("seeds", SEEDS)
def test_the_packet_guide_marks_as_many_bytes_as_its_sentences_say(seeds):
    for seed in seeds:
        _, whole, key, ids, rest, *later = run_of("packet", seed).message["slides"]
        content = whole["opened"]["content"]
        sizes = {name: size for name, (_, size) in content["spans"].items()}
        singles = [x["opened"]["content"]["packet"] for x in later[4:-3]]
        total = dict(later[-1]["opened"]["content"]["packet"]["layers"])
        wire_bytes = sum(size for one in singles for _, size in one["layers"])

        assert numbers_in(key["text"]) == [sizes["target"]]
        assert numbers_in(ids["text"]) == [sizes["sender_id"] + sizes["tid"]]
        assert numbers_in(rest["text"]) == [content["size_bytes"] - sum(sizes.values())]
        assert numbers_in(later[-3]["text"]) == [wire_bytes, len(singles)]
        assert sum(total.values()) == wire_bytes
        fields_bytes = total["payload without the value"]
        assert numbers_in(later[-2]["text"]) == [42 * len(singles), fields_bytes]


@pytest.mark.parametrize("seeds", SEEDS)
def test_a_read_fails_just_when_no_accepted_node_holds_the_value(seeds):
    for seed in seeds:
        reads = []
        for drawn in run_of("eclipse", seed).slides:
            if outcome := re.search(r"the read (fails|succeeds)", drawn.text):
                accepted = ringed(drawn, "accepted")
                sybils = sum(name.startswith("x") for name in accepted)
                holders = len(accepted & ringed(drawn, "holds"))
                reads.append((outcome[1], sybils, holders))

        assert reads == [("succeeds", 0, 3), ("fails", 3, 0), ("succeeds", 1, 2)], seed


@pytest.mark.parametrize("seeds", SEEDS)
def test_the_eclipse_guide_draws_a_reply_to_each_request_of_a_read(seeds):
    for seed in seeds:
        slides = run_of("eclipse", seed).slides
        [reader] = [k for k, x in slides[0].slide.looks.items() if x.color == "reader"]
        sent = [one for drawn in slides for one in drawn.slide.sent]

        asked = [one.target for one in sent if one.source == reader]
        assert asked == [one.source for one in sent if one.target == reader], seed
        assert sum("in its routing table" in one.text for one in slides) == 3, seed


@pytest.mark.parametrize("seeds", SEEDS)
def test_reflection_has_arrows_as_wide_as_their_packets(seeds):
    for seed in seeds:
        slides = run_of("reflection", seed).slides
        factors = []
        for text, _, slide in (one for one in slides if "per byte" in one.text):
            sent = sum(x.width for x in slide.trails if x.peers[0] == "x00")
            arrived = sum(x.width for x in slide.trails if x.peers[1] == "n03")
            assert numbers_in(text) == [round(arrived / sent, 1)], seed
            factors.append(arrived / sent)

        assert factors[0] > 8 > 1 > factors[1], seed


def test_the_reflection_guide_stops_if_its_defense_does_not_work(monkeypatch):
    monkeypatch.setattr(ResponseLimiter, "_is_verified", lambda *_: True)

    with pytest.raises(P2PError, match="not sent one ping"):
        GuidedRun("reflection")


def action_after(name, *changes):
    """Return the sentences of a guide's action, after kills and restarts."""
    with GuidedRun(name).cluster as cluster:
        for verb, node in changes:
            getattr(cluster, verb)(node)
        return " ".join(one.text for one in director(cluster).run_guide("action"))


def test_a_node_without_the_defense_reflects_again():
    told = action_after("reflection", ("kill", "n01"), ("restart", "n01"))

    assert 3 < numbers_in(told)[-1] < 3.5  # one reply and two pings, for three requests


def test_a_value_that_returns_is_explained_by_its_renewal():
    with GuidedRun("eclipse", 7).cluster as cluster:
        for holder in ("n01", "n02"):
            cluster.kill(holder)
            director(cluster).run_guide("picture")
        told = " ".join(slide.text for slide in director(cluster).run_guide("action"))

    assert re.search(r"at no node.*a renewal stores.*the read succeeds", told)


def test_an_action_says_so_if_the_reader_has_killed_all_holders():
    assert "No node that it asked" in action_after(
        "packet", ("kill", "n05"), ("kill", "n07")
    )


@pytest.mark.parametrize(
    ("name", "sentence"),
    [
        ("packet", "times, in packets of"),
        ("eclipse", "No peer replies to n01"),
        ("reflection", "The attack needs x00"),
    ],
)
def test_the_last_live_node_tells_in_a_few_slides_why_it_fails(name, sentence):
    with GuidedRun(name).cluster as cluster:
        for node in [one.name for one in cluster.alive if one.name != "n01"]:
            cluster.kill(node)
        told = [one.text for one in director(cluster).run_guide("action")]

    assert sentence in " ".join(told)
    assert len(told) < 12


@pytest.mark.thorough
@pytest.mark.parametrize("name", ["packet", "eclipse", "reflection"])
def test_an_action_is_told_whichever_nodes_are_dead(name):
    for seed in range(25):
        rng = Random(seed)
        with GuidedRun(name, seed).cluster as cluster:
            for _ in range(10):
                node = rng.choice(list(cluster))
                (cluster.restart if node.state == "dead" else cluster.kill)(node.name)
                assert len(director(cluster).run_guide("picture")) == 1
                assert 1 < len(director(cluster).run_guide("action")) < 25, seed
