"""A picture is of one moment and one call, and controls show the cluster's state."""

from contextlib import suppress

import pytest

from p2pkit import Cluster, watch
from p2pkit.core import MsgpackCodec, PeerUnreachable, Protocol
from p2pkit.protocols import Kademlia
from p2pkit.scenes.director import director
from p2pkit.scenes.start import start_scene
from tests.calls.summaries import Token
from tests.support.browser import Visitor
from tests.systems.page_user import SLIDE, using_page

pytestmark = [pytest.mark.browser, pytest.mark.slow]

SHOWN = """({ player, figure }) => ({
    headline: player.element.hidden ? "" : player.caption.textContent,
    is_green: player.arrows.some(({ leads }) => leads),
    has_bar: figure.bar.checkVisibility({ visibilityProperty: true }),
})"""


def shown_at(visitor, at_s):
    visitor.evaluate(SLIDE, ["Time of the run", at_s])
    return visitor.evaluate(SHOWN)


def put_and_get_across_a_partition(cluster):
    """Return moments before the put, after it, and in and after a get that fails."""
    moments_s = [cluster.now() + 0.5]
    cluster.advance(1)
    key = cluster[3].put(b"tea")
    moments_s.append(cluster.now() + 5)
    cluster.advance(10)
    cluster.partition([[9], [index for index in range(12) if index != 9]])
    moments_s.append(cluster.now() + 0.1)
    with suppress(PeerUnreachable):
        cluster[9].get(key)
    moments_s += [cluster.now() + 0.001, cluster.now() + 80]
    cluster.advance(90)
    cluster.heal()
    cluster.wait_ready()
    cluster.kill(3)
    assert cluster[9].get(key) == b"tea"
    cluster.advance(20)
    return moments_s


@pytest.mark.parametrize("where", ["browser", "still"])
def test_each_moment_of_a_recording_shows_its_own_call(where, visitor, tmp_path):
    with Cluster(Kademlia, 12, carrier="virtual", k=2, seed=7) as cluster:
        view = watch(cluster.wait_ready(), where=where, show=False)
        moments_s = put_and_get_across_a_partition(cluster)
    with view:
        visitor.open(view.save(tmp_path / "run.html").as_uri())

    before, put, waiting, returned, failed = (shown_at(visitor, x) for x in moments_s)
    assert before == {"headline": "", "is_green": False, "has_bar": False}
    assert put["headline"].startswith("n03's put reached")
    assert "Since" not in put["headline"]
    assert waiting["headline"].startswith("n09's get is under way")
    assert not waiting["has_bar"]
    assert returned["headline"].startswith("n09's get reached 0 of 11 others")
    assert "were lost (partition); it failed after" in returned["headline"]
    assert "were lost (partition)" in failed["headline"]
    assert (failed["is_green"], failed["has_bar"]) == (False, True)
    found = shown_at(visitor, 1e9)
    assert "returned “tea”" in found["headline"]
    assert found["is_green"]
    assert visitor.errors == []


class Retrying(Protocol):
    codec = MsgpackCodec(Token)

    def push(self):
        self._send()
        self.ctx.after(5, self._send)
        raise PeerUnreachable("no answer")

    def _send(self):
        self.ctx.send(self.contacts[0], Token("tea"))

    def receive(self, sender, message):
        pass


@pytest.mark.parametrize("where", ["browser", "still"])
def test_a_call_may_fail_before_its_last_message(where, visitor, tmp_path):
    with Cluster(Retrying, 3, carrier="virtual", seed=7) as cluster:
        view = watch(cluster.wait_ready(), where=where, show=False)
        cluster.advance(1)
        failed_s = cluster.now()
        with pytest.raises(PeerUnreachable):
            cluster[1].push()
        cluster.advance(10)
    with view:
        visitor.open(view.save(tmp_path / "run.html").as_uri())

    going_on, ended = (shown_at(visitor, failed_s + x)["headline"] for x in (2, 8))
    assert going_on == "n01's push has failed (no answer). Its messages go on."
    assert ended.startswith("n01's push reached 1 of 2 others")


def test_a_recording_has_spaced_calls_and_those_that_sent_nothing(visitor, tmp_path):
    with Cluster(Kademlia, 12, carrier="virtual", k=2, seed=7) as cluster:
        key = cluster.wait_ready()[3].put(b"tea")
        view = watch(cluster, where="still", show=False)
        moments_s = []
        for node in cluster:
            node.get(key)
            moments_s.append(cluster.now() + 2)
            cluster.advance(3)
        visitor.open(view.save(tmp_path / "run.html").as_uri())

    silent = 0
    for index, at_s in enumerate(moments_s):
        shown_at(visitor, at_s)
        text = visitor.tab.inner_text(".p2p-story").rpartition("Latest call: ")[2]
        assert f"n{index:02}'s get" in text
        silent += "sent no message" in text
    assert silent == 2


@pytest.mark.parametrize("where", ["browser", "still"])
def test_a_saved_picture_is_of_the_moment_shown(where):
    with (
        Cluster(Kademlia, 12, carrier="virtual", k=2, seed=7) as cluster,
        watch(cluster.wait_ready(), where=where, show=False) as view,
    ):
        captions = []
        for view.at_s in put_and_get_across_a_partition(cluster):
            captions.append(repr(view.still()))

    assert [i for i, text in enumerate(captions) if "n03's put" in text] == [1]
    assert [i for i, text in enumerate(captions) if "n09's get" in text] == [3, 4]
    assert not any("tea" in text for text in captions)


def test_a_recording_without_its_beginning_says_so(visitor, tmp_path, monkeypatch):
    monkeypatch.setattr("p2pkit.view.sessions.frame_store.MAX_INITIAL_ITEMS", 50)
    with (
        Cluster(Kademlia, 12, carrier="virtual", k=2, seed=7) as cluster,
        watch(cluster.wait_ready(), where="still", show=False) as view,
    ):
        put_and_get_across_a_partition(cluster)
        visitor.open(view.save(tmp_path / "run.html").as_uri())

    visitor.wait_for(".p2p-time", "earlier moments were not kept")


def test_an_action_that_sends_nothing_has_no_route_of_another(visitor, tmp_path):
    with using_page("textbook-flooding", "virtual", visitor, tmp_path) as user:
        user.until(lambda: user.trails)
        user.act("share", "n03")

        assert visitor.evaluate(SHOWN)["headline"] == "n03 shares 'my song.mp3'."
        assert not visitor.evaluate(SHOWN)["has_bar"]
        assert not user.trails
        assert len({look.color for look in user.looks.values()}) == 1


def test_a_form_and_a_slider_show_what_the_cluster_has(visitor):
    def box(name):
        return visitor.tab.get_by_label(f"Set defenses: {name}")

    with (
        start_scene("eclipse", 8, carrier="virtual") as cluster,
        watch(cluster, where="browser", show=False) as view,
    ):
        director(cluster).act("set_defenses", one_per_subnet=True)
        visitor.open(view.url)
        box("check ids").check()
        visitor.click("Set defenses")
        visitor.wait_for(".p2p-history", "Set defenses")
        cluster.advance(1)
        visitor.wait_for(".p2p-meters", "one contact per /24, BEP 42 ids")

        cluster.kill(list(range(8)))
        visitor.evaluate(SLIDE, ["Churn", 10])
        visitor.wait_for(".p2p-status", "churn needs")
        assert visitor.tab.get_by_label("Churn").input_value() == "0"


def test_a_guide_shows_a_kill_from_another_tab(visitor, browser):
    other = Visitor(browser.new_page())
    with watch("chord", guided=True, where="browser", show=False) as view, other.tab:
        for reader in (visitor, other):
            reader.open(view.url)
            reader.evaluate("({ guide }) => guide.step(guide.slides.length)")
            reader.click("Take the controls")
        visitor.click("Kill n05")
        other.tab.get_by_role("button", name="Restart n05").wait_for()

        visitor.click("Look up")
        visitor.until("({ guide }) => guide.slides.length > 1")
        last = visitor.evaluate("({ guide }) => guide.slides.at(-1)")

    looks = last["frame"]["looks"].values()
    labels = [trail[1] for look in looks for trail in look.get("trails", ())]
    arrows = sum(int(label.split()[0]) if label else 1 for label in labels)
    assert last["text"].startswith(f"These {arrows} messages took")
