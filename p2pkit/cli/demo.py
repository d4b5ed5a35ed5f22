"""`p2pkit demo`: run a protocol's demo scenario and show it in the browser."""

import json
import shlex
import signal
import threading
from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Any

from p2pkit.cli.guard import say
from p2pkit.cli.node import returns_operation
from p2pkit.cluster import Cluster
from p2pkit.core import Address, LocalProtocolError, P2PError, format_address
from p2pkit.core.description import Description
from p2pkit.core.errors import close_on_error
from p2pkit.introspection import type_hints
from p2pkit.protocols.registry import PROTOCOLS, describe, find
from p2pkit.runtime.waits import wait_in_slices
from p2pkit.scenes.director import director
from p2pkit.scenes.start import GUIDES, SCENES, find_scene, start_scene
from p2pkit.view import LiveView, watch
from p2pkit.view.frontends.detection import open_browser
from p2pkit.view.sessions.guides import guided_name

EXAMPLE_METHODS = (
    "put", "film", "publish", "refresh", "broadcast", "list_members", "sample",
)  # fmt: skip
"""Methods for the sample `p2pkit call`; the first that the protocol has is used."""

SPREADING_METHODS = frozenset({"put", "film", "publish", "broadcast"})
"""Example methods whose effect spreads only while the calling node is online."""

STAY_S = 3
"""Time the `p2pkit call` node stays for its update to spread: a few rounds."""


def run_demo(
    protocol: str,
    nodes: int | None,
    processes: int,
    seed: int,
    seconds: float | None,
    *,
    browser: bool,
    virtual: bool = False,
    guided: bool = False,
) -> None:
    """Run the demo until `seconds` have passed or a signal arrives."""
    guided = guided or protocol.lower() in GUIDES
    if guided and nodes is not None:
        reason = f"a guide chooses its own number of nodes: leave out --nodes {nodes}"
        raise LocalProtocolError(reason)
    protocol = guided_name(protocol) if guided else protocol
    ended = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: ended.set())
    scenes = SceneSwitcher(protocol, nodes, processes, seed)
    try:
        view = scenes.open_guide() if guided else scenes.open(virtual=virtual)
        if browser:
            open_browser(view.url)
        wait_in_slices(ended.wait, seconds)
    finally:
        scenes.close()
    if seconds is not None:
        say(json.dumps({"event": "done", **scenes.counts}))


class SceneSwitcher:
    """The demo page and its current scene, which the page's menu can switch.

    `counts` are `Director.counts`, summed over the scenes that have ended.
    """

    def __init__(
        self, protocol: str, nodes: int | None, processes: int, seed: int
    ) -> None:
        self._first = find_scene(protocol)[0]
        self._cli_names = {name: name for name in (*PROTOCOLS, *SCENES)}
        self._cli_names[self._first] = protocol
        self._size = (nodes, processes)
        self._seed = seed
        self._view: LiveView | None = None
        self._lock = threading.Lock()  # the menu calls from another thread
        self.counts = Counter[str]()

    def open(self, *, virtual: bool) -> LiveView:
        """Start the first scene, and serve the page."""
        cluster = self._start(self._first, virtual)
        with close_on_error(cluster):
            view = self._view = watch(cluster, where="browser", show=False)
        _show(view, cluster)
        return self._offer_scenes(view)

    def open_guide(self) -> LiveView:
        """Run the first scene's guide, and serve the page."""
        name = self._cli_names[self._first]
        seed = self._seed
        self._view = watch(name, where="browser", show=False, guided=True, seed=seed)
        return self._offer_scenes(self._view)

    def _offer_scenes(self, view: LiveView) -> LiveView:
        _announce(view.cluster, self._first, self._cli_names[self._first], view.url)
        # Last, because it imports every protocol.
        scenes = _by_topic(self._cli_names)
        titles = {name: scene.title for name, scene in scenes.items()}
        topics = {name: scene.topic for name, scene in scenes.items()}
        view.offer(titles, self._first, self._switch, topics)
        return view

    def close(self) -> None:
        """Stop the page and the scene."""
        with self._lock:
            view, self._view = self._view, None
        if view is not None:
            self.counts.update(director(view.cluster).counts)
            view.close()
            view.cluster.close()

    def _switch(self, name: str, virtual: bool) -> None:
        """Replace the scene; if the new one fails to start, keep the old one."""
        with self._lock:
            if (view := self._view) is None:
                return
            ending = new = self._start(name, virtual)
            try:
                old = view.cluster
                _show(view, new)
                ending = old
            finally:
                self._end(ending)
            _announce(new, name, self._cli_names[name], view.url)

    def _start(self, name: str, virtual: bool) -> Cluster:
        kind = find_scene(self._cli_names[name])[1]
        carrier = "virtual" if virtual else "real"
        return start_scene(kind, *self._size, seed=self._seed, carrier=carrier)

    def _end(self, cluster: Cluster) -> None:
        self.counts.update(director(cluster).counts)
        cluster.close()


def _by_topic(cli_names: Mapping[str, str]) -> dict[str, Description]:
    """Return the description of each scene, sorted by topic and title."""
    descriptions = {}
    for name, typed in cli_names.items():
        try:
            descriptions[name] = describe(find_scene(typed)[1])
        except P2PError:  # a broken add-on; choosing it in the menu shows the error
            descriptions[name] = Description(title=name)
    return dict(
        sorted(
            descriptions.items(),
            key=lambda pair: (pair[1].topic, pair[1].title.lower()),
        )
    )


def _show(view: LiveView, cluster: Cluster) -> None:
    view.attach(cluster)
    view.kinds = list(director(cluster).description.scene.edges) or None


def _announce(cluster: Cluster, name: str, typed: str, url: str | None) -> None:
    run = cluster.run
    size = len(cluster)
    where = "virtual time"
    if not run.is_virtual:
        where = f"{run.honest_hosts} process{'es' * (run.honest_hosts != 1)}"
    say(f"{size} {name} node{'s' * (size != 1)} in {where}: {url}")
    if not run.is_virtual and name not in SCENES:  # `p2pkit node` runs no such name
        protocol = typed if ".py" in typed else name
        options = director(cluster).description.scene.options_for(size)
        first, *others = cluster.addresses
        say(f"Join them: {join_command(protocol, first, options, others)}")
    say("Ctrl-C ends them.")


def join_command(
    protocol: str,
    address: Address,
    options: Mapping[str, Any] | None = None,
    others: Sequence[Address] = (),
) -> str:
    """Return a command that joins from another terminal through the node at `address`.

    It repeats the protocol's settings among `options`, those of a scene. A protocol
    with `min_contacts` also gets as many of the `others` as it needs.
    """
    kind = find(protocol)[1]
    words = example_call(kind)
    for contact in [address, *others][: getattr(kind, "min_contacts", 1)]:
        words += ["--bootstrap", format_address(contact)]
    for name, value in (options or {}).items():
        if name in kind.Config.__struct_fields__:
            text = value if isinstance(value, str) else json.dumps(value)
            words += ["--set", f"{name}={text}"]
    return shlex.join(["p2pkit", "call", protocol, *words])


def example_call(kind: type[Any]) -> list[str]:
    """Return CLI arguments for an example call, with ``--stay`` if it needs time."""
    verb = next((name for name in EXAMPLE_METHODS if hasattr(kind, name)), "neighbors")
    method = getattr(kind, verb)
    parameters = list(type_hints.signature(method).parameters.values())[1:]  # not self
    needed = [
        "hello" for parameter in parameters if parameter.default is parameter.empty
    ]
    stays = verb in SPREADING_METHODS and not returns_operation(method)
    return [verb, *needed, *(["--stay", str(STAY_S)] if stays else [])]
