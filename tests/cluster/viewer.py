"""A client of a cluster's frames, without a browser."""

from p2pkit import Cluster
from p2pkit.observe import overlay_graph
from p2pkit.observe.frames import Frame, Scene


class Viewer:
    """A client that applies a feed's frames to a scene, and keeps them."""

    def __init__(self, cluster: Cluster, **options: float) -> None:
        self.cluster, self.feed = cluster, cluster.frames(**options)
        self.scene, self.frames = Scene(), list[Frame]()

    def update(self) -> Scene:
        for frame in self.feed.take(0.05):
            self.frames.append(frame)
            self.scene.apply(frame)
        return self.scene

    def difference(self) -> tuple[object, object]:
        """Return what only the snapshot has, and what only the scene has."""
        scene, snapshot = self.update(), self.cluster.snapshot()
        graph = overlay_graph(snapshot)
        edges = {
            (a, b, kind)
            for a, b, data in graph.edges(data=True)
            for kind in data["kinds"]
        }
        truth = edges | set(graph.nodes(data="state"))
        seen = set(scene.edges) | {(x.name, x.state) for x in scene.nodes.values()}
        return truth - seen, seen - truth

    def agrees(self) -> bool:
        return self.difference() == (set(), set())

    def message_count(self) -> int:
        self.update()
        kinds = [mark.kind for frame in self.frames for mark in frame.marks]
        return kinds.count("message") + sum(frame.let_go for frame in self.frames)


def sent(cluster: Cluster) -> int:
    return sum(one.messages for one in cluster.counters.sent.values())
