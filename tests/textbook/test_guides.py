"""The five guides hold for any seed, and their sentences agree with their pictures."""

import re
from functools import cache
from itertools import pairwise
from random import Random
from statistics import median

import pytest

from p2pkit import Cluster
from p2pkit.scenes.director import director
from p2pkit.textbook import Chord, Flooding, Kademlia, RandomWalk, Rumor
from p2pkit.view.sessions.guides import GuidedRun
from tests.support.strict_log import STRICT_LOG

pytestmark = STRICT_LOG

NAMES = ["kademlia", "chord", "rumor", "flooding", "random-walk"]
SEEDS = [
    pytest.param(range(2), id="few"),
    pytest.param(range(2, 150), id="many", marks=pytest.mark.thorough),
]


@cache
def slides_of(name, seed):
    run = GuidedRun(name, seed)
    run.cluster.close()
    return run.slides


def arrows(slide, color):
    trails = (one for look in slide.scene.looks.values() for one in look.trails)
    return [pair for x in trails if x[2] == color for pair in pairwise(x[0])]


def moving(slide, color):
    return [one.peers for one in slide.slide.messages if one.color == color]


def colored(slide, color):
    return [k for k, x in slide.scene.living_looks().items() if x.color == color]


def number_in(text):
    return int(re.findall(r"\d+", text)[-1])


@pytest.mark.timeout(300)
@pytest.mark.parametrize("seeds", SEEDS)
@pytest.mark.parametrize("name", NAMES)
def test_a_guide_has_short_sentences_and_one_crash_after_the_normal_case(name, seeds):
    stories = set()
    for seed in seeds:
        slides = slides_of(name, seed)
        dead = [
            sum(node.state == "dead" for node in one.scene.nodes.values())
            for one in slides
        ]
        stories.add(tuple(one.text for one in slides))

        assert dead == sorted(dead)
        assert (dead[3], dead[-3], dead[-1]) == (0, 1, 1), seed
        assert len(slides) <= 30, seed
        assert median(len(one.text.split()) for one in slides) <= 12, seed
        for text, scene, _ in slides:
            assert re.fullmatch(r"[^.]{15,85}[.?]", text), seed
            assert set(re.findall(r"\bn\d+", text)) <= set(scene.nodes)
    assert len(stories) > 1


@pytest.mark.timeout(300)
@pytest.mark.parametrize("seeds", SEEDS)
def test_kademlia_asks_the_blue_node_with_the_least_distance_shown(seeds):
    for seed in seeds:
        asked = []
        for slide in slides_of("kademlia", seed):
            if "crashes" in slide.text:
                break
            for _, peer in moving(slide, "request"):
                left = [
                    x for x in colored(slide, "known to that node") if x not in asked
                ]
                shown = {x: number_in(slide.scene.looks[x].badge) for x in left}
                assert [x for x in left if shown[x] <= shown[peer]] == [peer], seed
                assert re.search(f"asks {peer}, .*: d = {shown[peer]}.$", slide.text)
                asked.append(peer)
        assert len(asked) == 3, seed


@pytest.mark.timeout(300)
@pytest.mark.parametrize("seeds", SEEDS)
def test_kademlia_shows_every_request_that_it_counts(seeds):
    for seed in seeds:
        shown = 0
        for slide in slides_of("kademlia", seed):
            shown += len(moving(slide, "request"))
            if "returns the value" in slide.text:
                assert number_in(slide.text) == shown, seed
                shown = 0


@pytest.mark.timeout(300)
@pytest.mark.parametrize("seeds", SEEDS)
def test_chords_fingers_follow_from_the_ids_shown(seeds):
    for seed in seeds:
        slide = next(x for x in slides_of("chord", seed) if "Its fingers" in x.text)
        ids = {k: int(look.badge.split()[1]) for k, look in slide.scene.looks.items()}
        [asker] = colored(slide, "looks up the key")

        owners = {
            min(((ids[name] - ids[asker] - 2**bit) % 64, name) for name in ids)[1]
            for bit in range(6)
        }

        assert {peer for _, peer in arrows(slide, "finger or successor")} == owners


@pytest.mark.timeout(300)
@pytest.mark.parametrize("seeds", SEEDS)
def test_a_call_has_news_only_for_a_node_that_had_not_heard(seeds):
    for seed in seeds:
        slides = slides_of("rumor", seed)[1:8]
        for before, slide in pairwise(slides):
            unaware = set(colored(before, "has not heard it"))
            told = {peer for _, peer in arrows(slide, "call with news")}
            if slide.text.startswith("Round"):
                assert told == unaware - set(colored(slide, "has not heard it")), seed


@pytest.mark.timeout(300)
@pytest.mark.parametrize("seeds", SEEDS)
@pytest.mark.parametrize(
    ("name", "color"), [("flooding", "query"), ("random-walk", "walker")]
)
def test_queries_travel_along_the_links_shown(name, color, seeds):
    for seed in seeds:
        slides = slides_of(name, seed)
        links = {edge[:2] for edge in slides[0].scene.edges}
        used = {pair for slide in slides for pair in arrows(slide, color)}

        assert len(used) > 2
        assert used <= links, seed


@pytest.mark.timeout(300)
@pytest.mark.parametrize("seeds", SEEDS)
@pytest.mark.parametrize("name", ["kademlia", "chord"])
def test_a_lookup_halves_the_distance_shown_three_times(name, seeds):
    for seed in seeds:
        slide = next(x for x in slides_of(name, seed) if "halved" in x.text)
        [asker] = colored(slide, "looks up the key")
        sources, targets = zip(*arrows(slide, "request"), strict=True)
        shown = [number_in(slide.scene.looks[x].badge) for x in (asker, *targets)]

        assert sources == (asker,) * 3, seed
        assert all(2 * after <= before for before, after in pairwise(shown)), seed
        assert slide.text.endswith(" → ".join(map(str, shown)) + "."), seed


def check_against_the_messages(slides):
    """Each marked arrow is a message that was sent, and each answer is its target."""
    for before, after in pairwise(one.slide for one in slides):
        legs = [pair for one in after.messages for pair in pairwise(one.peers)]
        assert set(legs) <= {(one.source, one.target) for one in after.sent}, after.text
        if before.question:
            assert before.question.answer == legs[0][1], before.text


@pytest.mark.timeout(300)
@pytest.mark.parametrize("seeds", SEEDS)
@pytest.mark.parametrize("name", NAMES)
def test_marked_arrows_and_answers_are_those_of_the_run(name, seeds):
    for seed in seeds:
        slides = slides_of(name, seed)
        check_against_the_messages(slides)
        assert any(one.slide.question for one in slides) == (name != "rumor")


@pytest.mark.slow
@pytest.mark.timeout(300)
@pytest.mark.parametrize(
    "seeds",
    [range(1), pytest.param(range(1, 12), marks=pytest.mark.thorough)],
    ids=["few", "many"],
)
@pytest.mark.parametrize("name", NAMES)
def test_the_action_is_told_whichever_nodes_the_reader_kills(name, seeds):
    for seed in seeds:
        rng = Random(seed)
        with GuidedRun(name, seed).cluster as cluster:
            while len(cluster.alive) > 2:
                cluster.kill([one.name for one in rng.sample(cluster.alive, 2)])
                check_against_the_messages(director(cluster).run_guide("action"))
            cluster.restart([one.name for one in cluster if one.state == "dead"][:3])
            check_against_the_messages(director(cluster).run_guide("action"))


def test_a_rumor_among_dead_nodes_says_which_rounds_it_skips():
    with GuidedRun("rumor").cluster as cluster:
        cluster.kill([one.name for one in cluster.alive[2:]])
        told = " ".join(one.text for one in director(cluster).run_guide("action"))

    assert re.findall(r"Round (\d+)", told) == list("123456")
    assert "waits for a dead peer" in told
    assert "We skip to round" in told


@pytest.mark.parametrize("protocol", [Kademlia, Chord, Rumor, Flooding, RandomWalk])
def test_the_action_is_told_in_a_cluster_that_is_not_the_guides(protocol):
    with Cluster(protocol, 7, carrier="virtual", seed=5) as cluster:
        cluster.wait_ready()
        slides = director(cluster).run_guide("action")

    check_against_the_messages(slides)
    assert any(one.slide.messages for one in slides)
