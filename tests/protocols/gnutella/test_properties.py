"""Gnutella wire format: round trips, arbitrary segmentation and fuzzing."""

import re
import zlib
from itertools import pairwise
from typing import Any

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from p2pkit.core import FrameTooLarge, RemoteProtocolError
from p2pkit.protocols.gnutella import Gnutella
from p2pkit.protocols.gnutella import messages as m
from p2pkit.protocols.gnutella.flooding import Coin, Everybody
from p2pkit.protocols.gnutella.host_cache import HostCache, is_valid_address
from p2pkit.protocols.gnutella.messages import (
    MAX_INFLATED_BYTES,
    pack_cobs,
    read_ggep,
    sha1_of,
    unpack_cobs,
    write_ggep,
)
from p2pkit.protocols.gnutella.random_walk import Walker
from p2pkit.protocols.gnutella.wire import Greeting, Http, read_steps, write_trailer
from tests.protocols.gnutella.one_servent import HERE, OneServent, stream
from tests.protocols.gnutella.strategies import (
    ADDRESSES,
    BLOBS,
    BYTE,
    GUIDS,
    MESSAGES,
)

CODEC, FRAMING, COURSES = Gnutella.codec, Gnutella.framing, Gnutella.courses

TOKENS = st.from_regex(re.compile(r"[a-z][a-z0-9-]{0,10}"), fullmatch=True)
VALUES = st.from_regex(re.compile(r"[!-~]([ -~]{0,20}[!-~])?"), fullmatch=True)
HEADERS = st.lists(st.tuples(TOKENS, VALUES), max_size=8).map(tuple)


@pytest.mark.slow
@given(MESSAGES)
def test_every_binary_message_round_trips(message: Any) -> None:
    assert CODEC.decode(CODEC.encode(message)) == message


@pytest.mark.slow
@given(HEADERS)
def test_every_text_message_round_trips(headers: Any) -> None:
    for text in (
        Greeting("GNUTELLA CONNECT/0.6", headers),
        Http("GET /get/1/a HTTP/1.1", headers),
        Http("HTTP/1.1 200 OK", headers, b"\r\n\r\nbody"),
    ):
        assert CODEC.decode(CODEC.encode(text)) == text


@pytest.mark.slow
@given(st.lists(MESSAGES, max_size=6), st.lists(st.integers(0, 400), max_size=12))
def test_framing_is_independent_of_segment_boundaries(
    messages: list[Any], breaks: list[int]
) -> None:
    texts = [Greeting("GNUTELLA CONNECT/0.6"), Greeting("GNUTELLA/0.6 200 OK")]
    whole = b"".join(CODEC.encode(one) for one in [*texts, *messages])
    cuts = sorted({0, *(at for at in breaks if at < len(whole)), len(whole)})
    framing, buffer, found = FRAMING.start(), bytearray(), []

    for start, end in pairwise(cuts):
        buffer += whole[start:end]
        found += framing.split(buffer)

    assert [CODEC.decode(one) for one in found] == [*texts, *messages]
    assert not buffer


@given(st.binary(max_size=200))
@example(b"GNUTELLA/0.6 200 OK\r\n\r\n" + b"\xff" * 40)
@example(b"HTTP/1.1 200 OK\r\nContent-Length: x\r\n\r\n")
def test_arbitrary_bytes_are_framed_or_rejected(data: bytes) -> None:
    framing, buffer = FRAMING.start(), bytearray(data)
    try:
        for one in framing.split(buffer):
            CODEC.decode(one)
    except RemoteProtocolError, FrameTooLarge:
        pass
    assert len(buffer) <= len(data)


@pytest.mark.slow
@settings(max_examples=300)
@given(GUIDS, BYTE, BYTE, BYTE, st.binary(max_size=120))
def test_servent_survives_any_binary_message(
    guid: bytes, kind: int, ttl: int, hops: int, payload: bytes
) -> None:
    servent = OneServent()
    one, other = servent.link(1), servent.link(2)
    length = len(payload).to_bytes(4, "little")

    servent.deliver(one, guid + bytes([kind, ttl, hops]) + length + payload)

    for _, message in servent.ctx.stream_messages:
        assert message.ttl + message.hops <= 7
    servent.deliver(other, m.Ping(guid=guid, ttl=1))
    assert [type(one) for one in servent.taken(other)].count(m.Pong) == 1


@pytest.mark.slow
@settings(max_examples=200)
@given(
    st.sampled_from([b"GET /get/1/", b"GET /", b"HEAD /get/", b"GIV ", b"HTTP/1.1 "]),
    st.binary(max_size=80),
    HEADERS,
)
def test_servent_answers_or_rejects_any_text_message(
    begin: bytes, line: bytes, headers: Any
) -> None:
    servent, where = OneServent(), stream(1)
    servent.node.share("a b", b"abc")
    servent.open(where)
    text = CODEC.encode(Http("x", headers)).partition(b"\r\n")[2]

    servent.deliver(where, begin + line.replace(b"\n", b"") + b"\r\n" + text)

    is_over = where in servent.ctx.closed
    assert servent.taken(where) or (is_over and servent.rejected)


@given(st.binary(max_size=700))
def test_cobs_has_no_zero_bytes_and_round_trips(data: bytes) -> None:
    packed = pack_cobs(data)

    assert 0 not in packed
    assert unpack_cobs(packed) == data
    assert len(packed) <= len(data) + 1 + len(data) // 254


@pytest.mark.slow
@given(
    st.dictionaries(
        st.from_regex(re.compile(r"[!-~]{1,15}"), fullmatch=True),
        st.binary(max_size=300), max_size=8,
    ),
    BLOBS,
)  # fmt: skip
def test_ggep_round_trips(extensions: dict[str, bytes], rest: bytes) -> None:
    block = write_ggep(extensions)

    assert 0 not in block
    if extensions:
        assert read_ggep(block + rest) == (extensions, rest)


@given(st.binary(max_size=300).map(lambda data: b"\xc3" + data))
def test_arbitrary_ggep_block_is_parsed_within_bounds_or_rejected(block: bytes) -> None:
    try:
        found, rest = read_ggep(block)
    except RemoteProtocolError:
        return
    assert sum(map(len, found.values())) <= MAX_INFLATED_BYTES + len(block)
    assert block.endswith(rest)


@given(st.lists(st.integers(0, 200_000), min_size=1, max_size=4))
def test_total_inflated_size_of_extensions_is_bounded(sizes: list[int]) -> None:
    parts = []
    for number, size in enumerate(sizes, 1):
        data = zlib.compress(bytes(size))
        length = [len(data) >> 12 & 63 | 128, len(data) >> 6 & 63 | 128]
        flags = 0x21 | 0x80 * (number == len(sizes))
        parts.append(bytes([flags, 64 + number, *length, len(data) & 63 | 64]) + data)
    block = b"\xc3" + b"".join(parts)

    try:
        found, _ = read_ggep(block)
    except RemoteProtocolError:
        assert sum(sizes) > MAX_INFLATED_BYTES
    else:
        assert [len(one) for one in found.values()] == sizes
        assert sum(sizes) <= MAX_INFLATED_BYTES


@given(BLOBS)
def test_any_urn_field_yields_a_sha1_or_nothing(field: bytes) -> None:
    assert len(sha1_of(b"urn:sha1:" + field)) in (0, 20)


COURSE = st.one_of(
    st.just(Everybody()),
    st.builds(Coin, st.floats(0, 1)),
    st.builds(
        Walker,
        ADDRESSES,
        st.integers(0, 1023),
        st.integers(1, 10**6),
        st.integers(1, 10**6),
        st.integers(1, 64),
        st.floats(0, 16),
    ),
)


@given(COURSE, BLOBS.filter(lambda data: b"\xc3" not in data))
def test_search_strategy_round_trips_alongside_other_query_extensions(
    course: Any, before: bytes
) -> None:
    ext = COURSES.write(course)
    query = m.Query(guid=bytes(16), text="x", ext=before + b"\x1c" + ext)

    assert COURSES.read(CODEC.decode(CODEC.encode(query))) == course


@given(st.integers(0, 2**32 - 1))
def test_walk_length_round_trips_through_the_trailer(steps: int) -> None:
    assert read_steps(write_trailer(steps)) == steps


@given(BLOBS)
def test_arbitrary_trailer_is_parsed_without_error(data: bytes) -> None:
    assert read_steps(b"P2PK" + data) >= 0


@given(st.lists(ADDRESSES, max_size=300))
def test_host_cache_is_bounded_and_holds_only_valid_addresses(
    addresses: list[Any],
) -> None:
    cache = HostCache(HERE, max_per_host=2, limit=8)

    for address in addresses:
        cache.add(address)

    known = cache.known()
    assert len(known) <= 8
    assert all(is_valid_address(one) and one != HERE for one in known)
    assert all(sum(one[0] == host for one in known) <= 2 for host, _ in known)
    assert cache.newest() == []


@given(st.lists(st.tuples(st.integers(1, 3), st.booleans()), max_size=60))
def test_per_host_stream_limit_holds_under_churn(
    steps: list[tuple[int, bool]],
) -> None:
    servent, alive, number = OneServent(max_per_host=2), [], 0
    for host, comes in steps:
        if comes:
            number += 1
            where = stream(number, host)
            before = len(servent.rejected)
            servent.open(where)
            if len(servent.rejected) == before:
                alive.append(where)
        elif alive:
            servent.disconnect(alive.pop(0))

    for host in (1, 2, 3):
        ours = sum(where[0] == f"127.9.1.{host}" for where in alive)
        assert ours <= 2
    assert set(servent.node.links.by_stream) == set(alive)
