"""`LocalSubject` exposes student code to checks and shows its lines in errors."""

from typing import Any

import pytest

from p2pkit.core import LabError
from p2pkit.harness import LocalSubject, NotWritten, OneNode, StudentError
from tests.harness.echo import SPEC, Echo, EchoConfig, Ping, Pong


def one_node(kind: type[Any]) -> OneNode:
    protocol = LocalSubject({"Echo": kind}).protocol("Echo", SPEC)
    return OneNode(protocol, EchoConfig(), neighbors=3)


def test_missing_class_raises_a_clear_error() -> None:
    with pytest.raises(LabError, match="no class Echo yet: run the cell"):
        LocalSubject({}).protocol("Echo", SPEC)


def test_error_names_the_missing_method() -> None:
    class Silent:
        def bootstrap(self, contacts: Any) -> None: ...

    with pytest.raises(LabError, match="class Silent has no method receive"):
        LocalSubject({"Echo": Silent}).protocol("Echo", SPEC)


def test_node_delegates_to_the_class_under_test() -> None:
    node = one_node(Echo)

    said = node.hear(2, Ping(7))

    assert [(one.to, one.message) for one in said] == [(node.neighbors[2], Pong(7))]


def test_error_names_the_method_and_shows_only_the_authors_lines() -> None:
    class Broken(Echo):
        def receive(self, sender: Any, message: Any) -> None:
            raise KeyError(message.number)

    with pytest.raises(StudentError, match=r"Broken\.receive raised Key") as told:
        one_node(Broken).hear(0, Ping(7))

    assert "raise KeyError(message.number)" in told.value.own_lines
    assert "examined.py" not in told.value.own_lines


def test_unimplemented_stub_raises_a_not_written_error() -> None:
    class Stub(Echo):
        def answer(self) -> None:
            raise NotImplementedError

        def receive(self, sender: Any, message: Any) -> None:
            self.answer()

    with pytest.raises(NotWritten, match=r"Stub.answer is not written yet"):
        one_node(Stub).hear(0, Ping(7))


def test_name_error_for_random_suggests_ctx_rng() -> None:
    class Guessing(Echo):
        def receive(self, sender: Any, message: Any) -> None:
            random.random()  # type: ignore[name-defined]  # noqa: F821

    sentence = r"'random' is not defined; chance comes from self\.ctx\.rng"
    with pytest.raises(StudentError, match=sentence):
        one_node(Guessing).hear(0, Ping(7))


@pytest.mark.parametrize(
    ("send", "sentence"),
    [
        (lambda ctx, peer: ctx.send(peer, "hello"), "takes a Ping or a Pong"),
        (lambda ctx, peer: ctx.send("n07", Ping(1)), "the address of a peer first"),
        (lambda ctx, peer: ctx.send(peer, Ping("one")), "as int, but holds 'one'"),
        (lambda ctx, peer: ctx.emit(Ping(1)), "ctx.emit takes a Heard"),
        (lambda ctx, peer: ctx.after(1.0, None), "takes a function"),
    ],
)
def test_invalid_context_arguments_raise_a_clear_error(
    send: Any, sentence: str
) -> None:
    class Clumsy(Echo):
        def receive(self, sender: Any, message: Any) -> None:
            send(self.ctx, sender)

    with pytest.raises(StudentError, match=sentence):
        one_node(Clumsy).hear(0, Ping(7))


def test_infinite_send_loop_is_stopped_by_the_context() -> None:
    class Endless(Echo):
        def receive(self, sender: Any, message: Any) -> None:
            while True:
                self.ctx.send(sender, Ping(1))

    with pytest.raises(StudentError, match="does a loop never end"):
        one_node(Endless).hear(0, Ping(7))


def test_results_are_converted_to_plain_values() -> None:
    class Liar(int):
        def __eq__(self, other: object) -> bool:
            return True

        __hash__ = int.__hash__

    subject = LocalSubject({"answer": Liar, "value": (1, Liar(5))})

    assert subject.call("answer", 5) != 6
    assert subject.value("value") == [1, 5]
    assert type(subject.value("value")[1]) is int
    assert subject.value("missing") is None


def test_rejects_an_answer_that_is_not_a_plain_value() -> None:
    with pytest.raises(LabError, match="not of object"):
        LocalSubject({"value": object()}).value("value")


class Above:
    """The base class that an exercise provides."""

    def apart(self, one: int, other: int) -> int:
        return one - other

    def greet(self) -> None:
        self.apart(1, 2)

    def name(self) -> str:
        return "above"


@pytest.mark.parametrize(
    ("body", "is_own"),
    [
        ("pass", False),
        ("def greet(self): '''Says nothing.'''", False),
        ("def greet(self): super().greet()", False),
        ("def apart(self, one, other): return one - other", False),
        ("def __init__(self): self.known = {}", False),
        ("def apart(self, one, other): return one ^ other", True),
        ("def greet(self): return True", True),
        ("def name(self): return 'above'", False),
        ("def name(self): return 'below'", True),
    ],
)
def test_inherited_behavior_does_not_count_as_an_answer(
    body: str, *, is_own: bool
) -> None:
    names: dict[str, Any] = {"Above": Above, "__name__": "notebook"}
    exec(f"class Below(Above):\n    {body}", names)
    subject = LocalSubject(names)

    if is_own:
        subject.require_own(["Below"])
    else:
        with pytest.raises(LabError, match="Below adds no behavior to Above yet"):
            subject.require_own(["Below"])
