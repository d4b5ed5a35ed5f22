"""Joining, leaving and losing a seat, and what the lecturer can do about it."""

import enum
import socket
import threading
from dataclasses import dataclass

import pytest

from p2pkit import Guest, Room, protocols, textbook
from p2pkit.cluster.room import connection, frames, reporter, server
from p2pkit.core import (
    ClusterError,
    Message,
    MsgpackCodec,
    P2PError,
    Protocol,
    format_address,
)
from tests.cluster.room.hall import hall_of

pytestmark = [
    pytest.mark.sockets,
    pytest.mark.slow,
]


class Note(Message, frozen=True):
    text: str


class Role(enum.Enum):
    READER = 1


@dataclass
class Tally:
    yes: int
    role: Role


class Writer(Protocol):
    codec = MsgpackCodec(Note)

    def __init__(self, ctx, config):
        super().__init__(ctx, config)
        self.inbox = []

    def write(self, to: tuple[str, int], text: str):
        self.ctx.send(to, Note(text))

    def read(self):
        return self.inbox

    def make(self, what: str):
        made = {"tally": Tally(3, Role.READER), "long": bytes(99_000), "odd": range(3)}
        return made[what]

    def refuse(self):
        raise P2PError("not today")

    def receive(self, sender, message):
        self.inbox.append(message.text)


class Edited(Writer):
    def read(self):
        return ["edited", *self.inbox]

    def own_method(self):
        return {Note("kept as it is")}


class Counts(Writer):
    def __init__(self, ctx, config):
        super().__init__(ctx, config)
        self.received = 0

    def receive(self, sender, message):
        self.received += 1
        self.ctx.send(sender, message)


class Raises(Writer):
    def receive(self, sender, message):
        return self.secret_plan[message.text]


class Loops(Writer):
    def receive(self, sender, message):
        while message.text:
            pass


class Floods(Writer):
    def receive(self, sender, message):
        while True:
            self.ctx.send(sender, message)


class Chatters(Writer):
    def chatter(self, to: tuple[str, int]):
        for _ in range(500):
            self.ctx.send(to, Note("noise"))
        self.ctx.after(0.001, lambda: self.chatter(to))


@pytest.fixture
def hall():
    with hall_of(Writer, 4) as hall:
        yield hall


def assert_goes_on(hall, sender, receiver):
    sender.write(receiver.address, "still there")
    hall.until(lambda: "still there" in receiver.read())


def test_a_student_takes_over_a_node_under_her_name(hall):
    before = hall.room[0].id, hall.room[0].address

    ada = hall.join("  Ada   Lovelace ")

    assert hall.room.students == [hall.room["Ada Lovelace"]] == [hall.room[0]]
    assert (ada.id, ada.address) == before
    assert list(hall.room.graph()) == ["Ada Lovelace", "n01", "n02", "n03"]
    assert hall.room.graph().nodes["Ada Lovelace"]["id"] == ada.id
    assert hall.room.address.startswith("127.0.0.1:")


def test_her_calls_behave_as_those_of_a_cluster(hall):
    ada, ben = hall.fill(Edited, Writer)

    ben.write("Ada", "by name")
    ben.write(0, "by index")

    hall.until(lambda: ada.read() == ["edited", "by name", "by index"])
    assert ada.own_method() == {Note("kept as it is")}
    with pytest.raises(P2PError, match="not today"):
        ada.refuse()
    with pytest.raises(P2PError, match="not today"):
        hall.room["Ada"].refuse()
    with pytest.raises(TypeError, match="missing"):
        ada.write()
    with pytest.raises(AttributeError, match="has no method 'wirte'"):
        ada.wirte  # noqa: B018
    assert ada.state == "alive"


def test_the_lecturer_gets_a_students_result_as_it_is_or_an_error(hall):
    ada = hall.join("Ada")

    assert hall.room["Ada"].make("tally") == Tally(3, Role.READER)
    with pytest.raises(
        P2PError, match="cannot leave Ada's laptop: it has 99,005 bytes"
    ):
        hall.room["Ada"].make("long")
    with pytest.raises(P2PError, match="a range cannot be sent"):
        hall.room["Ada"].make("odd")
    assert (ada.make("long"), ada.make("odd")) == (bytes(99_000), range(3))


@pytest.mark.alone  # a snapshot waits only `server.REFRESH_S` for her report
def test_an_explicit_read_of_her_state_is_current(hall, monkeypatch):
    monkeypatch.setattr(reporter, "REPORT_S", 3600)
    ada = hall.join("Ada", Counts)
    room = hall.room
    reads = [
        room["Ada"].inspect,
        lambda: room.details(0),
        lambda: room.snapshot(details=True).nodes[0].details,
    ]

    for count, read in enumerate(reads * 2, 1):
        room[1].write(ada.address, "one more")
        hall.until(lambda count=count: len(room[1].read()) == count)
        assert read()["received"] == count


@pytest.mark.essential
def test_she_still_hears_a_peer_after_more_messages_than_may_wait(hall):
    ada = hall.join("Ada")
    batch = connection.MAX_QUEUED_PER_SENDER // 2

    for total in range(batch, 5 * batch, batch):
        hall.room.call_many([(1, "write", (ada.address, "hello"))] * batch)
        hall.until(lambda total=total: len(ada.read()) == total)


def test_churn_does_not_revive_or_blame_an_absent_student(hall):
    hall.join("Ada").close()
    hall.until(lambda: hall.room["Ada"].state == "dead")
    run = hall.room.run

    run.rejoin(run.by_name["Ada"], run.rng)

    hall.until(lambda: hall.room["Ada"].state == "dead")
    assert run.crashed == set()


def test_a_call_on_its_way_during_a_restart_does_not_cost_her_the_seat(hall):
    ada = hall.join("Ada")
    ada._client.send(frames.Request(999, "read", b"\x90"))  # her node has given it up

    assert ada.read() == []
    assert ada.state == "alive"


def test_a_fixed_topology_says_that_it_cannot_grow(hall):
    with pytest.raises(ClusterError, match="open a new room with more nodes"):
        hall.room.add(2)


def test_she_gets_her_seat_back_after_an_edit_even_in_a_locked_room(hall):
    hall.join("Ben")
    first = hall.join("Ada")
    hall.room.lock()

    second = hall.join("ada", Edited)

    assert second.address == first.address
    assert hall.room["Ada"].read() == ["edited"]
    with pytest.raises(ClusterError, match="joined again"):
        first.read()
    with pytest.raises(ClusterError, match="closed to newcomers"):
        hall.join("Cleo")
    hall.room.unlock()
    assert hall.join("Cleo").state == "alive"


def test_the_code_alone_cannot_take_a_seat(hall, laptop):
    hall.allow_quick_returns()
    ada = hall.join("Ada")
    ada.close()
    hall.until(lambda: hall.room["Ada"].state == "dead")

    laptop("another")
    with pytest.raises(ClusterError, match="the name Ada is taken"):
        hall.join("ADA")
    with pytest.raises(ClusterError, match="Ada has left the room"):
        hall.room.restart("Ada")

    laptop("first")
    assert hall.join("Ada").address == ada.address


def test_a_removed_student_leaves_her_seat_to_the_rooms_class(hall, caplog):
    ada, ben = hall.fill(Edited, Writer)
    ada.write("Ben", "one message")
    hall.until(ben.read)

    hall.room.remove("Ada")

    hall.until(lambda: "removed you" in caplog.text)
    assert [node.name for node in hall.room.students] == ["Ben"]
    assert (hall.room[0].name, hall.room[0].read()) == ("n00", [])
    assert hall.room.counters.sent["Note"].messages == 1
    assert_goes_on(hall, ben, hall.room[0])
    with pytest.raises(ClusterError, match="no student is called 'Ada'"):
        hall.room.remove("Ada")
    with pytest.raises(IndexError, match="no node is called 'Ada': they are n00, Ben"):
        hall.room.kill("Ada")
    assert hall.join("Ada").address == ada.address


def test_the_lecturer_crashes_restarts_and_cuts_off_a_student(hall):
    ada, ben = hall.fill(Edited, Writer)

    hall.room.kill("Ada")
    with pytest.raises(ClusterError, match=r"dead|ended"):
        ada.read()
    hall.room.restart("Ada")
    assert ada.read() == ["edited"]

    hall.room.partition([["Ada", 2], ["Ben", 3]])
    ben.write("Ada", "lost")
    ben.inspect()  # after this round trip, the seat has sent it
    hall.room.heal()
    assert_goes_on(hall, ben, ada)
    assert ada.read() == ["edited", "still there"]


def test_a_failed_join_says_why(hall):
    room = hall.room
    wrong = room.code[:-1] + ("1" if room.code.endswith("0") else "0")
    with socket.create_server(("127.0.0.1", 0)) as closed:
        nowhere = format_address(closed.getsockname())
    older = type("Note", (Message,), {"__annotations__": {"body": str}}, frozen=True)
    other = type("Other", (Writer,), {"codec": MsgpackCodec(older)})

    for address, code, name, kind, why in [
        (nowhere, room.code, "Ada", Writer, "no room is open at"),
        (room.address, wrong, "Ada", Writer, "is not the code of the room"),
        (room.address, "1234", "Ada", Writer, "not a room's code"),
        (room.address, room.code, "", Writer, "cannot be a name"),
        (room.address, room.code, "A<script>", Writer, "cannot be a name"),
        (room.address, room.code, "n07", Writer, "the room's own nodes"),
        (room.address, room.code, "Ada", textbook.Rumor, "runs Writer .* lacks Note"),
        (room.address, room.code, "Ada", other, r"Note\(body\) in place of Note\(text"),
        (room.address, room.code, "Ada", protocols.Gnutella, "uses streams"),
    ]:
        with pytest.raises(ClusterError, match=why):
            Guest(address, code, name, kind)

    assert "you have 0.1: install" in hall.raw(version="0.1").reason()
    assert "cannot be a name" in hall.raw("<b>").reason()
    assert room.students == []
    with Guest(room.address, room.code.lower().replace("-", " "), "Zoë", Writer):
        hall.fill(Writer, Writer, Writer)
        with pytest.raises(ClusterError, match="all 4 seats are taken"):
            hall.join("Late")


def test_a_refused_guest_is_not_cut_off_before_it_can_read_the_reason(hall):
    hall.set_in_server(server, "FAREWELL_S", 60)
    raw = hall.raw("<b>")

    assert "cannot be a name" in raw.reason()
    raw.sock.settimeout(0.2)
    with pytest.raises(TimeoutError):  # a reset could discard an unread reason
        raw.sock.recv(1)


def test_guessing_the_code_is_limited(hall):
    for _ in range(server.MAX_GUESSES):
        assert "not this room's code" in hall.raw(code="0" * 12).reason()

    assert "too many wrong codes" in hall.raw().reason()


@pytest.mark.parametrize(
    ("options", "why"),
    [
        ({"listen": "0.0.0.0:7070"}, "this machine's address"),
        ({"carrier": "virtual"}, "leave out carrier="),
        ({"nodes": 1}, "at least 2 nodes"),
    ],
)
def test_refuses_what_cannot_be_a_room(options, why):
    with pytest.raises(ClusterError, match=why):
        Room(Writer, **options)


def test_a_second_room_at_an_address_says_what_to_do(hall):
    with pytest.raises(ClusterError, match=r"your own .* room\.close\(\)"):
        Room(Writer, 2, listen=hall.room.address)


@pytest.mark.parametrize(
    ("kind", "why"),
    [
        (Raises, "no attribute 'secret_plan'"),
        (Loops, "has not answered for 5 s; it was in receive at line"),
        (Floods, "1,000 messages and events"),
    ],
)
def test_a_faulty_class_crashes_only_its_node_and_only_she_is_told(
    hall, kind, why, caplog
):
    hall.allow_quick_returns()
    ada, ben, cleo = hall.fill(kind, Writer, Writer)

    ben.write("Ada", "boom")

    assert_goes_on(hall, cleo, ben)
    hall.until(lambda: why in caplog.text and hall.room["Ada"].state == "dead")
    with pytest.raises(ClusterError, match=why):
        ada.read()
    assert "secret_plan" not in repr([*hall.room.trace, *hall.room.history])
    assert hall.room.run.crashed == set()
    names = lambda: [thread.name for thread in threading.enumerate()]  # noqa: E731
    hall.until(lambda: names().count("p2pkit-guest") == 2)
    assert_goes_on(hall, cleo, hall.join("Ada", Writer))


def test_a_steady_flood_is_slowed_and_its_victim_keeps_her_seat(hall, caplog):
    ada, ben, cleo = hall.fill(Chatters, Writer, Writer)

    ada.chatter("Ben")

    hall.until(lambda: "so it is slowed down" in caplog.text)
    assert_goes_on(hall, cleo, ben)


def test_a_silent_laptop_is_a_crashed_node_and_is_told_so(hall):
    raw = hall.raw()
    raw.send(frames.Answer([frames.Returned(raw.take_seat().call, b"\xc0")]))
    hall.set_in_server(frames, "HEARTBEAT_S", 0.1)

    assert "has not answered" in raw.reason()
    hall.until(lambda: hall.room["Raw"].state == "dead")


def test_guests_learn_that_the_room_has_closed(hall, caplog):
    ada = hall.join("Ada")

    hall.room.close()

    with pytest.raises(ClusterError, match="closed the room"):
        ada.read()
