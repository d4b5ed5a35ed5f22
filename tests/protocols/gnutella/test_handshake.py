"""Gnutella handshakes: valid, failing and stalled."""

import pytest

from p2pkit.core import format_address
from p2pkit.protocols.gnutella import Connected, Disconnected
from p2pkit.protocols.gnutella import messages as m
from p2pkit.protocols.gnutella.links import TRANSITIONS, Line, Stage, classify
from tests.protocols.gnutella.one_servent import CODEC, HERE, OneServent, stream

PEER = ("127.9.2.1", 6346)
OFFER, OK = "GNUTELLA CONNECT/0.6", "GNUTELLA/0.6 200 OK"


def test_accepts_the_handshake_from_the_specification() -> None:
    servent, where = OneServent(), stream(1)
    servent.open(where)

    servent.deliver(
        where,
        b"GNUTELLA CONNECT/0.6\r\nUser-Agent: BearShare/1.0\r\nPong-Caching: 0.1\r\n"
        b"GGEP: 0.5\r\n\r\n",
    )

    (answer,) = servent.taken(where)
    assert answer.line == OK
    for name in ("user-agent", "ggep", "pong-caching", "x-max-ttl", "vendor-message"):
        assert answer.header(name), name
    assert answer.header("remote-ip") == where[0]
    assert answer.header("listen-ip") == format_address(HERE)
    assert servent.links == []
    servent.deliver(where, b"GNUTELLA/0.6 200 OK\r\nPrivate-Data: 5ef89a\r\n\r\n")
    assert servent.links == [where]
    assert servent.ctx.events == [Connected(where, "stream")]


def test_version_04_handshake_gets_a_version_04_reply() -> None:
    servent, where = OneServent(), stream(1)
    servent.open(where)

    servent.deliver(where, b"GNUTELLA CONNECT/0.4\n\n")

    assert CODEC.encode(servent.taken(where)[0]) == b"GNUTELLA OK\n\n"
    assert servent.links == [where]


def test_outgoing_handshake_opens_the_link_once_accepted():
    servent = OneServent(grow=False)
    joining = servent.node.bootstrap([PEER])
    assert servent.ctx.dialed == [PEER]
    servent.open(PEER)
    assert servent.taken(PEER)[0].line == OFFER

    servent.greet(PEER, "GNUTELLA/0.6 200 Welcome", x_try="127.9.9.9:6347")

    assert servent.lines(PEER) == [OK]
    assert servent.links == [PEER]
    assert joining.result == 1
    assert "127.9.9.9:6347" in servent.node.inspect()["hosts"]


def test_peer_is_identified_by_observed_host_and_listen_port() -> None:
    for name in ("listen_ip", "node", "x_my_address"):
        servent = OneServent()
        servent.link(1, **{name: "10.0.0.1:7777"})

        assert servent.links == [("127.9.1.1", 7777)]


def test_full_servent_replies_503_with_x_try() -> None:
    servent = OneServent(max_links=2)
    servent.link(1, listen_ip="127.9.1.1:6346")
    servent.link(2, listen_ip="127.9.1.2:6346")
    servent.open(stream(3))

    servent.greet(stream(3), OFFER)

    (answer,) = servent.taken(stream(3))
    assert answer.line.startswith("GNUTELLA/0.6 503")
    assert answer.header("x-try") == "127.9.1.2:6346,127.9.1.1:6346"
    assert servent.ctx.closed == [stream(3)]
    assert servent.rejected == []


def test_x_try_lists_only_servents_that_were_connected() -> None:
    servent = OneServent()
    servent.link(1, listen_ip="127.9.1.1:6346", x_try="127.66.6.6:666")
    servent.open(stream(2))

    servent.greet(stream(2), OFFER)

    assert servent.taken(stream(2))[0].header("x-try") == "127.9.1.1:6346"


def test_crawler_gets_the_peer_list_and_is_disconnected() -> None:
    servent = OneServent(max_links=1)
    servent.link(1, listen_ip="127.9.1.1:6346")
    servent.open(stream(2))

    servent.greet(stream(2), OFFER, crawler="0.1")

    assert servent.taken(stream(2))[0].header("peers") == "127.9.1.1:6346"
    assert servent.ctx.closed == [stream(2)]


@pytest.mark.parametrize("stage", Stage)
@pytest.mark.parametrize("line", Line)
def test_out_of_order_handshake_line_closes_the_stream(
    stage: Stage, line: Line
) -> None:
    examples = {Line.NONSENSE: "GNUTELLA?", Line.REFUSE: "GNUTELLA/0.6 503 No"}
    text = examples.get(line, line.value + ("0.6" if line is Line.OFFER else ""))
    assert classify(text) is line
    servent, where = OneServent(grow=False), stream(1)
    if stage is Stage.OFFERED:
        servent.node.connect(where)
    servent.open(where)
    if stage in (Stage.ANSWERED, Stage.OPEN):
        servent.greet(where, OFFER)
    if stage is Stage.OPEN:
        servent.greet(where, OK)
        return  # the framing now expects binary messages, so text cannot arrive

    servent.greet(where, text)

    refused = (stage, line) not in TRANSITIONS
    assert servent.rejected == ["message in the wrong state"] * refused
    assert (where in servent.ctx.closed) is (refused or line is Line.REFUSE)


@pytest.mark.parametrize("lines", [0, 1])
def test_half_open_handshake_times_out(lines: int) -> None:
    servent, where = OneServent(handshake_s=5.0), stream(1)
    servent.open(where)
    if lines:
        servent.greet(where, OFFER)

    servent.guard(servent.ctx.advance, 5.1)

    assert servent.ctx.closed == [where]
    assert servent.rejected == ["handshake too slow"]
    assert servent.ctx.timers == 0


def test_streams_per_host_are_limited() -> None:
    servent = OneServent(max_per_host=4)

    for number in range(10_000):
        servent.open(("127.9.1.1", 10_000 + number))

    assert servent.rejected == ["too many streams from one host"] * 9_996
    assert len(servent.ctx.closed) == 9_996
    for number in range(4):
        servent.disconnect(("127.9.1.1", 10_000 + number))
    servent.link(7, host=1)
    assert len(servent.links) == 1


def test_idle_streams_do_not_occupy_link_slots() -> None:
    servent = OneServent(max_links=2)
    for number in range(20):
        servent.open(stream(100 + number, host=number))

    servent.link(1)
    servent.link(2)

    assert len(servent.links) == 2


def test_concurrent_handshakes_are_limited() -> None:
    servent = OneServent()

    for number in range(200):
        servent.open((f"127.9.{number}.1", 5000))

    assert servent.rejected == ["too many handshakes at once"] * (200 - 64)


def test_restarted_peer_replaces_its_old_link() -> None:
    servent = OneServent()
    old = servent.link(1, listen_ip="127.9.1.1:6346")

    new = servent.link(2, host=1, listen_ip="127.9.1.1:6346")

    assert servent.links == [("127.9.1.1", 6346)]
    assert servent.ctx.closed == [old]
    assert list(servent.node.links.in_use) == [new]


@pytest.mark.parametrize(
    ("host", "stays"), [("127.9.0.9", "ours"), ("127.9.0.0", "its")]
)
def test_simultaneous_dials_keep_the_lower_address_stream(host, stays) -> None:
    peer, inbound = (host, 6346), (host, 50_000)
    servent = OneServent(grow=False)
    joining = servent.node.bootstrap([peer])
    servent.ctx.advance(0.3)  # the wait is over: we dial regardless
    assert servent.ctx.dialed == [peer]
    servent.open(inbound)

    servent.greet(inbound, OFFER, listen_ip=format_address(peer))

    if stays == "ours":
        assert servent.lines(inbound)[0].startswith("GNUTELLA/0.6 503")
        servent.open(peer)
        servent.greet(peer, OK)
    else:
        assert servent.lines(inbound) == [OK]
        servent.open(peer)
        servent.greet(peer, "GNUTELLA/0.6 503 Already connected")
        servent.greet(inbound, OK)
    assert joining.result == 1
    assert servent.links == [peer]
    assert len(servent.node.links.in_use) == 1
    servent.taken(peer)


def test_waits_for_inbound_stream_after_already_connected_reply() -> None:
    peer, inbound = ("127.9.0.0", 6346), ("127.9.0.0", 50_000)
    servent = OneServent(grow=False)
    joining = servent.node.bootstrap([peer])
    servent.ctx.advance(0.3)
    servent.open(peer)
    servent.greet(peer, "GNUTELLA/0.6 503 Already connected")
    assert not joining.done

    servent.open(inbound)
    servent.greet(inbound, OFFER, listen_ip=format_address(peer))
    servent.greet(inbound, OK)

    assert joining.result == 1


@pytest.mark.parametrize("comes", [True, False])
def test_higher_address_waits_briefly_before_dialing(comes):
    peer, inbound = ("127.9.0.0", 6346), ("127.9.0.0", 50_000)
    servent = OneServent(grow=False)
    joining = servent.node.bootstrap([peer])
    assert not servent.ctx.dialed

    if comes:
        servent.open(inbound)
        servent.greet(inbound, OFFER, listen_ip=format_address(peer))
        servent.greet(inbound, OK)
    servent.ctx.advance(0.3)

    assert servent.ctx.dialed == [peer] * (not comes)
    assert joining.done is comes
    assert servent.links == [peer] * comes


def test_join_fails_when_no_servent_responds() -> None:
    servent = OneServent(grow=False)
    joining = servent.node.bootstrap([PEER])

    servent.disconnect(PEER)

    assert "contacts are down or full" in str(joining.error)


def test_lost_link_is_reported_and_redialed() -> None:
    servent = OneServent(grow=False, upkeep_s=10.0)
    servent.node.bootstrap([PEER])
    servent.open(PEER)
    servent.greet(PEER, OK)

    servent.disconnect(PEER)
    servent.ctx.advance(30)

    assert servent.ctx.events[-1] == Disconnected(PEER)
    assert servent.ctx.dialed == [PEER, PEER]


def test_silent_peer_is_pinged_and_then_disconnected() -> None:
    servent = OneServent(grow=False, upkeep_s=10.0, silence_s=60.0)
    servent.node.bootstrap([])
    where = servent.link(1)

    servent.ctx.advance(55)
    assert servent.taken(where, m.Ping)
    servent.deliver(where, m.Pong(guid=bytes(16), address=("127.9.1.1", 6346)))
    servent.ctx.advance(55)
    assert servent.links
    servent.ctx.advance(40)

    assert servent.links == []
    assert servent.taken(where, m.Bye)[0].code == 408


def test_stop_sends_bye_and_cancels_all_timers() -> None:
    servent = OneServent()
    servent.node.bootstrap([])
    where = servent.link(1)
    servent.node.search("x")
    servent.open(stream(2))

    servent.node.stop()

    assert servent.taken(where, m.Bye)[0].reason == "Leaving"
    assert servent.ctx.closed == [where, stream(2)]
    assert servent.ctx.timers == 0


@pytest.mark.parametrize("way", ["bye", "banned", "silent", "gone"])
def test_peer_that_refuses_a_link_is_not_redialed_for_a_minute(way) -> None:
    servent = OneServent(upkeep_s=10.0)
    servent.node.bootstrap([PEER])
    servent.open(PEER)
    if way == "bye":
        servent.greet(PEER, OK, user_agent="gtk-gnutella/1.2.3")
        servent.deliver(PEER, m.Bye(guid=bytes(16), code=203, reason="Becoming a leaf"))
    elif way == "banned":
        servent.greet(PEER, "GNUTELLA/0.6 429 Banned for 5m 0s")
    elif way == "gone":
        servent.disconnect(PEER)

    for _ in range(6):
        servent.guard(servent.ctx.advance, 10)
        servent.disconnect(PEER)

    assert servent.ctx.dialed == [PEER]
    servent.ctx.advance(20)
    assert servent.ctx.dialed == [PEER, PEER]
