"""The steps by which a user carries out the hints of each scene, in their order."""

import re
from itertools import pairwise

import pytest

from p2pkit.core import Tally
from p2pkit.scenes.director import director
from p2pkit.systems.boinc.protocol.events import Issued, TaskFailed
from p2pkit.systems.privacy.protocol.dandelion import Stemmed

STEPS = {}
FAR_SIDE = ["n08", "n09", "n10", "n11"]

PICKS = ("n03", "n05"), ("n06", "n01"), ("n02", "n07"), ("n04", "n02"), ("n07", "n04")
"""Pairs of nodes that a user may pick where a hint names none."""


def hints(scene, *beginnings):
    """Register a function that carries out all hints of a scene, in their order.

    It gets the user and one of `PICKS`. It pauses the workload, and changes an action's
    default, only where a hint says so.
    """
    return lambda steps: STEPS.setdefault(scene, (beginnings, steps))


def cells(rows):
    return [row["cells"] for row in rows]


@hints("turn", "Select a node behind", "Call from one port-", "Call from one symm")
def _(user, first, second):
    for nat, way in (("port-restricted", "hole punching"), ("symmetric", "TURN relay")):
        behind = user.colored(f"{nat} NAT")
        caller = behind.pop(int(first[1:]) % len(behind))
        callee = behind[int(second[1:]) % len(behind)]
        assert way in user.act("call", caller, peer=callee)
        arrows = set(user.arrows(way))
        if way == "hole punching":
            assert arrows == {(caller, callee), (callee, caller)}
            assert "earlier call" in user.act("call", caller, peer=callee)
        else:
            relays = user.colored("public address")
            assert any({(caller, x), (x, callee)} <= arrows for x in relays)
        assert user.table(caller, f"NAT table ({nat}")
        assert callee in [row[0] for row in cells(user.table(caller, "Paths"))]


@hints("eclipse", "Start the attack", "Set the defense one per", "Stop the attack")
def _(user, first, second):
    def last_reads(found):
        latest = [x for x in director(user.cluster).outcomes if x.name == "workload"]
        return [x.text[0] for x in latest[-3:]] == [str(found)] * 3

    user.act("start_attack", "n00")
    user.until(lambda: last_reads(0), 60)
    user.act("set_defenses", "n00", one_per_subnet="true")
    user.until(lambda: last_reads(3), 60)
    user.act("stop_attack", "n00")
    user.act("start_attack", "n00", subnets="8")
    user.until(lambda: last_reads(0), 60)


@hints("crdt", "Partition the network, increment", "Add milk")
def _(user, first, second):
    user.do("partition", nodes=FAR_SIDE)
    for node in (first, "n11"):
        assert user.act("increment", node).endswith("counts 1.")
        user.wait(4)
    user.do("heal")
    user.until(lambda: {look.badge for look in user.looks.values()} == {"2 likes"})
    assert "cart is {milk}" in user.act("add", first)
    user.do("partition", nodes=FAR_SIDE)
    user.act("add", "n11")
    assert "milk" not in user.act("remove", first).partition(";")[2]
    user.do("heal")
    user.until(lambda: all(any(look.cells) for look in user.looks.values()))
    name, _, value = cells(user.table(first, "Replica"))[0]
    assert (name, "milk" in value) == ("cart", True)


@hints("dandelion", "Pause the workload and publish", "Kill the next node")
def _(user, first, second):
    user.pause_workload()
    hops = set()
    for text in ("one", "two"):
        said = user.act("publish", first, text=text)
        (end,) = user.arrows("end of the stem")
        is_single = "a stem of 2 nodes, and" in said
        stem = [end] if is_single else [*user.arrows("stem hop"), end]
        assert stem[0][0] == first
        assert all(a[1] == b[0] for a, b in pairwise(stem))
        assert f"{end[1]} started the fluff" in said
        assert ("looped back" in said) == (end[1] in dict(stem))
        hops.add(stem[0][1])
    (hop,) = hops
    user.do("kill", node=hop)
    said = user.act("publish", first, text="three")
    assert f"{first} started the fluff when its embargo timer expired" in said
    assert user.arrows("end of the stem (lost)") == [(first, hop)]
    assert user.cluster.trace.of(Stemmed)[-1].node == first


@hints("onion", "Pause the workload and send", "Kill that guard")
def _(user, first, second):
    user.pause_workload()
    guards = set()
    for _ in range(3):
        user.act("send", first, to=second)
        guards.update(user.colored("guard"))
    (guard,) = guards
    user.do("kill", node=guard)
    assert "no receipt" in user.act("send", first, ok=False, to=second)


@hints("storage", "Kill two of the four", "Wait 10 to 15 s")
def _(user, first, second):
    for node in user.colored("data fragment"):
        user.do("kill", node=node)
    assert not user.colored("data fragment")
    assert "rebuilt 'hello'" in user.act("get", user.colored("no fragment")[0])
    user.until(lambda: len(user.colored("data fragment")) == 2, 30, 1)


@hints("ipfs", "Add a file", "Kill the node that added")
def _(user, first, second):
    user.act("add", first)
    assert "hello" in user.act("get", second)
    user.do("kill", node=first)
    assert "hello" in user.act("get", "n00")
    assert user.arrows("led to the result") == [("n00", second)]


@hints("edonkey", "Select n00", "Download 'ember'", "Kill n00 and search")
def _(user, first, second):
    assert user.table("n00", "Index")
    low = [row[0] for row in cells(user.table("n00", "Clients")) if row[2] == "yes"]
    assert sorted(low) == user.colored("low ID (firewalled)") == ["n04", "n08"]
    assert "ember song 4" in user.act("download", "n01", words="ember")
    assert user.arrows("request for a callback") == [("n01", "n00"), ("n00", "n04")]
    assert user.arrows("callback") == [("n04", "n01")]
    user.do("kill", node="n00")
    user.wait(1)
    user.act("search", first, ok=False)


def freeze_at_a_task(cluster, volunteer):
    """Return the volunteer's task, if any. A click can take longer than a task does."""
    cluster.pause(volunteer)
    task = cluster.details(volunteer)["task"]
    if not task:
        cluster.resume(volunteer)
    return task


@hints("boinc", "Make a volunteer lie", "Kill a volunteer")
def _(user, first, second):
    user.act("become", first)
    user.until(lambda: "outvoted" in user.looks[first].cells)
    credit = user.looks[first].badge
    user.wait(5)
    assert user.looks[first].badge == credit
    victim = user.until(lambda: [x for x in user.colored("computing") if x != first])[0]
    task = user.until(lambda: freeze_at_a_task(user.cluster, victim))
    user.do("kill", node=victim)
    trace = user.cluster.trace
    (issued,) = [x for x in trace.of(Issued) if x.event.task == task]
    (late,) = user.until(
        lambda: [x for x in trace.of(TaskFailed) if x.event.task == task]
    )
    assert 9.9 < late.at_s - issued.at_s < 12
    unit = task.rpartition("_")[0] + "_"
    user.until(
        lambda: any(
            x.at_s >= late.at_s and x.event.task.startswith(unit)
            for x in trace.of(Issued)
        )
    )


@hints("updates", "Kill n05", "Pause the workload, release")
def _(user, first, second):
    user.do("kill", node="n05")
    user.wait(4)
    missed = user.cluster[0].inspect()["version"]
    user.do("restart", node="n05")
    user.until(lambda: "n05" in user.colored("has the signed release"))
    assert user.cluster[5].inspect()["version"] >= missed
    user.pause_workload()
    assert "reached all 8" in user.act("release", "n00")


@hints("bittorrent", "Select a leecher", "Set a leecher's", "Pause the workload")
def _(user, first, second):
    def uploads():
        rows = cells(user.table(first, "Choke state"))
        return [row for row in rows if row[2].startswith("unchoked")]

    user.until(uploads)
    user.act("set_strategy", first)
    user.until(lambda: not uploads(), 5)
    assert user.colored("free rider") == [first]
    user.do("work", on=False)
    user.until(lambda: len(user.colored("seeder")) > 1, 60, 1)
    user.do("kill", node="n00")
    user.until(lambda: len(user.colored("seeder")) == 10, 60, 1)


@hints("tracker", "Select n00", "Kill n00")
def _(user, first, second):
    user.wait(5)
    assert sum(len(row["nodes"]) for row in user.table("n00", "Swarms")) == 11
    user.do("kill", node="n00")
    assert "does not answer" in user.act("announce", first, ok=False)


@hints("stream", "Select a viewer", "Partition the network")
def _(user, first, second):
    user.wait(5)
    assert user.table(second, "Playback")
    assert "yes" in [row[2] for row in cells(user.table(second, "Chunk exchange"))]
    user.do("partition", nodes=FAR_SIDE)
    user.until(lambda: set(FAR_SIDE) <= set(user.colored("stalled viewer")))


@hints("bitcoin", "Pause the workload, pay", "Partition off")
def _(user, first, second):
    user.pause_workload()
    user.act("pay", first, to=second)
    user.until(lambda: all(one.cells for one in user.looks.values()))
    user.act("mine", first)
    user.until(lambda: not any(one.cells for one in user.looks.values()))
    side = ["n11", *user.table("n11", "Peers")[-1]["nodes"]]
    user.do("partition", nodes=side)
    user.act("mine", second if first in side else first)
    user.act("mine", "n11", blocks="2")
    longer = user.cluster[11].inspect()["tip"]
    user.do("heal")
    user.until(lambda: {x.inspect()["tip"] for x in user.cluster} == {longer}, 60)


@hints("kademlia", "Select a node and point", "Look up a word", "Put a value")
def _(user, first, second):
    assert all(row["nodes"] for row in user.table(first, "k-buckets")[:2])
    assert user.session.frame_store.layout == "id-tree"  # a call's route replaces it
    closest = re.findall(r"n\d\d", user.act("lookup", first))[1:]
    reader = next(x.name for x in user.cluster if x.name not in closest)
    user.act("put", reader)
    user.do("kill", node=closest[0])
    assert "found 'hello'" in user.act("get", reader)


@hints("chord", "Select a node and look", "Point at the rows", "Kill a node")
def _(user, first, second):
    assert "owns it" in user.act("lookup", first)
    assert all(row["nodes"] for row in user.table(first, "Finger table"))
    successor, spare, *_ = user.table(first, "Ring")[1]["nodes"]
    user.do("kill", node=successor)
    user.until(lambda: user.table(first, "Ring")[1]["nodes"][0] == spare, 60, 1)


@hints("dynamo", "Pause the workload, put", "Kill one of those")
def _(user, first, second):
    user.pause_workload()
    user.act("put", first)
    user.wait(1)
    *victims, last = user.colored("has the latest write")
    assert len(victims) == 2
    user.do("kill", node=victims[0])
    assert "select another node" in user.act("get", victims[0], ok=False)
    reader = next(node for node in (first, second, last) if node not in victims)
    assert "'milk'" in user.act("get", reader)
    user.do("kill", node=victims[1])
    assert "needs 2 replicas" in user.act("get", reader, ok=False)


@hints("rumor", "Publish a rumor", "Add 30 % packet loss")
def _(user, first, second):
    user.isolate_picture()
    for text, loss in (("hello", 0), ("hello 2", 0.3)):
        user.do("loss", value=loss)
        said = user.act("publish", first)
        assert f"started {text!r}" in said
        assert f"reached {len(user.colored('removed: lost interest'))} of 24" in said


@hints("anti-entropy", "Pause the workload, put", "Partition the network")
def _(user, first, second):
    user.pause_workload()
    assert re.search("all replicas agree after [2-9] rounds", user.act("put", first))
    user.do("partition", nodes=FAR_SIDE)
    for node in (first, "n11"):
        assert "on its side" in user.act("put", node, value=node)
    assert user.colored("fresh replica (squares: its keys)") == FAR_SIDE
    user.do("heal")
    user.until(lambda: all(b"n11" in one.get(b"color") for one in user.cluster))


@hints("averaging", "Pause the workload, have one", "Partition the network")
def _(user, first, second):
    user.pause_workload()
    said = user.act("hold", first, value="1000")
    mean = sum(one.inspect()["own"] for one in user.cluster) / 16
    is_exact = user.looks[second].color == pytest.approx(mean, abs=1)
    assert is_exact != (f"average {mean:.1f}, but" in said)
    assert is_exact or any(record.restarts for record in user.cluster.run.records)
    user.do("partition", nodes=FAR_SIDE)
    assert "on its side" in user.act("hold", "n11", value="1000")
    assert user.looks["n08"].color > user.looks[second].color + 100


@hints("vivaldi", "Select a node", "Slow one link")
def _(user, first, second):
    def error_ms():
        rows = cells(user.table(first, "Round trips"))
        return sum(abs(float(row[1]) - float(row[2])) for row in rows) / len(rows)

    early = error_ms()
    user.wait(60)
    late = error_ms()
    assert late < early / 2
    user.do("link", a=first, b=second, latency_s=0.3)
    user.until(lambda: user.looks[first].values["error"] > 2 * late, 60, 1)


@hints("central-index", "Select n00", "Share a file", "Kill n00")
def _(user, first, second):
    assert len(user.table("n00", "Index")) == 15
    user.isolate_picture()
    user.act("share", first, name="rare")
    assert f"from {first}" in user.act("download", second, words="rare")
    user.do("kill", node="n00")
    user.act("search", second, ok=False)


def cost(user):
    return next(one.values for one in user.looks.values() if one.values)


@hints("gnutella", "Search for birch", "Search with the strategy walk", "Share a file")
def _(user, first, second):
    user.isolate_picture()
    unreached = []
    for ttl in "123":
        user.act("search", first, ttl=ttl)
        user.wait(1)
        unreached.append(len(user.colored("not reached")))
    assert unreached[0] > unreached[1] > unreached[2]
    user.act("search", first, strategy="walk")
    assert cost(user)["walkers' steps"] < cost(user)["a flood to all"] / 2
    user.act("share", "n31", name="rare")
    assert "from n31" in user.act(
        "search", "n00", words="rare", strategy="flood", ttl="7"
    )


def steps_to_hits(user, walkers, words="birch"):
    """Return the steps of several walks until their first hits; one may be lucky."""
    steps = 0
    for node in ("n00", "n06", "n10", "n14", "n20", "n22", "n27", "n30") * 2:
        assert "from n" in user.act("walk", node, walkers=walkers, words=words)
        summary = director(user.cluster).latest_report().summary
        steps += max(message.hop for message in summary.messages if message.leads)
    return steps


@hints("random-walk", "Walk with 1 and with 8", "Share a file")
def _(user, first, second):
    user.isolate_picture()
    common = steps_to_hits(user, "8")
    assert common < steps_to_hits(user, "1")
    user.act("share", "n31", name="rare")
    assert steps_to_hits(user, "8", "rare") > common


@hints("supernodes", "Run a dynamic query", "Kill an ultrapeer")
def _(user, first, second):
    user.isolate_picture()
    leaf, *others = user.colored("leaf")
    assert "the first hit came from n" in user.act("dynamic_query", leaf)
    assert sum(bool(user.looks[one].rings) for one in others) < len(others) / 2
    victim, _ = user.peers(leaf, "Connections")
    user.do("kill", node=victim)
    user.until(lambda: len(user.peers(leaf, "Connections") - {victim}) == 2, 60, 1)


@hints("swim", "Select any node", "Cut one link", "Freeze a node")
def _(user, first, second):
    for state in ("suspect", "dead", "alive"):
        user.until(lambda state=state: user.looks[first].sees["n11"] == state)
    user.do("link", a=first, b=second, cut=True)
    user.until(lambda: any(one[1] == "indirect" for one in user.trails), 30, 0.02)
    user.wait(10)
    assert user.looks[first].sees[second] == user.looks[second].sees[first] == "alive"
    user.do("pause", node=second)
    user.until(lambda: user.looks["n00"].sees[second] == "suspect")
    user.do("resume", node=second)
    user.until(lambda: user.looks["n00"].sees[second] == "alive", 3)


@hints("serf", "Pause the workload, publish", "Kill a member")
def _(user, first, second):
    user.pause_workload()
    assert "reached all 12" in user.act("publish", first)
    assert user.looks[first].badge == "event 'deploy'"
    assert not user.colored("gossip has not reached it")
    user.do("kill", node=second)
    assert "11 members responded" in user.act("query", first)


def seen_as(user, node, color):
    return {peer for peer, one in user.looks[node].sees.items() if one == color}


@hints("hyparview", "Broadcast a message", "Kill a neighbor")
def _(user, first, second):
    assert "reached all 14" in user.act("broadcast", first)
    before = seen_as(user, first, "active view")
    user.do("kill", node=min(before))
    user.until(lambda: seen_as(user, first, "active view") - before)


@hints("cyclon", "Select a node", "Kill a node")
def _(user, first, second):
    def is_listed():
        cells = (cell for one in user.looks.values() for cell in one.cells)
        return "entry of a dead or outside node" in cells

    before = user.looks[first].sees
    user.until(lambda: user.looks[first].sees != before, 4)
    user.do("kill", node=second)
    assert is_listed()
    user.until(lambda: not is_listed(), 90, 1)


@hints("plumtree", "Broadcast a message", "Kill an inner node")
def _(user, first, second):
    user.wait(8)
    assert "reached all 32" in user.act("broadcast", first)
    user.wait(1)
    lazy = user.table(first, "Broadcast tree")[1]["nodes"]
    announced = user.arrows("IHave")
    assert len(announced) > 32
    assert {target for source, target in announced if source == first} == {*lazy}
    grafts = user.cluster.counters.sent.get("Graft", Tally()).messages
    inner = max(user.looks, key=lambda name: user.looks[name].values["eager"])
    user.do("kill", node=inner)
    user.until(
        lambda: user.cluster.counters.sent.get("Graft", Tally()).messages > grafts
    )


@hints("floodsub", "Publish a message", "Unsubscribe a node")
def _(user, first, second):
    def copies(kind):
        return getattr(user.cluster.counters_of(second), kind)["Publish"].messages

    user.isolate_picture()
    before = copies("received")
    user.act("publish", first)
    user.wait(1)
    assert copies("received") > before + 1
    user.act("unsubscribe", second)
    before = copies("sent")
    assert "reached all 23" in user.act("publish", first)
    assert (copies("sent"), user.colored("not subscribed")) == (before, [second])


@hints("direct", "Publish a message", "Cut one of the publisher's")
def _(user, first, second):
    user.isolate_picture()
    user.act("publish", first)
    assert {one[0][0] for one in user.trails} == {first}
    user.do("link", a=first, b=second, cut=True)
    assert f"did not reach {second}" in user.act("publish", first, ok=False)
    assert user.colored("not delivered yet") == [second]


@hints("gossipsub", "Select a node", "Pick a node with five")
def _(user, first, second):
    assert user.peers(first, "Mesh") < user.peers(first, "Neighbors")
    offered = [name for name in user.looks if len(user.peers(name, "Neighbors")) >= 5]
    node = first if first in offered else offered[-1]
    mesh = user.peers(node, "Mesh")
    for peer in sorted(mesh)[1:]:
        user.do("kill", node=peer)
    user.until(lambda: user.peers(node, "Mesh") - mesh, 5)


@hints("textbook-kademlia", "Select a node and look", "Put a value")
def _(user, first, second):
    closest = re.findall(r"n\d\d", user.act("lookup", first))[1:]
    reader = next(x.name for x in user.cluster if x.name not in closest)
    user.act("put", reader)
    assert user.table(closest[0], "Stored values")
    user.do("kill", node=closest[0])
    assert "found 'hello'" in user.act("get", reader)


@hints("textbook-chord", "Select a node and look", "Kill a node")
def _(user, first, second):
    user.isolate_picture()
    assert "found n" in user.act("lookup", first)
    summary = director(user.cluster).latest_report().summary
    route = [first, *(request.target for request in summary.forward)]
    left = [(summary.key - user.cluster[name].id) % 2**160 for name in route]
    assert len(left) > 1
    assert all(after < before for before, after in pairwise(left))
    successor, spare, *_ = user.table(first, "Ring")[1]["nodes"]
    user.do("kill", node=successor)
    user.until(lambda: user.table(first, "Ring")[1]["nodes"][0] == spare, 60, 1)


@hints("textbook-rumor", "Publish a rumor", "Pause the workload, publish")
def _(user, first, second):
    user.pause_workload()
    said = user.act("publish", first)
    assert f"reached {len(user.colored('removed: lost interest'))} of 24" in said
    user.clear()
    user.do("kill", node=first)
    user.do("restart", node=first)
    user.wait(1)
    assert first in user.colored("susceptible: has not heard it")


@hints("textbook-flooding", "Search for birch", "Share a file")
def _(user, first, second):
    user.isolate_picture()
    unreached = []
    for ttl in "123":
        user.act("search", first, ttl=ttl)
        unreached.append(len(user.colored("not reached")))
    assert unreached[0] > unreached[1]
    assert unreached[1] > unreached[2] or unreached[1] == 0  # as from a hub
    # The listing repairs no link, so after churn a flood can miss a holder.
    holders = {"n01", "n09", "n17", "n25"} - {*user.colored("not reached")}
    assert holders
    assert user.colored("has the file") == sorted(holders)
    user.act("share", "n31", name="rare")
    assert "from n31" in user.act("search", "n00", words="rare", ttl="7")


@hints("textbook-random-walk", "Walk with 1 and with 8", "Share a file")
def _(user, first, second):
    user.isolate_picture()
    common = steps_to_hits(user, "8")
    assert common < steps_to_hits(user, "1")
    user.act("share", "n31", name="rare")
    assert common < steps_to_hits(user, "8", "rare")
    assert "from n31" in user.act("walk", "n00", walkers="32", words="rare")
