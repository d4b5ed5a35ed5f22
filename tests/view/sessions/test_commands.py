"""The live view's commands: their effects, argument validation and replies."""

import json
import queue
import re
import threading

import pytest

from p2pkit import Cluster
from p2pkit.cluster.control.in_flight import in_flight
from p2pkit.core import LocalProtocolError
from p2pkit.protocols import PROTOCOLS, Kademlia, Rumor
from p2pkit.scenes.start import start_scene
from p2pkit.view.sessions import commands, panels
from p2pkit.view.sessions.messages import error_message
from p2pkit.view.sessions.workers import MAX_QUEUED_COMMANDS, QUEUE_FULL_TEXT, Workers
from tests.cluster.replays import run_cell, state
from tests.view.command_runner import CommandRunner


@pytest.fixture
def cluster():
    with Cluster(Kademlia, nodes=6, carrier="virtual", seed=7) as cluster:
        cluster.wait_ready().advance(1)
        yield cluster


@pytest.fixture
def do(cluster):
    runner = CommandRunner(cluster)
    yield runner
    runner.session.close()


def test_nodes_are_killed_restarted_paused_and_resumed_by_name(do, cluster):
    states = {"kill": "dead", "restart": "alive", "pause": "paused", "resume": "alive"}
    for name, expected in states.items():
        assert "n03" in do(name, node="n03")["said"]
        assert cluster[3].state == expected


def test_action_completes_as_time_advances_and_plays_its_path(do, cluster):
    began_s = cluster.now()

    do("act", action="put", node="n02", values={"value": "größer"})

    assert cluster.now() == began_s
    assert {one["source"] for one in do.about["flights"]} == {"n02"}
    do.wait(40)
    assert do.about["history"][-1]["text"].startswith("n02 stored 'größer'")
    assert do.session.hello()["play"]["hops"][0]["caption"].startswith("n02 asks")


def test_action_reports_its_result_again_after_a_rewind_into_it(do, cluster):
    began_s = cluster.now()
    do("act", action="put", node="n02")
    do.wait(10)

    do("rewind", at_s=began_s + 0.005)

    assert [one["text"] for one in do.about["history"]] == ["n02: put"]
    do.wait(10)
    assert len(do.about["history"]) == 2


def test_step_describes_its_event_even_when_nothing_arrives():
    with Cluster(PROTOCOLS["rumor"], 2, carrier="virtual", seed=7) as cluster:
        do = CommandRunner(cluster)
        assert do("step")["said"].startswith("10.000 s: no node sent a message")
        cluster[0].publish(b"news")
        assert do("step")["said"].endswith("n00 sent Tell to n01.")
        assert do("step")["said"].endswith("n01 received Tell from n00.")
        do("kill", node="n00")
        said = [do("step")["said"] for _ in range(3)]

        assert any("reached n00, which is down" in one for one in said)
        assert cluster.now() < 11
        assert state(run_cell(do("python")["value"])) == state(cluster)


def test_broadcast_is_animated_after_it_stops_spreading():
    with Cluster(PROTOCOLS["hyparview"], 8, carrier="virtual", seed=7) as cluster:
        do = CommandRunner(cluster.wait_ready())
        do("act", action=do.about["actions"][0]["name"], node="n03")
        for _ in range(8):
            do.wait(10)

        hops = do.session.hello()["play"]["hops"]
        assert len([one for one in hops if one["role"] != "duplicate"]) == 7


@pytest.mark.slow
@pytest.mark.parametrize("name", PROTOCOLS)
def test_every_demo_scene_supports_step_inspect_rewind_and_code_export(name):
    with start_scene(name, 6, carrier="virtual") as cluster:
        do, flights = CommandRunner(cluster), []
        do.wait(2)
        at_s, expected = cluster.now(), state(cluster)
        for _ in range(8):
            do("step")
            flights += do.about["flights"]
        for one in do.about["flights"][:1]:
            do("drop", id=one["id"])
        do("details", node="n01")

        assert flights
        assert [one for one in flights if "note" in one] == []  # all decode
        assert state(run_cell(do("python")["value"])) == state(cluster)
        do("rewind", at_s=at_s)
        assert state(cluster) == expected


def test_node_panel_has_tables_with_node_names(do, cluster):
    cluster[1].lookup(5)

    tables = {one["title"]: one for one in do("details", node="n01")["value"]}

    known = {name for row in tables["k-buckets"]["rows"] for name in row["nodes"]}
    assert known == set(cluster.graph().successors("n01"))
    message = tables["Latest messages"]["rows"][0]["message"]
    decoded = Kademlia.codec.decode(bytes.fromhex(message["hex"]))
    assert type(decoded).__name__ == message["label"] == "Reply"
    assert dict(message["fields"])["sender_id"].endswith(f"({message['source']})")


def test_a_long_message_keeps_its_fields_and_its_first_bytes():
    with Cluster(PROTOCOLS["hyparview"], 2, carrier="virtual", seed=7) as cluster:
        do = CommandRunner(cluster.wait_ready())
        with cluster.frames() as feed:
            cluster[0].broadcast(bytes(3000))
            cluster.advance(0.2)
            marks = [mark for frame in feed.take(0) for mark in frame.marks]

        found = panels.mark_content(
            do.session.controller, max(marks, key=lambda x: x.size_bytes)
        )

    assert found["size_bytes"] > 3000 > len(found["hex"])
    assert any("(3000 bytes)" in text for _, text in found["fields"])


def test_loss_and_latency_are_set_independently(do):
    do("loss", value=0.25)
    do("latency", value=0.125)

    assert (do.about["loss"], do.about["latency_s"]) == (0.25, 0.125)


def test_a_link_has_one_fault_at_a_time(do, cluster):
    do("link", a="n01", b="n02", latency_s=0.2)
    do("link", a="n02", b="n01", cut=True)
    do("link", a="n03", b="n01", cut=True)
    assert len(cluster.run.rules) == 2

    do("link", a="n01", b="n02")
    assert len(cluster.run.rules) == 1


def test_churn_stops_and_restarts_nodes(do, cluster):
    do("churn", value=60)
    ends = [cluster.advance(1) or cluster.alive for _ in range(20)]

    assert 0 < min(map(len, ends)) < 6
    do("churn", value=0)
    assert len(cluster.alive) == 6
    cluster.advance(20)
    assert len(cluster.alive) == 6


def test_churn_does_not_restart_a_node_that_the_user_has_killed(do, cluster):
    do("churn", value=60)
    do("kill", node="n04")
    assert not any(cluster.advance(1) or cluster[4].state != "dead" for _ in range(30))
    assert "Churn goes on at 60 nodes a minute" in do("heal")["said"]
    away = [node.name for node in cluster if node.state == "dead"]
    away.remove("n04")

    said = do("churn", value=0)["said"]

    assert away
    assert re.findall(r"n\d\d", said) == away
    assert [node.name for node in cluster if node.state == "dead"] == ["n04"]


def test_churn_ends_when_the_user_has_killed_all_of_its_nodes(do):
    do("churn", value=1)
    *_, said = (do("kill", node=f"n0{index}")["said"] for index in range(2, 6))

    assert "Churn has ended" in said
    assert do.about["churn"] == 0


def test_undo_restores_the_cluster_and_the_controls(do, cluster):
    do("churn", value=30)
    do.wait(40)
    do("kill", node="n01")
    before = state(cluster)
    do("loss", value=0.5)  # at the same moment
    do("churn", value=0)
    do.wait(10)

    line = do.about["history"][2]
    do("rewind", at_s=line["at_s"], keep=line["keep"])

    assert state(cluster) == before
    assert (do.about["loss"], do.about["churn"]) == (0, 30)
    assert [one["text"] for one in do.about["history"]][1:] == ["Killed n01."]
    do("churn", value=0)
    cluster.advance(30)
    assert len(cluster.alive) == 5


def test_exported_cell_reproduces_all_interactive_commands(do, cluster):
    do("act", action="put", node="n02", values={"value": 'a "b"'})
    do("drop", id=in_flight(cluster.run)[1].entry[1])
    for _ in range(4):
        do("step")
    do.wait(7)
    do("partition", nodes=["n01", "n04"])
    do("link", a="n00", b="n02", latency_s=0.2)
    do("latency", value=0.03)
    do("churn", value=30)
    do("add")
    do.wait(50)
    do("link", a="n00", b="n02")
    do("rewind", at_s=cluster.now() - 1)
    do("heal")
    do("churn", value=0)
    do("act", action="get", node="n05", values={"value": 'a "b"'})
    do.wait(3)

    cell = do("python")["value"]

    assert "cluster.advance(0.35)\n" in cell
    with run_cell(cell) as again:
        assert state(again) == state(cluster)


@pytest.mark.slow
def test_exported_cell_repeats_the_steps_on_real_sockets():
    with Cluster(Kademlia, nodes=4, processes=1, seed=7, progress="none") as cluster:
        do = CommandRunner(cluster)
        do("kill", node="n01")
        do("link", a="n00", b="n02", cut=True)
        cell = do("python")["value"]
        assert not {"drop", "rewind", "step"} & set(do.about["can"])

    with run_cell(cell) as again:
        assert [one.state for one in again] == ["alive", "dead", "alive", "alive"]
        assert again.run.frame_builder.faults_of_link("n00", "n02")


@pytest.mark.parametrize(
    ("name", "arguments", "said"),
    [
        ("explode", {}, "no command 'explode'; there are kill"),
        ("kill", {}, "missing required field `node`"),
        ("kill", {"node": 3}, "Expected `str`"),
        ("kill", {"node": "n" * 101}, "length <= 100"),
        ("kill", {"node": "n99"}, "no node n99"),
        ("loss", {"value": 2}, "value must be at most 1.0"),
        ("latency", {"value": -1}, "must be at least 0"),
        ("run", {"speed": 0}, "speed must be above 0"),
        ("churn", None, "missing required field"),
        ("partition", {"nodes": []}, "nodes on both sides"),
        ("link", {"a": "n01", "b": "n01"}, "two different nodes"),
        ("drop", {"id": 0}, "already arrived"),
        ("act", {"action": "fly", "node": "n01"}, "has no action 'fly'"),
        ("message", {"frame": 99, "index": 0}, "no longer in the recording"),
        ("switch", {"protocol": "chord", "virtual": True}, "this view cannot switch"),
    ],
)
def test_an_invalid_command_changes_nothing(do, cluster, name, arguments, said):
    count = cluster.journal.count

    with pytest.raises(LocalProtocolError) as caught:
        do.session.run_command(name, arguments)

    assert said in str(caught.value)
    assert (cluster.journal.count, do.about["history"]) == (count, [])


def test_add_node_is_not_offered_with_a_fixed_topology(do):
    assert "add" in commands.supported_commands(do.session)
    with Cluster(Rumor, nodes=4, carrier="virtual", topology="ring") as ring:
        assert "add" not in commands.supported_commands(CommandRunner(ring).session)


def test_command_to_a_closed_cluster_gets_an_error_reply(do, cluster):
    answers, workers = queue.Queue(), Workers(do.session.reply_to)
    cluster.close()

    workers.submit({"name": "kill", "args": {"node": "n01"}, "call": "7"}, answers.put)

    answer = json.loads(answers.get(timeout=30))
    workers.close()
    assert (answer["ok"], answer["call"]) == (False, "7")
    assert "closed" in answer["error"]


def test_command_queue_is_bounded():
    is_running = threading.Event()
    may_end = threading.Event()

    def reply_to(message):
        is_running.set()
        may_end.wait(30)
        return ""

    answers = []
    workers = Workers(reply_to)
    workers.submit({"name": "details"}, answers.append)
    assert is_running.wait(30)

    for _ in range(MAX_QUEUED_COMMANDS + 3):
        workers.submit({"name": "details", "args": {"node": "n01"}}, answers.append)

    assert len(answers) == 3
    assert all(QUEUE_FULL_TEXT in one for one in answers)
    may_end.set()
    workers.close()


def test_an_error_is_reported_in_one_line():
    assert error_message(LocalProtocolError("two\n lines")) == "two lines"
    assert error_message(KeyError("x")) == "KeyError: 'x'"
