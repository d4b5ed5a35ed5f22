"""The class that a student writes in a lab runs in a plain `Cluster`."""

from typing import Any

import pytest

from p2pkit import Cluster
from p2pkit.classroom.lab_files import released
from p2pkit.classroom.labs import LabSession, find
from p2pkit.classroom.labs.check_report import NO_PICTURES
from p2pkit.classroom.labs.lab0_wire import PingProtocol
from p2pkit.classroom.labs.lab4_kademlia.checks import harness as lab4
from p2pkit.classroom.labs.lab4_kademlia.wire import SPEC, Store
from p2pkit.classroom.labs.lab5_failure_detection.wire import Down
from p2pkit.core import Finished, Heard, MsgpackCodec, P2PError, Reply, Request
from p2pkit.harness.scenarios.student_protocol import examined
from p2pkit.observe import check
from p2pkit.protocols.registry import describe
from p2pkit.scenes.actions import actions_of
from tests.classroom.labs.solutions import COURSE
from tests.classroom.labs.solved_classes import NODES, names_of, solved

VIRTUAL = {"carrier": "virtual"}
SHARED = {"processes": 2, "addresses": "shared"}
on_both_backends = pytest.mark.parametrize(
    "options",
    [VIRTUAL, pytest.param(SHARED, marks=[pytest.mark.slow, pytest.mark.sockets])],
    ids=["virtual", "sockets"],
)


@pytest.mark.parametrize(
    "options",
    [VIRTUAL, pytest.param({"processes": 2}, marks=pytest.mark.thorough)],
    ids=["virtual", "sockets"],
)
@pytest.mark.parametrize("slug", NODES)
def test_every_solution_starts_and_connects(slug: str, options: Any) -> None:
    description = describe(solved(slug))
    actions_of(solved(slug), description)  # raises for one that has no form

    with Cluster(solved(slug), 5, seed=1, **options).wait_ready() as net:
        net.advance(1.5)

        assert len(net.snapshot(details=True).alive) == 5
        assert check.connected(net)


@on_both_backends
def test_kademlia_satisfies_the_lectures_oracles(options: Any) -> None:
    with Cluster(solved("lab4_kademlia"), 12, seed=1, k=3, **options) as net:
        net.wait_ready()
        farthest = max(net, key=lambda node: node.id ^ 77)
        farthest.put(77, b"song")
        net.wait_until(lambda _: check.holders(net, 77))

        assert farthest.get(77) == b"song"
        farthest.put(net[0].id, b"under an Id")
        net.wait_until(lambda _: farthest.get(net[0].id) == b"under an Id")
        assert check.buckets(net)
        assert check.k_closest(net, lookups=5)
        with pytest.raises(P2PError, match="an integer from 0 to 2"):
            farthest.get("song")


def test_a_restarted_member_of_a_ring_finds_its_successor_at_once() -> None:
    with Cluster(solved("lab3_chord"), 16, seed=1, bits=24, **VIRTUAL) as net:
        successor = net.wait_ready()[5].table()["successor"]

        net.restart(5)

        assert net[5].table()["successor"] == successor


def test_a_member_that_starts_late_does_not_find_everyone_silent() -> None:
    heartbeat = names_of(COURSE.source("lab5_failure_detection"))["Heartbeat"]
    with Cluster(heartbeat, 8, seed=1, **VIRTUAL) as net:
        net.advance(10)

        net.restart(0)
        net.advance(3)

        assert not list(net.trace.of(Down))


def kademlia_harness() -> lab4.Harness:
    case = find("lab4_kademlia").case("2.1", "generic")
    return lab4.Harness(examined(solved("lab4_kademlia"), SPEC), case)


def test_a_node_keeps_the_value_that_it_sends_to_itself() -> None:
    harness = kademlia_harness()

    harness.node.hear(harness.me.address, Store(harness.me, 77, b"song"))

    assert harness.node.ask("holds", 77)
    assert harness.held() == []


def test_a_newcomer_that_evicts_two_contacts_enters_once() -> None:
    harness = kademlia_harness()
    k = harness.node.node.config.k
    *old, newcomer = (harness.new_contact(lab4.BUCKET) for _ in range(k + 1))

    for sender in (*old, newcomer, old[0], newcomer):
        harness.ping_from(sender)
    harness.node.wait(2)

    assert harness.bucket().count(newcomer.id) == 1


@on_both_backends
def test_chord_nodes_with_the_same_id_are_refused(options: Any) -> None:
    with pytest.raises(P2PError, match="have the same id 0x3: use more bits"):
        Cluster(solved("lab3_chord"), 8, bits=5, seed=3, **options).start()


def test_pings_do_not_multiply_when_replies_are_late() -> None:
    with Cluster(solved("lab4_kademlia"), 20, carrier="virtual", seed=1, k=2) as net:
        net.link(latency=0.6)
        net.advance(15)
        sent = {kind: tally.messages for kind, tally in net.counters.sent.items()}

    assert 0 < sent["Ping"] <= 2 * (sent["FindNode"] + sent["Nodes"])


def test_a_get_records_its_key_and_its_route() -> None:
    with Cluster(solved("lab4_kademlia"), 8, carrier="virtual", seed=1) as net:
        net[0].get(77)

        [get] = [it.event for it in net.trace.of(Finished) if it.event.verb == "get"]
        assert get.target == 77
        assert {step.peer for step in get.steps} == {node.id for node in list(net)[1:]}


@on_both_backends
def test_chord_satisfies_the_lectures_oracles_after_a_crash(options: Any) -> None:
    with Cluster(solved("lab3_chord"), 6, seed=1, **options).wait_ready() as net:
        net.kill(2)
        net.wait_ready()

        assert check.ring(net)
        assert f"{net[0].id:08x}" in str(net[1].lookup(net[0].id))
        net.wait_until(lambda _: check.fingers(net))
        assert check.owners(net, range(0, 2**16, 9999))


@pytest.mark.parametrize(
    ("slug", "verb", "text"),
    [("lab1_gossip", "publish", b"storm"), ("lab2_search", "search", "Emma")],
)
def test_a_spread_is_traced_from_peer_to_peer(slug: str, verb: str, text: Any) -> None:
    with Cluster(solved(slug), topology=[(0, 1), (1, 2)], carrier="virtual") as net:
        net.call(0, verb, (text,))
        net.advance(10)

        senders = [record.event.sender for record in net.trace.of(Heard)]
        assert senders == [None, net[0].address, net[1].address]


class Question(Request, frozen=True):
    pass


class Response(Reply, frozen=True):
    number: int


def test_a_student_may_add_requests_as_in_the_lectures() -> None:
    class Mine(PingProtocol):
        codec = MsgpackCodec(Question, Response)

        async def fetch(self) -> Any:
            return (await self.ask(self.contacts[0], Question())).number

        def receive(self, sender: Any, message: Any) -> Response:
            return Response(7)

    with Cluster(Mine, 2, carrier="virtual") as net:
        assert net[0].fetch() == 7


@pytest.mark.parametrize(
    "get",
    [
        "return value",
        "self.done(key, value=value)",
        "self.done(key, value=value); return value",
        "self.ctx.emit(Ended(0, key, (), value))",
    ],
)
def test_a_get_may_return_its_value_or_report_it(get: str) -> None:
    notebook = COURSE.source("lab4_kademlia")
    [cell] = [cell for cell in notebook.cells if "class Kademlia(" in cell.source]
    assert "return value" in cell.source
    cell.source = cell.source.replace("return value", get)
    lab = find("lab4_kademlia")

    verdict = lab["4.1"].examine(
        LabSession(lab, names_of(notebook))._subject, lab.case("4.1", "generic")
    )

    assert verdict.share == 1


@pytest.mark.slow
@pytest.mark.parametrize("slug", list(NODES)[:6])
def test_closing_cells_name_the_missing_exercise(slug: str, monkeypatch: Any) -> None:
    notices: list[object] = []
    monkeypatch.setattr("p2pkit.classroom.labs.lab.show", notices.append)
    notebook = COURSE.source(slug)
    for cell, handout in zip(notebook.cells, released(notebook).cells, strict=True):
        if f"class {NODES[slug]}(" in cell.source:
            cell.source = handout.source

    assert not LabSession(find(slug), names_of(notebook)).can_run(NODES[slug])

    [shown] = map(repr, notices)
    assert f"{NODES[slug]}." in shown
    assert "is not written yet" in shown


def test_closing_cells_do_not_run_in_the_grader(monkeypatch: Any) -> None:
    session = LabSession(find("lab0_wire"), names_of(COURSE.source("lab0_wire")))
    assert session.can_run("Pinger")

    monkeypatch.setenv(NO_PICTURES, "1")

    assert not session.can_run("Pinger")


def test_a_class_can_run_before_the_exercises_that_build_on_it() -> None:
    notebook = COURSE.source("lab2_search")
    for cell, handout in zip(notebook.cells, released(notebook).cells, strict=True):
        if "class Flood(" not in cell.source:
            cell.source = handout.source
    session = LabSession(find("lab2_search"), names_of(notebook))

    assert session.can_run("Flood")
    assert not session.can_run("Flood", "Ring")


@pytest.mark.parametrize("name", ["Flood", "Ring"])
def test_a_second_search_returns_its_hit_too(name: str) -> None:
    kind = names_of(COURSE.source("lab2_search"))[name]
    with Cluster(kind, topology=[(0, 1), (1, 2), (2, 3)], **VIRTUAL) as net:
        net[3].share("Emma")

        hops = [[hit.hops for hit in net[0].search("Emma")] for _ in range(2)]

        assert hops == [[3], [3]]
        assert net[0].found("Emma") == 2
        assert net[0].search("Ulysses") == []
