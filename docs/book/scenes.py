"""The scenes of the gallery and the guides, each as a page that needs no server."""

from pathlib import Path

from p2pkit import watch
from p2pkit.cli.demo import _by_topic
from p2pkit.core.description import Description
from p2pkit.protocols import PROTOCOLS
from p2pkit.scenes.director import director
from p2pkit.scenes.start import SCENES, start_scene

SCENE_S = 12.0
"""Virtual seconds of each recording in the gallery."""

LENGTHS_S = {
    "anti-entropy": 10.1, "averaging": 10.8, "gnutella": 11.0, "random-walk": 7.7,
    "rumor": 9.6, "supernodes": 11.2, "swim": 3.0, "textbook-flooding": 8.7,
    "textbook-random-walk": 9.2, "textbook-rumor": 9.8, "gossipsub": 13.5,
    "hyparview": 13.5, "serf": 12.8, "updates": 14.4, "vivaldi": 20.0,
}  # fmt: skip
"""Recordings that end, like their thumbnails, while an operation is under way."""

ACTIONS = {
    "eclipse": [("start_attack", {}), ("set_defenses", {"one_per_subnet": True})]
}
"""For a scene that waits for its user: the actions to record, `SCENE_S` apart."""

GUIDES = (
    "kademlia",
    "chord",
    "rumor",
    "flooding",
    "random-walk",
    "packet",
    "eclipse",
    "reflection",
)


def scenes_by_topic() -> dict[str, Description]:
    """Return the description of every scene, in the order of the demo's menu."""
    return _by_topic({name: name for name in (*PROTOCOLS, *SCENES)})


def record(name: str, folder: Path) -> Path:
    """Save a scene in `folder` as a page that plays by itself."""
    with (
        start_scene(name, carrier="virtual") as cluster,
        watch(cluster, where="browser", show=False) as view,
    ):
        view.kinds = list(director(cluster).description.scene.edges) or None
        cluster.advance(2 if name in ACTIONS else LENGTHS_S.get(name, SCENE_S))
        for action, arguments in ACTIONS.get(name, ()):
            director(cluster).act(action, **arguments)
            cluster.advance(SCENE_S)
        return view.save(folder / f"{name}.html", autoplay=True)


def record_guide(name: str, folder: Path) -> Path:
    """Save a protocol's guide in `folder`."""
    folder.mkdir(parents=True, exist_ok=True)
    with watch(name, guided=True, where="still", show=False) as view:
        return view.save(folder / f"{name}.html")
