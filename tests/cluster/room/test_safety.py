"""A guest reaches only the room's nodes, and no frame ends or bloats the room."""

import os
import random
import socket
import ssl
from collections import deque
from contextlib import ExitStack, suppress
from itertools import count

import msgspec
import psutil
import pytest

from p2pkit import still, textbook
from p2pkit.classroom.labs.lab2_search import Query
from p2pkit.cluster.room import frames, server
from p2pkit.cluster.room.looks import checked_look
from p2pkit.cluster.room.values import classes_of, dump_value, load_value
from p2pkit.cluster.telemetry.default_drawing import Attributes
from p2pkit.core import (
    Contact,
    Crashed,
    Edge,
    Finished,
    Heard,
    Id,
    Protocol,
    parse_address,
)
from p2pkit.core._proxies.effects import Emitted, Sent, TimerCanceled, TimerSet
from p2pkit.core._proxies.values import NotSerializable
from p2pkit.core.addresses import OUTSIDE_CLUSTER
from p2pkit.core.description import Description, Drawing, Key, Look, Trail
from p2pkit.textbook.kademlia import FindNode, Ping, Store
from tests.classroom.labs.solved_classes import solved
from tests.cluster.room.hall import hall_of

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
                room.snapshot(details=True)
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
