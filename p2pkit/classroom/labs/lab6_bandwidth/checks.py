"""Checks of lab 6: parsing a capture, a low-bandwidth protocol, and questions."""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import partial
from typing import Any

from p2pkit.classroom.labs._advice import (
    SOCKETS_ADVICE,
    advice_needs,
    only_if,
)
from p2pkit.classroom.labs._runs import (
    also_highest,
    also_visible,
    on_sockets,
    play_each,
    success_rate,
    verdict_on,
)
from p2pkit.classroom.labs.check import Case, as_number, check, deduction, essential
from p2pkit.classroom.labs.evidence import seen_in, worst
from p2pkit.classroom.labs.lab6_bandwidth.frames import (
    BuiltFrame,
    capture,
    dht_frames,
    length_prefixed,
    stream_messages,
    with_options,
    with_padding,
    with_tcp_options,
)
from p2pkit.classroom.labs.lab6_bandwidth.wire import (
    HEADER_BYTES,
    SPEC,
    Config,
    Digest,
    Readings,
    Versions,
    wire_bytes,
)
from p2pkit.core import LabError, Rng, topologies
from p2pkit.core.driver import seeded
from p2pkit.core.libraries import bdecode, bencode
from p2pkit.faults import Constant, Link
from p2pkit.harness import (
    Act,
    Bands,
    Chart,
    Curve,
    Finding,
    OneNode,
    Run,
    Scenario,
    StudentError,
    Subject,
    Verdict,
    apart,
    ask,
    listed,
    play_whole,
    share_of,
)

# Checks 1.1, 1.2, 4.1 and 4.2: the headers around a message, and their cost.

ETHERNET_BYTES = 14

MAX_SHOWN = 3
"""Maximum number of misparsed frames that a verdict shows."""

MIN_CORRECT_LINES = 3
"""Minimum correct ledger lines: putting all bytes in one line gives the right total
without any parsing, while confusing two lines still leaves three correct."""

LAYERS = ("payload", "udp", "tcp", "ip", "ethernet")

TCP_BYTES = 32
"""A TCP header with its timestamps, which nearly every segment has."""

TCP_FRAME_BYTES = ETHERNET_BYTES + 20 + 20  # without options or payload


@check(
    "1.1", "`read_headers` reads every frame of a capture", points=8, kind="one peer",
    names=("read_headers",),
)  # fmt: skip
def reads_frames(subject: Subject, case: Case) -> Verdict:
    built = capture(case["dht_nodes"], case.seed)
    frames = [frame.frame for frame in built]
    truth = [frame.parts for frame in built]
    parsed = [subject.call("read_headers", frame) for frame in frames]
    fields = ("protocol", "source", "destination", "ip", "transport", "data")
    findings = tuple(
        _field_finding(name, parsed, truth) for name in (*fields, "ethernet")
    )
    findings = essential(findings, fields.index("data"))
    return Verdict(findings, case.seed, _describe_mismatches(frames, parsed, truth))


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
    kinds = {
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
            [BuiltFrame(frame, {}) for frame in (arp, icmp, arp[:20])],
            "look at bytes 12 and 13 of the frame, and byte 9 of the IP header",
        ),
        "a truncated frame gives None": (
            [BuiltFrame(frame, {}) for frame in (*short, first[:-1])],
            "compare the length that IP names with the bytes that are there",
        ),
    }
    findings = _each_apart(partial(_check_parsed, subject), kinds)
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
    ledger = subject.call("ledger", frames)
    if not isinstance(ledger, dict):
        reason = f"ledger(frames) returned {type(ledger).__name__}, not a dict"
        raise LabError(reason)
    truth = _layer_totals(built)
    total = sum(map(len, frames))
    lines = tuple(
        ask(
            f"the line {name!r} is right",
            ledger.get(name) == truth[name],
            f"{truth[name]:,} bytes",
            ledger.get(name, "no such line"),
            "add up the results of read_headers, for every frame",
        )
        for name in LAYERS
    )
    some = built[::3]
    second = subject.call("ledger", [frame for frame, _ in some])
    again = ask(
        "the ledger of a second capture has only that capture's bytes",
        second == {layer: _layer_totals(some)[layer] for layer in LAYERS}
        or ledger != truth,
        dict(_layer_totals(some)),
        second,
        "start each call with a new dictionary",
        3.0,
    )
    numbers = [size for size in ledger.values() if isinstance(size, int)]
    closes = ask(
        "the lines add up to every byte of the capture, and the residue is 0",
        sum(numbers) == total and len(numbers) == len(ledger) >= len(LAYERS),
        f"{total:,} bytes in {len(LAYERS)} lines",
        f"{sum(numbers):,} bytes in {len(numbers)} lines",
        "each byte belongs to one line: is padding, or an empty segment, left out?",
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
        parsed = subject.call("read_headers", built.frame)
        fields = parsed if isinstance(parsed, dict) else {}
        return [fields.get("source"), fields.get("destination")]

    without = addresses(plain)
    behind = addresses(with_options(plain, rng))
    finding = ask(
        "IP options do not change the addresses and ports",
        behind == without,
        f"as without options: {without}",
        "" if behind == without else behind,
        "are the ports read at a fixed offset?",
    )
    return deduction(finding)


def _check_rare_ledger(subject: Subject, plain: list[BuiltFrame], rng: Rng) -> Finding:
    """Check the ledger of frames with options or padding that `read_headers` reads."""
    rare = [
        make(frame, rng) for frame in plain for make in (with_options, with_padding)
    ]
    rare = [
        x for x in rare if _same_lengths(subject.call("read_headers", x.frame), x.parts)
    ]
    truth = {layer: _layer_totals(rare)[layer] for layer in LAYERS}
    ledger = subject.call("ledger", [built.frame for built in rare])
    finding = ask(
        "it is also right for the rare frames that `read_headers` reads right",
        ledger == truth,
        truth,
        ledger,
        "does the ledger assume a fixed size for a header?",
        3.0,
    )
    return deduction(finding)


def _each_apart(
    judge: Callable[..., Finding], rows: Mapping[str, tuple[Any, ...]]
) -> tuple[Finding, ...]:
    """Judge each claim with its arguments; an error fails only that claim."""
    return tuple(apart(claim, partial(judge, claim, *rows[claim])) for claim in rows)


def _layer_totals(built: Iterable[BuiltFrame]) -> Counter[str]:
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
    headers = 20 + TCP_BYTES
    sizes_by_message = [
        [mtu] * full + [headers + rest] * bool(rest) for full, rest in shapes
    ]
    few = [sum(sizes) - headers * len(sizes) for sizes in sizes_by_message]
    predicted = [subject.call("on_the_wire", size, mtu) for size in few]
    truth = [sum(sizes) + ETHERNET_BYTES * len(sizes) for sizes in sizes_by_message]
    right = [
        not isinstance(a, bool) and a == b
        for a, b in zip(predicted, truth, strict=True)
    ]
    wrong = next((i for i, good in enumerate(right) if not good), None)
    if wrong is None:
        return ask(claim, True)
    expected = f"{truth[wrong]:,} bytes for {few[wrong]:,} at an MTU of {mtu:,}"
    hint = "how many segments does this size need at this MTU, and with which headers?"
    return Finding(
        claim, 0.0, expected, f"{predicted[wrong]!r}; {sum(right)} of {len(few)}", hint
    )


def _field_finding(
    name: str, parsed: list[Any], truth: list[dict[str, Any]]
) -> Finding:
    right = [
        isinstance(headers, dict) and headers.get(name) == real[name]
        for headers, real in zip(parsed, truth, strict=True)
    ]
    share = share_of(right)
    return Finding(
        f"{name!r} is right in every frame",
        1.0 if share == 1.0 else 0.5 if share >= 0.5 else 0.0,
        f"in {len(right)} frames",
        f"in {sum(right)} of them",
        "the last events show the first frames that were read differently",
    )


def _check_parsed(
    subject: Subject, claim: str, frames: list[BuiltFrame], hint: str
) -> Finding:
    wrong = []
    for frame, truth in frames:
        parsed = subject.call("read_headers", frame)
        if not (_same_lengths(parsed, truth) if truth else parsed is None):
            wrong.append(f"for {frame[:40].hex()}...: {_describe_headers(parsed)}")
    measured = _count_right(wrong, len(frames))
    return ask(claim, not wrong, f"{len(frames)} frames", measured, hint)


def _describe_headers(parsed: Any) -> str:
    """Return a result of `read_headers` as text, with the size of its payload."""
    if isinstance(parsed, dict) and isinstance(data := parsed.get("data"), bytes):
        return str(parsed | {"data": f"{len(data):,} bytes"})
    return f"{parsed!r:.200}"


def _count_right(wrong: list[str], total: int) -> str:
    """Return how many results are right, with the last one that is not."""
    return f"{total - len(wrong)} of {total}; {wrong[-1]}" if wrong else "all of them"


def _same_lengths(parsed: Any, truth: dict[str, Any]) -> bool:
    names = ("ethernet", "ip", "transport", "data")  # check 1.1 covers the addresses
    return isinstance(parsed, dict) and all(parsed.get(n) == truth[n] for n in names)


def _describe_mismatches(
    frames: list[bytes], parsed: list[Any], truth: list[Any]
) -> tuple[str, ...]:
    rows = zip(frames, parsed, truth, strict=True)
    wrong = [(frame, a, b) for frame, a, b in rows if a != b]
    return tuple(
        line
        for frame, a, b in wrong[:MAX_SHOWN]
        for line in (f"frame {frame[:54].hex()}...", f"  read: {a}", f"  is:   {b}")
    )


# Checks 2.1 to 2.3: bencoding, and classifying DHT datagrams.

MAX_DEPTH = 3

EACH_TYPE = b"d1:ali-12e10:0123456789dee1:y1:re"

DECOY = b"1:q9:find_node1:t2:aa1:y1:q"
"""Bytes that look like the end of a query, to embed in another message's value."""


@check(
    "2.1", "`bdecode` reads every bencoded value", points=8, kind="one peer",
    names=("bdecode",), values=40,
)  # fmt: skip
def decodes_bencode(subject: Subject, case: Case) -> Verdict:
    rng = seeded(case.seed, "values")
    whole = [_random_value(rng, MAX_DEPTH) for _ in range(case["values"])]
    deep = b"ld1:a" * 6 + b"i7e" + b"e" * 12  # a check receives at most 16 levels
    payloads = dht_payloads(case["dht_nodes"], case.seed)
    rows: dict[str, list[bytes]] = {
        "bytes, also empty ones and long ones": [
            bencode(value) for value in (b"", b"spam", rng.randbytes(1234), b"3:abc")
        ],
        "integers, also negative ones": [
            bencode(value) for value in (0, 7, -1, 10**30, -(10**20))
        ],
        "lists and dictionaries, also empty ones": [
            b"le",
            b"de",
            b"l4:spami7ee",
            b"d1:ai1e1:bd1:cleee",
        ],
        "nested values, to any depth": [*map(bencode, whole), deep],
        "every datagram of a DHT": payloads,
    }
    arguments = {claim: (data,) for claim, data in rows.items()}
    findings = _each_apart(partial(_check_decoded, subject), arguments)
    return Verdict(essential(findings, 3), case.seed)


@check(
    "2.2", "`kind` says what a datagram of the DHT is", points=6, kind="one peer",
    names=("kind", "bdecode"), needs=("2.1",),
)  # fmt: skip
def classifies_datagrams(subject: Subject, case: Case) -> Verdict:
    payloads = dht_payloads(case["dht_nodes"], case.seed)
    truth = [_datagram_kind(payload) for payload in payloads]
    kinds = [subject.call("kind", payload) for payload in payloads]
    findings = [_kind_finding(name, kinds, truth) for name in sorted({*truth} - {""})]
    findings.append(apart("contents do not deceive it", lambda: _check_decoys(subject)))
    return Verdict(essential(findings, -1), case.seed)


@check(
    "2.3", "What is not bencoded is refused", points=4, kind="lossy",
    names=("kind", "bdecode"), needs=("2.1",),
)  # fmt: skip
def rejects_malformed(subject: Subject, case: Case) -> Verdict:
    rng = seeded(case.seed, "broken")
    payloads = rng.sample(dht_payloads(case["dht_nodes"], case.seed), 12)
    cut = [payload[: rng.randint(0, len(payload) - 1)] for payload in payloads]
    cut += [EACH_TYPE[:end] for end in range(len(EACH_TYPE))]
    longer = [payload + rng.choice((b"e", b"0:", b"x")) for payload in payloads]
    strange = [b"x", b"i12", b"iee", b"i1x2e", b"5:abc", b"-1:a", b"l", b"d1:a"]
    strange += [b"d1:ae", b"+1:a", b"dlei1ee"]
    mistyped = [b"d1:qi1e1:y1:qe", b"d1:ylee"]  # bencoded, but not DHT messages
    rows = {
        "a truncated value": cut,
        "a value with trailing bytes": longer,
        "malformed input": strange,
    }
    findings = tuple(
        _check_rejected(subject, f"{claim} raises ValueError", data)
        for claim, data in rows.items()
    )
    gives_none = _kind_is_none(subject, [*cut, *strange, *mistyped])
    none = ask(
        "kind gives None for them, and if `y` or `q` is not a byte string",
        gives_none,
        "None",
        "None" if gives_none else "something else, or an error",
        "catch the ValueError of bdecode in kind, and test the type of each value",
    )
    return Verdict(essential((*findings, none), 0, 1), case.seed)


def dht_payloads(nodes: int, seed: int) -> list[bytes]:
    """Return the UDP payloads of a simulated DHT's traffic."""
    return [frame.parts["data"] for frame in dht_frames(nodes, seed)]


def _datagram_kind(payload: bytes) -> str:
    """Return the query name of a valid DHT datagram, or "reply"."""
    message: Any = bdecode(payload)
    return str(message.get(b"q", b"reply").decode())


def _random_value(rng: Rng, depth: int) -> Any:
    choice = rng.randrange(4 if depth else 2)
    if choice == 0:
        return rng.randbytes(rng.randrange(20))
    if choice == 1:
        return rng.randrange(-1000, 1000)
    some = [_random_value(rng, depth - 1) for _ in range(rng.randrange(4))]
    if choice == 2:
        return some
    keys = sorted({rng.randbytes(rng.randint(1, 5)) for _ in some})
    return dict(zip(keys, some, strict=False))


def _check_decoded(subject: Subject, claim: str, data: list[bytes]) -> Finding:
    wrong = []
    for payload in data:
        decoded = subject.call("bdecode", payload)
        # Compare reprs, not values: True must not pass for 1, nor str for bytes.
        if repr(decoded) != repr(bdecode(payload)):
            wrong.append(f"{payload[:40]!r} became {decoded!r:.60}")
    hint = "a value begins with i, l, d or a digit, and says itself where it ends"
    measured = _count_right(wrong, len(data))
    return ask(claim, not wrong, f"{len(data)} values", measured, hint)


def _kind_finding(name: str, kinds: list[Any], truth: list[str]) -> Finding:
    pairs = list(zip(kinds, truth, strict=True))
    total = truth.count(name)
    right = sum(a == b == name for a, b in pairs)
    false = sum(a == name != b for a, b in pairs)
    hint = "read the dictionary: y says what it is, and q which query"
    if name.encode() in kinds:
        hint = "return the name as text, not as bytes"
    return Finding(
        f"each {name!r} is named",
        float(right == total and not false),
        f"{total} datagrams",
        f"{right} of {total}, and {false} others",
        hint,
    )


def _check_decoys(subject: Subject) -> Finding:
    reply = bencode({b"r": {b"id": DECOY}, b"t": b"aa", b"y": b"r"})
    query = bencode({b"a": {b"v": b"1:y1:re"}, b"q": b"put", b"t": b"y", b"y": b"q"})
    other = bencode({b"hello": b"world"})
    error = bencode({b"e": [201, DECOY], b"y": b"e"})
    nameless = bencode({b"y": b"q"})
    tried = reply, query, error, other, b"le", nameless
    kinds = [subject.call("kind", payload) for payload in tried]
    return ask(
        "contents do not deceive it",
        kinds == ["reply", "put", "error", None, None, None],
        "reply, put, error, then None for two other values and a query without a name",
        kinds,
        "does it decode first, and then read `y` and `q` of the outer dictionary?",
    )


def _check_rejected(subject: Subject, claim: str, data: list[bytes]) -> Finding:
    failures = [(payload, _outcome(subject, payload)) for payload in data]
    wrong = [(payload, what) for payload, what in failures if what != "ValueError"]
    measured = f"{wrong[0][0][:30]!r}: {wrong[0][1]}" if wrong else "all of them"
    return ask(
        claim,
        not wrong,
        f"{len(data)} times ValueError",
        measured,
        "which rule of the format does this input break, and where is that tested?",
    )


def _outcome(subject: Subject, data: bytes) -> str:
    try:
        return f"returned {str(subject.call('bdecode', data))[:40]}"
    except StudentError as error:
        return "ValueError" if "ValueError" in str(error) else str(error)


def _kind_is_none(subject: Subject, data: list[bytes]) -> bool:
    try:
        return all(subject.call("kind", payload) is None for payload in data)
    except StudentError:
        return False


# Checks 3.1 and 3.2: message framing and stream reassembly.

SEQ_MODULUS = 1 << 32

SEGMENT_BYTES = 500

Segments = list[list[Any]]
"""Pairs of a sequence number and the bytes that begin there, in order of arrival."""

_RARE_SEGMENTS: dict[str, tuple[Segments, int, bytes]] = {
    "a segment that lies inside another": (
        [[10, b"abcd"], [11, b"b"], [14, b"e"]], 10, b"abcde"
    ),
    "segments of different lengths with the same number": (
        [[10, b"a"], [10, b"abc"], [10, b"ab"], [13, b"d"]], 10, b"abcd"
    ),
    "nothing, if the first segment is missing": ([[11, b"bc"]], 10, b""),
}  # fmt: skip
"""Cases that random segments produce only by chance."""


@check(
    "3.1", "`split` cuts a stream into its messages", points=8, kind="one peer",
    names=("split",),
)  # fmt: skip
def splits_stream(subject: Subject, case: Case) -> Verdict:
    rng = seeded(case.seed, "messages")
    messages = stream_messages(rng)
    stream = length_prefixed(messages)
    short = [b"", b"a", b""]
    last = length_prefixed([b"cut short"])
    rows = {
        "every message, in order": (stream, messages),
        "an empty message is a message": (length_prefixed(short), short),
        "an incomplete message is left out": (stream + last[:-1], messages),
        "an empty stream has none": (b"", []),
        "an incomplete length prefix gives none": (last[:3], []),
    }
    findings = _each_apart(partial(_check_split, subject), rows)
    long = [bytes(2**16), b"a"]
    claim = "a length may need more than two bytes"
    findings += (deduction(_check_split(subject, claim, length_prefixed(long), long)),)
    return Verdict(essential(findings, 0), case.seed)


@check(
    "3.2", "`reassemble` puts segments in order, however they come", points=5,
    kind="lossy", names=("reassemble",),
)  # fmt: skip
def reassembles_stream(subject: Subject, case: Case) -> Verdict:
    rng = seeded(case.seed, "segments")
    stream = length_prefixed(stream_messages(rng))
    first = rng.randrange(SEQ_MODULUS - 5_000_000)
    plain = _segment(stream, first, rng)
    wrap = SEQ_MODULUS - rng.randint(1, min(len(stream) - 1, 800))
    hole = len(plain) // 2
    rows: dict[str, tuple[Segments, int, bytes]] = {
        "segments in order": (plain, first, stream),
        "segments in any order": (_shuffle_segments(plain, rng), first, stream),
        "segments that come twice": (
            _shuffle_segments(plain + rng.sample(plain, 4), rng),
            first,
            stream,
        ),
        "segments that overlap": (_with_overlaps(stream, first, rng), first, stream),
        "sequence numbers that wrap around to 0": (
            _shuffle_segments(_segment(stream, wrap, rng), rng),
            wrap,
            stream,
        ),
        "up to a segment that is missing, and not beyond": (
            _shuffle_segments(plain[:hole] + plain[hole + 1 :], rng),
            first,
            b"".join(data for _, data in plain[:hole]),
        ),
    }
    findings = _each_apart(partial(_check_reassembly, subject), rows)
    if all(finding.holds for finding in findings):  # or they would repeat a failure
        rare = _each_apart(partial(_check_reassembly, subject), _RARE_SEGMENTS)
        findings += tuple(map(deduction, rare))
    return Verdict(essential(findings, 0, 1), case.seed)


def _check_split(
    subject: Subject, claim: str, stream: bytes, messages: list[bytes]
) -> Finding:
    pieces = subject.call("split", stream)
    lengths = [len(piece) for piece in pieces] if isinstance(pieces, list) else pieces
    return ask(
        claim,
        pieces == messages,
        f"lengths {[len(message) for message in messages]}",
        f"lengths {lengths}" if isinstance(pieces, list) else repr(pieces)[:60],
        "four bytes of length, then so many bytes; stop at an incomplete message",
    )


def _check_reassembly(
    subject: Subject, claim: str, segments: Segments, first: int, stream: bytes
) -> Finding:
    reassembled = subject.call("reassemble", [*map(list, segments)], first)
    measured = (
        f"{len(reassembled):,} bytes"
        if isinstance(reassembled, bytes)
        else repr(reassembled)[:60]
    )
    if (
        isinstance(reassembled, bytes)
        and reassembled != stream
        and len(reassembled) == len(stream)
    ):
        measured += ", but not these"
    return ask(
        claim,
        reassembled == stream,
        f"{len(stream):,} bytes",
        measured,
        "does each segment add only its new bytes, at its offset from `first` modulo "
        "2 ** 32, and does a gap end the stream?",
    )


def _segment(stream: bytes, first: int, rng: Rng) -> Segments:
    segments = []
    offset = 0
    while offset < len(stream):
        data = stream[offset : offset + rng.randint(1, SEGMENT_BYTES)]
        segments.append([(first + offset) % SEQ_MODULUS, data])
        offset += len(data)
    return segments


def _with_overlaps(stream: bytes, first: int, rng: Rng) -> Segments:
    segments = []
    offset = 0
    while offset < len(stream):
        start = max(0, offset - rng.randint(0, 200))
        end = offset + rng.randint(1, SEGMENT_BYTES)
        segments.append([(first + start) % SEQ_MODULUS, stream[start:end]])
        offset = end
    return _shuffle_segments(segments, rng)


def _shuffle_segments(segments: Segments, rng: Rng) -> Segments:
    return rng.sample(segments, len(segments))


# Checks 5.1 to 5.4: a protocol that delivers the same data in fewer bytes.

# Times of the first and the last measurement, and the duration of a run.
FIRST_S = 2.0
LAST_S = 30.0
DURATION_S = 40.0

CHANGES = 20
"""Number of measurements per run, taken by the stations in turn."""

DEADLINE_S = 1.0
"""Deadline for a new value to reach all stations without packet loss. Forwarding at
once takes about 30 ms; forwarding once per period takes several periods."""

COST_BANDS = Bands(((1.1, 1.0), (1.4, 0.6), (2.5, 0.3)), floor=0.3)

DIGEST_BYTES = HEADER_BYTES + 31

READING_BYTES = HEADER_BYTES + 49
"""Sizes of a datagram with a digest and with one reading, to within two bytes."""

LOSSY_S = 20.0
"""Deadline after the last measurement for all stations to converge under loss. The
reference solution took at most 3.8 s in 150 runs with 20 % packet loss, and 11.8 s with
30 %."""

SOCKET_NODES = 8
SOCKETS_S = 6.0


@check(
    "5.1", "Thrifty brings every value to every station, and soon", points=10,
    kind="simulated", names=("Thrifty",), runs=3,
)  # fmt: skip
@also_visible("with 6 neighbors", degree=6, runs=1)
def delivers_values(subject: Subject, case: Case) -> Verdict:
    runs = play_each(subject.protocol("Thrifty", SPEC), case, scenario_of)
    delays_s = [delay_s for run in runs for delay_s in delays(run)]
    arrived = [delay_s is not None for delay_s in delays_s]
    late = [delay_s is None or delay_s > DEADLINE_S for delay_s in delays_s]
    honest = [_holds_newest(run) for run in runs]
    findings = (
        Finding(
            "every value reaches every station",
            float(all(arrived)),
            f"{len(arrived):,} arrivals in {len(runs)} runs",
            f"{sum(arrived):,}",
            "to which peers do you send an update?",
            2.0,
        ),
        Finding(
            f"and within {DEADLINE_S:g} s, where nothing is lost",
            float(not any(late)),
            "all of them",
            f"{late.count(False):,} of {len(late):,}",
            "forward an update at once to all neighbors except the sender",
        ),
        ask(
            "holds(station) is the newest value at every station",
            bool(arrived) and all(honest),
            "in each run",
            f"in {sum(honest)} of {len(runs)} runs",
            "keep self.board as Chatty does, with take_in",
        ),
        _check_later_values(subject, case),
    )
    last = worst(runs, lambda run: (_is_complete(run), _holds_newest(run)))
    chart = Chart(
        "Bytes on the wire in one of the runs",
        "seconds of the run",
        "kilobytes so far",
        (Curve("yours", cumulative_kb(last)),),
    )
    return verdict_on(last, essential(findings, 0, 1), chart)


@check(
    "5.2", "Thrifty takes no more bytes than it must", points=14, kind="cost",
    names=("Thrifty",), needs=("5.1",), runs=3,
)  # fmt: skip
@also_visible("with 5 neighbors", nodes=20, degree=5, runs=1)
def byte_cost(subject: Subject, case: Case) -> Verdict:
    thrifty = subject.protocol("Thrifty", SPEC)
    runs = play_each(thrifty, case, scenario_of)
    wire = sum(wire_bytes(run) for run in runs) / len(runs)
    reference = expected_bytes(case)
    there = all(delay is not None for run in runs for delay in delays(run))
    finding = Finding(
        "it stays within the budget: one flood per change, one digest per period",
        COST_BANDS.share(wire, reference) if there else 0.0,
        COST_BANDS.says(reference, "bytes"),
        f"{wire:,.0f} bytes a run" if there else "values do not arrive",
        "what is in most of your datagrams? Headers of 42 bytes count as well",
    )
    findings = essential((finding, _check_versions(thrifty, case)), 0)
    return verdict_on(worst(runs, _is_complete), findings)


def _check_later_values(subject: Subject, case: Case) -> Finding:
    """Let two stations measure at once, one of them twice, and both again later."""
    times_s = [(2.0, 0), (2.0, 1), (2.005, 0), (4.0, 1), (4.005, 0), (4.01, 0)]
    acts = tuple(
        Act(at_s, station, "measure", (station, b"%d knots" % number))
        for number, (at_s, station) in enumerate(times_s)
    )
    ring = topologies.ring(12)  # so wide that anti-entropy alone is too slow
    scenario = Scenario(12, case.seed, Config(), links=ring, lasts_s=6.0)
    thrifty = subject.protocol("Thrifty", SPEC)
    first, later = (play_whole(thrifty, scenario.but(acts=x)) for x in (acts[:1], acts))

    def count_late(run: Run) -> int:
        return sum(delay is None or delay > DEADLINE_S for delay in delays(run))

    finding = ask(
        "a station's later values arrive as soon as its first, also if they overlap",
        not count_late(later) or count_late(first) > 0,
        f"all within {DEADLINE_S:g} s",
        f"{count_late(later)} arrivals late or missing",
        "each version of a reading is news, whatever was sent before",
        2.0,
    )
    return seen_in(later, deduction(finding))


def _check_versions(thrifty: type[Any], case: Case) -> Finding:
    """Check the replies to `Versions`, unless the design does not use it."""
    node = OneNode(thrifty, Config(), 3, case.seed)
    wrong = ""
    node.hear(0, Readings(((1, 1, b"a"), (2, 2, b"b"), (3, 1, b"c"))))
    held = (1, 1), (2, 2), (3, 1)
    answer = node.hear(1, Digest(bytes(8)))
    uses_versions = Versions(held) in [packet.message for packet in answer]
    replies: dict[tuple[tuple[int, int], ...], list[Any]] = {
        held: [],
        ((1, 1), (2, 1)): [[2, 3]],
        ((1, 2), *held[1:]): ["Versions"],
        (*held, (4, 1)): ["Versions"],
    }
    if uses_versions:
        for theirs, right in replies.items():
            sent = node.hear(1, Versions(theirs))
            got = [
                sorted(item[0] for item in packet.message.items)
                if isinstance(packet.message, Readings)
                else type(packet.message).__name__
                for packet in sent
            ]
            if got != right:
                wrong = f"with versions {held}, for {theirs}: {listed(sent, node)}"
    return seen_in(
        node,
        ask(
            "a reply to Versions has what is needed, and nothing else",
            not wrong,
            "the readings that the peer lacks; Versions only if it has newer ones",
            wrong,
            "a missing station has version 0; send no empty message",
            0.2,
        ),
    )


def expected_bytes(case: Case) -> float:
    """Return the theoretical bytes per run of the reference design.

    A change floods a graph of n stations and e links: 2e - n + 1 datagrams. Besides
    that, each station sends one digest a period. The reference solution takes 0.99
    to 1.01 times as much, at 12 to 40 stations with 3 to 8 peers, in 150 runs.
    """
    nodes: int = case["nodes"]
    degree: int = case["degree"]
    flood = nodes * degree - nodes + 1
    periods = DURATION_S / Config().period_s
    return CHANGES * flood * READING_BYTES + nodes * periods * DIGEST_BYTES


@check(
    "5.3", "Thrifty converges despite packet loss", points=4,
    kind="lossy", names=("Thrifty",), needs=("5.2",), runs=6, loss=0.2,
)  # fmt: skip
@also_visible("with more loss", nodes=20, loss=0.3)
def survives_loss(subject: Subject, case: Case) -> Verdict:
    thrifty = subject.protocol("Thrifty", SPEC)
    link = Link(latency=Constant(0.01), loss=case["loss"])

    def play(seed: int) -> Run:
        scenario = scenario_of(case, seed).but(link=link, lasts_s=LAST_S + LOSSY_S)
        return play_whole(thrifty, scenario, _is_complete)

    rate, runs = success_rate(case, play, _is_complete)
    finding = ask(
        f"with {case['loss']:.0%} packet loss every station gets every latest value",
        rate.is_enough,
        f"{rate.needed} of {rate.planned} runs",
        rate,
        "anti-entropy repairs a loss: Digest, then Versions",
    )
    return verdict_on(worst(runs, _is_complete), [finding])


@check(
    "5.4", "Thrifty works on real sockets", points=2, kind="sockets",
    names=("Thrifty",), needs=("5.2",),
)  # fmt: skip
def runs_on_sockets(subject: Subject, case: Case) -> Verdict:
    thrifty = subject.protocol("Thrifty", SPEC)
    scenario = Scenario(
        nodes=SOCKET_NODES,
        seed=case.seed,
        config=Config(period_s=0.2),
        links=topologies.regular(SOCKET_NODES, 4, case.seed),
        lasts_s=SOCKETS_S,
        acts=tuple(Act(0.1, n, "measure", (n, b"%d knots" % n)) for n in range(3)),
        link=Link(latency=Constant(0.002), loss=0.1),
        most_messages=20_000,
    )
    run = on_sockets(thrifty, scenario, _is_complete)
    arrived = [delay is not None for delay in delays(run)]
    finding = ask(
        "three values reach every node over UDP, with 10% packet loss",
        bool(arrived) and all(arrived),
        f"{len(arrived)} arrivals within {SOCKETS_S:g} s",
        sum(arrived),
        SOCKETS_ADVICE,
    )
    return verdict_on(run, [finding])


def own_run(subject: Subject, case: Case) -> Run:
    """Run the student's `Thrifty` with the student's seed."""
    thrifty = subject.protocol("Thrifty", SPEC)
    run = play_whole(thrifty, scenario_of(case, case["seed"]))
    heard = _arrivals(run)
    acts = run.scenario.acts
    for name in run.names:
        run.label(name, "lacks the latest value", "gray")
    ends_s = [*(act.at_s for act in acts[1:]), DURATION_S]
    for act, next_s in zip(acts, ends_s, strict=True):
        station, value = act.args
        for name in run.names[: act.node] + run.names[act.node + 1 :]:
            run.label(name, "lacks the latest value", "gray", act.at_s)
            if (at_s := heard.get((name, station, value), next_s)) < next_s:
                run.label(name, "received it", "green", at_s)
        run.label(run.names[act.node], "measured it", "orange", act.at_s)
    return run


def scenario_of(case: Case, seed: int) -> Scenario:
    """Return a scenario in which the stations measure in turn, some twice."""
    nodes = case["nodes"]
    step_s = (LAST_S - FIRST_S) / (CHANGES - 1)
    acts = []
    wind = seeded(seed, "wind")
    for number in range(CHANGES):
        station = number * 7 % nodes
        # Values are random, so that a node cannot predict one from earlier ones.
        value = b"%02d: %04d hPa, wind %03d" % (
            station,
            wind.randrange(9000),
            wind.randrange(1000),
        )
        at_s = FIRST_S + number * step_s
        acts.append(Act(at_s, station, "measure", (station, value)))
    return Scenario(
        nodes=nodes,
        seed=seed,
        config=Config(),
        acts=tuple(acts),
        lasts_s=DURATION_S,
        links=topologies.regular(nodes, case["degree"], seed),
        most_messages=nodes * case["degree"] * 400,
    )


def delays(run: Run) -> Iterator[float | None]:
    """Yield how long each value took to each other station; None if it never came.

    Only the last value of each station counts: older ones may be skipped.
    """
    heard = _arrivals(run)
    for station, (at_s, value) in _newest_values(run).items():
        for number, name in enumerate(run.names):
            if number != station:
                came_s = heard.get((name, station, value))
                yield None if came_s is None else came_s - at_s


def _arrivals(run: Run) -> dict[tuple[str, int, bytes], float]:
    """Return the time of the first arrival, by receiving node, station and value."""
    heard: dict[tuple[str, int, bytes], float] = {}
    for entry in run.journal.of("heard", Readings):
        for station, _, value in entry.message.items:
            heard.setdefault((entry.node, station, value), entry.at_s)
    return heard


def cumulative_kb(run: Run) -> tuple[tuple[float, float], ...]:
    """Return the cumulative kilobytes on the wire, with one point per second."""
    total = 0
    points = [(0.0, 0.0)]
    for entry in run.journal.of("sent"):
        total += len(entry.data) + HEADER_BYTES
        if entry.at_s - points[-1][0] >= 1.0:
            points.append((entry.at_s, total / 1000))
    return tuple(points)


def _newest_values(run: Run) -> dict[int, tuple[float, bytes]]:
    return {act.node: (act.at_s, act.args[1]) for act in run.scenario.acts}


def _is_complete(run: Run) -> bool:
    if run.journal.now() < max(act.at_s for act in run.scenario.acts):
        return False
    return all(delay is not None for delay in delays(run))


def _holds_newest(run: Run) -> bool:
    return all(
        run.ask(number, "holds", station) == value
        for station, (_, value) in _newest_values(run).items()
        for number in range(run.scenario.nodes)
    )


# Questions 6.1 to 6.4: about the student's own capture, which is rebuilt here.

FILE_BYTES = 1_000_000


@check(
    "6.1", "Which share of your capture is not payload?", points=3, kind="question",
    names=("answer_1",),
)  # fmt: skip
def overhead(subject: Subject, case: Case) -> Verdict:
    totals = _layer_totals(capture(case["dht_nodes"], case["seed"]))
    truth = 1 - totals["payload"] / totals.total()
    answer: Any = subject.value("answer_1")
    share = as_number(answer)
    near = share is not None and abs(share - truth) <= 0.002
    hint = "`ledger(capture)` has the numbers"
    if answer is not None and (share is None or share > 1):
        hint = "write a quarter as the number 0.25"
    finding = ask(
        "answer_1: which share of all bytes is not payload",
        near,
        "a share between 0 and 1, right to two thousandths",
        _format_answer(answer),
        hint,
    )
    return Verdict((finding,), case["seed"])


@check(
    "6.2", "Which kind of datagram takes most bytes?", points=2, kind="question",
    names=("answer_2",),
)  # fmt: skip
def heaviest_kind(subject: Subject, case: Case) -> Verdict:
    spent: Counter[str] = Counter()
    for payload in dht_payloads(case["dht_nodes"], case["seed"]):
        spent[_datagram_kind(payload)] += len(payload)
    return _check_exact(
        subject,
        case,
        "answer_2",
        spent.most_common(1)[0][0],
        "which kind of datagram takes most payload bytes",
        "add up the payload lengths by kind, over the UDP frames",
    )


@check(
    "6.3", "Which address sends the most bytes?", points=2, kind="question",
    names=("answer_3",),
)  # fmt: skip
def top_talker(subject: Subject, case: Case) -> Verdict:
    spent: Counter[str] = Counter()
    for frame, parts in dht_frames(case["dht_nodes"], case["seed"]):
        spent[parts["source"]] += len(frame)
    return _check_exact(
        subject,
        case,
        "answer_3",
        spent.most_common(1)[0][0],
        "which address sends most bytes in datagrams, headers included",
        "add up the frame lengths by source, over the UDP frames",
    )


@check(
    "6.4", "How many segments does a million bytes take?", points=3, kind="question",
    names=("answer_4",),
)  # fmt: skip
def segment_count(subject: Subject, case: Case) -> Verdict:
    mss = case["mtu"] - 20 - TCP_BYTES
    truth = -(-FILE_BYTES // mss)
    return _check_exact(
        subject,
        case,
        "answer_4",
        truth,
        "how many segments carry a million bytes at your MTU",
        "the IP and TCP headers count toward the MTU; the last segment may be short",
    )


def _check_exact(
    subject: Subject, case: Case, name: str, truth: object, what: str, hint: str
) -> Verdict:
    answer = subject.value(name)
    right = (answer if isinstance(answer, str) else as_number(answer)) == truth
    is_text = isinstance(truth, str)
    if answer is not None and isinstance(answer, str) != is_text:
        hint = "give text, as in the question" if is_text else "give a number"
    finding = ask(
        f"{name}: {what}",
        right,
        "that of your own capture",
        _format_answer(answer),
        hint,
    )
    return Verdict((finding,), case["seed"])


def _format_answer(answer: Any) -> str:
    return "no answer yet" if answer is None else repr(answer)[:60]
