"""Checks 3.1 and 3.2: message framing and stream reassembly."""

from functools import partial

from p2pkit.classroom.labs.check import Case, check, deduction, essential
from p2pkit.classroom.labs.lab6_bandwidth.checks.headers import each_apart
from p2pkit.classroom.labs.lab6_bandwidth.frames import length_prefixed, stream_messages
from p2pkit.core import Rng
from p2pkit.core.driver import seeded
from p2pkit.harness import Finding, Subject, Verdict
from p2pkit.harness.scenarios.comparison import returns

SEQ_MODULUS = 1 << 32

SEGMENT_BYTES = 500

Segments = list[tuple[int, bytes]]
"""Pairs of a sequence number and the bytes that begin there, in order of arrival."""

_RARE_SEGMENTS: dict[str, tuple[Segments, int, bytes]] = {
    "a segment that lies inside another": (
        [(10, b"abcd"), (11, b"b"), (14, b"e")], 10, b"abcde"
    ),
    "segments of different lengths with the same number": (
        [(10, b"a"), (10, b"abc"), (10, b"ab"), (13, b"d")], 10, b"abcd"
    ),
    "nothing, if the first segment is missing": ([(11, b"bc")], 10, b""),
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
    findings = each_apart(partial(_check_split, subject), rows)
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
    findings = each_apart(partial(_check_reassembly, subject), rows)
    if all(finding.holds for finding in findings):  # or they would repeat a failure
        rare = each_apart(partial(_check_reassembly, subject), _RARE_SEGMENTS)
        findings += tuple(map(deduction, rare))
    return Verdict(essential(findings, 0, 1), case.seed)


def _check_split(
    subject: Subject, claim: str, stream: bytes, messages: list[bytes]
) -> Finding:
    rule = "four bytes of length, then so many bytes; stop at an incomplete message"
    return returns(claim, subject, "split", [(stream, messages)], rule)


def _check_reassembly(
    subject: Subject, claim: str, segments: Segments, first: int, stream: bytes
) -> Finding:
    cases = [([*segments], first, stream)]
    rule = (
        "a segment adds only its new bytes, at its offset from `first` modulo "
        "2 ** 32; a gap ends the stream"
    )
    return returns(claim, subject, "reassemble", cases, rule)


def _segment(stream: bytes, first: int, rng: Rng) -> Segments:
    segments = []
    offset = 0
    while offset < len(stream):
        data = stream[offset : offset + rng.randint(1, SEGMENT_BYTES)]
        segments.append(((first + offset) % SEQ_MODULUS, data))
        offset += len(data)
    return segments


def _with_overlaps(stream: bytes, first: int, rng: Rng) -> Segments:
    segments = []
    offset = 0
    while offset < len(stream):
        start = max(0, offset - rng.randint(0, 200))
        end = offset + rng.randint(1, SEGMENT_BYTES)
        segments.append(((first + start) % SEQ_MODULUS, stream[start:end]))
        offset = end
    return _shuffle_segments(segments, rng)


def _shuffle_segments(segments: Segments, rng: Rng) -> Segments:
    return rng.sample(segments, len(segments))
