"""Only plain data can leave the sandbox."""

import contextlib
from typing import Any

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.msgpack import Ext

from p2pkit.classroom.labs.lab1_gossip import Digest, Learned, Tell
from p2pkit.classroom.sandbox import isolation, wire
from p2pkit.harness import LocalSubject
from p2pkit.harness.scenarios.plain_values import as_returned
from p2pkit.untrusted.values import MAX_DEPTH, NotSerializable, dump, load

ATOMS = (
    st.none()
    | st.booleans()
    | st.integers()
    | st.floats(allow_nan=False)
    | st.text()
    | st.binary()
)
BUILT_IN = (
    type(None), bool, int, float, str, bytes, list, tuple, dict, set, frozenset,
)  # fmt: skip
PLAIN = st.recursive(
    ATOMS,
    lambda inner: (
        st.lists(inner, max_size=4)
        | st.tuples(inner, inner)
        | st.dictionaries(ATOMS, inner, max_size=4)
        | st.frozensets(ATOMS, max_size=4)
    ),
    max_leaves=20,
)


@pytest.mark.slow
@given(PLAIN)
def test_plain_value_round_trips(value: Any) -> None:
    found = load(dump(value))

    assert found == value
    assert type(found) is type(value)


@given(st.binary(max_size=200))
def test_arbitrary_bytes_decode_to_a_plain_value_or_are_rejected(data: bytes) -> None:
    with contextlib.suppress(NotSerializable):
        assert type(load(data)) in BUILT_IN


@given(st.binary(max_size=200))
def test_malformed_reply_raises_a_decode_error(data: bytes) -> None:
    with pytest.raises((msgspec.MsgspecError, UnicodeDecodeError)):
        wire.decode_answer(data + b"\xc1")  # a byte that msgpack never uses


def test_structs_must_be_known_and_fit_their_fields() -> None:
    message = Tell(b"x", 3)

    assert load(dump(message), [Tell]) == message
    with pytest.raises(NotSerializable, match="no class of the lab"):
        load(dump(message), [Learned])
    too_long = msgspec.msgpack.encode(
        Ext(5, msgspec.msgpack.encode(["Tell", b"x" * 999, 0]))
    )
    with pytest.raises(NotSerializable):
        load(too_long, [Tell])
    assert load(dump(Digest((b"12345678",))), [Digest]) == Digest((b"12345678",))


@pytest.mark.parametrize(
    "value",
    [object(), print, 10**9999, "\ud800", (n for n in ()), type],
    ids=list("abcdef"),
)
def test_dump_rejects_non_plain_values(value: Any) -> None:
    with pytest.raises(NotSerializable):
        dump(value)


def test_nesting_depth_is_limited_in_dump_and_load() -> None:
    deep: list[Any] = []
    data = msgspec.msgpack.encode([])
    for _ in range(MAX_DEPTH + 1):
        deep = [deep]
        data = msgspec.msgpack.encode(Ext(1, data))

    for refuse in (
        lambda: dump(deep),
        lambda: load(data),
        lambda: load(b"\x91" * 9999),
    ):
        with pytest.raises(NotSerializable):
            refuse()


@pytest.mark.parametrize("machine", isolation.ARCHITECTURES)
def test_seccomp_filter_denies_by_default(machine: str) -> None:
    program = isolation.filter_program(machine)

    assert len(program) % 8 == 0
    assert program.endswith((isolation.REFUSE).to_bytes(4, "little"))
    assert all(
        numbers[0] < isolation.X32_BIT
        for numbers in isolation.ALLOWED_SYSCALLS.values()
    )


RETURNED = {"peer": ("127.0.0.1", 7), "seen": {3, 1}, frozenset({2}): [(), set()]}


@pytest.mark.parametrize("is_sent", [False, True])
def test_a_returned_value_keeps_its_types_and_passes_for_lists(is_sent: bool) -> None:
    value = LocalSubject({"answer": RETURNED}).value("answer")
    if is_sent:
        value = as_returned(load(dump(value)))
    peer = value["peer"]
    seen = value["seen"]

    assert value == RETURNED
    assert isinstance(peer, tuple)
    assert isinstance(seen, set)
    assert peer in {("127.0.0.1", 7)}
    assert (seen & {1, 2}, seen <= {1, 2, 3}, repr(seen)) == ({1}, True, "{1, 3}")
    assert [peer, seen, peer[:1]] == [["127.0.0.1", 7], [1, 3], ["127.0.0.1"]]
    assert isinstance(peer, list)
    assert (seen[0], seen + [4], [0] + seen) == (1, [1, 3, 4], [0, 1, 3])  # noqa: RUF005
    assert peer != ["127.0.0.1", 8]
    assert seen != [3, 1]


@pytest.mark.parametrize("kind", [set, frozenset])
@pytest.mark.parametrize(
    "expression",
    [
        "s.index(2)", "s.count(1)", "s.copy()", "t.copy()", "t.index(1)", "s + s",
        "t + t", "t + s", "s + t", "[0] + t", "t * 2", "2 * t", "s * 2", "t[1:] == s",
        "s != t[1:]", "t < s", "list(reversed(s))", "[1, 2] in pairs", "[2] in pairs",
    ],
)  # fmt: skip
def test_reading_a_returned_value_gives_what_a_list_gives(
    kind: type, expression: str
) -> None:
    returned = as_returned({"t": (3, 1, 2), "s": kind({2, 1}), "pairs": kind({(1, 2)})})
    lists = {"t": [3, 1, 2], "s": [1, 2], "pairs": [[1, 2]]}

    assert eval(expression, returned) == eval(expression, lists)


def test_a_sum_of_tuples_equals_the_tuple_and_the_list() -> None:
    returned = as_returned((1,))

    for total in returned + (1,), (1,) + returned, returned * 2:  # noqa: RUF005
        assert total == (1, 1)
        assert total == [1, 1]


@pytest.mark.parametrize("kind", [tuple, set, frozenset])
def test_an_error_names_the_type_that_was_returned(kind: type) -> None:
    with pytest.raises(AttributeError, match=f"^'{kind.__name__}' object"):
        as_returned(kind()).sort()
