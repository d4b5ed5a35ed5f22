"""Views of a real cluster share threads, and lose nothing by putting work off."""

import threading
from contextlib import ExitStack
from types import SimpleNamespace
from urllib.request import ProxyHandler, build_opener

import pytest

from p2pkit import Cluster, watch
from p2pkit.cluster.telemetry import pacing, reporter
from p2pkit.protocols import Kademlia

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def cluster():
    with Cluster(Kademlia, 4, 1, seed=1) as cluster:
        yield cluster.wait_ready()


def view_threads():
    names = ("view", "page", "virtual time")
    return {thread for thread in threading.enumerate() if thread.name in names}


def test_further_views_add_no_thread_and_outlive_the_first(cluster):
    before = view_threads()
    with ExitStack() as stack:
        first = stack.enter_context(watch(cluster, where="browser", show=False))
        with_one = view_threads()
        for where in ("cell", "browser"):
            last = stack.enter_context(watch(cluster, where=where, show=False))
        assert view_threads() <= with_one

        first.close()
        cluster.kill(3)
        last._session.catch_up()

        nodes = last._session.frame_store.film.scene().nodes
        assert nodes[cluster[3].name].state == "dead"
        with build_opener(ProxyHandler({})).open(last.url, timeout=30) as page:
            assert page.status == 200
    for thread in view_threads() - before:
        thread.join(30)
    assert view_threads() <= before


def test_speed_reaches_the_page_on_sockets(cluster):
    with watch(cluster, where="browser", speed=0.25, show=False) as view:
        assert view._session.hello()["about"]["speed"] == 0.25


def test_a_guide_says_that_it_does_not_show_the_given_cluster(cluster, capsys):
    watch(cluster, guided=True, where="still", show=False).close()

    assert "cluster of its own" in capsys.readouterr().out


def test_requests_after_a_costly_frame_share_one_later_frame(monkeypatch):
    built = []
    changed = threading.Condition()

    def build():
        built.append(True)
        changed.notify()

    clock = SimpleNamespace(monotonic=lambda: 1.0, thread_time=lambda: len(built))
    monkeypatch.setattr(pacing, "time", clock)
    pacer = pacing.FramePacer(build, changed)
    with changed:
        for _ in range(100):
            pacer.request()

        assert len(built) == 1
        assert changed.wait_for(lambda: len(built) == 2, 30)
        assert not pacer.is_waiting


def test_a_calm_host_still_reports_a_change_without_a_message():
    with Cluster(Kademlia, 4, carrier="virtual", seed=1).wait_ready() as cluster:
        nodes = cluster.run.carrier._population.nodes
        sampler = reporter.Sampler(nodes, cluster.now, 10)
        telemetry = reporter.Telemetry(nodes, sampler, {})
        for _ in range(2 * reporter.CALM_TICKS):
            telemetry.collect_update(1.0)

        nodes[cluster[0].name].protocol.neighbors = list
        ticks = reporter.PAUSE_FACTOR + reporter.CALM_PERIOD_TICKS
        updates = [telemetry.collect_update(1.0) for _ in range(ticks)]

        (update,) = filter(None, updates)
        assert len(list(update.edges(update.unlinked))) == 3
