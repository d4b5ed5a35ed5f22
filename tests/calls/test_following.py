"""What a view draws for an action agrees with the wire and with the trace."""

from collections import Counter

import pytest

from p2pkit import Cluster
from p2pkit.cluster.telemetry import causes
from p2pkit.core import (
    Finished,
    Heard,
    Message,
    MsgpackCodec,
    P2PError,
    Protocol,
    Requests,
)
from p2pkit.faults import Constant
from p2pkit.observe.paths import hops_of, labels
from p2pkit.protocols import PROTOCOLS
from p2pkit.protocols.registry import describe, find
from p2pkit.scenes.actions import actions_of
from p2pkit.scenes.director import director
from p2pkit.scenes.start import SCENES, start_scene
from p2pkit.view.sessions.panels import node_sections
from tests.view.command_runner import CommandRunner, await_cost, follow


def call_unfollowed(cluster, verb, *args):
    """Call node 0 as a workload does, which leaves the view on its action."""
    return cluster.run.call(0, verb, args, {})


def count(played, **fields):
    return sum(fields.items() <= hop.items() for hop in played["hops"])


@pytest.mark.slow
@pytest.mark.parametrize("name", [*PROTOCOLS, *SCENES])
def test_paths_losses_captions_and_cost_of_every_scene_agree_with_the_trace(name):
    with start_scene(name, 8, carrier="virtual") as cluster:
        do = CommandRunner(cluster)
        do("loss", value=0.05)
        with cluster.frames(1e5) as feed, cluster.messages(100_000) as window:
            played = follow(do, do.about["actions"][0]["name"])
            marks = [one for frame in feed.take(0) for one in frame.marks]
        outcome = next(x for x in director(cluster).outcomes if x.name != "workload")
        named, trace = labels(cluster.snapshot()), list(cluster.trace)
        do.session.close()

    sent = [one for one in window.flights if one.sent_s is not None]
    wire = Counter(
        (x.sent_s, x.source, x.kind, len(x.data), bool(x.heard_s)) for x in sent
    )
    hops, fields = played["hops"], ("at_s", "source", "label", "size_bytes", "ok")
    arrived = {(x.heard_s, x.target, x.kind) for x in window.flights if x.heard_s}
    arrived = {(round(at_s, 9), *rest) for at_s, *rest in arrived}
    drawn = Counter(tuple(one[name] for name in fields) for one in hops)
    assert not drawn - wire
    for hop in hops:
        end = round(hop["at_s"] + hop["took_s"], 9), hop["target"], hop["label"]
        assert end in arrived or not hop["ok"]
        assert hop["caption"].startswith((hop["source"], hop["target"]))
        assert hop["target"] in hop["caption"]
        assert hop["at_s"] >= outcome.began_s

    # Equal payloads are interchangeable, so losses are compared by sender and type.
    lost = Counter((x.source, x.kind) for x in sent if x.heard_s is None)
    crosses = [one for one in marks if one.kind == "message" and not one.ok]
    assert not Counter((x.source, x.label) for x in crosses) - lost

    cost = played["cost"]
    assert cost["messages"] == len(hops)
    assert not any(one.legend and one.legend.error for one in played["pictures"])
    assert cost["hops"] <= len({one["target"] for one in hops if one["ok"]})
    payload_bytes = sum(key[3] * n for key, n in drawn.items())
    # A message that a fault has dropped was never on the wire.
    payload_bytes -= sum(one["size_bytes"] for one in hops if not one["ok"])
    assert cost["wire_bytes"] - cost["header_bytes"] >= payload_bytes
    assert cost["result_s"] == pytest.approx(outcome.ended_s - outcome.began_s)

    if outcome.path is not None:
        reached = {one.target for one in hops_of(outcome.path, trace, named) if one.ok}
        assert reached <= {one["target"] for one in hops if one["ok"]}


def test_a_flood_shows_its_waves_duplicates_edge_and_hits():
    with start_scene("gnutella", 16, carrier="virtual") as cluster:
        do = CommandRunner(cluster)
        cluster.advance(2)  # other floods are under way
        played = follow(do, "search", "n00", ttl="2")
        path = next(x.path for x in director(cluster).outcomes if x.name == "search")
        spread = hops_of(path, cluster.trace, labels(cluster.snapshot()))

    queries = [one for one in played["hops"] if one["label"] == "Query"]
    firsts = [one for one in queries if one["role"] != "duplicate"]
    assert {(x["source"], x["target"], x["depth"]) for x in firsts} == {
        (x.source, x.target, x.depth) for x in spread
    }
    assert len(queries) > len(firsts)
    assert count(played, role="edge") == sum(one.depth == 2 for one in spread) > 0
    assert count(played, label="QueryHit", role="back") == (
        len(played["hops"]) - len(queries)
    )
    assert played["cost"]["hops"] == 2


def test_each_step_of_a_walker_is_one_hop_and_its_checks_are_none():
    with start_scene("gnutella", 12, carrier="virtual") as cluster:
        cluster[11].share("rare", b"data")
        played = follow(CommandRunner(cluster), "search", words="rare", strategy="walk")

    steps = [one for one in played["hops"] if one["label"] == "Query"]
    assert [step["depth"] for step in steps] == list(range(1, len(steps) + 1))
    assert [x["source"] for x in steps[1:]] == [x["target"] for x in steps[:-1]]
    first_visits = {step["target"]: step["depth"] for step in reversed(steps)}
    first_visits.pop("n03", None)
    assert played["cost"]["hops"] == max(first_visits.values()) > 3
    assert count(played, role="edge") <= 1


@pytest.mark.slow
@pytest.mark.parametrize("loss", [0, 0.3])
@pytest.mark.parametrize("name", ["rumor", "textbook-rumor"])
def test_a_rumor_costs_its_redundant_contacts_too_but_no_other_rumor(name, loss):
    with Cluster(find(name)[1], 12, carrier="virtual", seed=1) as cluster:
        do = CommandRunner(cluster.wait_ready())
        do("loss", value=loss)
        with cluster.messages(100_000) as window:
            do("act", action="publish", node="n03", values={"text": "ours"})
            cluster.advance(0.5)
            other = call_unfollowed(cluster, "publish", b"another").result()
            played = await_cost(do)

    tells = [x for x in window.flights if x.kind == "Tell" and b"ours" in x.data]
    assert count(played, label="Tell") == len(tells) > 11
    assert count(played, label="Feedback") == sum(bool(x.heard_s) for x in tells)
    assert sum(x.event.what == other for x in cluster.trace.of(Heard)) > 1
    assert count(played, role="edge") == 0


def test_a_count_of_copies_that_cannot_be_recognized_is_a_lower_bound():
    options = {"carrier": "virtual", "seed": 1, "mode": "push-pull", "feedback": False}
    with Cluster(PROTOCOLS["rumor"], 12, **options) as cluster:
        do = CommandRunner(cluster.wait_ready())
        with cluster.messages(100_000) as window:
            played = follow(do, "publish")

    assert count(played, label="Tell") < sum(x.kind == "Tell" for x in window.flights)
    assert played["cost"]["is_lower_bound"]


def test_a_text_that_some_node_knows_starts_a_new_rumor():
    with Cluster(PROTOCOLS["rumor"], 6, carrier="virtual", seed=1) as cluster:
        assert "it reached" in director(cluster.wait_ready()).act("publish", 3)
        assert "started 'hello 2'" in director(cluster).act("publish", 4)


@pytest.mark.parametrize("name", ["dandelion", "onion"])
def test_a_broadcast_that_begins_at_another_node_has_its_duplicates(name):
    with start_scene(name, 11, carrier="virtual", seed=5) as cluster:
        played = follow(CommandRunner(cluster), "publish", "n04")

    tells = [one for one in played["hops"] if one["label"] == "Tell"]
    informed = {tells[0]["source"]}
    for hop in sorted(tells, key=lambda one: one["at_s"] + one["took_s"]):
        assert hop["role"] == ("duplicate" if hop["target"] in informed else "")
        informed.add(hop["target"])
    assert len(tells) > len(informed) == 11


def test_requests_that_a_lookup_no_longer_needed_are_not_failures():
    with Cluster(PROTOCOLS["kademlia"], 24, carrier="virtual", seed=7) as cluster:
        director(cluster.wait_ready()).act("put", 5)
        holds = [x.counters.received.get("Put") for x in cluster.snapshot().nodes]
        reader = cluster[holds.index(None, 6)].name
        do = CommandRunner(cluster)
        with cluster.frames() as feed:
            played = follow(do, "get", reader)
            marks = [one for frame in feed.take(0) for one in frame.marks]
        steps = [x for x in cluster.trace.of(Finished) if x.node == reader][
            -1
        ].event.steps

    unneeded = sum(step.outcome == "unanswered" for step in steps)
    assert count(played, role="unneeded") == unneeded > 0
    assert count(played, ok=True) == len(played["hops"]) == 2 * len(steps)
    assert all(one.ok for one in marks)


class Ask(Message, frozen=True):
    tid: bytes
    tag: bytes


class Pass(Message, frozen=True):
    tag: bytes


class Bye(Message, frozen=True):
    tag: bytes


class Tick(Message, frozen=True):
    pass


class Relay(Protocol):
    """Chains requests, a timer and a stream; a tag's length shows in each message."""

    carrier, codec = "both", MsgpackCodec(Ask, Pass, Bye, Tick)

    def __init__(self, ctx, config):
        super().__init__(ctx, config)
        self.requests = Requests(ctx, resend_s=0.1, timeout_s=2.5)
        self.peer, self.tags = None, []

    def link(self, peer):
        self.peer = peer
        self._tick()

    def _tick(self):
        self.ctx.send(self.peer, Tick())
        self.ctx.after(0.03, self._tick)

    def tell(self, tag: bytes):
        """Send a request three times, since it is never answered."""
        nothing = lambda *_: None  # noqa: E731
        self.requests.ask(self.peer, lambda x: Ask(x, tag), nothing, nothing, sends=3)

    def receive(self, sender, message):
        if isinstance(message, Ask):
            self.ctx.after(0.05, lambda: self.ctx.send(self.peer, Pass(message.tag)))
        elif isinstance(message, Pass) and len(message.tag) > 50 and not self.tags:
            self.tags.append(message.tag)
            self.ctx.connect(self.peer)

    def on_connected(self, peer):
        if peer == self.peer:
            self.ctx.send_stream(peer, Bye(self.tags[0]))

    def receive_stream(self, sender, message):
        pass

    def on_closed(self, peer):
        pass


def start_relays(cluster):
    cluster.link(latency=Constant(0.04))
    for index, node in enumerate(cluster):
        node.link(cluster[(index + 1) % len(cluster)].address)
    do = CommandRunner(cluster)
    cluster[0].tell(b"earlier")  # its timer also serves the action's request
    do("act", action="tell", node="n00", values={"tag": "x" * 100})
    call_unfollowed(cluster, "tell", b"later")
    return do


@pytest.mark.parametrize(
    "backend",
    [
        {"carrier": "virtual"},
        pytest.param({"processes": 2}, marks=[pytest.mark.sockets, pytest.mark.slow]),
    ],
    ids=["virtual", "sockets"],
)
def test_only_the_messages_that_an_action_caused_are_counted(backend):
    with Cluster(Relay, 4, seed=1, **backend) as cluster:
        do = start_relays(cluster)
        played = await_cost(do)
        do.session.close()

    hops = played["hops"]
    assert Counter(
        (x["source"], x["target"], x["label"], x["depth"]) for x in hops
    ) == {
        ("n00", "n01", "Ask", 1): 3,
        ("n01", "n02", "Pass", 2): 3,
        ("n02", "n03", "Bye", 3): 1,
    }
    assert all(one["size_bytes"] > 100 and one["ok"] for one in hops)
    assert [note.partition(" (")[0] for note in played["notes"]] == [
        "Not counted: messages of a timer and the timer _tick"
    ]


class Echo(Protocol):
    """Plays ping-pong with one class of message, whose tag shrinks at each turn."""

    codec = MsgpackCodec(Pass)

    def ping(self, tag: bytes):
        self.ctx.send(self.peer, Pass(tag))

    def link(self, peer):
        self.peer = peer

    def receive(self, sender, message):
        if message.tag:
            self.ctx.send(sender, Pass(message.tag[1:]))


@pytest.mark.parametrize("duplicate", [0, 0.5])
def test_each_stroke_of_a_rally_is_a_hop_and_duplicated_packets_add_none(duplicate):
    with Cluster(Echo, 2, carrier="virtual", seed=1) as cluster:
        cluster[0].link(cluster[1].address)
        cluster.link(latency=Constant(0.04), duplication=duplicate)
        with cluster.messages() as window:
            played = follow(CommandRunner(cluster), "ping", "n00", tag="xxxxx")

    sent = [one.source for one in window.flights if one.sent_s is not None]
    assert (len(sent) > 6) == bool(duplicate)
    assert played["cost"]["messages"] == count(played, ok=True) == len(sent)
    assert {hop["depth"] for hop in played["hops"]} == {1, 2, 3, 4, 5, 6}
    assert played["cost"]["hops"] == 1


@pytest.mark.parametrize("earlier", [1, 4])
def test_equal_messages_that_were_already_in_flight_are_not_counted(earlier):
    with Cluster(Echo, 2, carrier="virtual", seed=1) as cluster:
        cluster[0].link(cluster[1].address)
        cluster.link(latency=Constant(0.2))
        for _ in range(earlier):
            cluster[0].ping(b"x")
            cluster.advance(0.03)
        played = follow(CommandRunner(cluster), "ping", "n00", tag="x")

    assert [one["took_s"] for one in played["hops"]] == pytest.approx([0.2, 0.2])
    assert played["cost"]["messages"] == 2


@pytest.mark.parametrize("dead_at_first", [False, True])
def test_a_loss_is_not_confused_with_an_equal_earlier_message(dead_at_first):
    with Cluster(Echo, 2, carrier="virtual", seed=1) as cluster:
        cluster[0].link(cluster[1].address)
        cluster.link(latency=Constant(0.2))
        do = CommandRunner(cluster)
        if dead_at_first:
            cluster.kill(1)
        cluster[0].ping(b"x")
        cluster.advance(0.1)
        do("act", action="ping", node="n00", values={"tag": "x"})
        cluster.advance(0.15)  # the earlier one has reached n01, and ours has not
        (cluster.restart if dead_at_first else cluster.kill)(1)
        played = await_cost(do)

    assert [one["ok"] for one in played["hops"]] == (
        [True, True] if dead_at_first else [False]
    )


@pytest.mark.parametrize("is_ours_first", [False, True])
def test_dropping_the_older_of_two_equal_messages_loses_that_one(is_ours_first):
    with Cluster(Echo, 2, carrier="virtual", seed=1) as cluster:
        cluster[0].link(cluster[1].address)
        cluster.link(latency=Constant(0.2))
        do = CommandRunner(cluster)
        for is_ours in is_ours_first, not is_ours_first:
            cluster.advance(0.05)
            if is_ours:
                do("act", action="ping", node="n00", values={"tag": "x"})
            else:
                call_unfollowed(cluster, "ping", b"x")
        cluster.drop(0, 1)
        played = await_cost(do)

    expected = [(False, 0.05)] if is_ours_first else [(True, 0.2), (True, 0.2)]
    assert [(x["ok"], round(x["took_s"], 6)) for x in played["hops"]] == expected


@pytest.mark.parametrize("healed_after_s", [2.5, 3.5, 5.0])
def test_a_request_that_was_lost_gives_its_caption_to_no_later_one(healed_after_s):
    with start_scene("chord", 8, carrier="virtual", seed=101) as cluster:
        do = CommandRunner(cluster)
        director(cluster).pause()
        cluster.partition([range(4), range(4, 8)])
        do("act", action="put", node="n03", values={})
        cluster.advance(healed_after_s)
        cluster.heal()
        hops = await_cost(do)["hops"]

    assert any(not one["ok"] for one in hops)
    for one in hops:
        is_answered = any(
            (x["source"], x["target"]) == (one["target"], one["source"])
            and x["ok"]
            and x["at_s"] == pytest.approx(one["at_s"] + one["took_s"])
            for x in hops
        )
        assert not (one["ok"] and is_answered and "times out" in one["caption"])
        assert one["label"] != "Store" or not one["returned"]


@pytest.mark.slow
def test_a_request_to_a_virtual_node_takes_no_caption_of_the_next_one():
    options = {"carrier": "virtual", "seed": 3, "virtual_nodes": 4}
    with Cluster(PROTOCOLS["chord"], 4, **options) as cluster:
        cluster.wait_ready().link(latency=Constant(0.0005))
        do = CommandRunner(cluster)
        for number in range(40):
            hops = follow(do, "lookup", "n02", word=f"w{number}")["hops"]
            done = [x for x in cluster.trace.of(Finished) if x.node == "n02"][-1]
            steps = hops_of(done, named=labels(cluster.snapshot()))
            asked = {(round(one.at_s, 9), one.returned) for one in steps}
            drawn = {(round(x["at_s"], 9), tuple(x["returned"])) for x in hops}

            assert {one for one in drawn if one[1]} <= asked


def test_slow_requests_keep_their_hops_and_surplus_replies_are_not_lost():
    with start_scene("kademlia", carrier="virtual") as cluster:
        do = CommandRunner(cluster)
        director(cluster).pause()
        cluster.advance(3)
        cluster.link(latency=Constant(0.2))  # beyond the measured round trips
        played = follow(do, "lookup", "n06", word="pear6")
        done = [x for x in cluster.trace.of(Finished) if x.node == "n06"][-1].event
        sections = node_sections(do.session.controller, "n06")

    rows = next(x["rows"] for x in sections if x["title"] == "Latest messages")
    discarded = [x["message"] for x in rows if "discarded" in x["cells"][2]]
    assert played["cost"]["hops"] >= max(one.hop for one in done.steps) > 1
    assert {(one["label"], one["target"]) for one in discarded} == {("Reply", "n06")}
    assert all(one["message"]["ok"] for one in rows)


@pytest.mark.slow
def test_a_retransmitted_request_has_the_hop_number_of_the_first():
    with start_scene("kademlia", 32, carrier="virtual", seed=7) as cluster:
        do, repeated = CommandRunner(cluster), 0
        director(cluster).pause()
        do("loss", value=0.1)
        for node in cluster[:8]:
            hops = follow(do, "lookup", node.name, word=node.name)["hops"]
            asked = [
                (x["target"], x["depth"]) for x in hops if x["source"] == node.name
            ]
            assert len(set(asked)) == len(dict(asked))
            repeated += len(asked) - len(set(asked))

    assert repeated


def test_a_count_that_exceeds_the_log_is_called_incomplete(monkeypatch):
    monkeypatch.setattr(causes, "MAX_ENTRIES", 30)
    with Cluster(Relay, 4, seed=1, carrier="virtual") as cluster:
        played = await_cost(start_relays(cluster))

    assert played["notes"][0].startswith("Incomplete")


def test_a_slow_message_is_awaited_and_a_dropped_one_is_lost():
    with Cluster(Relay, 3, carrier="virtual", seed=1) as cluster:
        cluster[0].link(cluster[1].address)
        cluster[1].link(cluster[2].address)
        cluster.slow_link(0, 1, 4.0)
        cluster.cut_link(1, 2)
        played = follow(CommandRunner(cluster), "tell", "n00", tag="x")

    assert {one["target"]: one["ok"] for one in played["hops"]} == {
        "n01": True,
        "n02": False,
    }


def test_following_does_not_change_a_run():
    digests = set()
    for is_followed in False, True:
        with start_scene("kademlia", 8, carrier="virtual") as cluster:
            do = CommandRunner(cluster) if is_followed else None
            director(cluster).begin("put", 3)
            for _ in range(6):
                cluster.advance(0.5)
                do and do.session.refresh()
            digests.add((cluster.run.carrier.state(), cluster.trace.digest()))

    assert len(digests) == 1


@pytest.mark.parametrize(
    ("name", "action"),
    [("crdt", "increment"), ("anti-entropy", "put"), ("averaging", "hold")],
)
def test_an_update_succeeds_on_its_side_of_a_partition(name, action):
    with start_scene(name, 6, carrier="virtual") as cluster:
        director(cluster).pause()
        cluster.partition([range(3), range(3, 6)])

        assert "on its side of the partition" in director(cluster).act(action, 1)


def test_adding_a_node_says_if_it_bridges_a_partition():
    with start_scene("kademlia", 4, carrier="virtual") as cluster:
        do = CommandRunner(cluster)
        do("link", a="n00", b="n01", cut=True)
        assert do("add")["said"] == "Added n04."
        do("partition", nodes=["n00", "n01"])
        assert "neither side" in do("add")["said"]


@pytest.mark.slow
@pytest.mark.parametrize("name", PROTOCOLS)
def test_every_number_field_refuses_an_absurd_value_in_plain_words(name):
    actions = actions_of(PROTOCOLS[name], describe(PROTOCOLS[name])).values()
    fields = [
        (action.name, one.name)
        for action in actions
        for one in action.parameters
        if one.annotation in (int, float)
    ]
    for action, field in fields:
        with start_scene(name, 6, carrier="virtual") as cluster:
            for value in 10**30, -(10**30):
                with pytest.raises(P2PError, match=f"not -?({10**30}|1e\\+30)$"):
                    director(cluster).act(action, 3, **{field: value})
