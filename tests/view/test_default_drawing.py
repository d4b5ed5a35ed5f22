"""A class without a drawing is drawn from its attributes."""

from enum import Enum
from types import SimpleNamespace

import pytest

from p2pkit import Cluster, still
from p2pkit.core import Message, MsgpackCodec, Protocol
from p2pkit.core.description import Description, Drawing, Look, State
from p2pkit.observe.frames import HUES
from p2pkit.scenes.director import director
from p2pkit.scenes.slides import current_scene

LINE = [(0, 1), (1, 2), (2, 3)]


class Invite(Message, frozen=True):
    depth: int


class Tree(Protocol):
    codec = MsgpackCodec(Invite)

    def __init__(self, ctx, config):
        super().__init__(ctx, config)
        self.label = f"node at {ctx.me.address}"
        self.phase = "idle"
        self.version = 1
        self.depth = 0
        self.parent = None
        self.timer = ctx.after(100, lambda: None)

    def grow(self):
        self.receive(None, Invite(0))

    def receive(self, sender, message):
        if self.phase == "idle":
            self.phase = "joined"
            self.depth = message.depth
            self.parent = sender
            for peer in self.contacts:
                self.ctx.send(peer, Invite(self.depth + 1))


def grown(kind=Tree, **state):
    if state:
        kind = type(
            "Chosen", (kind,), {"description": Description(state=State(**state))}
        )
    cluster = Cluster(kind, 4, topology=LINE, carrier="virtual", seed=1).start()
    cluster[0].grow()
    cluster.advance(1)
    return cluster


def drawn(cluster, part):
    return [getattr(x, part) for x in current_scene(cluster.run).looks.values()]


def test_a_word_is_the_color_a_number_the_badge_and_an_address_an_arrow():
    with grown() as cluster:
        legend = current_scene(cluster.run).legend

        assert drawn(cluster, "color") == ["phase = 'joined'"] * 4
        assert drawn(cluster, "badge") == ["[0]", "[1]", "[2]", "[3]"]
        assert [x[0][0] for x in drawn(cluster, "trails") if x] == [
            ("n01", "n00"),
            ("n02", "n01"),
            ("n03", "n02"),
        ]
        assert list(legend.colors) == ["phase = 'joined'", "arrow to parent"]
        assert legend.notes == (
            "[number] on each node: depth",
            "at every live node: version = 1",
        )
        state = director(cluster).tables(1)[1]["rows"]
        assert ["parent", "n00"] in [row["cells"] for row in state]


def test_of_a_helper_object_only_what_varies_is_drawn():
    class Adapter(Tree):
        def __init__(self, ctx, config):
            super().__init__(ctx, config)
            self.library = SimpleNamespace(alpha=3, role="leaf")

        def grow(self):
            self.library.role = "root"
            super().grow()

    with grown(Adapter) as cluster:
        assert drawn(cluster, "color")[0] == "library.role = 'root'"
        assert "alpha" not in str(current_scene(cluster.run).legend.notes)


def test_the_description_chooses_each_attribute():
    with grown(color="depth", badge="parent", arrow="") as cluster:
        assert drawn(cluster, "color") == [0, 1, 2, 3]
        assert current_scene(cluster.run).legend.scale == ("depth", 0, 3)
        assert drawn(cluster, "badge") == ["", "n00", "n01", "n02"]
        assert not any(drawn(cluster, "trails"))


def test_the_legend_says_that_a_chosen_attribute_is_missing():
    with grown(color="phaze") as cluster:
        assert "'phaze'" in current_scene(cluster.run).legend.notes[0]


def test_a_color_keeps_its_attribute_and_a_new_value_gets_another_hue():
    with (
        Cluster(Tree, 4, topology=LINE, carrier="virtual") as cluster,
        cluster.frames(),
    ):
        before = current_scene(cluster.run).legend.colors["phase = 'idle'"]
        cluster[0].grow()
        cluster.advance(1)
        after = current_scene(cluster.run).legend.colors

    assert "phase = 'idle'" not in after
    assert after["phase = 'joined'"] != before


@pytest.mark.parametrize("part", ["color", "badge", "arrow"])
def test_any_value_is_drawn_as_short_text(part):
    values = [
        "<script>" * 999,
        float("nan"),
        -(10**5000),
        10**12,
        b"\xff",
        (1, "a"),
        [{}],
        Enum("Role", "LEADER").LEADER,
        object(),
        "\ud800",
        ("127.0.0.1", 9),
    ]
    with grown(**{part: "depth"}) as cluster:
        for value in values:
            cluster.run.carrier.simulation.nodes["n01"].protocol.depth = value
            scene = current_scene(cluster.run)
            picture = still(cluster)._repr_html_()

            assert scene.legend.error == ""
            assert max(map(len, [*scene.legend.colors, *scene.legend.notes])) < 100
            assert "<script>" not in picture


def test_own_drawings_and_large_clusters_are_left_as_they_are(monkeypatch):
    class Drawn(Tree):
        description = Description(drawing=Drawing(lambda _: Look("mine")))

    with grown(Drawn) as cluster:
        assert drawn(cluster, "color") == ["mine"] * 4
        assert current_scene(cluster.run).legend.notes == ()
    monkeypatch.setattr("p2pkit.cluster.telemetry.default_drawing.MAX_NODES", 3)
    with grown() as cluster:
        assert drawn(cluster, "color") == []


@pytest.mark.parametrize("has_drawing", [False, True])
def test_no_category_gets_the_green_of_a_calls_result(has_drawing):
    class Named(Tree):
        if has_drawing:
            description = Description(drawing=Drawing(lambda x: Look(color=x.phase)))

        def set_phase(self, phase):
            self.phase = phase

    with Cluster(Named, 14, carrier="virtual") as cluster:
        for index, node in enumerate(cluster):
            node.set_phase(f"phase {index % 7}")
        colors = current_scene(cluster.run).legend.colors

    assert len(set(colors.values())) == 7
    assert HUES["green"] not in colors.values()
