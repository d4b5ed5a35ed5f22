"""``p2pkit node`` and ``p2pkit call`` run every class that a `Cluster` runs."""

import json

import pytest

from p2pkit.classroom.lab_files import export
from tests.classroom.labs.solutions import COURSE
from tests.support.sizes import large

pytestmark = [pytest.mark.sockets, pytest.mark.slow, pytest.mark.timeout(120)]

OWN = """
from collections import deque
from p2pkit.core import Message, MsgpackCodec, P2PError, Protocol

class Note(Message, frozen=True):
    pass

class Mixin:
    async def double(self, number: int):
        await self.sleep(0)
        return deque([2 * number])

class Own(Mixin, Protocol):
    codec = MsgpackCodec(Note)

    def bootstrap(self, contacts):
        self.ctx.after(0.2, lambda: setattr(self, "contacts", contacts))

    def receive(self, sender, message):
        pass

    def count(self):
        yield len(self.contacts)

    def peek(self, name):
        raise KeyError(name)

    async def refuse(self):
        raise P2PError("not today")

    def store(self, key: bytes):
        return len(key)

    def fetch(self, key):
        return None

class Spelling(Own):
    async def double(self, number):
        return number.upper()
"""


@pytest.fixture
def own(tmp_path):
    file = tmp_path / "own_class.py"
    file.write_text(OWN)
    return f"{file}:Own"


def test_a_class_needs_no_operations(own, start_node, p2pkit):
    node = start_node(protocol=own)

    assert p2pkit("call", own, "count", "-b", node.listen).stdout == "[1]\n"
    assert p2pkit("call", own, "double", "21").stdout == "[42]\n"
    assert node.end() == (0, "")


def test_an_error_in_a_method_is_one_line(own, p2pkit):
    crashed = p2pkit("call", own, "peek", "ann")

    assert (crashed.returncode, crashed.stderr.count("\n")) == (1, 1)
    assert "KeyError: 'ann', in peek at line" in crashed.stderr
    assert p2pkit("call", own, "refuse").stderr == "p2pkit: not today\n"


def test_a_failed_override_learns_how_to_get_the_text(own, p2pkit):
    spelling = own.replace(":Own", ":Spelling")
    crashed = p2pkit("call", spelling, "double", "21")

    assert crashed.returncode == 1
    assert "got 21, as the method that it overrides" in crashed.stderr
    assert "annotate that parameter with str" in crashed.stderr
    done = p2pkit("call", spelling, "double", "six")
    assert (done.stdout, done.stderr) == ('"SIX"\n', "")


def test_an_empty_result_names_a_method_that_takes_bytes_instead(own, p2pkit):
    done = p2pkit("call", own, "fetch", "song")

    assert (done.returncode, done.stdout) == (0, "null\n")
    assert "fetch got key as text, but store takes it as bytes" in done.stderr


def start_two(protocol, start_node, p2pkit):
    """Return a function that calls a method in an overlay, and the overlay's nodes."""
    first = start_node(protocol=protocol)
    second = start_node("-b", first.listen, protocol=protocol)

    def call(*words):
        done = p2pkit("call", protocol, "-b", first.listen, *words, timeout_s=60)
        assert done.returncode == 0, done.stderr
        return json.loads(done.stdout)

    return call, [first, second]


@pytest.mark.parametrize(
    ("slug", "name", "words", "result"),
    [
        ("lab0_wire", "Pinger", "ping 0 7", None),
        large("lab1_gossip", "Repair", "publish hello --stay 1", None),
        large("lab2_search", "Flood", "found song", 0),
        large("lab3_chord", "Lasting", "locate 77", int),
        ("lab4_kademlia", "Kademlia", "put 77 song", None),
        ("lab5_failure_detection", "Swim", "is_down 127.0.0.1:9", False),
    ],
)
def test_the_solutions_of_labs_answer(
    slug, name, words, result, tmp_path, start_node, p2pkit
):
    pieces = export(COURSE.source(slug))
    code = [piece.source for piece in pieces if "answer" not in piece.grade_id]
    file = tmp_path / "solution.py"
    file.write_text("\n".join(code), encoding="utf-8")
    call, nodes = start_two(f"{file}:{name}", start_node, p2pkit)

    answer = call(*words.split())

    assert result in (answer, type(answer))
    assert [node.end()[0] for node in nodes] == [0, 0]


@pytest.mark.parametrize(
    ("listing", "words", "kind"),
    [
        ("chord", "put hello", str),
        large("kademlia", "put hello", str),
        ("rumor", "knows hello", bool),
        ("flooding", "search song 7 0.2", list),
        ("random-walk", "search song 16 64 0.2", list),
    ],
)
def test_the_listings_answer(listing, words, kind, start_node, p2pkit):
    call, nodes = start_two(f"textbook-{listing}", start_node, p2pkit)

    assert type(call(*words.split())) is kind
    assert [node.end()[0] for node in nodes] == [0, 0]
