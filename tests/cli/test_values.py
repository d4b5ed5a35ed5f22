import json

import pytest

from p2pkit.cli._arguments import arguments as bound
from p2pkit.cli.node import event_line, settings, to_json
from p2pkit.core import (
    Address,
    Contact,
    Event,
    Finished,
    Id,
    LocalProtocolError,
    Settings,
    Step,
)

HEX = "0f" * 20


class Verbs:
    def put(self, value: bytes, ttl: int = 5) -> None: ...

    def get(self, key: Id | int) -> None: ...

    def near(self, address: Address, odds: float, sure: bool, name: str) -> None: ...

    def seek(self, *places: int) -> None: ...

    def meet(self, contact: Contact) -> None: ...

    def scale(self, factor: int | float | None) -> None: ...

    def label(self, name: int | str) -> None: ...

    def add(self, numbers: list[int], note: list[int] | str) -> None: ...

    def switch(self, level: bool | float) -> None: ...

    def greet(self, peer: Contact | Address | int) -> None: ...


def arguments(method, texts):
    return list(bound(Verbs, method.__name__, texts)[0])


class Config(Settings, frozen=True, kw_only=True):
    k: int = 8
    loss: float = 0.0
    name: str = ""


def test_a_collection_is_written_as_json_unless_text_fits():
    assert arguments(Verbs.add, ["[1, 2]", "[3]"]) == [[1, 2], "[3]"]


@pytest.mark.parametrize("text", ["[a]", "[" * 100_000], ids=["unquoted", "deep"])
def test_malformed_json_is_refused(text):
    with pytest.raises(LocalProtocolError, match="is no numbers: write it as JSON"):
        arguments(Verbs.add, [text, ""])


def test_arguments_are_parsed_by_their_type_annotations():
    assert arguments(Verbs.put, ["hello"]) == [b"hello"]
    assert arguments(Verbs.put, ["hex:00ff", "7"]) == [b"\x00\xff", 7]
    assert arguments(Verbs.seek, ["1", "2"]) == [1, 2]
    assert arguments(Verbs.get, [HEX]) == [int(HEX, 16)]
    read = arguments(Verbs.near, ["127.0.0.1:80", "0.5", "true", "x"])
    assert read == [("127.0.0.1", 80), 0.5, True, "x"]
    assert arguments(Verbs.meet, [f"{HEX}@127.0.0.1:80"]) == [
        Contact(int(HEX, 16), ("127.0.0.1", 80))
    ]


@pytest.mark.parametrize(
    ("verb", "texts"),
    [
        (Verbs.put, []),
        (Verbs.put, ["a", "1", "2"]),
        (Verbs.put, ["hex:0"]),
        (Verbs.put, ["a", "many"]),
        (Verbs.get, ["12"]),
        (Verbs.get, ["x" * 40]),
        (Verbs.near, ["here", "0.5", "true", "x"]),
        (Verbs.near, ["127.0.0.1:80", "half", "true", "x"]),
        (Verbs.near, ["127.0.0.1:80", "0.5", "maybe", "x"]),
        (Verbs.meet, [HEX]),
        (Verbs.scale, ["abc"]),
    ],
)
def test_rejects_unparsable_arguments(verb, texts):
    with pytest.raises(LocalProtocolError):
        arguments(verb, texts)


@pytest.mark.parametrize(
    ("verb", "text", "expected"),
    [
        (Verbs.scale, "2", 2),
        (Verbs.scale, "1.5", 1.5),
        (Verbs.label, "2", 2),
        (Verbs.label, "abc", "abc"),
        (Verbs.label, "x" * 40, "x" * 40),
        (Verbs.switch, "true", True),
        (Verbs.switch, "0.5", 0.5),
        (Verbs.greet, "127.0.0.1:80", ("127.0.0.1", 80)),
        (Verbs.greet, f"{HEX}@127.0.0.1:80", Contact(int(HEX, 16), ("127.0.0.1", 80))),
    ],
)
def test_each_member_of_a_union_is_tried(verb, text, expected):
    (value,) = arguments(verb, [text])

    assert (value, type(value)) == (expected, type(expected))


class Board:
    def post(self, text: bytes, copies: int): ...

    def pin(self, text): ...

    def route(self, peer: Address, data: bytes): ...

    def relay(self, peer: tuple[str | int, ...]): ...


class Overriding(Board):
    def post(self, text, copies=1): ...

    def route(self, to, payload): ...


@pytest.mark.parametrize(
    ("kind", "words", "expected"),
    [
        (Board, "post hello 2", (b"hello", 2)),
        (Board, "pin 7", ("7",)),
        (Board, "relay 127.0.0.1:80", (("127.0.0.1", 80),)),
        (Overriding, "route 127.0.0.1:80 hello", (("127.0.0.1", 80), b"hello")),
        (Overriding, "route ann hex:zz", ("ann", "hex:zz")),
        (Overriding, "post hello", ("hello",)),  # as `pin` takes it
        (Overriding, "post hello 2", ("hello", 2)),
        (Overriding, "post hello many", ("hello", "many")),
    ],
)
def test_the_called_method_decides_the_types(kind, words, expected):
    verb, *texts = words.split()

    assert bound(kind, verb, texts).values == expected


def test_settings_are_read_as_json_or_text():
    config = settings(Config, ["k=20", "loss=0.1", "name=x"])

    assert (config.k, config.loss, config.name) == (20, 0.1, "x")


def test_results_become_json():
    assert to_json(Id(1)) == f"{1:040x}"
    assert to_json(2**159) == f"{2**159:040x}"
    assert to_json({Id(1): 3, "n": (None, True)}) == {f"{1:040x}": 3, "n": [None, True]}
    assert to_json(iter([b"a\x00"])) == [{"hex": "6100"}]
    assert to_json(("n00", 5)) == ["n00", 5]
    assert to_json(("::1", 5)) == "[::1]:5"


def test_event_is_formatted_as_one_line_with_hex_ids():
    step = Step(3, 1, 0.0, 0.5, "answered", (4,))
    line = event_line(Finished(1, "lookup", 2, True, 0.0, (step,)), 1.5)

    event = json.loads(line)
    assert "\n" not in line
    assert (event["event"], event["at_s"]) == ("finished", 1.5)
    assert event["target"] == f"{2:040x}"
    assert event["steps"][0]["peer"] == f"{3:040x}"
    assert event["steps"][0]["returned"] == [f"{4:040x}"]


def test_all_event_times_are_rounded_to_microseconds():
    event = Finished(1, "lookup", 2, True, 0.004648938000173075)

    shown = json.loads(event_line(event, 0.0047132))

    assert (shown["began_s"], shown["at_s"]) == (0.004649, 0.004713)


def test_peer_field_holding_an_address_is_shown_as_host_and_port():
    class Met(Event, frozen=True):
        peer: Address

    shown = json.loads(event_line(Met(("127.0.0.1", 6346)), 0.0))

    assert shown["peer"] == "127.0.0.1:6346"
