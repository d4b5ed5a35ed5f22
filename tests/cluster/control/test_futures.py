"""The futures of `Cluster.begin` keep the contract of ``concurrent.futures``."""

import asyncio
import gc
import random
import sys
import weakref
from concurrent.futures import (
    FIRST_COMPLETED,
    FIRST_EXCEPTION,
    Future,
    ThreadPoolExecutor,
    as_completed,
    wait,
)

import pytest

from p2pkit import Cluster
from p2pkit.core import (
    ClusterError,
    ControlLost,
    Message,
    MsgpackCodec,
    Operation,
    P2PError,
    Protocol,
    RequestTimeout,
)
from tests.support.sizes import slow

pytestmark = pytest.mark.sockets


class Note(Message, frozen=True):
    pass


class Worker(Protocol):
    codec = MsgpackCodec(Note)

    def receive(self, sender, message):
        pass

    def hold(self):
        self.held = Operation("hold")
        return self.held

    def release(self):
        self.held.finish("released")

    async def nap(self, seconds):
        self.ctx.send(self.contacts[0], Note())
        await self.sleep(seconds)
        return seconds

    async def refuse(self):
        await self.sleep(0.01)
        raise P2PError("no")


@pytest.fixture(params=["virtual", slow("real")])
def cluster(request):
    with Cluster(Worker, 3, 1, seed=1, carrier=request.param) as started:
        yield started


@pytest.fixture
def virtual():
    with Cluster(Worker, 3, seed=1, carrier="virtual") as started:
        yield started


def test_a_running_call_cannot_be_canceled_and_still_ends(cluster, caplog):
    held = cluster.begin(0, "hold")

    assert not cluster.begin(0, "inspect").cancel()
    assert not held.cancel()
    assert (held.running(), held.cancelled(), held.done()) == (True, False, False)
    cluster[0].release()
    assert held.result(30) == "released"
    assert not caplog.records


def test_waits_end_as_their_conditions_and_timeouts_say(cluster):
    held = cluster.begin(0, "hold")
    quick = cluster.begin(1, "nap", 0.01)
    assert wait([quick, held], 30, FIRST_COMPLETED) == ({quick}, {held})
    refused = cluster.begin(1, "refuse")
    assert wait([refused, held], 30, FIRST_EXCEPTION) == ({refused}, {held})
    assert str(refused.exception()) == "no"

    assert wait([held], 0.05).not_done == {held}
    for late in held.result, held.exception, lambda s: list(as_completed([held], s)):
        with pytest.raises(TimeoutError):
            late(0.05)
    assert cluster.begin(1, "nap", 0.01).result() == 0.01


def test_asyncio_may_give_up_on_a_future(cluster, caplog):
    async def main():
        held = cluster.begin(0, "hold")
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(asyncio.wrap_future(held), 0.01)
        again = asyncio.wrap_future(held)
        cluster.begin(0, "release")
        return await asyncio.wait_for(again, 30)

    assert asyncio.run(main()) == "released"
    assert len(cluster.alive) == 3
    assert not caplog.records


@pytest.mark.parametrize(
    "block",
    [
        lambda cluster: cluster[1].nap(0.01),
        lambda cluster: cluster.advance(1),
        lambda cluster: cluster.call_many([(1, "nap", (0.01,))]),
        lambda cluster: cluster.wait_until(lambda _: False),
        lambda cluster: cluster.begin(1, "hold").result(),
        lambda cluster: wait([cluster.begin(1, "hold")]),
    ],
)
def test_a_callback_that_would_block_is_refused(cluster, block):
    outcome = Future()

    def callback(_):
        try:
            outcome.set_result(block(cluster))
        except ClusterError as error:
            outcome.set_exception(error)

    cluster.begin(0, "hold").add_done_callback(callback)
    cluster[0].release()

    assert "callback cannot wait" in str(outcome.exception(20))
    assert cluster[2].nap(0.01) == 0.01


def test_a_refused_kill_has_no_effect_and_no_callback_ends_the_control_thread(caplog):
    with Cluster(Worker, 3, 1) as cluster:
        held = cluster.begin(0, "hold")
        held.add_done_callback(lambda _: cluster.kill(1))
        held.add_done_callback(lambda _: sys.exit("in a callback"))
        cluster[0].release()

        assert cluster[1].nap(0.01) == 0.01
    assert "callback cannot wait" in caplog.text
    assert "SystemExit: in a callback" in caplog.text


def test_an_error_in_a_callback_crashes_no_node(cluster, caplog):
    cluster.begin(0, "hold").add_done_callback(lambda _: 1 / 0)
    cluster[0].release()

    assert cluster[0].nap(0.01) == 0.01
    assert "ZeroDivisionError" in caplog.text


def test_closing_fails_pending_futures(cluster):
    held = cluster.begin(0, "hold")
    cluster.close()

    assert isinstance(held.exception(0), ControlLost)


def test_a_pending_future_does_not_keep_its_cluster():
    cluster = Cluster(Worker, 2, carrier="virtual")
    held = cluster.begin(0, "hold")
    reference = weakref.ref(cluster)
    del cluster
    gc.collect()

    assert reference() is None
    assert held.done()


@pytest.mark.parametrize("seed", range(5))
def test_virtual_waits_take_as_long_as_their_calls_and_can_be_rewound(virtual, seed):
    rng = random.Random(seed)
    naps_s = [rng.randrange(8) / 4 for _ in range(20)]
    began_s = virtual.now()
    futures = [virtual.begin(rng.choice([1, 2]), "nap", nap_s) for nap_s in naps_s]

    for future in as_completed(futures):
        assert virtual.now() - began_s == pytest.approx(future.result())
        virtual[0].inspect()

    virtual.advance(1)
    virtual.rewind(virtual.now() - 0.5)
    assert len(virtual.history) == 20


def test_a_virtual_timeout_counts_virtual_seconds(virtual):
    futures = [virtual.begin(1, "nap", seconds) for seconds in (400, 800, 1200)]
    began_s = virtual.now()
    ended = as_completed(futures, 1000)

    assert [next(ended), next(ended)] == futures[:2]
    with pytest.raises(TimeoutError):
        next(ended)
    assert 900 < virtual.now() - began_s <= 1000.001


def test_a_virtual_wait_without_a_timeout_does_not_hang(virtual):
    held = virtual.begin(0, "hold")

    for endless in held.result, lambda: wait([held]):
        with pytest.raises(RequestTimeout, match="600 s of virtual time"):
            endless()


def test_a_wait_may_mix_clusters_and_threads(virtual):
    with Cluster(Worker, 2, 1) as real, ThreadPoolExecutor() as pool:
        futures = [virtual.begin(1, "nap", 5), real.begin(1, "nap", 0.1)]
        futures.append(pool.submit(futures[1].result))

        assert not wait(futures, 30).not_done
