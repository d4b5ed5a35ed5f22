"""What a demo, a guide or a meter says stays true after the user's own changes."""

import pytest

from p2pkit import Cluster, watch
from p2pkit.core import Message, MsgpackCodec, Operation, Protocol
from p2pkit.scenes.director import director
from tests.systems.scene_user import using
from tests.view.command_runner import CommandRunner, follow


class Ask(Message, frozen=True):
    pass


class Tell(Message, frozen=True):
    value: str


class Store(Protocol):
    codec = MsgpackCodec(Ask, Tell)
    value = ""

    def put(self, key, value):
        self.value = value

    def post(self, author, text):
        self.value = f"{author}: {text}"

    def get(self, key, peer):
        self.reading = Operation("get")
        self.ctx.send(peer, Ask())
        return self.reading

    def receive(self, sender, message):
        if isinstance(message, Ask):
            self.ctx.send(sender, Tell(self.value))
        else:
            self.reading.finish(message.value)


class Forger(Store):
    value = "forged"


def test_a_read_of_a_forged_value_is_no_success():
    with Cluster(Store, 3, carrier="virtual", seed=7) as cluster:
        cluster[0].put("key", "true")
        [forger] = cluster.add_attackers(Forger, 1)
        peers = [cluster[0], forger, forger, forger]
        values = [cluster[1].get("key", peer.address) for peer in peers]
        [meter] = cluster.run.frame_builder.read_meters()

    assert meter.share == values.count("true") / len(values) == 0.25


def test_a_read_of_a_value_that_a_node_has_derived_is_a_success():
    with Cluster(Store, 3, carrier="virtual", seed=7) as cluster:
        cluster[0].post("ann", "hello")
        cluster[2].put("another key", "true")
        cluster.add_attackers(Forger, 1)
        assert cluster[1].get("key", cluster[0].address) == "ann: hello"
        [meter] = cluster.run.frame_builder.read_meters()

    assert meter.share == 1


def test_a_sentence_names_a_cut_link_and_says_how_long_an_action_took():
    with using("direct") as user:
        user.pause_workload()
        do = CommandRunner(user.cluster)
        assert follow(do, "publish")["sentence"].endswith("; it took 150 ms to spread.")
        do("link", a="n03", b="n05", cut=True)
        assert "(cut link)" in follow(do, "publish")["sentence"]


def test_heal_says_that_packet_loss_goes_on():
    with using("rumor") as user:
        user.do("loss", value=0.3)
        assert "loss of 30% goes on" in user.do("heal")["said"]


def test_a_restarted_node_of_the_textbook_shares_its_song_again():
    with using("textbook-flooding", 8) as user:
        user.pause_workload()
        user.do("restart", node="n01")
        user.wait(1)
        assert "from n01" in user.act("search", "n03", words="birch", ttl="7")


def test_the_headline_explains_an_estimate_below_every_value():
    with using("averaging") as user:
        user.pause_workload()
        user.act("hold", "n03", value="1000")
        user.do("partition", nodes=["n00", "n01", "n02", "n03"])
        played = follow(CommandRunner(user.cluster), "hold", value="50")
        assert user.looks["n00"].color < 0
        assert "part of the sum across the partition" in played["sentence"]


@pytest.mark.slow
def test_bittorrent_keeps_a_strategy_and_lets_restarted_nodes_download():
    with using("bittorrent") as user:
        user.act("set_strategy", "n01")
        for node in ("n00", "n01", "n02"):
            user.do("restart", node=node)
        user.until(lambda: user.cluster[2].inspect().get("pieces"))
        user.wait(60)
        assert user.colored("free rider") == ["n01"]
        assert "n00" in user.colored("seeder")


def test_no_search_is_drawn_to_a_dead_index():
    with using("central-index") as user:
        user.until(lambda: any(trail[1] == "who has it?" for trail in user.trails))
        user.do("kill", node="n00")
        assert not any(trail[1] == "who has it?" for trail in user.trails)


def test_a_lookup_of_the_packet_guide_has_no_resend_of_an_earlier_one():
    with watch("packet", guided=True, where="still", show=False) as view:
        view.cluster.kill(5)
        runs = [director(view.cluster).run_guide("action") for _ in range(12)]

    tids = [
        {(x.source, x.message.tid) for x in slides[-1].slide.sent if x.target == "n05"}
        for slides in runs
    ]
    assert any(tids)
    assert len(set().union(*tids)) == sum(map(len, tids))


def test_the_reflection_guide_says_why_a_restarted_victim_gets_the_replies():
    with watch("reflection", guided=True, where="still", show=False) as view:
        view.cluster.restart(3)
        slides = director(view.cluster).run_guide("action")

    assert "answers pings" in slides[-1].text
