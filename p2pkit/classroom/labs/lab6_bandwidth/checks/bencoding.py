"""Checks 2.1 to 2.3: bencoding, and classifying DHT datagrams."""

from collections.abc import Iterator
from functools import partial
from types import NoneType
from typing import Any

from p2pkit.classroom.labs._advice import builds_on
from p2pkit.classroom.labs.check import Case, check, deduction, essential
from p2pkit.classroom.labs.lab6_bandwidth.checks.headers import each_apart
from p2pkit.classroom.labs.lab6_bandwidth.frames import dht_frames
from p2pkit.core import Rng
from p2pkit.core.driver import seeded
from p2pkit.core.libraries import bdecode, bencode
from p2pkit.harness import Finding, StudentError, Subject, Verdict, apart, ask
from p2pkit.harness.scenarios.comparison import (
    Call,
    Text,
    abridged,
    call_text,
    calls_of,
    compare_calls,
    returns,
)

MAX_DEPTH = 3

EACH_TYPE = b"d1:ali-12e10:0123456789dee1:y1:re"

DECOY = b"1:q9:find_node1:t2:aa1:y1:q"
"""Bytes that look like the end of a query, to embed in another message's value."""

TOO_DEEP = b"l" * 10_000
"""Fits into a datagram, and exceeds the recursion limit of a notebook too."""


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
    findings = each_apart(partial(_check_decoded, subject), arguments)
    return Verdict(essential(findings, 3), case.seed)


@check(
    "2.2", "`kind` says what a datagram of the DHT is", points=6, kind="one peer",
    names=("kind", "bdecode"), needs=("2.1",),
)  # fmt: skip
def classifies_datagrams(subject: Subject, case: Case) -> Verdict:
    payloads = dht_payloads(case["dht_nodes"], case.seed)
    calls = calls_of(subject, "kind", [(x, datagram_kind(x)) for x in payloads])
    names = sorted({call.expected for call in calls} - {""})
    findings = [_kind_finding(name, calls) for name in names]
    is_named = all(finding.holds for finding in findings)
    decoys = apart("contents do not deceive it", lambda: _check_decoys(subject))
    findings.append(builds_on(is_named, "it is wrong for plain datagrams too", decoys))
    if is_named and decoys.holds:  # or it would repeat a failure
        claim = "`y` alone gives the type, and an unknown one gives None"
        findings.append(deduction(apart(claim, partial(_check_types, subject, claim))))
    return Verdict(essential(findings, len(names)), case.seed)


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
    claim = "kind gives None for them, and if `y` or `q` is not a byte string"
    cases = [(data, None) for data in (*cut, *strange, *mistyped)]
    rule = "`kind` raises no error, whatever the bytes are"
    none = apart(claim, partial(returns, claim, subject, "kind", cases, rule))
    findings += (none,)
    if all(finding.holds for finding in findings):  # or they would repeat a failure
        findings += tuple(map(deduction, _check_hostile(subject)))
    return Verdict(essential(findings, 0, 1), case.seed)


def _check_hostile(subject: Subject) -> Iterator[Finding]:
    claim = "a key that is no byte string raises ValueError"
    yield _check_rejected(subject, claim, [b"di1ei2ee"])

    def survives(claim: str, data: bytes, expected: str, *types: type) -> Finding:
        def is_allowed(result: Any, _: Any) -> bool:
            return isinstance(result, types)

        cases = [(data, Text(expected))]
        return apart(
            claim, partial(returns, claim, subject, "kind", cases, same=is_allowed)
        )

    claim = "`kind` raises no error for a name that is not UTF-8"
    yield survives(claim, b"d1:q1:\xff1:y1:qe", "any text, or None", str, NoneType)
    claim = "`kind` gives None for a datagram that is nested too deeply to decode"
    yield survives(claim, TOO_DEEP, "None", NoneType)


def dht_payloads(nodes: int, seed: int) -> list[bytes]:
    """Return the UDP payloads of a simulated DHT's traffic."""
    return [frame.parts["data"] for frame in dht_frames(nodes, seed)]


def datagram_kind(payload: bytes) -> str:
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
    cases = [(payload, bdecode(payload)) for payload in data]
    rule = "a value begins with i, l, d or a digit, and says itself where it ends"
    return returns(claim, subject, "bdecode", cases, rule, same=_same_text)


def _same_text(result: Any, expected: Any) -> bool:
    """Compare reprs, not values: True must not pass for 1, nor str for bytes."""
    return repr(result) == repr(expected)


def _kind_finding(name: str, calls: list[Call]) -> Finding:
    named = [call for call in calls if name in (call.result, call.expected)]
    rule = 'the key b"y" says what it is, and b"q" which query; the result is text'
    return compare_calls(f"each {name!r} is named", named, rule)


def _check_decoys(subject: Subject) -> Finding:
    messages: list[tuple[Any, str | None]] = [
        ({b"r": {b"id": DECOY}, b"t": b"aa", b"y": b"r"}, "reply"),
        ({b"a": {b"v": b"1:y1:re"}, b"q": b"put", b"t": b"y", b"y": b"q"}, "put"),
        ({b"e": [201, DECOY], b"y": b"e"}, "error"),
        ({b"hello": b"world"}, None),
        ([], None),
        ({b"y": b"q"}, None),
    ]
    cases = [(bencode(message), kind) for message, kind in messages]
    rule = 'only the keys b"y" and b"q" of the outer dictionary count'
    return returns("contents do not deceive it", subject, "kind", cases, rule)


def _check_types(subject: Subject, claim: str) -> Finding:
    cases = [
        (b"d1:y1:xe", None),
        (b"d1:y0:e", None),
        (b"d1:q4:ping1:y1:re", "reply"),
        (b"d1:q4:ping1:y1:ee", "error"),
        (b"d1:q4:ping1:y1:xe", None),
        (b"d1:q4:pinge", None),
        (b"d1:ele1:q4:ping1:rde1:y1:qe", "ping"),
    ]
    rule = 'the value of b"y" is b"q", b"r" or b"e", whichever other keys there are'
    return returns(claim, subject, "kind", cases, rule)


def _check_rejected(subject: Subject, claim: str, data: list[bytes]) -> Finding:
    wrong = [text for payload in data if (text := _not_rejected(subject, payload))]
    return ask(claim, not wrong, "a ValueError", wrong[0] if wrong else "")


def _not_rejected(subject: Subject, data: bytes) -> str:
    """Return what `bdecode` did, unless it raised a ValueError."""
    call = call_text("bdecode", [data])
    try:
        return f"{call} returned {abridged(subject.call('bdecode', data))}"
    except StudentError as error:
        return "" if "ValueError" in error.raised else f"{error}; the call was {call}"
