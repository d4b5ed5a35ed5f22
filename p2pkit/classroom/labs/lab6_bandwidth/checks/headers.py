"""Checks 1.1, 1.2, 4.1 and 4.2: the headers around a message, and their cost."""

from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from typing import Any

from msgspec.structs import replace

from p2pkit.classroom.labs._advice import advice_needs, only_if
from p2pkit.classroom.labs._runs import also_highest
from p2pkit.classroom.labs.check import Case, check, deduction, essential
from p2pkit.classroom.labs.lab6_bandwidth.frames import (
    BuiltFrame,
    capture,
    with_options,
    with_padding,
    with_tcp_options,
)
from p2pkit.core import LabError, Rng
from p2pkit.core.driver import seeded
from p2pkit.harness import Finding, Subject, Verdict, apart, ask, share_of
from p2pkit.harness.scenarios.comparison import (
    Call,
    Text,
    calls_of,
    compare,
    compare_calls,
    result_of,
    returns,
)

ETHERNET_BYTES = 14

MIN_CORRECT_LINES = 3
"""Minimum correct ledger lines: putting all bytes in one line gives the right total
without any parsing, while confusing two lines still leaves three correct."""

LENGTH_FIELDS = ("ethernet", "ip", "transport", "data")  # 1.1 covers the addresses

LAYERS = ("payload", "udp", "tcp", "ip", "ethernet")

TCP_BYTES = 32
"""A TCP header with its timestamps, which nearly every segment has."""

TCP_FRAME_BYTES = ETHERNET_BYTES + 20 + 20  # without options or payload


@check(
    "1.1", "`read_headers` reads every frame of a capture", points=8, kind="one peer",
    names=("read_headers",),
)  # fmt: skip
def reads_frames(subject: Subject, case: Case) -> Verdict:
    calls = calls_of(subject, "read_headers", capture(case["dht_nodes"], case.seed))
    fields = ("protocol", "source", "destination", "ip", "transport", "data")
    findings = [_field_finding(name, calls) for name in (*fields, "ethernet")]
    return Verdict(essential(findings, fields.index("data")), case.seed)


@check(
    "1.2", "`read_headers` is right about rare frames as well", points=5, kind="lossy",
    names=("read_headers",), needs=("1.1",),
)  # fmt: skip
@advice_needs(reads_frames)
def reads_rare_frames(subject: Subject, case: Case) -> Verdict:
    rng = seeded(case.seed, "odd")
    plain = capture(case["dht_nodes"], case.seed)
    udp = [frame for frame in plain if frame.parts["protocol"] == "udp"]
    tcp = [frame for frame in plain if frame.parts["protocol"] == "tcp"]
    some = rng.sample(udp, 8) + rng.sample(tcp, 4)
    first, second = some[0].frame, some[1].frame
    arp = first[:12] + b"\x08\x06" + first[14:]
    icmp = second[:23] + b"\x01" + second[24:]
    short = [frame[: rng.randint(0, len(frame) - 1)] for frame, _ in some]
    short += [
        frame[:end] for frame in (first, tcp[0].frame) for end in range(TCP_FRAME_BYTES)
    ]
    kinds: dict[str, tuple[Sequence[Any], str]] = {
        "IP headers with options are as long as they say": (
            [with_options(frame, rng) for frame in some],
            "the low four bits of the first byte count words of four bytes",
        ),
        "TCP headers with options are as long as they say": (
            [with_tcp_options(frame, rng) for frame in tcp],
            "the high four bits of byte 12 count words of four bytes",
        ),
        "padding belongs to Ethernet, not to the payload": (
            [with_padding(frame, rng) for frame in some],
            "bytes 2 and 3 of the IP header say where its packet ends",
        ),
        "what carries no UDP or TCP in IPv4 gives None": (
            [(frame, None) for frame in (arp, icmp, arp[:20])],
            "look at bytes 12 and 13 of the frame, and byte 9 of the IP header",
        ),
        "a truncated frame gives None": (
            [(frame, None) for frame in (*short, first[:-1])],
            "compare the length that IP names with the bytes that are there",
        ),
    }
    findings = each_apart(partial(_check_parsed, subject), kinds)
    if findings[0].holds:
        findings += (_check_ports_behind_options(subject, some[0], rng),)
    return Verdict(essential(findings, 0), case.seed)


@check(
    "4.1", "The `ledger` of a capture adds up to its last byte", points=10,
    kind="one peer", names=("ledger", "read_headers"), needs=("1.2",),
)  # fmt: skip
def layer_bytes_add_up(subject: Subject, case: Case) -> Verdict:
    built = capture(case["dht_nodes"], case.seed)
    frames = [frame.frame for frame in built]
    ledger = result_of(subject, "ledger", [*frames])
    if not isinstance(ledger, dict):
        reason = f"ledger(frames) returned {type(ledger).__name__}, not a dict"
        raise LabError(reason)
    truth = layer_totals(built)
    total = sum(map(len, frames))
    lines = tuple(
        compare(
            f"the line {name!r} is right",
            f"for {len(frames)} frames, ledger(frames)[{name!r}] is",
            ledger.get(name, Text("missing")),
            truth[name],
            "a line is the sum of that layer's bytes over all frames",
        )
        for name in LAYERS
    )
    some = built[::3]
    second = result_of(subject, "ledger", [frame for frame, _ in some])
    totals = {layer: layer_totals(some)[layer] for layer in LAYERS}
    again = compare(
        "the ledger of a second capture has only that capture's bytes",
        f"a second call, with {len(some)} of the frames, returned",
        second,
        totals,
        "each call counts from zero",
        3.0,
        holds=second == totals or ledger != truth,
    )
    numbers = [size for size in ledger.values() if isinstance(size, int)]
    closes = ask(
        "the lines add up to every byte of the capture, and the residue is 0",
        sum(numbers) == total and len(numbers) == len(ledger) >= len(LAYERS),
        f"{total:,} bytes in {len(LAYERS)} lines",
        f"{sum(numbers):,} bytes in {len(numbers)} lines",
        "each byte belongs to one line, also padding and empty segments",
        3.0,
    )
    is_parsed = sum(line.holds for line in lines) >= MIN_CORRECT_LINES
    closes = only_if(is_parsed, "most of the lines are wrong", closes)
    findings = [*lines, closes, deduction(again)]
    if all(finding.holds for finding in findings):  # or it would repeat a failure
        rng = seeded(case.seed, "odd")
        findings.append(_check_rare_ledger(subject, [built[0], built[-1]], rng))
    return Verdict(essential(findings, len(lines)), case.seed)


def _check_ports_behind_options(
    subject: Subject, plain: BuiltFrame, rng: Rng
) -> Finding:
    """Check that IP options change no address; check 1.1 judges the addresses."""

    def addresses(built: BuiltFrame) -> list[Any]:
        parsed = result_of(subject, "read_headers", built.frame)
        fields = parsed if isinstance(parsed, dict) else {}
        return [fields.get("source"), fields.get("destination")]

    without = addresses(plain)
    behind = addresses(with_options(plain, rng))
    claim = "IP options do not change the addresses and ports"
    what = "with IP options, its source and destination are"
    rule = "the ports begin where the IP header ends"
    return deduction(compare(claim, what, behind, without, rule))


def _check_rare_ledger(subject: Subject, plain: list[BuiltFrame], rng: Rng) -> Finding:
    """Check the ledger of frames with options or padding that `read_headers` reads."""
    rare = [
        make(frame, rng) for frame in plain for make in (with_options, with_padding)
    ]
    rare = [
        x
        for x in rare
        if _same_lengths(result_of(subject, "read_headers", x.frame), x.parts)
    ]
    truth = {layer: layer_totals(rare)[layer] for layer in LAYERS}
    claim = "it is also right for the rare frames that `read_headers` reads right"
    cases = [([built.frame for built in rare], truth)]
    rule = "the size of a header varies from frame to frame"
    return deduction(returns(claim, subject, "ledger", cases, rule, 3.0))


def each_apart(
    judge: Callable[..., Finding], rows: Mapping[str, tuple[Any, ...]]
) -> tuple[Finding, ...]:
    """Judge each claim with its arguments; an error fails only that claim."""
    return tuple(apart(claim, partial(judge, claim, *rows[claim])) for claim in rows)


def layer_totals(built: Iterable[BuiltFrame]) -> Counter[str]:
    """Return the bytes that went into each layer when the frames were built."""
    totals = Counter[str]()
    for _, parts in built:
        totals.update(
            payload=len(parts["data"]), ip=parts["ip"], ethernet=parts["ethernet"]
        )
        totals[parts["protocol"]] += parts["transport"]
    return totals


@check(
    "4.2", "`on_the_wire` predicts the bytes of a message on a TCP stream", points=6,
    kind="cost", names=("on_the_wire",), runs=20,
)  # fmt: skip
@also_highest("with an MTU of 1,500", "lab6_bandwidth")
def predicts_wire_bytes(subject: Subject, case: Case) -> Verdict:
    mtu = case["mtu"]
    rng = seeded(case.seed, "sizes")
    mss = mtu - 20 - TCP_BYTES
    many = [(rng.randint(1, 40), rng.randint(1, mss)) for _ in range(case["runs"])]
    # Each row is (number of full segments, bytes in one more segment).
    rows = {
        "a message that fits one segment": [(0, 1), (0, 17), (0, mss - 1), (1, 0)],
        "one byte more takes another segment": [(1, 1), (2, 0), (2, 1)],
        "long messages of any length": many,
        "an empty message costs nothing": [(0, 0)],
    }
    findings = tuple(
        _check_prediction(subject, claim, few, mtu) for claim, few in rows.items()
    )
    return Verdict(essential(findings, 0, 1), case.seed)


def _check_prediction(
    subject: Subject, claim: str, shapes: list[tuple[int, int]], mtu: int
) -> Finding:
    headers = ETHERNET_BYTES + 20 + TCP_BYTES
    cases = []
    for full, rest in shapes:
        size = full * (mtu - 20 - TCP_BYTES) + rest
        cases.append((size, mtu, size + (full + bool(rest)) * headers))
    rule = "each segment has its own headers, and those of IP and TCP are in the MTU"
    return returns(claim, subject, "on_the_wire", cases, rule, same=_same_number)


def _same_number(result: Any, expected: int) -> bool:
    return not isinstance(result, bool) and result == expected


def _field_finding(name: str, calls: list[Call]) -> Finding:
    fields = [_only(call, [name]) for call in calls]
    share = share_of(call.result == call.expected for call in fields)
    finding = compare_calls(f"{name!r} is right in every frame", fields)
    return replace(finding, share=1.0 if share == 1.0 else 0.5 if share >= 0.5 else 0.0)


def _check_parsed(
    subject: Subject, claim: str, cases: Sequence[Any], rule: str
) -> Finding:
    calls = calls_of(subject, "read_headers", cases)
    return compare_calls(claim, [_only(call, LENGTH_FIELDS) for call in calls], rule)


class _SomeFields(dict[str, Any]):
    """A part of a dictionary, which is shown as one."""

    def __repr__(self) -> str:
        return f"{super().__repr__()[:-1]}, ...}}" if self else "no such key"


def _only(call: Call, names: Sequence[str]) -> Call:
    """Return a call of `read_headers` with only some fields of both dictionaries."""
    if not isinstance(call.result, dict) or call.expected is None:
        return call
    return call._replace(
        result=_SomeFields({x: call.result[x] for x in names if x in call.result}),
        expected=_SomeFields({x: call.expected[x] for x in names}),
    )


def _same_lengths(parsed: Any, truth: dict[str, Any]) -> bool:
    is_dict = isinstance(parsed, dict)
    return is_dict and all(parsed.get(name) == truth[name] for name in LENGTH_FIELDS)
