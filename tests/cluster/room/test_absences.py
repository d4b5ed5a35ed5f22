"""The room tells a crashed class from a lost connection and from a student who left."""

import pytest

from p2pkit import watch
from p2pkit.cluster.room import frames
from p2pkit.core import ClusterError, Message, MsgpackCodec, Protocol, RequestTimeout
from tests.cluster.room.hall import hall_of

pytestmark = [pytest.mark.sockets, pytest.mark.slow]


class Note(Message, frozen=True):
    pass


class Writer(Protocol):
    codec = MsgpackCodec(Note)

    def read(self):
        return []

    def receive(self, sender, message):
        pass


class Raises(Writer):
    def read(self):
        return self.secret_plan


class Loops(Writer):
    def read(self):
        while True:
            pass


class Waits(Writer):
    async def read(self):
        await self.sleep(3600)

    def inspect(self):
        return {"size": len(self.inbx)}


@pytest.fixture
def hall():
    with hall_of(Writer, 4) as hall:
        yield hall


def students(hall):
    return hall.room.run.frame_builder.meters.status["Students"]


@pytest.mark.parametrize(("kind", "word"), [(Raises, "crashed"), (Loops, "stuck")])
def test_a_faulty_class_is_not_blamed_on_the_network(hall, kind, word):
    hall.join("Zoe", kind)

    with pytest.raises(ClusterError, match=f"Zoe .* {word}: her class") as first:
        hall.room["Zoe"].read()

    hall.until(lambda: students(hall) == f"Zoe ({word})")
    assert "secret_plan" not in str(first.value)
    with pytest.raises(ClusterError, match=f"let her join again. Zoe .* {word}"):
        hall.room["Zoe"].read()
    with pytest.raises(ClusterError, match=f"{word}.* Let her join again"):
        hall.room.restart("Zoe")


def test_an_endless_call_and_a_faulty_inspect_name_her_line(hall, caplog):
    zoe = hall.join("Zoe", Waits)

    assert "'inbx', in inspect at line" in caplog.text
    with pytest.raises(RequestTimeout, match=r"it waits in read at .*sleep\(3600\)"):
        zoe.read(timeout_s=2)


def test_a_receive_with_wrong_parameters_is_named_before_any_message(hall, caplog):
    class Deaf(Writer):
        def receive(self, message):
            pass

    hall.join("Ada")
    assert not caplog.text
    hall.join("Zoe", Deaf)

    line = Deaf.receive.__code__.co_firstlineno
    assert f"receive in line {line} has the parameters (self, message)" in caplog.text


def test_the_list_of_students_says_who_is_down_and_why(hall):
    hall.allow_quick_returns()
    ada, *_ = hall.fill(Writer, Writer)
    with hall.raw("Zoe") as zoe:
        zoe.take_seat()
    ada.close()
    hall.room.kill("Ben")

    hall.until(lambda: students(hall) == "Zoe (away), Ben (dead), Ada (left)")
    hall.room.restart("Ben")
    hall.join("Ada")
    assert students(hall) == "Zoe (away), Ben, Ada"
    hall.room.kill("Ada")
    hall.until(lambda: students(hall) == "Zoe (away), Ada (dead), Ben")


def test_a_guest_cannot_choose_the_words_for_her_absence(hall):
    raw = hall.raw()
    raw.take_seat()

    raw.send(frames.Ended("has won"))

    hall.until(lambda: students(hall) == "Raw (dropped)")


def test_her_view_says_why_her_node_is_dead_and_what_to_do(hall):
    hall.allow_quick_returns()
    mia = hall.join("Mia")
    with watch(mia, where="still") as view:
        hall.room.kill("Mia")
        hall.until(lambda: "The lecturer has crashed" in repr(view))
        assert "run your Guest cell again" in view.still().html

        hall.room.restart("Mia")
        hall.until(lambda: "is alive" in repr(view) and "lecturer" not in repr(view))

        hall.join("Mia")
        hall.until(lambda: "you have joined again" in repr(view))
        assert "call watch again" in view.still().html
