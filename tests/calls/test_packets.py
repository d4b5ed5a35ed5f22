"""A message is shown as the packet that a capture of it holds."""

import pytest

from p2pkit import Cluster, watch
from p2pkit.calls.packets import Carried, packet_of
from p2pkit.core import LengthPrefix, LocalProtocolError
from p2pkit.observe.capture.encapsulation import field_spans, wire_cost
from p2pkit.protocols import HyParView, Kademlia, Rumor, Swim
from p2pkit.scenes.director import director
from p2pkit.scenes.start import start_scene
from p2pkit.view.sessions.commands import run_command
from tests.support.capturing import packets_in

KERNEL_BYTES = {
    "UDP": {18, 19, 24, 25, 40, 41},
    "TCP": {18, 19, 24, 25, *range(34, 46), *range(48, 52), *range(54, 66)},
}
"""Offsets of the ids, checksums and TCP state, which a view does not show."""


def shown(frame, transport):
    return [x for at, x in enumerate(frame) if at not in KERNEL_BYTES[transport]]


def finished_action(cluster, action, node):
    """Run an action while the cluster is watched, and return its report."""
    director(cluster).act(action, node)
    while not (report := director(cluster).follower.report()).is_complete:
        cluster.advance(0.3)
    return report


@pytest.mark.sockets
@pytest.mark.slow
@pytest.mark.parametrize(
    ("kind", "action", "transport"),
    [(Kademlia, "lookup", "UDP"), (HyParView, "broadcast", "TCP")],
)
def test_every_message_of_an_action_is_in_a_capture_as_shown(kind, action, transport):
    with Cluster(kind, 4, 1, seed=7, progress="none") as cluster:
        cluster.wait_ready()
        with cluster.capture() as packets, cluster.frames():
            report = finished_action(cluster, action, "n01")
        frames = packets_in(packets.path)
        if transport == "TCP" and not any(one[46] >> 4 == 8 for one in frames):
            pytest.skip("needs the kernel's packets, with TCP timestamps")
        built = [
            bytes.fromhex(packet_of(cluster.run, one)["head"]) + one.data
            for one in report.payloads
        ]

    captured = [shown(one, transport) for one in frames]
    assert len(built) >= 3
    assert [one for one in built if shown(one, transport) not in captured] == []
    assert report.summary.cost.wire_bytes == sum(map(len, built))


def test_a_long_message_on_a_stream_pays_for_headers_in_each_segment():
    cost = wire_cost(bytes(3000), LengthPrefix())

    assert cost.packets == 3
    assert cost.header_bytes == 3 * 66 + 4


def test_the_fields_of_a_msgpack_message_are_found_even_if_they_are_equal():
    payload = bytes.fromhex("83 a161 07 a162 07 a163 a161")

    assert field_spans(None, payload) == {"a": (3, 1), "b": (6, 1), "c": (9, 2)}


def test_a_protocol_with_both_transports_has_each_message_on_its_own():
    with Cluster(Swim, 4, carrier="virtual", seed=7) as cluster:
        with cluster.wait_ready().frames(marks_hz=1000) as feed:
            cluster.add()
            cluster.advance(2)
            marks = [one for frame in feed.take(0) for one in frame.marks]
        unrecorded = packet_of(cluster.run, Carried("n00", "n01", b"?", 1))

    transports = {(one.label, one.is_stream) for one in marks}
    assert {("PushPull", True), ("Ping", False)} <= transports
    assert ("PushPull", False) not in transports
    assert unrecorded is None


def test_refuses_a_message_that_the_latest_action_does_not_have():
    with (
        Cluster(Rumor, 4, carrier="virtual", seed=7) as cluster,
        watch(cluster, where="browser", show=False) as view,
        pytest.raises(LocalProtocolError, match="has no message 1"),
    ):
        run_command(view._session, "hop", {"number": 1})


MIDDLE_OF_ARROW = """(view) => {
    const { player, pulses } = view, hop = player.arrows[0];
    const [x, y] = player.along(pulses, pulses.ends(hop.source, hop.target), 0.5);
    const { left, top } = view.holder.getBoundingClientRect();
    return [left + x * view.scale, top + y * view.scale];
}"""


@pytest.mark.browser
@pytest.mark.slow
def test_an_arrow_opens_its_packet_in_which_a_field_marks_its_bytes(visitor):
    visitor.tab.set_viewport_size({"width": 1280, "height": 720})
    with (
        start_scene("kademlia", 12, carrier="virtual") as cluster,
        watch(cluster, where="browser", show=False) as view,
    ):
        report = finished_action(cluster, "lookup", "n03")
        visitor.open(view.url)
        visitor.wait_for(
            ".p2p-cost", f"{report.summary.cost.wire_bytes:,} bytes on the wire"
        )
        visitor.evaluate("(view) => view.player.show(1)")
        visitor.until("(view) => !view.stage.moving.size && !view.ticking")
        visitor.tab.mouse.click(*visitor.evaluate(MIDDLE_OF_ARROW))
        visitor.wait_for(".p2p-opened", "136 bytes on the wire, 31 % of them headers")
        asker = cluster["n03"]
        host, port = asker.address
        for name, wanted in {
            f"source {host}": bytes(map(int, host.split("."))),
            "source port": port.to_bytes(2),
            "sender_id": asker.id.to_bytes(20),
        }.items():
            visitor.tab.locator(".p2p-packet-field", has_text=name).hover()
            marked = visitor.tab.locator(".p2p-packet-bytes .p2p-marked")
            assert "".join(marked.all_inner_texts()) == wanted.hex()
        visitor.click("Close the packet")
        assert visitor.tab.locator(".p2p-opened").count() == 0
    assert visitor.errors == []
