"""Listings and solutions work in a room, and its pictures and counts are true."""

import inspect
import sys
from types import ModuleType

import pytest

from p2pkit import check, measure_cost, protocols, textbook
from p2pkit.classroom.lab_files.verify import apply_wrong_answer, read_wrong
from p2pkit.classroom.labs.lab1_gossip import rumor_id
from p2pkit.core import (
    Contact,
    Finished,
    Heard,
    Id,
    Message,
    MsgpackCodec,
    Protocol,
    topologies,
)
from p2pkit.scenes.director import director
from tests.calls.generated_programs import (
    Witness,
    disturb,
    load,
    looks_like_gossip,
    seeds,
    told,
    truth,
)
from tests.calls.summaries import final_report
from tests.classroom.labs.solutions import COURSE
from tests.classroom.labs.solved_classes import NODES, names_of, solved
from tests.cluster.room.hall import hall_of
from tests.support.sizes import large

pytestmark = [
    pytest.mark.sockets,
    pytest.mark.slow,
]


def pasted(kind, monkeypatch):
    """Return a listing's class as a student has it after pasting its source."""
    module = ModuleType("pasted")
    monkeypatch.setitem(sys.modules, "pasted", module)
    exec(inspect.getsource(sys.modules[kind.__module__]), vars(module))
    return getattr(module, kind.__name__)


def with_callbacks(slug):
    """Return a lab's other solution, which has no ``async`` method."""
    edits = read_wrong(COURSE.root / "source" / slug / "with_callbacks.toml")
    return names_of(apply_wrong_answer(COURSE.source(slug), edits))[NODES[slug]]


@pytest.mark.parametrize(
    "kind", [textbook.Kademlia, textbook.Chord, protocols.Kademlia]
)
@pytest.mark.essential
def test_every_guest_finds_every_guests_value(kind, monkeypatch):
    copy = pasted(kind, monkeypatch) if "textbook" in kind.__module__ else kind
    with hall_of(kind, 8) as hall:
        guests = hall.fill(kind, copy, kind, copy)
        room = hall.room.wait_ready()

        keys = {guest.put(guest.name): guest.name.encode() for guest in guests}

        assert all(type(key) is Id for key in keys)
        for node in (*guests, room["Ben"], room[7]):
            assert {key: node.get(key) for key in keys} == keys
        hall.until(lambda: all(check.holders(room, key) for key in keys))
        assert check.connected(room)


def test_a_result_has_the_same_types_for_the_lecturer():
    with hall_of(textbook.Kademlia, 4) as hall:
        ada = hall.join("Ada")

        closest = hall.room["Ada"].lookup(5)

        assert closest == ada.lookup(5)
        assert {type(peer) for peer in closest} == {Contact}


def test_a_long_bootstrap_reaches_the_trace_without_a_warning(caplog):
    with hall_of(textbook.Kademlia, 100) as hall:
        hall.join("Ada")

        hall.until(
            lambda: any(
                record.node == "Ada" and type(record.event) is Finished
                for record in hall.room.trace
            )
        )
        assert "too large" not in caplog.text


@pytest.mark.essential
def test_a_rumor_reaches_all_and_its_events_reach_the_trace(monkeypatch):
    copy = pasted(textbook.Rumor, monkeypatch)
    with hall_of(textbook.Rumor, 6, k=30, round_s=0.05) as hall:
        guests = hall.fill(copy, textbook.Rumor, copy)

        rumor = guests[0].publish("storm")

        hall.until(lambda: all(node.knows(rumor) for node in hall.room))
        heard = [record for record in hall.room.trace if type(record.event) is Heard]
        assert sorted(record.node for record in heard) == sorted(
            node.name for node in hall.room
        )


@pytest.mark.parametrize("kind", [large(textbook.Flooding), textbook.RandomWalk])
def test_a_search_crosses_guests_in_a_fixed_topology(kind, monkeypatch):
    with hall_of(kind, topology=topologies.ring(5)) as hall:
        hall.room.kill(4)
        ada, _, cleo = hall.fill(kind, pasted(kind, monkeypatch), kind)
        cleo.share("birch.mp3")

        hits = ada.search("birch")

        assert {hit.name for hit in hits} == {"birch.mp3"}


def lab_hall(slug, nodes=6, **options):
    return hall_of(solved(slug), nodes, **options)


def both_solutions(hall, slug):
    return hall.fill(*[solved(slug), with_callbacks(slug)] * 2)


def test_solutions_of_lab_1_spread_a_rumor():
    with lab_hall("lab1_gossip") as hall:
        guests = both_solutions(hall, "lab1_gossip")

        guests[1].publish(b"hail")

        hall.until(lambda: all(node.knows(rumor_id(b"hail")) for node in hall.room))


def test_solutions_of_lab_2_find_a_title():
    with lab_hall("lab2_search", None, topology=topologies.ring(6)) as hall:
        ada, *_, dev = both_solutions(hall, "lab2_search")
        dev.share("Emma")

        ada.search("Emma")

        hall.until(lambda: ada.found("Emma") == 1)


def test_solutions_of_lab_3_form_a_ring():
    with lab_hall("lab3_chord", bits=24) as hall:
        guests = both_solutions(hall, "lab3_chord")
        room = hall.room.wait_ready()

        hall.until(lambda: check.ring(room))
        for guest in guests:
            assert [guest.lookup(node.id).id for node in room] == [n.id for n in room]


def test_solutions_of_lab_4_store_and_find_a_value():
    with lab_hall("lab4_kademlia", 8, k=2) as hall:
        ada, _, cleo, _ = both_solutions(hall, "lab4_kademlia")
        room = hall.room.wait_ready()

        ada.put(77, b"song")

        hall.until(lambda: cleo.get(77) == room[7].get(77) == b"song")
        assert check.buckets(room)


@pytest.mark.parametrize("seeds", seeds(1, 60, 1))
def test_a_guests_call_has_the_programs_messages_hops_and_losses(seeds):
    for seed in seeds:
        with hall_of(Witness, 6, pace=0.1) as hall:
            ada, *_ = hall.fill(*[Witness] * 4)
            room = hall.room
            first, second = load(room, seed)
            disturb(room, seed, 0.1)
            other = room.begin(seed % 6, "run", "second", second)
            with measure_cost(room) as cost:
                ada.run("first", first)
                ada.inspect()  # after this round trip, the room knows that it has ended
            summary = (report := director(room).latest_report()) and report.summary
            other.result(60)
            room.advance(1)  # time for any message that the count has missed
            expected = truth(room, "first")
            is_ambiguous = looks_like_gossip(room, "first")

        assert len(cost.packets) == sum(not is_lost for *_, is_lost in expected), seed
        assert is_ambiguous or not cost.is_lower_bound, seed
        assert "Incomplete" not in repr(cost), seed
        assert (told(summary) if summary else []) == expected, seed


@pytest.mark.parametrize("kind", [textbook.Kademlia, protocols.Kademlia])
def test_a_guests_maintenance_gets_no_line_in_a_cost(kind):
    with hall_of(kind, 4) as hall:
        ada, _ = hall.fill(kind, kind)
        room = hall.room.wait_ready()
        with measure_cost(room) as cost:
            ada.put(b"song")

    assert cost.packets
    assert cost.notes == []


class Write(Message, frozen=True):
    pass


class Writer(Protocol):
    codec = MsgpackCodec(Write)

    def write(self):
        self.ctx.send(self.contacts[0], Write())

    def tick(self):
        self.ctx.after(1, self.tick)

    def receive(self, sender, message):
        pass


def test_a_guests_standing_timer_is_named_in_a_cost():
    with hall_of(Writer, 2) as hall:
        hall.fill(Writer)
        room = hall.room.wait_ready()
        with measure_cost(room) as before:
            room["Ada"].write()
        room["Ada"].tick()
        with measure_cost(room) as after:
            room["Ada"].write()

    assert before.notes == []
    assert after.notes[0].startswith("Not counted: messages of a guest's timer")


def test_a_guests_rumor_is_told_by_its_text():
    with hall_of(textbook.Rumor, 2) as hall:
        ada, _ = hall.fill(textbook.Rumor, textbook.Rumor)
        room = hall.room.wait_ready()
        with room.frames():
            ada.publish(b"no exam")
            sentence = final_report(room).summary.sentence

    assert "“no exam” took" in sentence


class Teller(Writer):
    async def ask(self):
        self.write()
        await self.sleep(0.05)


@pytest.mark.parametrize(("verb", "has_result"), [("write", False), ("ask", True)])
def test_a_guest_returns_nothing_only_if_she_has_waited(verb, has_result):
    with hall_of(Teller, 2) as hall:
        (ada,) = hall.fill(Teller)
        room = hall.room.wait_ready()
        with room.frames():
            for node in ada, room["Ada"], room[1]:
                getattr(node, verb)()
                sentence = final_report(room).summary.sentence
                assert ("it returned nothing" in sentence) == has_result, sentence
