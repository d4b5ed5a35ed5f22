"""Clusters whose calls are followed, as under a view that shows only stills."""

from contextlib import contextmanager

from p2pkit import Cluster
from p2pkit.core import Message, MsgpackCodec, Protocol
from p2pkit.scenes.director import director


@contextmanager
def watched(kind, nodes, **options):
    backend = {} if "processes" in options else {"carrier": "virtual"}
    with Cluster(kind, nodes, seed=7, progress="none", **backend, **options) as cluster:
        cluster.wait_ready().run.watching.operations.viewers.add("a view")
        yield cluster


def final_report(cluster):
    deadline_s = cluster.now() + 60
    # There is no report until a call has sent, which may be after it has returned.
    while not ((report := director(cluster).latest_report()) and report.is_complete):
        assert cluster.now() < deadline_s
        cluster.advance(0.3)
    return report


class Token(Message, frozen=True):
    text: str


class Pusher(Protocol):
    """Sends on one stream, and answers each ping."""

    carrier = "stream"
    codec = MsgpackCodec(Token, max_bytes=20_000)

    def dial(self, peer):
        self._peer = tuple(peer)
        self.ctx.connect(self._peer)

    def on_connected(self, peer):
        self._is_connected = True

    def is_connected(self):
        return hasattr(self, "_is_connected")

    def push(self, count, text="ping"):
        for _ in range(count):
            self.ctx.send(self._peer, Token(text))

    def receive(self, sender, message):
        if message.text == "ping":
            self.ctx.send(sender, Token("pong"))


def connect(cluster, client, server):
    cluster[client].dial(cluster[server].address)
    cluster.wait_until(lambda _: cluster[client].is_connected())
