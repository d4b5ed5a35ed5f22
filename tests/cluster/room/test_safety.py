"""A guest reaches only the room's nodes, and no frame ends or bloats the room."""

import enum
import os
import random
import socket
import ssl
import time
from collections import deque
from contextlib import ExitStack, suppress
from itertools import count
from types import SimpleNamespace

import msgspec
import psutil
import pytest

from p2pkit import still, textbook
from p2pkit.classroom.labs.lab2_search import Query
from p2pkit.cluster.room import admission, frames, server
from p2pkit.cluster.room.looks import checked_look
from p2pkit.cluster.room.values import classes_of, dump_value, load_exactly, load_value
from p2pkit.cluster.telemetry.default_drawing import Attributes
from p2pkit.core import (
    ClusterError,
    Contact,
    Crashed,
    Edge,
    Finished,
    Heard,
    Id,
    Protocol,
    parse_address,
)
from p2pkit.core.addresses import OUTSIDE_CLUSTER
from p2pkit.core.description import Description, Drawing, Key, Look, Trail
from p2pkit.textbook.kademlia import FindNode, Ping, Store
from p2pkit.untrusted.effects import Emitted, Sent, TimerCanceled, TimerSet
from p2pkit.untrusted.values import Instance, NotSerializable, dump
from tests.classroom.labs.solved_classes import solved
from tests.cluster.room.hall import RawGuest, hall_of
from tests.cluster.room.machine import Loops, Machine, Noted, open_room, read_room

KADEMLIA = textbook.Kademlia


def on_sockets(test):
    return pytest.mark.sockets(pytest.mark.slow(test))


def dumped(value):
    return dump_value(value, 1 << 20)


def test_values_keep_their_classes_and_others_become_plain():
    class Unknown(msgspec.Struct):
        size: int

    value = [Id(2**159), Contact(5, ("127.0.0.1", 1)), Look(keys=[Key(2**150)])]

    loaded = load_value(
        dumped([*value, Unknown(3), deque([0, 1])]), classes_of(KADEMLIA)
    )

    assert loaded == [*value, (3,), [0, 1]]
    assert [type(part) for part in loaded[:3]] == [Id, Contact, Look]


def test_a_value_cannot_create_a_class(monkeypatch):
    monkeypatch.setattr(textbook.kademlia, "Enum", enum.Enum, raising=False)
    monkeypatch.setattr(textbook.kademlia, "Base", enum.Enum("Base", []), raising=False)

    for name in "Enum", "Base":
        data = dump(Instance(name, ["Made", "A B"]))
        with pytest.raises(NotSerializable, match=f"no class {name}"):
            load_exactly(data, classes_of(KADEMLIA))


@pytest.mark.parametrize(
    "name", ["\u3164", "\u115f\u1160", "\uffa0", "Mia\ufe0f", "M\u034fia", "Mia\u200b"]
)
def test_a_name_with_an_invisible_character_is_refused(name):
    with pytest.raises(ClusterError, match=r"invisible|cannot be a name"):
        admission.clean_name(name)


@pytest.mark.parametrize(
    ("name", "other", "are_alike"),
    [
        ("Mia", "\u041c\u0456\u0430", True),
        ("Tom", "\u03a4\u03bfm", True),
        ("Zo\u00eb", "Zo\u0451", True),
        ("Ali", "AIi", True),
        ("O'Neil", "O\u2019Neil", True),
        ("Ali", "All", False),
        ("Zo\u00eb", "Zoe", False),
        ("Mia", "\u041c\u0438\u044f", False),
        ("Student 1", "Student 10", False),
    ],
)
def test_names_are_compared_as_they_look(name, other, are_alike):
    assert admission.look_alike(name, other) == are_alike


@on_sockets
@pytest.mark.skipif(not hasattr(psutil, "RLIMIT_AS"), reason="needs a cap on memory")
@pytest.mark.parametrize("span_s", [2, pytest.param(60, marks=pytest.mark.thorough)])
@pytest.mark.timeout(180)
def test_the_largest_values_add_at_most_64_mib(tmp_path, span_s):
    # Each of these sets takes 3 bytes in a frame, and over 200 in memory.
    bulky = [set() for _ in range(21_800)]
    value = dump_value(bulky, frames.MAX_VALUE_BYTES)
    event = dump_value(Noted(bulky), frames.MAX_VALUE_BYTES)
    state = dump_value({"sets": bulky}, frames.MAX_VALUE_BYTES)
    with Machine.start([], tmp_path / "lecturer") as lecturer:
        address, code = lecturer.run(open_room, "Loops", 3)
        room = SimpleNamespace(address=address, code=code, protocol_class=Loops)
        lecturer.run(read_room)
        parent = psutil.Process(lecturer.pid)
        processes = [parent, *parent.children(recursive=True)]
        for process in processes:
            cap_bytes = process.memory_info().vms + (512 << 20)
            process.rlimit(psutil.RLIMIT_AS, (cap_bytes, cap_bytes))

        def used_bytes():
            return sum(process.memory_info().rss for process in processes)

        before_bytes = used_bytes()
        added_bytes = []
        notices = ""
        end_s = time.monotonic() + span_s
        with RawGuest(room, "Raw") as raw:
            raw.send(frames.Answer([frames.Returned(raw.take_seat().call, b"\xc0")]))
            for request in count():
                task = raw.read().task
                effects = [Emitted(event)]
                if isinstance(task, frames.Granted):
                    effects.append(frames.Returned(task.call, value))
                elif isinstance(task, frames.Notice):
                    notices += task.text
                elif request < 100:  # more would get her dropped
                    raw.send(frames.Request(request, "put", value))
                raw.send(frames.Report(details=state))
                raw.send(frames.Answer(effects))
                if isinstance(task, frames.Granted):
                    lecturer.run(read_room)
                added_bytes.append(used_bytes() - before_bytes)
                is_full = "trace gets no" in notices and "history gets no" in notices
                if is_full and time.monotonic() > end_s:
                    break

    assert max(added_bytes) <= 64 << 20


@on_sockets
def test_neither_a_seat_nor_its_peers_reach_a_local_service():
    kind = solved("lab2_search")
    with hall_of(kind, 3) as hall, socket.socket(type=socket.SOCK_DGRAM) as service:
        service.bind(("127.0.0.1", 0))
        service.setblocking(False)
        outside = service.getsockname()
        hall.room[2].share("Emma")
        query = kind.codec.encode(Query(bytes(8), "Emma", outside, 1))
        raw = hall.raw()
        raw.take_seat()

        raw.send(
            frames.Answer([Sent(outside, query), Sent(hall.room[2].address, query)])
        )

        hall.until(lambda: hall.room.counters.dropped.get(OUTSIDE_CLUSTER) == 2)
        with pytest.raises(BlockingIOError):
            service.recv(100)


@on_sockets
@pytest.mark.parametrize(
    ("effects", "why"),
    [
        ([TimerSet(n, 9.0) for n in range(frames.MAX_TIMERS + 1)], "1,000 timers"),
        ([TimerSet(1, float("nan"))], "invalid timer"),
        ([Sent(("127.0.0.1", 1), b"")] * (frames.MAX_OUTPUTS + 1), "1,000 messages"),
        ([Emitted(bytes(70_000))], "an event of 70,000 bytes"),
        ([Emitted(b"\x91" * 700 + b"\x01")], "nested more than"),
        ([Emitted(bytes(600_000))], "exceeds the limit"),
        ([Emitted(b"\xc1")], "cannot read"),
    ],
    ids=["timers", "delay", "messages", "event", "depth", "frame", "value"],
)
def test_a_guest_beyond_a_bound_is_dropped_with_the_reason(effects, why):
    with hall_of(KADEMLIA, 3) as hall:
        raw = hall.raw()
        raw.take_seat()

        raw.send(frames.Answer(effects))

        assert why in raw.reason()
        hall.until(lambda: hall.room["Raw"].state == "dead")


@on_sockets
def test_idle_connections_do_not_keep_a_student_out():
    with hall_of(KADEMLIA, 3) as hall, ExitStack() as stack:
        address = parse_address(hall.room.address)
        idle = [
            stack.enter_context(socket.create_connection(address, timeout=30))
            for _ in range(server.MAX_UNSEATED + 20)
        ]

        assert hall.join("Ada").state == "alive"
        with suppress(ConnectionResetError):
            assert idle[0].recv(1) == b""


@on_sockets
def test_timers_that_are_canceled_after_they_fire_cannot_pile_up():
    with hall_of(KADEMLIA, 3) as hall:
        raw = hall.raw()
        raw.take_seat()
        numbers = range(0)

        for first in count(0, 400):
            effects = list(map(TimerCanceled, numbers))
            numbers = range(first, first + 400)
            raw.send(frames.Answer(effects + [TimerSet(n, 0.0) for n in numbers]))
            if isinstance(frame := raw.read(), frames.Dismissed):
                break

        assert "wait for your node" in frame.reason


@pytest.mark.parametrize(
    "look",
    [
        Look(rings=["red"] * 300),
        Look(badge="x" * 300),
        Look(position=(1e9, 0)),
        Look(keys=[Key(1, "x" * 300)]),
        Look(trails=[Trail(["a", "b"], width=500)]),
        Look(data=Attributes({"mood": 5})),
        Look(float("nan")),
        "no look",
    ],
)
def test_a_look_that_would_spoil_the_picture_is_refused(look):
    class Undrawn(Protocol):
        pass

    class Drawn(Protocol):
        description = Description(drawing=Drawing(lambda _: Look()))

    kind = Undrawn if getattr(look, "data", None) else Drawn
    node = Contact(5, ("127.0.0.1", 1)), None, 3

    assert checked_look(Look("red", "7"), Drawn, *node) == Look("red", "7")
    with pytest.raises(NotSerializable):
        checked_look(look, kind, *node)


class Fuzzer:
    """Makes frames that are well typed and absurd, or valid and then damaged."""

    def __init__(self, seed, room):
        self.rng = random.Random(seed)
        self.addresses = room.addresses

    def number(self):
        return self.rng.choice([0, 1, 2, 3, 4, 8, 12, 1 << 62, self.rng.getrandbits(6)])

    def value(self, depth=3):
        rng = self.rng
        contact = Contact(rng.choice([-1, 5, 2**900]), rng.choice(self.addresses))
        odd = rng.choice([float("nan"), float("inf"), -1.0, 0.5])
        leaves = [None, odd, -(2**70), "</svg><script>", b"\xff", contact, Id(7)]
        leaves += [[Edge("<i>", contact)], Crashed("blame", "traceback")]
        leaves += [Heard(b"", contact.address, -5), Finished(1, "<b>", -1, True, odd)]
        if not depth or rng.random() < 0.5:
            return rng.choice(leaves)
        parts = [self.value(depth - 1) for _ in range(3)]
        look = Look(*parts[:2], trails=[Trail(parts)], data=parts[2])
        return rng.choice([parts, tuple(parts), {"buckets": parts}, look])

    def effect(self):
        rng = self.rng
        message = rng.choice([Ping(), Store(b"x"), FindNode(Id(3))])
        data = rng.choice([KADEMLIA.codec.encode(message), rng.randbytes(9)])
        return rng.choice(
            [
                Sent(rng.choice(self.addresses), data),
                TimerSet(rng.getrandbits(30), rng.choice([0.0, 0.01, 1e6])),
                TimerCanceled(self.number()),
                Emitted(dumped(self.value())),
                frames.WorksFor(self.number()),
                frames.Woken(self.number(), self.number(), "task"),
                frames.Returned(self.number(), dumped(self.value())),
            ]
        )

    def frames(self):
        """Return what to send for one input."""
        rng = self.rng
        effects = [self.effect() for _ in range(rng.randrange(8))]
        shared = {self.number(): [(self.number(), -1e6)]}
        parts = [
            frames.Report(*(dumped(self.value()) for _ in range(3))),
            frames.Request(
                self.number(), rng.choice(["get", "x"]), dumped(self.value())
            ),
            frames.Answer(effects, rng.random() < 0.1, [self.number()], shared),
        ]
        data = bytearray(b"".join(map(frames.pack, parts)))
        if rng.random() < 0.04:
            data[rng.randrange(len(data))] = rng.randrange(256)
        return data


@on_sockets
@pytest.mark.parametrize(
    "connections", [12, pytest.param(400, marks=pytest.mark.thorough)]
)
@pytest.mark.timeout(1200)
def test_fuzzed_frames_leave_the_room_running_in_bounded_memory(connections, caplog):
    with hall_of(KADEMLIA, 12) as hall, hall.room.frames() as feed:
        hall.allow_quick_returns()
        room = hall.room
        ada, ben = hall.fill(KADEMLIA, KADEMLIA)
        key = ada.put("a song")
        host = psutil.Process(room.run.hosts.request(0, "apply", "n11", own_pid, ()))
        before_bytes = host.memory_info().rss
        inputs = 0

        for seed in range(connections):
            fuzzer = Fuzzer(seed, room)
            with hall.raw(f"Raw{seed % 4}") as raw, suppress(OSError, ssl.SSLError):
                for _ in range(60):
                    if isinstance(raw.read(), frames.Dismissed):
                        break
                    inputs += 1
                    raw.sock.sendall(fuzzer.frames())
                room.run.snapshot(details=True)  # without waiting for its report
            feed.take(0)

        hall.until(lambda: [node.state for node in room.students[2:]] == ["dead"] * 4)
        assert inputs > 3 * connections  # most of them got past their first frames
        assert ben.get(key) == b"a song"
        assert "<script" not in still(room).svg()
        assert room.run.crashed == set()
        assert "the room failed" not in caplog.text
        assert host.memory_info().rss < before_bytes + (40 << 20)


def own_pid(_):
    return os.getpid()
