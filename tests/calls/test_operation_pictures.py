"""An action or a path has its protocol's own picture, step by step."""

import re
from collections import Counter
from dataclasses import replace

import pytest

from p2pkit import Cluster
from p2pkit.core import Finished, Heard, Message, MsgpackCodec, Protocol
from p2pkit.core.description import Chart, Description, Drawing, Look
from p2pkit.faults import Constant
from p2pkit.observe.frames import Scene
from p2pkit.protocols.registry import find
from p2pkit.protocols.spread_drawing import INFECTIVE, REMOVED, SUSCEPTIBLE
from p2pkit.scenes.director import director
from p2pkit.scenes.start import start_scene
from tests.support.sizes import slow
from tests.view.command_runner import CommandRunner, follow


def scenes_of(played):
    """Return the picture after each step, from the start to the outcome."""
    scene, scenes = Scene(), []
    for number, frame in enumerate(played["pictures"]):
        assert frame.number == number
        scene.apply(frame)
        assert not scene.legend.error
        scenes.append(scene.copy())
    assert len(scenes) == len(played["hops"]) + 2
    return scenes


def colored(scene, color):
    return {name for name, look in scene.looks.items() if look.color == color}


def owners_in(scene):
    return colored(scene, "has the file") | colored(scene, "has a match")


def route(scene):
    return [trail for look in scene.looks.values() for trail in look.trails]


@pytest.mark.parametrize("name", ["rumor", "textbook-rumor"])
@pytest.mark.parametrize("is_action", [True, False], ids=["action", "path"])
def test_each_step_of_a_rumor_has_its_states_while_others_spread(name, is_action):
    with start_scene(name, 10, carrier="virtual") as cluster:
        do = CommandRunner(cluster)
        if is_action:
            played = follow(do, "publish")
        else:
            rumor = cluster[3].publish(b"hello")
            cluster.advance(5)
            do.session.play(rumor, None)
            played = do.session.hello()["play"]

    start, *steps, outcome = scenes_of(played)
    assert colored(start, INFECTIVE) == {"n03"}
    informed = {"n03"}
    for hop, scene in zip(played["hops"], steps, strict=True):
        if hop["target"] not in informed:
            assert hop["target"] in colored(scene, INFECTIVE)
        informed.add(hop["target"])
        assert colored(scene, SUSCEPTIBLE) == scene.looks.keys() - informed
        assert scene.samples[-1][1] == Counter(x.color for x in scene.looks.values())
    assert colored(outcome, REMOVED) == informed


@pytest.mark.slow
@pytest.mark.parametrize("action", ["lookup", slow("put")])
@pytest.mark.parametrize("name", ["chord", "textbook-chord"])
def test_the_distance_left_on_a_ring_only_falls(name, action):
    with start_scene(name, 10, carrier="virtual") as cluster:
        do, longest = CommandRunner(cluster), 0
        director(cluster).pause()
        for node in cluster:
            follow(do, action, node.name)
            summary = director(cluster).latest_report().summary
            asked = [x for x in summary.forward if x.kind == "FindSuccessor"]
            way = [node, *(cluster[request.target] for request in asked)]
            left = [(summary.key - peer.id) % 2**160 for peer in way]
            assert left == sorted(left, reverse=True)
            assert [request.hop for request in asked] == list(range(1, len(way)))
            longest = max(longest, len(way))

    assert longest >= 3


@pytest.mark.parametrize("name", ["kademlia", "textbook-kademlia"])
def test_a_lookup_gains_its_hops_as_the_replies_arrive(name):
    with start_scene(name, 32, carrier="virtual") as cluster:
        do = CommandRunner(cluster)
        scenes = scenes_of(follow(do, "lookup", "n14"))
        done = [x for x in cluster.trace.of(Finished) if x.node == "n14"]
        do.session.play(next(x for x in done if x.event.verb == "lookup"), None)
        path = scenes_of(do.session.hello()["play"])

    assert [len(route(one)) for one in scenes[:3]] == [0, 0, 1]
    assert [len(route(one)) for one in path[:2]] == [0, 1]
    assert path[-1].looks["n14"].trails == scenes[-1].looks["n14"].trails
    assert [name for name, x in scenes[-1].looks.items() if x.trails] == ["n14"]


@pytest.mark.parametrize(
    ("name", "action"),
    [
        ("gnutella", "search"),
        ("textbook-flooding", "search"),
        ("textbook-random-walk", "walk"),
    ],
)
def test_a_search_marks_and_names_the_owners_that_answered(name, action):
    with start_scene(name, 18, carrier="virtual") as cluster:
        played = follow(CommandRunner(cluster), action)
        sentence = next(x.text for x in director(cluster).outcomes if x.name == action)

    start, *_, outcome = scenes_of(played)
    owners = owners_in(outcome)
    named = set(re.findall(r"n\d\d", sentence)) - {"n03"}
    assert not owners_in(start)
    assert named <= owners <= {"n01", "n09", "n17"}
    if action == "search":
        assert named == owners
        assert len(owners) > 1
    else:
        assert "the first hit came from n" in sentence


class Token(Message, frozen=True):
    pass


class Chain(Protocol):
    """Passes a token on, and emits an event only if its drawing needs one."""

    codec = MsgpackCodec(Token)
    has_token, peer = False, None
    description = Description(
        drawing=Drawing(lambda it: Look(str(it.has_token)), Chart("Tokens"))
    )

    def link(self, peer):
        self.peer = peer

    def start(self, times: int = 1):
        self.receive(None, Token())

    def receive(self, sender, message):
        self.has_token = True
        self.ctx.emit(Heard(b"the token", sender))
        if self.peer:
            self.ctx.send(self.peer, message)


def _mark_receivers(overview):
    return {x.node: Look("True") for x in overview.records if type(x.event) is Heard}


class CombinedChain(Chain):
    description = replace(Chain.description, drawing=Drawing(combine=_mark_receivers))


@pytest.mark.parametrize("kind", [Chain, CombinedChain])
@pytest.mark.parametrize(
    "backend",
    [
        {"carrier": "virtual"},
        pytest.param({"processes": 2}, marks=[pytest.mark.sockets, pytest.mark.slow]),
    ],
    ids=["virtual", "sockets"],
)
def test_an_outside_drawing_moves_with_each_message(kind, backend):
    with Cluster(kind, 4, seed=1, **backend) as cluster:
        cluster.link(latency=Constant(0.005))  # all within one frame of the cluster
        for index in range(3):
            cluster[index].link(cluster[index + 1].address)
        do = CommandRunner(cluster)
        scenes = scenes_of(follow(do, "start", "n00"))
        do.session.close()

    assert [len(colored(one, "True")) for one in scenes] == [1, 2, 3, 4, 4]


def test_a_scene_says_which_settings_it_changes():
    with start_scene("kademlia", 4, carrier="virtual") as cluster:
        said = director(cluster).about()["settings"]
    with Cluster(find("kademlia")[1], 4, carrier="virtual") as cluster:
        assert not director(cluster).about()["settings"]

    assert said == "This scene sets k = 2 (default 8), alpha = 1 (default 3)."


def test_a_scene_names_a_long_setting_without_its_value():
    with start_scene("updates", carrier="virtual") as cluster:
        said = director(cluster).about()["settings"]

    assert "its own key" in said
    assert not re.search(r"[0-9a-f]{16}", said)
