"""The five guides hold for any seed, and their sentences agree with their pictures."""

import re
from dataclasses import replace
from functools import cache
from itertools import pairwise

import pytest

from p2pkit.core import P2PError
from p2pkit.textbook import Kademlia, kademlia
from p2pkit.textbook.description import KADEMLIA
from p2pkit.view.guides import GuidedRun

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
    return [peers for peers, _, category, _ in trails if category == color]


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
        assert len(slides) <= 22, seed
        for text, scene, _ in slides:
            assert re.fullmatch(r"[^.]{20,180}\.", text), seed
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
            for _, peer in arrows(slide, "request"):
                left = [
                    x for x in colored(slide, "known to that node") if x not in asked
                ]
                shown = {x: number_in(slide.scene.looks[x].badge) for x in left}
                assert [x for x in left if shown[x] <= shown[peer]] == [peer], seed
                assert slide.text.startswith(f"{peer} (d = {shown[peer]})")
                asked.append(peer)
        assert len(asked) >= 2, seed


@pytest.mark.timeout(300)
@pytest.mark.parametrize("seeds", SEEDS)
def test_kademlia_shows_every_request_that_it_counts(seeds):
    for seed in seeds:
        shown = 0
        for slide in slides_of("kademlia", seed):
            shown += len(arrows(slide, "request"))
            if "the lookup ends" in slide.text:
                assert number_in(slide.text) == shown, seed
                shown = 0


@pytest.mark.timeout(300)
@pytest.mark.parametrize("seeds", SEEDS)
def test_chords_fingers_follow_from_the_ids_shown(seeds):
    for seed in seeds:
        slide = next(x for x in slides_of("chord", seed) if "To skip ahead" in x.text)
        ids = {name: number_in(look.badge) for name, look in slide.scene.looks.items()}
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
        slides = slides_of("rumor", seed)[1:7]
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


def test_a_guide_refuses_to_give_a_reason_that_the_run_contradicts():
    class AsksTheSecondClosestFirst(Kademlia):
        description = replace(KADEMLIA, title="Changed")

        async def get(self, key):
            second = kademlia.by_distance(self._contacts(), key)[1]
            await self._call(second, kademlia.FindValue(key))
            return await super().get(key)

    with pytest.raises(P2PError, match=r"guide of Changed failed.*not the closest"):
        GuidedRun(AsksTheSecondClosestFirst)
