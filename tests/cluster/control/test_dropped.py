"""A protocol's `Dropped` events become one warning per kind."""

import subprocess
import sys

import pytest

from p2pkit import Cluster
from p2pkit.core import Dropped, Message, MsgpackCodec, Protocol


class Unused(Message, frozen=True):
    pass


class Leaky(Protocol):
    codec = MsgpackCodec(Unused)

    def receive(self, sender, message) -> None:
        pass

    def overflow(self, table: str) -> None:
        for _ in range(100):
            self.ctx.emit(Dropped(f"one of its {table}", f"raise max_{table}"))


@pytest.mark.parametrize(
    "options",
    [{"carrier": "virtual"}, pytest.param({"processes": 2}, marks=pytest.mark.slow)],
)
def test_a_cluster_warns_once_per_kind_and_traces_once_per_node(options, caplog):
    with Cluster(Leaky, 3, **options) as cluster:
        for node in cluster.wait_ready():
            node.overflow("keys")
        cluster[2].overflow("files")
        nodes = [record.node for record in cluster.trace.of(Dropped)]
    assert nodes == ["n00", "n01", "n02", "n02"]
    assert [text.partition(" (")[0] for text in caplog.messages] == [
        "n00 dropped one of its keys; raise max_keys",
        "n02 dropped one of its files; raise max_files",
    ]


@pytest.mark.slow
def test_a_command_warns_on_stderr():
    words = ["-m", "p2pkit", "call", f"{__file__}:Leaky", "overflow", "keys"]
    done = subprocess.run([sys.executable, *words], capture_output=True, check=True)
    assert done.stderr.count(b"dropped one of its keys; raise max_keys") == 1
