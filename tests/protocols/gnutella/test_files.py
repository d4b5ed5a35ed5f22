"""Gnutella file transfer over HTTP: serving, fetching and push requests."""

from hashlib import sha1
from urllib.parse import quote

import msgspec
import pytest

from p2pkit.core import LocalProtocolError, PeerUnreachable, TransportError
from p2pkit.protocols import Gnutella, Supernodes
from p2pkit.protocols.gnutella import Hit
from p2pkit.protocols.gnutella import messages as m
from p2pkit.protocols.gnutella.files import read_range
from p2pkit.protocols.gnutella.library import MAX_FILES, Library, words
from p2pkit.protocols.gnutella.messages import write_urn
from p2pkit.protocols.gnutella.wire import Http
from tests.protocols.gnutella.one_servent import HERE, OneServent, stream
from tests.support.recorder import Recorder

NAME = "small world — größer & 50% more.txt"
DATA = bytes(range(100))
PEER = ("127.9.2.1", 6346)
GUID = bytes(range(16))


@pytest.fixture
def servent() -> OneServent:
    one = OneServent(max_uploads=2, http_s=10.0)
    assert one.node.share(NAME, DATA) == 1
    return one


def http_request(one: OneServent, line: str, number: int = 1, **headers: str) -> Http:
    """Send an HTTP request on a dedicated stream and return the response."""
    where = stream(number)
    if where not in one.node.streams:
        one.open(where)
    text = "".join(f"{key}: {value}\r\n" for key, value in headers.items())
    one.deliver(where, f"{line}\r\n{text}\r\n".encode())
    (answer,) = one.taken(where)
    assert isinstance(answer, Http)
    return answer


def get(range_: str = "", method: str = "GET") -> tuple[str, dict[str, str]]:
    line = f"{method} /get/1/{quote(NAME)} HTTP/1.1"
    return line, {"Range": range_} if range_ else {}


@pytest.mark.parametrize(
    ("range_", "status", "start", "end"),
    [
        ("", 200, 0, 100),
        ("bytes=0-", 200, 0, 100),
        ("bytes=0-9", 206, 0, 10),
        ("bytes=90-", 206, 90, 100),
        ("bytes=90-500", 206, 90, 100),
        ("bytes=-5", 206, 95, 100),
        ("bytes=99-99", 206, 99, 100),
        ("Bytes 2-4", 206, 2, 5),  # as some servents send it
        ("bytes=9-3", 200, 0, 100),  # invalid: whole file (RFC 2616, 14.35.1)
        ("bytes=0-1,5-6", 200, 0, 100),
        ("lines=1-2", 200, 0, 100),
    ],
)
def test_range_requests_follow_http_semantics(servent, range_, status, start, end):
    line, headers = get(range_)

    answer = http_request(servent, line, **headers)

    assert answer.line.startswith(f"HTTP/1.1 {status} ")
    assert answer.body == DATA[start:end]
    assert answer.header("content-length") == str(end - start)
    if range_:
        assert answer.header("content-range") == f"bytes {start}-{end - 1}/100"
    assert answer.header("x-gnutella-content-urn").startswith("urn:sha1:")


@pytest.mark.parametrize("range_", ["bytes=100-", "bytes=1000-2000", "bytes=-0"])
def test_rejects_range_past_end_of_file(servent, range_) -> None:
    line, headers = get(range_)

    answer = http_request(servent, line, **headers)

    assert answer.line.startswith("HTTP/1.1 416 ")
    assert answer.header("content-range") == "bytes */100"


def test_head_response_has_length_and_no_body(servent: OneServent) -> None:
    line, _ = get(method="HEAD")

    answer = http_request(servent, line)

    assert (answer.header("content-length"), answer.body) == ("100", b"")


def test_serves_file_by_sha1_urn(servent: OneServent) -> None:
    urn = servent.node.library.files[1].sha1

    line = f"GET /uri-res/N2R?{write_urn(urn).decode()} HTTP/1.1"

    assert http_request(servent, line).body == DATA
    for other in (
        line.replace("N2R", "n2r"),
        line.replace("urn:sha1:", "urn%3Asha1%3A"),
    ):
        assert http_request(servent, other).body == DATA


def test_accepts_trailing_slash_of_version_04(servent: OneServent) -> None:
    asked = f"GET /get/1/{NAME}/ HTTP/1.0"

    assert http_request(servent, asked, Range="bytes=0-").body == DATA


@pytest.mark.parametrize(
    "path", ["/get/1/other", "/get/2/x", "/", "/uri-res/N2R?urn:sha1:AAAA", "/get/1/"]
)
def test_unshared_path_returns_404(servent: OneServent, path: str) -> None:
    assert http_request(servent, f"GET {path} HTTP/1.1").line.startswith(
        "HTTP/1.1 404 "
    )


def test_malformed_request_returns_400_and_closes(servent: OneServent) -> None:
    answer = http_request(servent, "GET nothing")

    assert answer.line.startswith("HTTP/1.1 400 ")
    assert servent.rejected == ["invalid HTTP request line"]
    assert servent.ctx.closed == [stream(1)]


def test_stream_is_kept_alive_unless_client_asks_to_close(servent) -> None:
    for _ in range(5):
        assert http_request(servent, get()[0]).body == DATA
    assert servent.ctx.closed == []

    http_request(servent, get()[0], Connection="close")
    http_request(servent, get()[0].replace("1.1", "1.0"), number=2)

    assert servent.ctx.closed == [stream(1), stream(2)]
    assert servent.ctx.timers == 0


def test_request_over_upload_limit_gets_503_with_retry_after(
    servent: OneServent,
) -> None:
    for number in (1, 2):
        http_request(servent, get()[0], number=number)

    answer = http_request(servent, get()[0], number=3)

    assert answer.line.startswith("HTTP/1.1 503 ")
    assert answer.header("retry-after")
    assert servent.ctx.closed == [stream(3)]


def test_an_idle_stream_is_closed(servent: OneServent) -> None:
    http_request(servent, get()[0])

    servent.ctx.advance(10.1)

    assert servent.ctx.closed == [stream(1)]


def make_hit(size: int = 4, sha1: bytes = b"") -> Hit:
    return Hit("a b", size, 7, PEER, GUID, 2, sha1)


def answer(status: int, body: bytes = b"") -> bytes:
    return f"HTTP/1.1 {status} X\r\nContent-length: {len(body)}\r\n\r\n".encode() + body


def test_file_is_fetched_by_index_and_name_and_verified() -> None:
    servent = OneServent()

    fetch = servent.node.fetch(make_hit(sha1=sha1(b"abcd").digest()))
    assert servent.ctx.dialed == [PEER]
    servent.open(PEER)
    (request,) = servent.taken(PEER)
    assert request.line == "GET /get/7/a%20b HTTP/1.1"
    assert request.header("range") == "bytes=0-3"

    servent.deliver(PEER, answer(206, b"ab"))
    assert servent.taken(PEER)[0].header("range") == "bytes=2-3"
    servent.deliver(PEER, answer(206, b"cd"))

    assert fetch.result == b"abcd"
    assert servent.ctx.closed == []
    servent.ctx.advance(5.1)
    assert servent.ctx.closed == [PEER]
    assert servent.ctx.timers == 0


def test_next_fetch_reuses_the_previous_stream() -> None:
    servent = OneServent()
    for number in range(2):
        fetch = servent.node.fetch(make_hit(), 0, 2)
        if number == 0:
            servent.open(PEER)
        servent.taken(PEER)
        servent.deliver(PEER, answer(206, b"ab"))
        assert fetch.result == b"ab"

    assert servent.ctx.dialed == [PEER]


def test_redial_waits_until_the_old_stream_has_closed() -> None:
    servent = OneServent(grow=False)
    servent.node.connect(PEER)
    servent.open(PEER)
    servent.greet(PEER, "GNUTELLA/0.6 200 OK")
    servent.node.disconnect(PEER)

    linking = servent.node.connect(PEER)
    assert servent.ctx.dialed == [PEER]
    servent.disconnect(PEER)

    assert servent.ctx.dialed == [PEER, PEER]
    assert not linking.done
    servent.ctx.stream_messages.clear()


def test_fetch_handles_server_that_ignores_range() -> None:
    servent = OneServent()
    fetch = servent.node.fetch(make_hit(), 1, 3)
    servent.open(PEER)
    servent.taken(PEER)

    servent.deliver(PEER, answer(200, b"abcd"))

    assert fetch.result == b"bc"


def test_two_fetches_from_one_servent_share_a_stream() -> None:
    servent = OneServent()
    fetches = [servent.node.fetch(make_hit(), at, at + 1) for at in (0, 2)]
    servent.open(PEER)
    for at in (0, 2):
        (request,) = servent.taken(PEER)
        assert request.header("range") == f"bytes={at}-{at}"
        servent.deliver(PEER, answer(206, b"x"))

    assert [one.result for one in fetches] == [b"x", b"x"]
    assert servent.ctx.dialed == [PEER]


@pytest.mark.parametrize(
    ("said", "error", "reason"),
    [
        (answer(503), TransportError, "503"),
        (answer(206, b""), None, "empty range response"),
        (answer(206, b"abcx"), None, "content does not match its hash"),
        (b"HTTP/1.1 what\r\n\r\n", None, "invalid HTTP status line"),
    ],
)
def test_error_or_invalid_response_fails_the_fetch(said, error, reason) -> None:
    servent = OneServent()
    fetch = servent.node.fetch(make_hit(sha1=bytes(20)))
    servent.open(PEER)
    servent.taken(PEER)

    servent.deliver(PEER, said)

    assert reason in str(fetch.error)
    assert servent.rejected == ([] if error else [reason])
    assert servent.ctx.closed == [PEER]
    assert servent.ctx.timers == 0


def test_missing_file_fails_only_its_own_fetch() -> None:
    servent = OneServent()
    missing, queued = [servent.node.fetch(make_hit()) for _ in range(2)]
    servent.open(PEER)

    servent.deliver(PEER, answer(404))
    servent.deliver(PEER, answer(206, b"abcd"))

    assert isinstance(missing.error, TransportError)
    assert "404" in str(missing.error)
    assert queued.result == b"abcd"
    assert servent.rejected == servent.ctx.closed == []


def test_fetch_times_out_on_unresponsive_servent() -> None:
    servent = OneServent(http_s=10.0)
    fetch = servent.node.fetch(make_hit())
    servent.open(PEER)
    servent.taken(PEER)

    servent.ctx.advance(10.1)

    assert isinstance(fetch.error, PeerUnreachable)
    assert servent.ctx.closed == [PEER]


def test_fetch_fails_if_unreachable_and_no_push_route() -> None:
    servent = OneServent()
    fetch = servent.node.fetch(make_hit())

    servent.disconnect(PEER)

    assert isinstance(fetch.error, PeerUnreachable)


def test_fetch_rejects_invalid_range() -> None:
    with pytest.raises(LocalProtocolError, match=r"invalid byte range .* of 4 bytes"):
        OneServent().node.fetch(make_hit(), 3, 2)
    assert OneServent().node.fetch(make_hit(), 2, 2).result == b""


def trigger_push(servent: OneServent) -> m.Push:
    """Fetch from a servent that is already a neighbor; return the resulting Push."""
    servent.node.connect(PEER)
    servent.open(PEER)
    servent.greet(PEER, "GNUTELLA/0.6 200 OK")
    servent.taken(PEER)
    (push,) = (servent.node.fetch(make_hit()), *servent.taken(PEER))[1:]
    return push


def test_fetch_from_a_neighbor_uses_push_for_a_second_stream() -> None:
    servent, its = OneServent(), ("127.9.2.1", 50_000)

    push = trigger_push(servent)

    assert (push.servent, push.index, push.address) == (GUID, 7, HERE)
    servent.open(its)
    servent.deliver(its, f"GIV 7:{GUID.hex().upper()}/a b\n\n".encode())
    assert servent.taken(its)[0].line == "GET /get/7/a%20b HTTP/1.1"
    servent.deliver(its, answer(206, b"abcd"))
    assert servent.ctx.events[-1].ok


def test_rejects_unsolicited_giv() -> None:
    servent, its = OneServent(), stream(1)
    servent.open(its)

    servent.deliver(its, b"GIV 7:00/a b\n\n")

    assert servent.rejected == ["unsolicited GIV"]
    assert servent.ctx.closed == [its]


def test_push_for_this_servent_dials_back_with_giv(servent: OneServent) -> None:
    where = servent.link(1)
    me = servent.node.pushes.servent

    servent.deliver(where, m.Push(guid=GUID, ttl=3, servent=me, index=1, address=PEER))
    servent.open(PEER)

    assert servent.lines(PEER) == [f"GIV 1:{me.hex().upper()}/{NAME}"]
    servent.deliver(PEER, f"{get()[0]}\r\n\r\n".encode())
    assert servent.taken(PEER)[0].body == DATA


def test_push_for_another_servent_follows_reverse_hit_path(servent: OneServent) -> None:
    one, other = servent.link(1), servent.link(2)
    servent.deliver(one, m.Query(guid=GUID, ttl=1, text="x"))
    hit = m.QueryHit(guid=GUID, ttl=2, address=PEER, results=(), servent=GUID)
    servent.deliver(other, hit)
    servent.ctx.stream_messages.clear()
    push = m.Push(guid=GUID, ttl=3, servent=GUID, index=1, address=HERE)

    servent.deliver(one, push)

    assert [to for to, _ in servent.ctx.stream_messages] == [other]
    servent.deliver(one, m.Push(guid=GUID, servent=bytes(16), index=1, address=HERE))
    assert servent.rejected == ["push for an unknown servent"]
    servent.ctx.stream_messages.clear()


def test_concurrent_push_dials_are_limited(servent: OneServent) -> None:
    where, me = servent.link(1), servent.node.pushes.servent

    for number in range(50):
        address = (f"127.9.7.{number}", 6346)
        push = m.Push(guid=GUID, ttl=3, servent=me, index=1, address=address)
        servent.deliver(where, push)

    assert len(servent.ctx.dialed) == 8
    assert servent.rejected == ["too many pushes"] * 42


def test_library_finds_files_matching_all_words() -> None:
    library = Library()
    names = ["Small World.txt", "small WORLD graphs", "small talk", "wide world"]
    for name in names:
        library.add(name)

    assert [one.name for one in library.find("world SMALL", 9)] == names[:2]
    assert [one.number for one in library.find("small", 2)] == [1, 2]
    assert library.find("", 9) == library.find("nothing", 9) == []
    library.remove(1)
    assert [one.name for one in library.find("world small", 9)] == names[1:2]
    assert sorted(words("a-b_c")) == ["a", "b", "c"]
    assert words("CAFE\u0301") == words("café")


def test_shared_file_library_size_is_bounded() -> None:
    library = Library()
    for number in range(MAX_FILES):
        library.add(f"f{number}")

    with pytest.raises(LocalProtocolError, match="exceeds that limit"):
        library.add("one more")
    for name in ("...", "two\nlines", "x" * 256, "a\0b"):
        with pytest.raises(LocalProtocolError, match="invalid file name"):
            Library().add(name)


def test_served_byte_range_is_never_longer_than_its_file() -> None:
    for text in ("bytes=5-", "bytes=-7", "bytes=2-99", "", "bytes=-"):
        start, end = read_range(text, 6) or (0, 0)
        assert 0 <= start < end <= 6


@pytest.mark.parametrize("protocol", [Gnutella, Supernodes])
@pytest.mark.parametrize("keep_state", [True, False])
def test_old_hit_never_fetches_another_file(start, protocol, keep_state):
    cluster = start(protocol, 4)
    old = cluster[1].share("song", b"aaaa")
    cluster.advance(10)
    [hit] = cluster[0].search("song")
    cluster[1].unshare(old)
    cluster.restart(1, keep_state=keep_state)
    cluster.advance(5)
    new = cluster[1].share("song", b"bbbb")
    assert new == (old + 1 if keep_state else old)

    cause = "404" if keep_state else "another SHA-1"
    calls = [(0, "fetch", (hit,)), (0, "fetch", (hit, 0, 2))]
    for _ in range(2):
        for error in cluster.call_many(calls, return_errors=True):
            assert cause in str(error)
    cluster.advance(10)
    hits = cluster[0].search("song")
    assert cluster.call_many([(0, "fetch", (hits[0],))] * 2) == [b"bbbb"] * 2


def test_gnutella_state_without_the_next_number_still_loads():
    old = {"hosts": b"", "peers": [], "files": [(7, "song", b"a")]}
    node = Gnutella(Recorder())
    node.restore(msgspec.msgpack.encode(old))
    assert node.share("other") == 8
