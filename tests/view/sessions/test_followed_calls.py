"""When a session draws a call from Python, and what it says of its cost."""

from types import SimpleNamespace

import pytest

from p2pkit import watch
from p2pkit.cluster.telemetry import pacing
from p2pkit.scenes.director import director
from p2pkit.textbook import Kademlia
from p2pkit.view.sessions import messages, session
from tests.calls.summaries import final_report, watched


@pytest.fixture
def cluster():
    with watched(Kademlia, 4) as cluster:
        yield cluster


def test_the_time_of_a_lookup_includes_its_final_timeout(cluster):
    cluster.kill(2)
    began_s = cluster.now()
    cluster[1].lookup(1)
    took_s = cluster.now() - began_s

    report = final_report(cluster)
    summary = messages.operation_message(director(cluster).follower, report)
    assert summary["cost"]["result_s"] == pytest.approx(took_s)


def test_a_call_right_behind_another_is_drawn_a_moment_later(cluster, monkeypatch):
    clock = SimpleNamespace(monotonic=lambda: 1.0, thread_time=lambda: 0.0)
    monkeypatch.setattr(pacing, "time", clock)
    with watch(cluster, where="browser", show=False) as view:
        for node in cluster[:2]:
            node.lookup(1)
            view._session.refresh()
        assert view._session.call_at(None).call.summary.origin == "n00"

        clock.monotonic = lambda: 2.0
        view._session.refresh()
        assert view._session.call_at(None).call.summary.origin == "n01"


def test_a_session_that_cannot_draw_a_call_closes_its_feed(
    cluster, monkeypatch, caplog
):
    monkeypatch.setattr(session.Session, "_show_report", lambda *_: 1 / 0)
    with watch(cluster, where="browser", show=False) as view:
        cluster[1].lookup(1)

        assert view._session._threads.done.wait(30)
        assert cluster.run.frame_builder.feeds == []
    assert "ZeroDivisionError" in caplog.text
