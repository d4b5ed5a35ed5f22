"""Clusters whose calls are followed, as under a view that shows only stills."""

from contextlib import contextmanager

from p2pkit import Cluster
from p2pkit.scenes.director import director


@contextmanager
def watched(kind, nodes, **options):
    backend = {} if "processes" in options else {"carrier": "virtual"}
    with Cluster(kind, nodes, seed=7, progress="none", **backend, **options) as cluster:
        cluster.wait_ready().run.watching.operations.viewers.add("a view")
        yield cluster


def final_report(cluster):
    deadline_s = cluster.now() + 60
    while not (report := director(cluster).latest_report()).is_complete:
        assert cluster.now() < deadline_s
        cluster.advance(0.3)
    return report
