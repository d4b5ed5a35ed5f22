"""Start the cluster for a protocol's demo scene, as ``p2pkit demo`` does."""

import warnings
from typing import Any

from p2pkit.cluster.cluster import Cluster
from p2pkit.core.errors import close_on_error
from p2pkit.faults import Constant
from p2pkit.protocols.registry import describe, find, load
from p2pkit.scenes.director import director

SCENES = {
    "eclipse": "p2pkit.attacks.scene:EclipseScene",
    "random-walk": "p2pkit.protocols.gnutella.drawing:WalkScene",
}
"""Scenes not named after a protocol, mapped to the class of their honest nodes."""

GUIDES = {
    "packet": "p2pkit.textbook.guides.packet:PacketGuide",
    "reflection": "p2pkit.attacks.guides.reflection:ReflectionGuide",
    "eclipse-guide": "p2pkit.attacks.guides.eclipse:EclipseGuide",
}
"""Guides that have no scene of their own, mapped to the class of their nodes."""


def find_scene(name: str) -> tuple[str, type[Any]]:
    """Return the canonical name and the class for one of `SCENES` or a protocol."""
    if path := (SCENES | GUIDES).get(plain := name.lower()):
        return plain, load(path, f"the scene {plain!r}")
    return find(name)


def start_scene(
    protocol: type[Any] | str,
    nodes: int | None = None,
    processes: int = 2,
    *,
    seed: int = 7,
    carrier: str = "real",
) -> Cluster:
    """Return a started cluster that runs a protocol's scene; the caller closes it.

    `protocol` is a class, a registered name or one of `SCENES`. `nodes` defaults to the
    scene's own number. `director` gives access to the workload.
    """
    kind = find_scene(protocol)[1] if isinstance(protocol, str) else protocol
    kind = describe(kind).scene.protocol or kind
    plan = describe(kind).scene
    count = plan.nodes if nodes is None else nodes
    options = plan.options_for(count)
    arguments = {"carrier": carrier, "seed": seed, "progress": "none", **options}
    hosts = None if arguments["carrier"] == "virtual" else min(processes, count)
    cluster = Cluster(kind, count, hosts, **arguments)
    with close_on_error(cluster):
        cluster.wait_ready()
        if count >= plan.min_nodes:
            director(cluster).start()
            if plan.latency_s:  # after the setup, which it would only delay
                cluster.link(latency=Constant(plan.latency_s))
        elif plan.workload is not None:
            reason = (
                f"the scene of {kind.__name__} needs {plan.min_nodes} nodes or more, "
                f"not {count}: it runs without a workload"
            )
            warnings.warn(reason, stacklevel=2)
    return cluster
