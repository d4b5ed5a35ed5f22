"""A view is true also if it opens after a death, or follows a rewind."""

from contextlib import closing

import pytest

from p2pkit import Cluster, watch
from p2pkit.protocols import Kademlia, Rumor, Swim
from p2pkit.protocols.spread_drawing import REMOVED
from p2pkit.view.sessions.messages import Settings
from p2pkit.view.sessions.session import Session
from tests.systems.scene_user import User, using
from tests.view.command_runner import CommandRunner, follow


def test_a_member_that_died_before_the_view_opened_has_its_square():
    with Cluster(Swim, 8, carrier="virtual", seed=7) as cluster:
        cluster.wait_ready().kill(5)
        with closing(Session(cluster, None, Settings())) as session:
            user = User(cluster, session)
            user.until(lambda: "dead" in user.looks["n00"].cells)
            cells = user.looks["n00"].cells

    assert cells == (*["alive"] * 5, "dead", "alive", "alive")


def test_nodes_behind_routers_have_the_colors_and_tables_of_their_protocol():
    routers = {"full-cone": [2, 3]}
    with Cluster(Rumor, 4, carrier="virtual", routers=routers, seed=7) as cluster:
        rumor = cluster[3].publish(b"hello")
        cluster.advance(30)
        with closing(Session(cluster, None, Settings())) as session:
            user = User(cluster, session)

            assert all(node.knows(rumor) for node in cluster)
            assert user.colored(REMOVED) == ["n00", "n01", "n02", "n03"]
            assert user.table("n03", "Memory")


def test_a_rewind_keeps_the_call_of_that_moment():
    with using("floodsub", 8) as user:
        user.pause_workload()
        do = CommandRunner(user.cluster)
        first = follow(do, "publish", "n03")
        user.wait(2)
        moment_s = user.cluster.now()
        user.wait(2)
        follow(do, "publish", "n05")
        do("rewind", at_s=moment_s)
        hello = do.session.hello()

    assert hello["play"]["sentence"] == first["sentence"]
    assert hello["play"]["route"] == first["route"]
    assert hello["about"]["ticker"] is None  # it is older than that call


def test_a_rewind_keeps_the_color_scale_of_that_moment():
    with using("averaging") as user:
        user.pause_workload()
        do = CommandRunner(user.cluster)
        follow(do, "hold", "n03", value="1000")
        user.wait(2)
        moment_s = user.cluster.now()
        user.wait(1)
        do.session.catch_up()
        film = do.session.frame_store.film
        _, low, high = before = film.scene(moment_s).legend.scale
        do("rewind", at_s=moment_s)
        do.session.catch_up()

        assert high - low > 100
        assert do.session.frame_store.film.scene().legend.scale == before


def test_a_publisher_that_has_unsubscribed_wastes_as_much_as_before():
    with using("floodsub") as user:
        user.pause_workload()
        do = CommandRunner(user.cluster)
        follow(do, "unsubscribe", "n05")
        assert "84 of 107" in follow(do, "publish", "n05")["sentence"]


@pytest.mark.browser
@pytest.mark.slow
def test_a_reloaded_page_shows_the_link_and_leaves_the_figure_free(visitor):
    visitor.tab.set_viewport_size({"width": 1000, "height": 800})
    with (
        Cluster(Kademlia, 24, carrier="virtual", k=2, seed=7) as cluster,
        watch(cluster.wait_ready(), where="browser", show=False) as view,
    ):
        session = view._session
        session.run_command("link", {"a": "n01", "b": "n02", "latency_s": 1.2})
        cluster[3].lookup(1)
        cluster.advance(5)
        session.catch_up()
        session.set({"selected": "n01 n02"})
        visitor.open(view.url)

        field = visitor.tab.get_by_label("Latency of this link in ms")
        assert field.input_value() == "1200"
        assert visitor.evaluate("({ figure }) => figure.isShown && !figure.isCovered")


@pytest.mark.browser
@pytest.mark.slow
def test_a_view_may_end_before_it_is_drawn(visitor):
    with (
        Cluster(Kademlia, 4, carrier="virtual", seed=7) as cluster,
        watch(cluster, where="browser", show=False) as view,
    ):
        visitor.open(view.url)
        ending = """(view, hello) => {
            const port = { onMessage() {}, send() {} };
            const late = new view.constructor(document.body, port);
            late.receive(JSON.parse(hello));
            late.receive({ type: "ended", text: "It has ended." });
            return late.said;
        }"""
        assert visitor.evaluate(ending, view._session.hello_text()) == "It has ended."
