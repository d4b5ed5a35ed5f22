"""The director runs declared actions and workloads, and reports what fails."""

from typing import Literal

import pytest

from p2pkit import Cluster
from p2pkit.cluster.telemetry.tables import MAX_ROWS
from p2pkit.core import (
    ClusterError,
    LocalProtocolError,
    Message,
    MsgpackCodec,
    Operation,
    P2PError,
    Protocol,
)
from p2pkit.core.description import Actor, Description, PanelTable, Peer, Scene, expect
from p2pkit.scenes.director import director
from p2pkit.scenes.start import start_scene
from tests.systems.scene_user import using


class Note(Message, frozen=True):
    pass


class Plain(Protocol):
    """Says little."""

    codec = MsgpackCodec(Note)

    def receive(self, sender, message):
        pass

    def echo(self, data: bytes, times: int = 1):
        return data * times

    def untyped(self, anything):
        return anything

    def hang(self):
        return Operation("hang")

    def crash(self):
        raise KeyError("bug")


def described(**fields):
    return type("Mine", (Plain,), {"description": Description(**fields)})


def typed(
    node, count: int, rate: float = 1.0, on: bool = False,
    way: Literal["up", "down"] = "up", peer: Actor | None = None,
):  # fmt: skip
    yield 0
    return repr((count, rate, on, way, peer))


@pytest.fixture
def cluster():
    with Cluster(described(actions=[typed]), 3, carrier="virtual", seed=1) as made:
        yield made


def test_default_description_has_typed_methods_and_no_workload():
    with Cluster(Plain, 3, carrier="virtual", seed=1) as cluster:
        it = director(cluster)
        about = it.about()
        cluster.advance(5)

        assert (about["title"], about["summary"]) == ("Plain", "Says little.")
        assert [one["name"] for one in about["actions"]] == ["crash", "echo", "hang"]
        assert it.counts == {"operations": 0, "failed": 0, "crashed": 0}
        assert it.act("echo", 1, data="ab", times="2") == "n01 ran echo: b'abab'"
        assert [row["nodes"] for row in it.tables(0)[0]["rows"]] == [["n01"], ["n02"]]


@pytest.mark.parametrize(
    ("fault", "button"), [("kill", "Restart"), ("pause", "Resume")]
)
def test_an_action_at_a_stopped_node_advises_a_control_of_the_page(fault, button):
    with Cluster(Plain, 3, carrier="virtual", seed=1) as cluster:
        getattr(cluster, fault)(1)

        advice = f"cannot echo: select another node, or press {button} at n01"
        with pytest.raises(P2PError, match=advice):
            director(cluster).act("echo", 1, data="ab")


@pytest.mark.parametrize("action", ["lookup", "put"])
def test_a_failed_action_of_chord_advises_a_control_of_the_page(action):
    with using("chord") as user:
        user.pause_workload()
        user.do("loss", value=1.0)

        text = user.act(action, "n03", ok=False)

    assert "press Heal" in text
    assert "check.ring" not in text


def test_hints_are_shown_only_where_their_scene_runs():
    hints = ["Pause the workload."]
    with_workload = described(hints=hints, scene=Scene(slow))
    with start_scene(with_workload, 3, carrier="virtual") as scene:
        assert director(scene).about()["hints"] == hints
    with Cluster(with_workload, 3, carrier="virtual") as own:
        assert director(own).about()["hints"] == []
    with Cluster(described(hints=hints), 3, carrier="virtual") as without_scene:
        assert director(without_scene).about()["hints"] == hints


def test_text_arguments_are_converted_to_the_declared_types(cluster):
    values = {"count": "3", "rate": "0.5", "on": "True", "way": "down", "peer": "n02"}

    assert director(cluster).act("typed", 0, **values) == "(3, 0.5, True, 'down', n02)"


@pytest.mark.parametrize(
    ("values", "message"),
    [
        ({}, "needs a value for count"),
        ({"count": "1.5"}, "count must be an integer, not '1.5'"),
        ({"count": 1, "rate": "nan"}, "rate must be a number"),
        ({"count": 1, "on": "maybe"}, "on must be true or false"),
        ({"count": 1, "way": "left"}, "way must be up or down"),
        ({"count": 1, "peer": "n09"}, "peer must be a node's name"),
        ({"count": 1, "size": 2}, "no parameter 'size'; it takes count"),
    ],
)
def test_an_invalid_value_is_refused_before_anything_runs(cluster, values, message):
    with pytest.raises(LocalProtocolError, match=message):
        director(cluster).begin("typed", 0, values)

    assert not director(cluster).outcomes


@pytest.mark.filterwarnings("ignore:n00 crashed")
@pytest.mark.parametrize(
    ("action", "message", "crashed"),
    [("crash", "n00 crashed: KeyError", 1), ("hang", "n00.hang timed out", 0)],
)
def test_a_call_that_crashes_or_hangs_is_counted(action, message, crashed):
    with Cluster(Plain, 3, carrier="virtual", seed=1) as cluster:
        with pytest.raises(P2PError, match=message):
            director(cluster).act(action, 0)

        counts = director(cluster).counts
    assert counts == {"operations": 0, "failed": 1, "crashed": crashed}


def wrong_result(stage):
    expect((yield stage[0].echo(b"a")) == b"b", "not b")


def buggy(stage):
    yield stage[0].echo(b"a")
    raise ValueError("bug")


def yields_invalid_value(stage):
    yield "soon"


@pytest.mark.parametrize(
    ("workload", "message"),
    [
        (wrong_result, "not b"),
        (buggy, "ValueError: bug"),
        (yields_invalid_value, "not 'soon'"),
        (lambda stage: buggy(stage.pick([])), "no node that could do this"),
    ],
)
def test_failing_workload_is_counted_and_keeps_running(workload, message):
    with start_scene(described(scene=Scene(workload)), 3, carrier="virtual") as cluster:
        cluster.advance(2.5)

        assert director(cluster).counts == {"operations": 0, "failed": 3, "crashed": 0}
        assert message in director(cluster).outcomes[-1].text


def slow(stage):
    yield 2.5


def test_workload_respects_its_concurrency_limit_and_can_be_paused():
    kind = described(scene=Scene(slow, concurrency=2))
    with start_scene(kind, 3, carrier="virtual") as cluster:
        it, began_s = director(cluster), cluster.now()
        cluster.advance(3.5)
        it.pause()
        cluster.advance(10)
        it.resume()
        cluster.advance(3.2)

        assert [round(one.began_s - began_s) for one in it.outcomes] == [0, 1, 3, 14]


def test_demo_scene_with_too_few_nodes_reports_an_error():
    kind = described(scene=Scene(slow, min_nodes=4))
    with (
        pytest.warns(UserWarning, match="needs 4 nodes or more, not 3"),
        start_scene(kind, 3, carrier="virtual") as cluster,
    ):
        assert not director(cluster).has_workload


def test_long_node_table_is_truncated_and_external_peers_show_as_addresses():
    def tables(node):
        yield PanelTable(
            "Long", ("peer",), [(Peer(("127.9.9.9", 9)),)] * (MAX_ROWS + 5)
        )

    with Cluster(described(tables=tables), 3, carrier="virtual", seed=1) as cluster:
        (table,) = director(cluster).tables(0)

    assert (len(table["rows"]), table["more"]) == (MAX_ROWS, 5)
    assert table["rows"][0] == {"cells": ["127.9.9.9:9"], "nodes": []}


def test_bug_in_a_table_is_reported_without_crashing_the_node():
    kind = described(tables=lambda node: node.missing)
    with Cluster(kind, 3, carrier="virtual", seed=1) as cluster:
        with pytest.raises(ClusterError, match=r"AttributeError.*missing"):
            director(cluster).tables(0)

        assert cluster[0].state == "alive"
