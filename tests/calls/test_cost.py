"""What calls cost: against a user's class with known traffic, and against tshark."""

import pytest
from matplotlib.figure import Figure

from p2pkit import Cluster, Packets, measure_cost
from p2pkit.cluster.injection.schedule import Step
from p2pkit.core import CaptureError, Message, MsgpackCodec, Operation, Protocol
from p2pkit.faults import Link
from p2pkit.scenes.director import director
from p2pkit.textbook import Kademlia, Rumor
from p2pkit.view import packet_plots
from tests.calls.summaries import Pusher, connect, final_report
from tests.support.private_network import needs_private_network
from tests.support.wireshark import needs_tshark, tshark

pytestmark = [
    pytest.mark.sockets,
    pytest.mark.slow,
]


class Ball(Message, frozen=True):
    left: int
    data: bytes


class Beat(Message, frozen=True):
    pass


class Rally(Protocol):
    """Returns a ball after the call has returned, amid heartbeats."""

    codec = MsgpackCodec(Ball, Beat)

    def beat(self, peer):
        self.ctx.send(tuple(peer), Beat())
        self.ctx.after(0.05, lambda: self.beat(peer))

    def serve(self, peer, strokes, data=b""):
        self.ctx.send(tuple(peer), Ball(strokes - 1, data))

    def is_logged(self):
        return self.ctx._node._driver.tap is not None

    def lease(self, lasts_s=45):
        self.ctx.after(lasts_s, lambda: None)

    def start_worker(self):
        self._work()

    async def _work(self):
        self._job = Operation("job")
        await self._job

    def receive(self, sender, message):
        if isinstance(message, Ball) and message.left:
            self.ctx.after(0.05, lambda: self.serve(sender, message.left, message.data))


class LargeRally(Rally):
    codec = MsgpackCodec(Ball, max_bytes=5_000)


class StreamRally(Rally):
    carrier = "stream"
    codec = MsgpackCodec(Ball, max_bytes=60_000)

    def dial(self, peer):
        self.dialed = tuple(peer)
        self.ctx.connect(self.dialed)

    def on_connected(self, peer):
        if peer == getattr(self, "dialed", None):
            self.serve(peer, 3, bytes(50_000))


def started(protocol, nodes=2, **options):
    return Cluster(protocol, nodes, processes=1, seed=7, progress="none", **options)


def tshark_bytes(cost):
    return sum(map(int, tshark(cost.packets.path, "-Tfields", "-eframe.len")))


@needs_tshark
@pytest.mark.essential
def test_keeps_all_that_a_loop_of_calls_caused_and_no_maintenance(tmp_path):
    path = tmp_path / "rally.pcapng"
    with started(Rally, addresses="shared") as cluster:
        cluster[0].beat(cluster[1].address)
        with measure_cost(cluster, path, "tap") as cost:
            for number in range(20):
                cluster[0].serve(cluster[1].address, 3, bytes(number))
        assert not cluster.run.watching.operations.viewers

    assert list(cost.packets.table().type) == ["Ball"] * 60
    assert cost.parts["headers"] == 60 * 42
    assert not cost.is_lower_bound
    assert set(Packets.open(path).table().source) == set(cost.packets.note.names)
    axes = packet_plots.overhead({"rally": cost}, Figure().subplots())
    assert sum(bar.get_width() for bar in axes.patches) == tshark_bytes(cost)


@pytest.mark.essential
def test_agrees_with_the_picture_of_a_rumor():
    with started(Rumor, 8) as cluster:
        with measure_cost(cluster.wait_ready(), source="tap") as cost:
            cluster[0].publish(b"news")
            estimate = final_report(cluster).summary.cost  # a view reads the same log
        summary = director(cluster).latest_report().summary

    assert (len(cost.packets), cost.wire_bytes) == (
        summary.cost.packets,
        summary.cost.wire_bytes,
    )
    assert summary.cost.parts == cost.parts == estimate.parts
    assert cost.parts["waste"] > cost.parts["useful"] > cost.parts["unclassified"] == 0


@needs_tshark
@needs_private_network
def test_counts_the_handshake_segments_and_acknowledgments_of_a_stream():
    with started(StreamRally, network="private") as cluster:
        peer = cluster[1].address
        with (
            cluster.capture() as everything,
            cluster.capture(source="tap") as tapped,
            measure_cost(cluster) as cost,
        ):
            cluster[0].dial(peer)
            estimate = final_report(cluster).summary.cost
        shown = final_report(cluster).summary.cost

    assert len(cost.packets) == len(everything)
    assert cost.wire_bytes == tshark_bytes(cost) > 150_000
    assert estimate.is_estimate
    assert estimate.packets < len(cost.packets)
    assert (shown.parts, shown.is_estimate) == (cost.parts, False)
    assert "lack TCP's acknowledgments" in str(tapped.ledger())
    assert "lack TCP's acknowledgments" not in str(everything.ledger())


@pytest.mark.essential
@needs_private_network
def test_counts_every_ip_fragment_of_a_large_datagram():
    payload_bytes = len(LargeRally.codec.encode(Ball(0, bytes(4_000))))
    with started(LargeRally, network="private") as cluster:  # whose MTU is 1,500
        peer = cluster[1].address
        with measure_cost(cluster) as cost:
            cluster[0].serve(peer, 1, bytes(4_000))

    # Each fragment has an Ethernet and an IP header, and only the first a UDP header.
    assert len(cost.packets) == 3
    assert cost.parts["headers"] == 3 * (14 + 20) + 8
    assert cost.wire_bytes == cost.parts["headers"] + payload_bytes


def test_says_that_a_tap_lacks_the_acknowledgments_of_a_stream():
    with started(StreamRally) as cluster:
        peer = cluster[1].address
        with measure_cost(cluster, source="tap") as cost:
            cluster[0].dial(peer)

    assert "lack TCP's acknowledgments" in str(cost)
    assert cost.is_lower_bound
    assert cost.calls().is_lower_bound.all()


def test_a_datagram_that_a_fault_drops_costs_nothing_and_only_that_is_printed(capsys):
    with started(Rally) as cluster:
        cluster.link(loss=1.0)
        with measure_cost(cluster, source="tap") as cost:
            cluster[0].serve(cluster[1].address, 1)

    assert cost.wire_bytes == 0
    assert cost.notes == ["Not counted: 1 message dropped before the wire."]
    assert capsys.readouterr() == (f"{cost}\n", "")


def test_counts_duplicates_as_waste():
    with started(Rally) as cluster:
        cluster.link(Link(duplication=1.0))
        with measure_cost(cluster, source="tap") as cost:
            cluster[0].serve(cluster[1].address, 1)

    assert cost.parts["unclassified"] == cost.parts["waste"] > 0


def test_reports_endless_activity_and_an_empty_block(tmp_path, caplog):
    path = tmp_path / "beats.pcapng"
    with started(Rally) as cluster:
        with pytest.raises(CaptureError, match="no call"), measure_cost(cluster, path):
            pass
        with measure_cost(cluster, path, "tap", timeout_s=0.3) as cost:
            cluster[0].beat(cluster[1].address)

    assert cost.is_lower_bound
    assert "had not ended after timeout_s=0.3" in caplog.text


def test_says_what_it_cannot_follow():
    with started(Kademlia, 3) as cluster:
        cluster.wait_ready().link(latency=0.3)
        with measure_cost(cluster, source="tap") as cost:
            first = cluster.begin(0, "lookup", 1)
            first.add_done_callback(lambda _: cluster.begin(1, "lookup", 1))

    assert cost.is_lower_bound
    assert "calls from callbacks" in str(cost)


def test_counts_every_call_of_a_batch():
    with started(Rally) as cluster, measure_cost(cluster, source="tap") as cost:
        calls = [(0, "serve", (cluster[1].address, 1, bytes(n))) for n in range(12)]
        assert cluster.call_many(calls, in_flight=2) == [None] * 12

    assert len(cost.packets) == 12
    assert not cost.is_lower_bound


def test_names_a_paused_node_and_does_not_wait_for_it():
    with started(Rally) as cluster:
        cluster.link(latency=0.1)
        cluster.pause(1)
        with measure_cost(cluster, source="tap") as cost:
            cluster[0].serve(cluster[1].address, 2)

    assert (len(cost.packets), cost.is_lower_bound) == (1, False)
    assert cost.notes == [
        "n01 is paused and holds 1 message; what follows a resume is not counted."
    ]


def test_waits_for_a_scheduled_resume():
    with started(Rally) as cluster, measure_cost(cluster, source="tap") as cost:
        Step(0, "pause", (1,), lasts_s=0.5).begin(cluster.run)
        cluster[0].serve(cluster[1].address, 2)

    assert (len(cost.packets), cost.notes) == (2, [])


@pytest.mark.parametrize(
    ("method", "awaited"),
    [("lease", "a timer (n01), due in 4"), ("start_worker", "a running method (n01).")],
)
def test_says_what_it_waits_for_after_a_silence(monkeypatch, capsys, method, awaited):
    with started(Rally) as cluster:
        with measure_cost(cluster, source="tap", timeout_s=0.2):
            getattr(cluster[1], method)()
        assert "waiting" not in capsys.readouterr().err.lower()
        monkeypatch.setattr("p2pkit.calls.measured_calls.LONG_WAIT_S", 0.0)
        with measure_cost(cluster, source="tap", timeout_s=1):
            getattr(cluster[1], method)()

    assert capsys.readouterr().err.count(f"waiting for {awaited}") == 1


def test_names_the_partition_that_it_waits_for(monkeypatch, capsys):
    monkeypatch.setattr("p2pkit.calls.measured_calls.LONG_WAIT_S", 0.0)
    with started(Pusher) as cluster:
        connect(cluster, 0, 1)
        cluster.partition([[0], [1]])
        with measure_cost(cluster, source="tap", timeout_s=1) as cost:
            cluster[0].push(1)

    held = "1 of 1 message is held back (partition)."
    assert f"in flight (n01). {held} Pass timeout_s=" in capsys.readouterr().err
    assert held in cost.notes


class Echo(Protocol):
    """Returns each message at once, while it has `left` any."""

    codec = MsgpackCodec(Beat)
    left = 10**9

    def limit(self, count):
        self.left = count

    def receive(self, sender, message):
        if self.left:
            self.left -= 1
            self.ctx.send(tuple(sender), message)

    def serve(self, peer):
        self.receive(peer, Beat())


class EchoToAll(Echo):
    """Begins with a message to each contact."""

    def serve(self):
        for peer in self.contacts:
            self.receive(peer, Beat())


def test_names_a_storm_once_while_it_still_waits(monkeypatch, capsys):
    told = []

    def stop_when_told(seconds):
        told.append(capsys.readouterr().err)
        if "broadcast storm" in told[-1]:
            cluster.kill(0)
        advance(seconds)

    with started(EchoToAll, 3) as cluster:
        cluster.link(latency=0.001)
        advance = cluster.advance
        with measure_cost(cluster, source="tap", timeout_s=30) as cost:
            cluster[0].serve()
            monkeypatch.setattr(cluster, "advance", stop_when_told)

    assert "".join(told).count("This is a broadcast storm") == 1
    assert not cost.is_lower_bound  # it has ended before the time limit


def test_a_burst_that_ends_is_not_called_a_storm(monkeypatch, capsys):
    monkeypatch.setattr(
        "p2pkit.calls.measured_calls._BURST_S", 30.0
    )  # for a slow machine
    with started(EchoToAll, 3) as cluster:
        cluster.link(latency=0.001)
        cluster[0].limit(200)
        with measure_cost(cluster, source="tap") as cost:
            cluster[0].serve()

    assert len(cost.packets) == 400
    assert "storm" not in "".join(capsys.readouterr())


class Notice(Message, frozen=True):
    pass


class AnnouncedEcho(Echo):
    """Tells all contacts before it serves."""

    codec = MsgpackCodec(Beat, Notice)

    def receive(self, sender, message):
        if isinstance(message, Beat):
            super().receive(sender, message)

    def serve(self, peer):
        for contact in self.contacts:
            self.ctx.send(contact, Notice())
        super().serve(peer)


@pytest.mark.parametrize(("kind", "packets"), [(Echo, 400), (AnnouncedEcho, 402)])
def test_one_token_that_circles_is_not_called_a_storm(
    monkeypatch, capsys, kind, packets
):
    monkeypatch.setattr("p2pkit.calls.measured_calls._BURST_S", 0.0)
    with started(kind, 3) as cluster:
        cluster.link(latency=0.002)
        cluster[0].limit(200)
        with measure_cost(cluster, source="tap") as cost:
            cluster[0].serve(cluster[1].address)

    assert len(cost.packets) == packets
    assert "storm" not in "".join(capsys.readouterr())


class FloodOnce(Protocol):
    """Passes its first message on to all contacts."""

    codec = MsgpackCodec(Beat)
    has_seen = False

    def receive(self, sender, message):
        if not self.has_seen:
            self.has_seen = True
            for peer in self.contacts:
                self.ctx.send(peer, message)

    def flood(self):
        self.receive(None, Beat())


def test_a_slow_flood_on_a_full_mesh_is_not_called_a_storm(monkeypatch, capsys):
    monkeypatch.setattr("p2pkit.calls.measured_calls._BURST_S", 0.0)
    with Cluster(FloodOnce, 60, processes=2, progress="none") as cluster:
        cluster.wait_ready().link(latency=0.8)
        with measure_cost(cluster, source="tap") as cost:
            cluster[0].flood()

    assert len(cost.packets) == 60 * 59
    assert "storm" not in "".join(capsys.readouterr())


def test_the_hosts_stop_logging_with_the_block():
    with started(Rally) as cluster:
        with measure_cost(cluster, source="tap"):
            cluster[0].serve(cluster[1].address, 1)
            assert cluster.run.call(0, "is_logged", (), {}).result(10)

        # Not `cluster[0].is_logged()`, which would itself end the log.
        assert not cluster.run.call(0, "is_logged", (), {}).result(10)


@pytest.mark.parametrize(("lasts_s", "notes"), [(90, 1), (3600, 0)])
def test_notes_a_timer_beyond_the_time_limit_unless_it_is_far_off(lasts_s, notes):
    with started(Rally) as cluster, measure_cost(cluster, source="tap") as cost:
        cluster[0].serve(cluster[1].address, 1)
        cluster[0].lease(lasts_s)

    assert not cost.is_lower_bound
    assert len(cost.notes) == str(cost).count("Not awaited: a timer at n00") == notes


def test_a_message_that_its_stream_never_sent_is_not_missing_from_the_capture():
    with started(Pusher) as cluster:
        connect(cluster, 0, 1)
        cluster.cut_link(0, 1)
        with measure_cost(cluster, source="tap") as cost:
            cluster[0].push(1)
            cluster.kill(0)

    assert not cost.is_lower_bound
    assert cost.notes == ["Not counted: 1 message dropped before the wire."]
