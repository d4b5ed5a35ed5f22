"""`p2pkit demo`: a protocol's scene on real processes, shown in the browser."""

from __future__ import annotations

import inspect
import json
import shlex
import signal
import threading
import webbrowser
from typing import Any

from p2pkit.cli.guard import say
from p2pkit.cli.node import ends_later
from p2pkit.cluster import Cluster
from p2pkit.cluster.director import director
from p2pkit.cluster.scenes import start_scene
from p2pkit.core import Address, format_address
from p2pkit.protocols.registry import find
from p2pkit.view import watch
from p2pkit.view.live import has_screen

EXAMPLES = ("put", "film", "publish", "refresh", "broadcast", "list_members", "sample")
"""What a guest may try: the first of these verbs that a protocol has."""

TELLING = frozenset({"put", "film", "publish", "broadcast"})
"""Of these, what is heard by others only while the guest stays."""

STAY_S = 3
"""Seconds in which a guest's news is on its way: some rounds of any protocol here."""


def run_demo(
    protocol: str,
    nodes: int | None,
    processes: int,
    seed: int,
    seconds: float | None,
    *,
    browser: bool,
    virtual: bool = False,
) -> None:
    """Run until `seconds` are over or a signal arrives."""
    name, kind = find(protocol)
    ended = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: ended.set())
    carrier = "virtual" if virtual else "real"
    with start_scene(kind, nodes, processes, seed=seed, carrier=carrier) as cluster:
        directed = director(cluster)
        with watch(cluster, where="browser", show=False) as view:
            _announce(cluster, name, protocol, view.url)
            if browser and view.url and has_screen():
                webbrowser.open(view.url)
            ended.wait(seconds)
        counts = directed.counts
    if seconds is not None:
        say(json.dumps({"event": "done", **counts}))


def _announce(cluster: Cluster, name: str, typed: str, url: str | None) -> None:
    run = cluster.run
    where = "virtual time" if run.is_virtual else _many(run.homes, "process")
    say(f"{_many(len(cluster), f'{name} node')} in {where}: {url}")
    if not run.is_virtual:
        protocol = typed if ".py" in typed else name
        say(f"Join them: {invitation(protocol, cluster[0].address, cluster.config)}")
    say("Ctrl-C ends them.")


def invitation(protocol: str, address: Address, config: Any = None) -> str:
    """Return a command that joins from another terminal through the node at `address`.

    It repeats the settings in which `config` differs from the protocol's defaults.
    """
    kind = find(protocol)[1]
    words = [*example_of(kind), "--bootstrap", format_address(address)]
    for name in getattr(config, "__struct_fields__", ()):
        if (value := getattr(config, name)) != getattr(kind.Config(), name):
            text = value if isinstance(value, str) else json.dumps(value)
            words += ["--set", f"{name}={text}"]
    return shlex.join(["p2pkit", "call", protocol, *words])


def example_of(kind: type[Any]) -> list[str]:
    """Return a verb of a protocol with arguments, and how long to stay, as typed."""
    verb = next((one for one in EXAMPLES if hasattr(kind, one)), "neighbors")
    method = getattr(kind, verb)
    parameters = list(inspect.signature(method).parameters.values())[1:]  # not self
    needed = ["hello" for one in parameters if one.default is one.empty]
    stays = verb in TELLING and not ends_later(method)
    return [verb, *needed, *(["--stay", str(STAY_S)] if stays else [])]


def _many(count: int, what: str) -> str:
    plural = f"{what}es" if what.endswith("s") else f"{what}s"
    return f"{count} {what if count == 1 else plural}"
