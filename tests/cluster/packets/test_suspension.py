"""`suspend_hosts` pauses all hosts briefly, and they resume afterwards."""

import pytest

from p2pkit import Cluster
from p2pkit.cluster.packets import suspension as holding
from p2pkit.cluster.packets.suspension import suspend_hosts
from tests.support.chatter import Chatter

pytestmark = pytest.mark.sockets


@pytest.fixture
def cluster():
    with Cluster(Chatter, 4, 2, seed=7, progress="none") as cluster:
        addresses = cluster.addresses
        for node, to in zip(cluster, addresses[1:] + addresses[:1], strict=True):
            node.chat(to)
        yield cluster


def sent(held):
    return [
        weight.wire.sent
        for one in held.request_all("count")
        for weight in one.nodes.values()
    ]


def test_suspended_hosts_send_nothing(cluster):
    with suspend_hosts(cluster.run) as held:
        first, second = sent(held), sent(held)

    assert first == second
    assert sum(first) > 0


def test_hosts_resume_and_process_queued_requests(cluster):
    run = cluster.run

    with suspend_hosts(run) as held:
        before = sent(held)
        asked = run.carrier.begin(0, "snapshot", False)
        assert sent(held) == before
        assert not asked.done()

    def have_gone_on(cluster):
        weighed = [run.carrier.begin(host, "count").result(10) for host in range(2)]
        after = [one.wire.sent for host in weighed for one in host.nodes.values()]
        return all(x > y for x, y in zip(after, before, strict=True))

    assert asked.result(10)
    cluster.wait_until(have_gone_on, 10)


@pytest.mark.slow
def test_unresponsive_host_is_skipped(cluster, monkeypatch):
    monkeypatch.setattr(holding, "SUSPEND_TIMEOUT_S", 0.2)
    stuck = cluster.run.carrier.begin(1, "call", "n01", "hang", (), {})

    with suspend_hosts(cluster.run) as held:
        assert held.hosts == [0]

    assert not stuck.done()
