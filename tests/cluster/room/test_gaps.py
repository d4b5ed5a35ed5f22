"""A guest survives a gap in the network, and a cell that runs again holds one seat."""

import random
import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from types import SimpleNamespace

import pytest
from IPython.core.interactiveshell import InteractiveShell
from traitlets.config import Config

from p2pkit import Guest, Room, check, measure_cost, space_time, still, textbook, watch
from p2pkit.cluster.room import client, frames, server, worker
from p2pkit.core import (
    ClusterError,
    Message,
    MsgpackCodec,
    P2PError,
    Protocol,
    RequestTimeout,
    format_address,
)
from p2pkit.observe import search
from tests.cluster.room.hall import NAMES, hall_of
from tests.cluster.room.relay import Relay

pytestmark = [
    pytest.mark.sockets,
    pytest.mark.slow,
]


class Note(Message, frozen=True):
    text: str


class Diary(Protocol):
    codec = MsgpackCodec(Note)

    def __init__(self, ctx, config):
        super().__init__(ctx, config)
        self.notes = []
        self.ticks = 0
        self._tick()

    def _tick(self):
        self.ticks += 1
        self.ctx.after(0.2, self._tick)

    def keep(self, text: str):
        self.notes.append(text)

    async def keep_later(self, text: str):
        self.notes.append("waiting")
        await self.sleep(1)
        self.notes.append(text)
        return self.notes

    async def wait_for_note(self, text: str):
        self.notes.append("waiting")
        while text not in self.notes:
            await self.sleep(0.05)

    def read(self):
        return self.notes

    def write(self, to: tuple[str, int], text: str):
        self.ctx.send(to, Note(text))

    def receive(self, sender, message):
        self.notes.append(message.text)


@pytest.fixture(autouse=True)
def short_waits(monkeypatch):
    monkeypatch.setattr(worker, "GRACE_S", 0.1)
    monkeypatch.setattr(client, "RETRY_S", 0.1)


@pytest.fixture
def hall():
    with hall_of(Diary, 2) as hall:
        hall.allow_quick_returns()
        yield hall


@pytest.fixture
def link(hall):
    with Relay(hall.room) as link:
        yield link


@pytest.fixture
def ada(hall, link):
    with Guest(link.address, hall.room.code, "Ada", Diary) as ada:
        ada.keep("before")
        yield ada


@pytest.fixture
def shell(tmp_path, monkeypatch):
    monkeypatch.setenv("IPYTHONDIR", str(tmp_path))
    config = Config(HistoryManager={"enabled": False})
    names = {"Guest": Guest, "Room": Room, "Diary": Diary}
    shell = InteractiveShell.instance(config=config, user_ns=names)
    yield shell
    for value in list(names.values()):
        if isinstance(value, Guest | Room):
            value.close()
    shell.restore_sys_module_state()
    InteractiveShell.clear_instance()


def cut(hall, link, guest):
    link.cut()
    hall.until(lambda: guest.state == hall.room[guest.name].state == "dead")


def names_in(room):
    return sorted(node.name for node in room.students)


def test_her_node_goes_on_with_its_state_its_timers_and_her_calls(hall, link, ada):
    ben = hall.join("Ben")
    hall.room.lock()
    with ThreadPoolExecutor() as pool:
        running = pool.submit(ada.keep_later, "slow")
        hall.until(lambda: "waiting" in ada.read())
        cut(hall, link, ada)
        with pytest.raises(RequestTimeout, match="connection to the room is away"):
            ada.keep("given up", timeout_s=0.05)
        waiting = pool.submit(ada.keep, "meanwhile")

        link.mend()

        waiting.result()
        assert "slow" in running.result()
    assert sorted(ada.read()) == ["before", "meanwhile", "slow", "waiting"]
    assert ada.state == hall.room["Ada"].state == "alive"
    ticks = hall.room["Ada"].inspect()["ticks"]
    ben.write("Ada", "after")
    hall.until(lambda: "after" in ada.read() and ada.inspect()["ticks"] > ticks)


@pytest.mark.thorough
@pytest.mark.timeout(180)
def test_a_ring_closes_again_after_a_gap_at_the_lecturer(monkeypatch):
    monkeypatch.setattr(worker, "GRACE_S", 3.0)
    with (
        hall_of(textbook.Chord, 10, successors=3, stabilize_s=1.0) as hall,
        Relay(hall.room) as link,
        ExitStack() as stack,
    ):
        room = hall.room
        for name in NAMES[:6]:
            stack.enter_context(Guest(link.address, room.code, name, textbook.Chord))
        room.wait_ready()
        students = {node.address for node in room.students}

        def has_lost_them(seat):
            successors = [edge for edge in seat.neighbors() if edge.kind == "successor"]
            return students.isdisjoint(edge.to.address for edge in successors)

        link.cut()
        hall.until(lambda: all(map(has_lost_them, room[6:])))
        link.mend()

        hall.until(lambda: len(room.alive) == 10 and check.ring(room))


@pytest.mark.parametrize("is_during_gap", [False, True])
def test_a_killed_node_does_not_come_back(hall, link, ada, is_during_gap):
    if not is_during_gap:
        hall.room.kill("Ada")
    cut(hall, link, ada)
    if is_during_gap:
        hall.room.kill("Ada")
    hall.until(lambda: ada._worker.is_away)

    link.mend()

    with pytest.raises(ClusterError, match="dead"):
        ada.read()
    assert ada.state == hall.room["Ada"].state == "dead"
    hall.room.restart("Ada")
    assert ada.read() == []


def test_a_scheduled_kill_ends_a_node_that_is_away(hall, link, ada):
    room = hall.room
    record = room.run.by_name["Ada"]
    cut(hall, link, ada)
    hall.until(lambda: record.away_state)
    with pytest.raises(ClusterError, match="laptop of Ada is not connected"):
        room["Ada"].read()

    room.at(0, "kill", "Ada")
    hall.until(lambda: "killed" in record.cause_of_death)
    link.mend()

    with pytest.raises(ClusterError, match="dead"):
        ada.read()
    assert room["Ada"].state == "dead"


def test_a_paused_node_comes_back_paused(hall, link, ada):
    hall.room.pause("Ada")
    cut(hall, link, ada)

    link.mend()

    hall.until(lambda: hall.room["Ada"].state == "paused")
    hall.room.resume("Ada")
    assert ada.read() == ["before"]


def test_a_removed_student_does_not_come_back(hall, link, ada):
    cut(hall, link, ada)
    hall.room.remove("Ada")

    link.mend()

    with pytest.raises(ClusterError, match="removed you"):
        ada.read()
    assert hall.room.students == []


def test_an_earlier_guest_does_not_take_the_seat_back(hall, link, ada):
    cut(hall, link, ada)
    again = hall.join("Ada")
    again.keep("new")

    link.mend()

    with pytest.raises(ClusterError, match="another guest has joined as Ada"):
        ada.read()
    assert again.read() == ["new"]


def test_a_guest_does_not_slip_into_a_new_room(hall, link, ada):
    cut(hall, link, ada)
    with hall_of(Diary, 2) as other:
        link.target = other.room.address

        link.mend()

        with pytest.raises(ClusterError, match="opened a new room"):
            ada.read()
        assert other.room.students == []


def test_only_a_call_that_a_gap_has_met_gives_a_warning(hall, link, ada, caplog):
    with ThreadPoolExecutor() as pool:
        hers = pool.submit(ada.wait_for_note, "go")
        lecturers = hall.room.begin("Ada", "wait_for_note", "go")
        hall.until(lambda: ada.read().count("waiting") == 2)
        cut(hall, link, ada)
        later = pool.submit(ada.keep, "go")

        link.mend()

        later.result()
        hers.result()
    [warning] = [text for text in caplog.messages if "repeat" in text]
    assert warning.startswith("wait_for_note was under way")
    assert "Ada is away" in str(lecturers.exception())


def test_a_call_that_late_inputs_end_gives_a_warning(hall, ada, caplog, monkeypatch):
    with ThreadPoolExecutor() as pool:
        hers = pool.submit(ada.wait_for_note, "go")
        hall.until(lambda: "waiting" in ada.read())
        monkeypatch.setattr(frames, "HEARTBEAT_S", -1)  # every input is now late

        hall.room["Ada"].keep("go")

        hers.result()
    assert "wait_for_note was under way" in caplog.text


def test_a_call_that_begins_after_a_silence_gives_no_warning(ada, caplog):
    ada._worker._heard_s -= 60

    ada.keep("after")

    assert "was under way" not in caplog.text


@pytest.mark.parametrize(("silent_s", "is_gap"), [(1, False), (3, True)])
def test_the_time_that_her_code_computes_is_no_gap(
    hall, caplog, monkeypatch, silent_s, is_gap
):
    clock = SimpleNamespace(now_s=0.0)
    clock.monotonic = lambda: clock.now_s
    monkeypatch.setattr(worker, "time", clock)

    class Thinker(Protocol):
        codec = Diary.codec

        async def think(self):
            clock.now_s += 4.5
            await self.sleep(0.01)

        def receive(self, sender, message):
            pass

    with Guest(hall.room.address, hall.room.code, "Ada", Thinker) as ada:
        send = ada._worker._send
        began_s = clock.now_s

        def send_before_a_silence(frame):
            if isinstance(frame, frames.Answer) and clock.now_s > began_s:
                clock.now_s = began_s + 4.5 + silent_s
            send(frame)

        monkeypatch.setattr(ada._worker, "_send", send_before_a_silence)

        ada.think()

    assert ("think was under way" in caplog.text) == is_gap


def test_a_guest_tries_once_after_the_deadline(hall, link, ada, monkeypatch):
    monkeypatch.setattr(client, "RECONNECT_S", 0)
    on_gap = ada._client._on_gap

    def mend_at_once(reason):
        link.mend()
        on_gap(reason)

    monkeypatch.setattr(ada._client, "_on_gap", mend_at_once)

    link.cut()

    assert ada.read() == ["before"]


def test_what_needs_a_cluster_refers_a_guest_to_her_view(ada):
    for function in still, space_time, check.connected:
        with pytest.raises(P2PError, match=r"whole cluster.*watch\(me\)"):
            function(ada)
    with pytest.raises(TypeError, match=r"watch\(me\)"), measure_cost(ada):
        pass
    with pytest.raises(TypeError, match=r"watch\(me\)"):
        search.measure(ada, 0, "song")


def test_a_guest_gives_up_in_the_end(hall, link, ada, monkeypatch):
    monkeypatch.setattr(client, "RECONNECT_S", 0.3)

    cut(hall, link, ada)

    with pytest.raises(ClusterError, match="has not returned"):
        ada.read()


def test_only_her_session_on_her_laptop_comes_back_and_not_past_a_bound(hall):
    raw = hall.raw(session=b"hers")
    raw.take_seat()

    assert "another guest" in hall.raw(session=b"other", is_back=True).reason()
    stranger = hall.raw(session=b"hers", token=b"other", is_back=True)
    assert "another guest" in stranger.reason()
    assert "removed" in hall.raw("New", session=b"hers", is_back=True).reason()
    hall.room.lock()
    stranger = hall.raw("New", token=b"other", replaces=b"hers")
    assert "closed to newcomers" in stranger.reason()
    raw.send(frames.Answer([frames.TimerSet(1, -1.0)]))
    assert "invalid timer" in raw.reason()
    assert "invalid timer" in hall.raw(session=b"hers", is_back=True).reason()


def test_wrong_codes_from_her_address_do_not_lock_her_out(hall, link, ada):
    for _ in range(server.MAX_GUESSES):
        hall.raw(code="0" * 12).reason()
    cut(hall, link, ada)

    link.mend()

    assert ada.read() == ["before"]
    assert hall.join("Ada").state == "alive"
    assert "too many wrong codes" in hall.raw().reason()


def join_in_cell(shell, address, code, *names, cell_id="join"):
    lines = [
        f"{cell_id}{index} = Guest({address!r}, {code!r}, {name!r}, Diary)"
        for index, name in enumerate(names)
    ]
    shell.run_cell("\n".join(lines), cell_id=cell_id).raise_error()
    return shell.user_ns[f"{cell_id}0"]


def test_a_corrected_name_keeps_the_seat_in_a_full_and_locked_room(hall, shell, caplog):
    room = hall.room
    first = join_in_cell(shell, room.address, room.code, "Mai")
    join_in_cell(shell, room.address, room.code, "Ben", cell_id="other")
    room.lock()
    with pytest.raises(ClusterError, match="looks like Ben"):
        join_in_cell(shell, room.address, room.code, "B\N{CYRILLIC SMALL LETTER IE}n")
    assert first.read() == []

    second = join_in_cell(shell, room.address, room.code, "Mia")

    assert names_in(room) == ["Ben", "Mia"]
    assert (second.address, second.state) == (first.address, "alive")
    hall.until(lambda: first.state == "dead")
    assert caplog.text == ""
    room.remove("Mia")
    assert list(room.graph()) == ["n00", "Ben"]


def test_a_cell_may_make_several_guests_and_then_fewer(hall, shell):
    room = hall.room
    for names in ["Ada", "Ben"], ["Ben", "Cleo"], ["Cleo"]:
        join_in_cell(shell, room.address, room.code, *names)

        hall.until(lambda names=names: names_in(room) == names)
        hall.until(lambda: len(room.alive) == 2)


@pytest.mark.parametrize(
    "cell",
    [
        "guests.append(join({name!r}))",
        "guests += [join({name!r})]",
        "guest = join({name!r}); by_name[guest.name] = guest",
        "{name} = join({name!r})",
    ],
)
def test_a_guest_that_a_variable_still_holds_keeps_its_seat(hall, shell, cell):
    shell.user_ns.update(join=hall.join, guests=[], by_name={})

    for name in "Ada", "Ben":
        shell.run_cell(cell.format(name=name), cell_id="add").raise_error()

    assert names_in(hall.room) == ["Ada", "Ben"]
    assert hall.room["Ada"].read() == []


@pytest.mark.parametrize(
    "cell",
    [
        "me = join({name!r})",
        "join({name!r})",
        "guests = []\nguests.append(join({name!r}))",
    ],
)
def test_a_guest_that_only_a_view_holds_gives_up_its_seat(hall, shell, cell):
    views = []

    def join(name):
        guest = hall.join(name)
        views.append(stack.enter_context(watch(guest, where="still")))
        return guest

    shell.user_ns.update(join=join, views=views)
    with ExitStack() as stack:
        shell.run_cell(cell.format(name="Mai"), cell_id="join").raise_error()
        hall.room.lock()

        shell.run_cell(cell.format(name="Mia"), cell_id="join").raise_error()

    assert names_in(hall.room) == ["Mia"]


def test_the_lecturers_cell_replaces_its_room(shell):
    with socket.create_server(("127.0.0.1", 0)) as probe:
        address = format_address(probe.getsockname())
    cell = f"room = Room(Diary, 2, listen={address!r}, progress='none')"
    shell.run_cell(cell, cell_id="open").raise_error()
    first = shell.user_ns["room"]

    with pytest.raises(ClusterError, match=r"your own Diary .* room\.close\(\)"):
        shell.run_cell(cell, cell_id="another").raise_error()
    shell.run_cell(cell, cell_id="open").raise_error()

    assert "closed" in repr(first)
    with Guest(address, shell.user_ns["room"].code, "Ada", Diary) as ada:
        assert ada.read() == []


def test_two_students_of_one_account_are_both_told(hall, caplog):
    hall.join("Mia")

    hall.join("mia")

    hall.until(lambda: "joined again as mia, and that guest has" in caplog.text)
    assert "you have taken the seat of Mia" in caplog.text


@pytest.mark.parametrize(
    ("seed", "steps"),
    [(1, 16), *(pytest.param(seed, 80, marks=pytest.mark.thorough) for seed in (2, 3))],
)
@pytest.mark.timeout(600)
def test_random_gaps_kills_and_reruns_leave_each_student_one_seat(
    shell, laptop, seed, steps
):
    rng = random.Random(seed)
    students = ["Ada", "Ben", "Cleo"]
    with hall_of(Diary, 4) as hall, ExitStack() as stack:
        hall.allow_quick_returns()
        room = hall.room
        links = {student: stack.enter_context(Relay(room)) for student in students}
        guests = {}
        notes = {}  # that each node must have; None if the lecturer has killed it

        def run_cell(student, step):
            laptop(student)
            links[student].mend()
            name = rng.choice([student, f"{student} {step}"])
            address = links[student].address
            guest = join_in_cell(shell, address, room.code, name, cell_id=student)
            guest.keep(f"{student} {step}")
            guests[student] = guest
            notes[student] = [f"{student} {step}"]

        for student in students:
            run_cell(student, 0)
        for step in range(1, steps):
            student = rng.choice(students)
            match rng.choice(["cut", "cut", "mend", "mend", "kill", "rerun", "rerun"]):
                case "cut":
                    links[student].cut()
                case "mend":
                    links[student].mend()
                    if notes[student] is not None:
                        assert guests[student].read() == notes[student]
                case "kill":
                    room.kill(guests[student].name)
                    notes[student] = None
                case "rerun":
                    run_cell(student, step)
            seats = {node.name: node.address for node in room.students}
            assert seats == {guest.name: guest.address for guest in guests.values()}
            assert len(set(seats.values())) == len(students)

        for student, guest in guests.items():
            links[student].mend()
            if notes[student] is None:
                with pytest.raises(ClusterError, match="dead"):
                    guest.read()
            else:
                assert guest.read() == room[guest.name].read() == notes[student]
            guest.close()
