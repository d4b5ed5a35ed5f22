"""A program may end while the threads of its view are at work."""

import subprocess
import sys

import pytest

pytestmark = pytest.mark.slow

# `numpy.unique` aborts the process if Python ends a daemon thread inside it.
EXIT_DURING_LAYOUT = """
import threading, time
import numpy
from p2pkit import Cluster, watch
from p2pkit.protocols import Kademlia
from p2pkit.view.model import forces

force_layout = forces.force_layout
has_begun = threading.Event()

def slow_layout(count, pairs):
    has_begun.set()
    end_s = time.monotonic() + 1
    while time.monotonic() < end_s:
        numpy.unique(pairs)
    print("laid out")
    return force_layout(count, pairs)

cluster = Cluster(Kademlia, 8, 2, carrier={carrier!r}, seed=7, progress="none")
view = watch(cluster.wait_ready(), layout={layout!r}, where="browser", show=False)
forces.force_layout = slow_layout
{action}
assert has_begun.wait(30)
"""

CALL = "cluster[0].put(b'hello')"
COMMAND = """
view._session.handle_message({"type": "command", "name": "tidy", "args": {}}, len)
"""


@pytest.mark.parametrize(
    ("carrier", "layout", "action"),
    [
        pytest.param("real", None, CALL, marks=pytest.mark.sockets),
        ("virtual", None, CALL),
        ("virtual", "force", COMMAND),
    ],
    ids=["call on sockets", "call in virtual time", "command"],
)
def test_exit_waits_for_a_layout_that_has_begun(carrier, layout, action):
    program = EXIT_DURING_LAYOUT.format(carrier=carrier, layout=layout, action=action)

    done = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, text=True
    )

    assert (done.returncode, done.stderr) == (0, "")
    assert "laid out" in done.stdout
