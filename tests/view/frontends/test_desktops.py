"""Scripts run with any browser, and without a console."""

import subprocess
import sys
import threading
import webbrowser
from contextlib import closing

import pytest

from p2pkit import Cluster
from p2pkit.protocols import Kademlia
from p2pkit.view import watch
from p2pkit.view.frontends import detection

pytestmark = [pytest.mark.sockets, pytest.mark.slow]


def test_watch_returns_while_a_foreground_browser_is_open(monkeypatch):
    opened, close, closed = (threading.Event() for _ in range(3))

    def browser(url):
        opened.set()
        close.wait(20)
        closed.set()

    monkeypatch.setattr(detection, "has_display", lambda: True)
    monkeypatch.setattr(webbrowser, "open", browser)
    with (
        Cluster(Kademlia, 3, carrier="virtual") as cluster,
        closing(watch(cluster, where="browser")),
    ):
        assert opened.wait(20)
        assert not closed.is_set()
        close.set()


@pytest.mark.parametrize("options", [{"carrier": "virtual"}, {"processes": 1}])
def test_cluster_and_view_run_without_standard_streams(monkeypatch, options):
    monkeypatch.setattr(sys, "stdout", None)  # as under pythonw
    monkeypatch.setattr(sys, "stderr", None)
    with (
        Cluster(Kademlia, 3, **options) as cluster,
        closing(watch(cluster.wait_ready(), where="browser")),
    ):
        assert cluster[2].get(cluster[0].put(b"hello")) == b"hello"


def test_a_command_runs_with_closed_standard_streams():
    command = '"$0" -m p2pkit demo --nodes 4 --seconds 0.1 >&- 2>&-'

    assert subprocess.call(["sh", "-c", command, sys.executable]) == 0
