"""A pasted listing gets its guide, and an edited one runs its scenario."""

import importlib
import inspect
import sys
import types
from dataclasses import replace

import pytest

from p2pkit import Cluster, check, textbook
from p2pkit.core import ClusterError, Message, MsgpackCodec, Protocol, RequestTimeout
from p2pkit.protocols import describe
from p2pkit.scenes.examples import behaves_as_listing, play, verdicts
from p2pkit.scenes.scenario import ScenarioRun, scenario_of
from p2pkit.textbook.description import KADEMLIA
from p2pkit.view.sessions.guides import GuidedRun

LISTINGS = ["rumor", "flooding", "random_walk", "chord", "kademlia"]


@pytest.fixture
def paste(monkeypatch):
    def paste(module, old="", new=""):
        source = inspect.getsource(importlib.import_module(f"p2pkit.textbook.{module}"))
        assert old in source
        cell = types.ModuleType("cell")
        monkeypatch.setitem(sys.modules, "cell", cell)
        exec(source.replace(old, new, 1), vars(cell))
        return getattr(cell, module.title().replace("_", ""))

    return paste


def played(kind, seed):
    cluster, problems = play(ScenarioRun(scenario_of(kind), kind, seed))
    return cluster, " ".join(problems)


def sentences(kind):
    run = GuidedRun(kind)
    run.cluster.close()
    return [one.text for one in run.slides]


@pytest.mark.slow
@pytest.mark.parametrize("module", LISTINGS)
def test_an_unchanged_copy_gets_the_guide(paste, module):
    copy = paste(module)

    assert sentences(copy) == sentences(getattr(textbook, copy.__name__))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("module", "old", "new"),
    [
        ("kademlia", "self.spawn(self._maintain_forever())", "pass"),  # "hourly"
        ("chord", "self.spawn(self._maintain_forever())", "pass"),  # "periodic"
        ("rumor", "< self.config.k:", "< 2:"),  # "a larger k"
        ("chord", "await self._stabilize()\n                return", "return"),
        ("kademlia", "await self._refresh()\n        if contacts", "if contacts"),
    ],
)
def test_an_edit_that_no_slide_shows_still_loses_the_reasons(paste, module, old, new):
    assert not behaves_as_listing(paste(module, old, new), seed=7)


def test_a_flood_without_duplicate_detection_is_not_said_to_drop_queries(paste):
    kind = paste("flooding", "if query.id in self.came_from:", "if False:")

    told = " ".join(sentences(kind))

    assert "drops" not in told
    assert "it returned no results" in told
    assert 'FAILED: cluster[0].search("birch") != []' in told
    assert "of 380 Query messages were wasted" in told
    assert "as published" not in describe(kind).title
    assert describe(kind).summary.startswith("In the listing, each node")


@pytest.mark.slow
def test_an_edited_class_has_no_action_that_gives_reasons():
    class AsksTheSecondClosestFirst(textbook.Kademlia):
        description = replace(KADEMLIA, title="Changed")

        async def get(self, key):
            second = textbook.kademlia.by_distance(self._contacts(), key)[1]
            await self._call(second, textbook.kademlia.FindValue(key))
            return await super().get(key)

    run = GuidedRun(AsksTheSecondClosestFirst)
    run.cluster.close()

    assert run.slides[0].text.startswith("Changed does not behave as the listing")
    assert "it returned “hello”" in run.slides[1].text
    assert run.message["action"] is None


@pytest.mark.filterwarnings("ignore::p2pkit.core.errors.CrashWarning")
@pytest.mark.parametrize(
    ("old", "new"),
    [("matches(query.text", "matches(query.txt"), ("self.links.add(s", "self.x.add(s")],
    ids=["in the search", "while joining"],
)
def test_a_class_that_raises_is_shown_with_its_error(paste, old, new):
    told = sentences(paste("flooding", old, new))

    assert any("crashed: AttributeError" in one for one in told)


def test_nodes_that_all_crash_while_joining_run_no_operation_and_can_be_rewound(paste):
    run = GuidedRun(paste("flooding", "await self.ask(peer, Connect())", "1 / 0"))
    with run.cluster as cluster:
        moment_s = cluster.now() + 1
        cluster.advance(2)
        cluster.rewind(moment_s)

        assert (cluster.now(), len(cluster.alive)) == (moment_s, 0)

    told = " ".join(one.text for one in run.slides)
    assert "25 of 25 nodes crashed while they joined" in told
    assert "KeyError" not in told


@pytest.mark.slow
def test_messages_that_multiply_are_cut_off(paste, monkeypatch):
    monkeypatch.setattr("p2pkit.scenes.examples.MAX_MESSAGES", 200)
    step = "self.ctx.send(peer, onward)"
    kind = paste("random_walk", step, f"for _ in range(5): {step}")

    assert any("stopped after more than 200" in one for one in sentences(kind))


@pytest.mark.slow
def test_nodes_that_cannot_converge_say_so_after_few_messages(monkeypatch):
    monkeypatch.setattr("p2pkit.cluster.control.convergence.FRUITLESS_MESSAGES", 200)

    class Forgetful(textbook.Kademlia):
        def _bucket_index(self, contact):
            return 159

    with Cluster(Forgetful, 10, k=2, alpha=1, seed=7, carrier="virtual") as cluster:
        with pytest.raises(ClusterError, match="still lack something"):
            cluster.wait_ready()

        assert cluster.run.carrier.messages_sent() < 1000 * len(cluster)
        assert len(cluster.alive) == 10


@pytest.mark.parametrize("does_join_fail", [True, False])
def test_nodes_that_know_no_peer_run_few_rounds(does_join_fail):
    calls = []

    class Lonely(textbook.Flooding):
        async def bootstrap(self, contacts):
            calls.append(self)
            if contacts and does_join_fail:
                raise RequestTimeout("no contact answered")

        async def maintain(self):
            calls.append(self)

    cluster, problem = played(Lonely, seed=7)
    with cluster:
        assert "has not converged" in problem
        assert len(calls) < 100 * len(cluster)


def test_a_scenario_names_a_join_that_never_ends():
    class Patient(textbook.Flooding):
        async def bootstrap(self, contacts):
            await self.sleep(1e6)

    cluster, problem = played(Patient, seed=7)
    cluster.close()

    assert "bootstrap does not return" in problem


@pytest.mark.slow
@pytest.mark.parametrize("name", textbook.__all__)
def test_every_verdict_on_the_scenario_of_a_listing_holds(name):
    cluster, problem = played(getattr(textbook, name), seed=7)
    with cluster:
        found = verdicts(cluster)

    assert problem == ""
    assert len(found) >= 2
    assert [one for one in found if not one] == []


class Note(Message, frozen=True):
    text: str


class Kademlia(Protocol):
    """Has only the name in common with the listing."""

    codec = MsgpackCodec(Note)

    def tell(self, text: str):
        self.ctx.send(self.contacts[0], Note(text))

    def receive(self, sender, message):
        self.heard = message.text


def test_an_unrelated_class_with_a_listings_name_runs_its_own_first_action():
    cluster, problem = played(Kademlia, seed=1)
    with cluster:
        assert cluster[1].inspect() == {"heard": "hello"}
        claims = [one.claim for one in verdicts(cluster)]
        assert check.buckets(cluster).outcome == "inconclusive"
        assert "no method lookup" in check.k_closest(cluster).detail

    assert problem == ""
    assert claims == ["no node crashes", "all nodes are connected"]
