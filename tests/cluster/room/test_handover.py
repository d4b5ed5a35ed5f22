"""Stored values survive when students take their seats."""

import pytest

from p2pkit import protocols, textbook
from p2pkit.core import Message, MsgpackCodec, Protocol
from p2pkit.core.description import Description, State
from tests.classroom.labs.solved_classes import solved
from tests.cluster.room.hall import hall_of
from tests.support.sizes import large

pytestmark = [pytest.mark.sockets, pytest.mark.slow]


class Unused(Message, frozen=True):
    pass


class Shelf(Protocol):
    codec = MsgpackCodec(Unused)
    description = Description(state=State(keys="values"))

    def __init__(self, ctx, config):
        super().__init__(ctx, config)
        self.values = {}

    def keep(self, key: int, value: bytes):
        self.values[key] = value

    def sizes(self):
        return {key: len(value) for key, value in self.values.items()}

    def receive(self, sender, message):
        pass


class WithoutDict(Shelf):
    def __init__(self, ctx, config):
        super().__init__(ctx, config)
        self.values = []


class Unrelated(Shelf):
    description = None


def test_a_dict_that_only_has_the_same_name_is_left_alone(caplog):
    with hall_of(Shelf, 2) as hall:
        hall.room[0].keep(1, b"a")

        assert hall.join("Ada", Unrelated).sizes() == {}
        assert "does not have State(keys='values')" in caplog.text


@pytest.mark.parametrize(
    "kind",
    [
        textbook.Kademlia,
        protocols.Kademlia,
        large(textbook.Chord),
        large(protocols.Chord),
    ],
)
def test_values_are_found_after_students_have_taken_every_seat(kind):
    with hall_of(kind, 3) as hall:
        room = hall.room.wait_ready()
        values = {room[0].put(value): value for value in (b"a", b"b", b"c", b"d")}

        ada, *_ = hall.fill(kind, kind, kind)

        room.wait_ready()
        assert {key: ada.get(key) for key in values} == values


def test_lab_4_keeps_its_values():
    kind = solved("lab4_kademlia")
    with hall_of(kind, 2, k=2) as hall:
        room = hall.room.wait_ready()
        room[0].put(77, b"song")
        hall.until(lambda: any(node.holds(77) for node in room))

        ada, _ = hall.fill(kind, kind)

        assert ada.get(77) == b"song"


def test_a_seat_keeps_the_rooms_values_and_hands_on_none_of_a_guests(caplog):
    with hall_of(Shelf, 2) as hall:
        hall.allow_quick_returns()
        hall.room[0].keep(1, bytes(700_000))  # more than one frame
        hall.join("Ada", WithoutDict)
        assert "WithoutDict has no dict self.values" in caplog.text

        ada = hall.join("Ada")
        assert ada.sizes() == {1: 700_000}
        ada.keep(1, b"forged")
        ada.keep(2, b"hers")
        hall.room.remove("Ada")

        assert hall.room[0].sizes() == hall.join("Ben").sizes() == {1: 700_000}
        hall.room.restart("Ben")
        assert hall.room["Ben"].sizes() == {}
