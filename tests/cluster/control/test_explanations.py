"""An error names the failure behind it, and correct code gets no warning."""

import re
import warnings
from contextlib import contextmanager

import pytest

from p2pkit import Cluster
from p2pkit.cluster.control import joining
from p2pkit.core import (
    ClusterError,
    CrashWarning,
    Dropped,
    LocalProtocolError,
    Message,
    MsgpackCodec,
    Protocol,
    Reply,
    Request,
    RequestTimeout,
)
from p2pkit.textbook.kademlia import Kademlia
from tests.support.sizes import slow
from tests.support.strict_log import STRICT_LOG, log_as_error

pytestmark = pytest.mark.sockets

BACKENDS = ["virtual", slow("real")]
TYPO = r"n01 crashed: AttributeError: .*'txt'.*return Page\(self.txt\)"
TOO_LONG = r"(?s)n01 dropped its answer to Get.* 2\d\d\d bytes .* 1200 .*max_bytes"


class Get(Request, frozen=True):
    size: int = 0
    via: tuple[str, int] | None = None


class Page(Reply, frozen=True):
    text: str


class Note(Message, frozen=True):
    pass


class Wiki(Protocol):
    codec = MsgpackCodec(Get, Page, Note)

    async def read(self, size, limit_s=0.3):
        return (await self.ask(self.contacts[0], Get(size), limit_s)).text

    async def read_indirectly(self, size):
        await self.ask(self.contacts[1], Get(size, self.contacts[0]), 0.3)

    async def pay(self):
        await self.sleep(0.01)
        raise LocalProtocolError("not enough coins")

    def pay_plainly(self):
        return self.pay()

    def pay_with_callback(self):
        self.pay().then(lambda ended: setattr(self, "refusal", str(ended.error)))

    def send(self, to):
        self.ctx.send(to, Note())

    def set_timer(self):
        self.ctx.after(1, self.send(self.contacts[0]))

    def receive(self, sender, message):
        if isinstance(message, Note):
            return None
        if message.via:
            return self.ask(message.via, Get(message.size))
        if message.size < 0:
            return Page(self.txt)
        return Page("x" * message.size) if message.size else self.pay()


@contextmanager
def started(carrier="virtual", protocol=Wiki):
    with warnings.catch_warnings():
        warnings.simplefilter("ignore", CrashWarning)
        with Cluster(protocol, 3, 1, carrier=carrier, seed=1) as cluster:
            yield cluster.wait_ready()


@pytest.mark.parametrize("carrier", BACKENDS)
def test_every_error_about_a_crashed_node_gives_the_line(carrier):
    with started(carrier) as cluster:
        cluster.begin(0, "read", -1)
        with pytest.raises(ClusterError, match=TYPO):  # may race with the crash
            cluster.wait_until(lambda _: cluster[1].inspect() is None)
        for use in (cluster[1].pause, cluster[1].resume, cluster[1].pay):
            with pytest.raises(ClusterError, match=TYPO):
                use()
        for use in (
            lambda: cluster[0].read(1),
            lambda: cluster.begin(0, "read", 1).result(),
            lambda: cluster.call_many([(0, "read", (1,))]),
            lambda: cluster[0].read_indirectly(1),
            lambda: cluster[0].read(1, 60, timeout_s=0.05),
            lambda: cluster.wait_until(lambda _: False, timeout_s=0.05),
        ):
            with pytest.raises(RequestTimeout, match=TYPO) as raised:
                use()
            assert str(raised.value).count("crashed") == 1
            assert not raised.value.definite


def test_an_explained_crash_still_gives_its_warning():
    cluster = Cluster(Wiki, 3, carrier="virtual", seed=1).wait_ready()
    [error] = cluster.call_many([(0, "read", (-1,))], return_errors=True)

    assert "n01 crashed" in str(error)
    with pytest.warns(CrashWarning, match=TYPO):
        cluster.close()


@pytest.mark.parametrize(
    ("fault", "cause"),
    [("kill", "was killed"), ("stop", "was stopped"), ("pause", "is paused")],
)
def test_a_restart_ends_the_blame_for_a_crash(fault, cause):
    with started() as cluster:
        cluster.call_many([(0, "read", (-1,))], return_errors=True)
        cluster.restart(1)
        getattr(cluster, fault)(1)

        with pytest.raises(RequestTimeout, match=f"cause: n01 {cause}$"):
            cluster[0].read(1)
        with pytest.raises(ClusterError, match=f"n01 {cause}") as raised:
            cluster[1].pay()
        assert "crashed" not in str(raised.value)


def test_a_timeout_without_a_failure_names_no_cause():
    with started() as cluster:
        cluster.kill(2)
        cluster.cut_link(0, 1)

        with pytest.raises(RequestTimeout, match=r"did not return a Reply$"):
            cluster[0].read(1)


@pytest.mark.parametrize("carrier", BACKENDS)
def test_replies_that_are_too_long_are_explained_and_logged_once(carrier, caplog):
    with started(carrier) as cluster:
        for size in (2000, 2100):
            with pytest.raises(RequestTimeout, match=TOO_LONG):
                cluster[0].read(size)
        with pytest.raises(RequestTimeout, match=TOO_LONG):
            cluster[0].read_indirectly(2200)

        assert len(cluster.trace.of(Dropped)) == 1
    [message] = caplog.messages
    assert "max_bytes" in message


@pytest.mark.parametrize("carrier", BACKENDS)
def test_a_drop_is_the_cause_of_only_its_own_request(carrier):
    with started(carrier) as cluster:
        calls = [(0, "read", (size, 1)) for size in (2000, 3000)]
        first, repeat = cluster.call_many(calls, return_errors=True)
        cluster.cut_link(0, 1)

        assert re.search(r"(?s)likely cause.* 20\d\d bytes", str(first))
        assert re.search(r"(?s)likely cause.* 30\d\d bytes", str(repeat))
        with pytest.raises(RequestTimeout, match=r"did not return a Reply$"):
            cluster[0].read(2000)


def test_a_refused_request_is_reported_once_with_the_refusal():
    with started() as cluster:
        with pytest.raises(RequestTimeout, match="not enough coins"):
            cluster[0].read(0)
        cluster.advance(30)

        assert len(cluster.trace.of(Dropped)) == 1


@STRICT_LOG
@pytest.mark.parametrize("carrier", BACKENDS)
def test_a_refusal_that_reaches_its_caller_is_no_drop(carrier):
    with started(carrier) as cluster:
        for method in (cluster[0].pay, cluster[0].pay_plainly):
            with pytest.raises(LocalProtocolError, match="coins"):
                method()
        cluster[0].pay_with_callback()
        cluster.wait_until(lambda _: "refusal" in cluster[0].inspect())
        cluster.advance(30 if carrier == "virtual" else 0)

        assert cluster.trace.of(Dropped) == []


@STRICT_LOG
def test_the_kademlia_listing_refuses_a_long_value_without_a_warning():
    with started(protocol=Kademlia) as cluster:
        with pytest.raises(LocalProtocolError, match="send less"):
            cluster[0].put(b"x" * 100_000)
        cluster.advance(30)


@pytest.mark.parametrize("carrier", BACKENDS)
def test_a_timer_without_a_function_is_reported(carrier, caplog):
    with started(carrier) as cluster:
        cluster[0].set_timer()

    assert "without () after the method" in caplog.text


@pytest.mark.slow
def test_a_peer_that_is_no_address_is_named_on_sockets():
    with started("real") as cluster, pytest.raises(ClusterError, match="not an addr"):
        cluster[0].send(1)


@pytest.mark.parametrize("peer", [1, "n01", (), (("a", 1), ("b", 2)), [("a", 1)]])
def test_a_peer_that_is_no_address_is_named_in_virtual_time(peer):
    with started() as cluster, pytest.raises(ClusterError, match="not an addr"):
        cluster[0].send(peer)


@pytest.mark.parametrize(
    ("message", "advice"),
    [(Note, r"send Note\(...\)"), (("127.0.0.1", 1), r"send\(peer, message\)")],
)
def test_what_is_no_message_is_not_to_be_added_to_the_codec(message, advice):
    with pytest.raises(LocalProtocolError, match=advice):
        Wiki.codec.encode(message)


def test_a_codec_takes_no_list():
    with pytest.raises(TypeError, match="each class as an argument"):
        MsgpackCodec([Note])


def test_a_hidden_method_and_a_missing_self_are_named():
    class Careless(Wiki):
        def count(self):
            self.count = 1

        def greet(text):
            pass

    with started(protocol=Careless) as cluster:
        with pytest.raises(TypeError, match="is self missing"):
            cluster[0].greet("hello")
        cluster[0].count()
        with pytest.raises(ClusterError, match=r"self\.count hides the method"):
            cluster[0].count()


class EarlyTypo(Wiki):
    def __init__(self, ctx, config):
        super().__init__(ctx, config)
        ctx.after(0, lambda: self.txt)


def test_a_crash_before_the_join_is_not_blamed_on_the_peers(monkeypatch):
    def join_after_the_crash(run, nodes, *args):
        run.wait_until(lambda: nodes[0].state == "dead", 10)
        return joining.join(run, nodes, *args)

    monkeypatch.setattr("p2pkit.cluster.cluster.join", join_after_the_crash)

    with log_as_error(), pytest.warns(CrashWarning, match="no attribute 'txt'"):
        Cluster(EarlyTypo, 1, 1).start().close()
