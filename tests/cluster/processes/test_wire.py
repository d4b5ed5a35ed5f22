"""The control connection: who may open it, and how records cross it."""

import pickle
from typing import Any

import pytest
import zmq
import zmq.utils.monitor

from p2pkit import Cluster
from p2pkit.cluster.processes import sockets, wire
from p2pkit.core import Finished, Id, Joined, Record, Step
from tests.support.pinger import Pinger

PEER = 2**159 + 1
STEP = Step(PEER, 1, 0.5, 0.75, "answered", (PEER + 1, PEER + 2))


class TimedStep(Step, frozen=True):
    queued_s: float = 0.0


class Retried(Finished, frozen=True):
    tries: int = 2


def finished(*steps: Any) -> Finished:
    return Finished(3, "get", Id(9), False, 0.25, steps, "no peer answers")


def transferred(*events: Any) -> list[Record]:
    _, _, data = wire.pack_records([Record(1.0, "n00", event) for event in events])
    return [wire.unpack_record(row) for row in pickle.loads(data)]


@pytest.mark.parametrize(
    "event",
    [
        finished(),
        finished(STEP, Step(Id(PEER), 2, 0.75, 0.0, "unanswered")),
        finished(TimedStep(PEER, 1, 0.5, 0.75, "failed", (), 0.125)),
        finished(Step(PEER, 1, 0.5, 0.75, "answered", [[1], [2]])),
        finished(Step(PEER, 1, 0.5, 0.75, "answered", range(3))),
        Finished(1, "get", 0, True, 0.0, None),
        Retried(1, "get", 0, True, 0.0, (STEP,)),
    ],
)
def test_records_arrive_with_their_values_and_types(event: Finished) -> None:
    records = [Record(1.0, "n00", Joined(2)), Record(1.0, "n00", event)]

    arrived = transferred(Joined(2), event)

    assert arrived == records
    assert repr(arrived) == repr(records)


def test_records_of_different_messages_share_their_ids() -> None:
    first, second = (transferred(finished(STEP))[0].event.steps[0] for _ in range(2))

    assert first.peer is second.peer
    assert first.returned[0] is second.returned[0]


@pytest.mark.sockets
@pytest.mark.parametrize("has_key", [False, True])
def test_a_connection_without_the_key_of_the_cluster_is_refused(has_key: bool) -> None:
    with Cluster(Pinger, 2, 1) as cluster, zmq.Context() as context:
        controller = cluster.run.carrier._controller
        if not controller._needed_path.is_socket():
            pytest.skip("the control connection is no Unix socket here")
        with context.socket(zmq.DEALER) as dealer:
            if has_key:
                key = sockets.make_keys()[0].encode()
                dealer.plain_username = dealer.plain_password = key
            handshakes = (
                zmq.EVENT_HANDSHAKE_SUCCEEDED
                | zmq.EVENT_HANDSHAKE_FAILED_AUTH
                | zmq.EVENT_HANDSHAKE_FAILED_PROTOCOL
                | zmq.EVENT_DISCONNECTED
            )
            with dealer.get_monitor_socket(handshakes) as monitor:
                dealer.connect(f"ipc://{controller._needed_path}")
                event = zmq.utils.monitor.recv_monitor_message(monitor)["event"]
                dealer.disable_monitor()

        assert event != zmq.EVENT_HANDSHAKE_SUCCEEDED
        cluster[0].ping(cluster[1].address)


@pytest.mark.parametrize(
    ("endpoint", "mechanism"),
    [("tcp://127.0.0.1:*", zmq.CURVE), ("ipc://*", zmq.PLAIN)],
)
@pytest.mark.sockets
def test_only_a_unix_socket_is_not_encrypted(endpoint: str, mechanism: int) -> None:
    if endpoint.startswith("ipc") and not zmq.has("ipc"):
        pytest.skip("ZeroMQ has no Unix sockets here")
    server_key, server_secret = sockets.make_keys()
    with (
        zmq.Context() as context,
        sockets.bind_router(context, server_secret) as router,
    ):
        router.bind(endpoint)
        bound = router.last_endpoint.decode()
        startup = wire.HostStartup(bound, server_key, *sockets.make_keys(), [], [])

        with sockets.connect_dealer(context, startup, b"0.0") as dealer:
            assert dealer.mechanism == mechanism
