"""The guided mode: `watch(..., guided=True)`, and its page in a browser."""

from dataclasses import replace

import pytest
from axe_playwright_python.sync_playwright import Axe

from p2pkit import Cluster, watch
from p2pkit.core import ClusterError, LocalProtocolError, P2PError
from p2pkit.core.description import Look, Trail
from p2pkit.core.guide import Guide, Question, Slide
from p2pkit.protocols import Chord, Kademlia
from p2pkit.scenes.director import director
from p2pkit.textbook import Rumor
from p2pkit.textbook.description import RUMOR
from p2pkit.view.sessions import recording


def guided(protocol, where="still", **options):
    return watch(protocol, guided=True, where=where, show=False, **options)


def with_script(script, **options):
    class Own(Rumor):
        description = replace(RUMOR, guide=Guide(script, nodes=3, options=options))

    return Own


def test_a_full_protocol_gets_the_textbook_guide_on_a_cluster_of_its_own():
    with Cluster(Chord, 4, carrier="virtual", seed=3) as mine:
        before_s = mine.now()
        with guided(mine) as view:
            own = view.cluster
            assert (own.protocol_class.__module__, own.seed) == (
                "p2pkit.textbook.chord",
                3,
            )

        with pytest.raises(ClusterError, match="closed"):
            own.now()
        assert (mine.now(), len(mine.alive)) == (before_s, 4)


def test_a_guide_without_a_layout_has_the_places_of_the_live_view():
    def script(stage, sent):
        yield Slide("Nothing happens.")

    class Own(Rumor):
        description = replace(RUMOR, layout=None, guide=Guide(script, nodes=6))

    with guided(Own, "browser") as view:
        hello = view._session.hello()

    for name, place in hello["guide"]["places"].items():
        assert hello["places"][name] == pytest.approx(place, abs=1e-3)


def test_the_cluster_can_be_rewound_after_its_guide():
    with guided("flooding") as view:
        cluster = view.cluster
        end_s, alive = cluster.now(), [one.name for one in cluster.alive]
        cluster.advance(1)
        cluster.kill(alive[0])

        cluster.rewind(end_s + 0.5)

        assert [one.name for one in cluster.alive] == alive
        assert len(alive) == 9


def test_a_saved_notebook_keeps_a_picture_and_every_sentence_as_text():
    def script(stage, sent):
        yield Slide("One <b>.")
        yield Slide("Two.")

    with guided(with_script(script)) as view:
        html = view._repr_mimebundle_()["text/html"]

    assert "<img" in html
    assert "<li>One &lt;b&gt;.</li><li>Two.</li>" in html


@pytest.mark.slow
def test_a_lecture_on_the_site_embeds_its_guide(tmp_path, monkeypatch):
    monkeypatch.setenv(recording.FOLDER, str(tmp_path))

    with guided("rumor") as view:
        html = view._repr_mimebundle_()["text/html"]

    [page] = tmp_path.iterdir()
    assert (
        f'class="recording guide" loading="lazy" src="recordings/{page.name}"' in html
    )
    assert "That is rumor mongering" in page.read_text("utf-8")


def endless(stage, sent):
    while True:
        yield Slide("Again.")


def arrow_to(find_peer):
    def script(stage, sent):
        yield Slide("A.", trails=[Trail(("n00", find_peer(stage)))])

    return script


def test_a_guide_may_choose_its_default_seed():
    protocol = with_script(arrow_to(lambda _: "n01"), seed=3)

    with guided(protocol) as usual, guided(protocol, seed=4) as other:
        assert (usual.cluster.seed, other.cluster.seed) == (3, 4)


def test_the_controls_name_the_guides_settings_and_only_its_crash_as_a_fault():
    with guided("chord") as view, view.cluster.frames() as feed:
        said = director(view.cluster).about()["settings"]
        faults = [note.text for frame in feed.take(0) for note in frame.notes]

    assert "stabilize_s = 30.0 (default 5.0)" in said
    assert len(faults) == 1
    assert "link" not in faults[0]


@pytest.mark.parametrize(
    ("script", "message"),
    [
        (arrow_to(lambda _: "n9"), "trail through 'n9'"),
        (arrow_to(lambda stage: stage[1]), "trail through .*use node names"),
        (lambda *_: (x for x in [Slide("A.", [Trail(("n00", "n01"))])]), "trails="),
        (lambda *_: (x for x in [Slide("?", question=Question("n9"))]), "answer 'n9'"),
        (lambda *_: None, "yields nothing"),
        (lambda *_: (x for x in [1.0]), "ended without a slide"),
        (endless, "more than 100 slides"),
        (lambda *_: (x for x in [Slide("A.", {"n9": Look()})]), "look for 'n9'"),
        (lambda *_: (x for x in [Slide("A.", {"n00": Look("hot")})]), "uses 'hot'"),
        (lambda *_: (1 / x for x in [0]), "guide of .* failed: ZeroDivisionError"),
    ],
)
def test_a_wrong_script_is_reported(script, message):
    with pytest.raises(P2PError, match=message):
        guided(with_script(script))


@pytest.mark.parametrize("edges", [["finger"], "member"])
def test_a_kind_of_edge_that_no_node_has_is_refused(edges):
    class Own(Rumor):
        guide = Guide(arrow_to(lambda _: "n01"), nodes=3, edges=edges)
        description = replace(RUMOR, guide=guide)

    with pytest.raises(LocalProtocolError, match=r"cannot draw edges=.* from \['"):
        guided(Own)


def test_wrong_arguments_are_refused():
    with pytest.raises(LocalProtocolError, match="at most 5 entries, not 6"):
        Guide(endless, dict.fromkeys("abcdef", "red"))
    with pytest.raises(LocalProtocolError, match="add guided=True"):
        watch(Kademlia, seed=1)
    for protocol in (Kademlia, "Kademlia"):
        with pytest.raises(LocalProtocolError, match="'Kademlia' itself: pass a Clu"):
            watch(protocol)
    with pytest.raises(LocalProtocolError, match=r"SWIM has no guide.*chord, flooding"):
        guided("swim")


def go_to_the_end(visitor):
    for _ in range(visitor.evaluate("(view) => view.guide.slides.length") - 1):
        visitor.tab.keyboard.press("PageDown")


@pytest.mark.browser
@pytest.mark.slow
def test_a_guide_steps_both_ways_and_then_hands_over_the_controls(visitor):
    dead = "(view) => view.scene.names('dead').length"
    with guided(Kademlia, "browser") as view:
        tab = visitor.open(view.url).tab
        first = tab.inner_text(".p2p-sentence")
        assert tab.get_by_role("button").all_inner_texts() == ["Back", "Next"]
        assert tab.locator(".p2p-legend > *").count() == 5
        assert visitor.evaluate(dead) == 0

        visitor.click("Next")
        assert tab.inner_text(".p2p-sentence") != first
        visitor.click("Back")
        assert tab.inner_text(".p2p-sentence") == first
        assert Axe().run(tab).violations_count == 0
        go_to_the_end(visitor)
        assert visitor.evaluate(dead) == 1

        visitor.click("Take the controls")
        visitor.click("All controls")
        visitor.click("Add node")
        visitor.until("(view) => view.scene.nodes.size === 15")
        assert visitor.errors == []


PICTURE = """(view) => Object.fromEntries([...view.scene.nodes.keys()].map((name) => {
    const { x, y, options } = view.stage.network.body.nodes[name];
    const { size, color } = options;
    return [name, [Math.round(x), Math.round(y), size, color.background]];
}))"""

ON_ARROW = """(view) => {
    const { source, target } = view.guide.slide.sent[0], { labels } = view;
    const [x1, y1, x2, y2] = labels.ends(source, target);
    const { left, top } = view.holder.getBoundingClientRect();
    const [x, y] = [(x1 + x2) / 2 + (y2 - y1) / 20, (y1 + y2) / 2 - (x2 - x1) / 20];
    return [left + x, top + y];
}"""


@pytest.mark.browser
@pytest.mark.slow
def test_the_reader_answers_kills_and_acts_in_the_guides_picture(visitor):
    with guided("flooding", "browser") as view:
        tab = visitor.open(view.url).tab
        go_to_the_end(visitor)
        visitor.click("Take the controls")
        shown = tab.locator("button:not(.p2p-targets *)").all_inner_texts()
        assert shown == ["Search", "Play", "All controls", "Back", "Next"]

        visitor.click("Kill n02")
        visitor.wait_for(".p2p-sentence", "n02 crashes")
        assert view.cluster["n02"].state == "dead"
        visitor.click("Search")
        visitor.wait_for(".p2p-sentence", "n01 wants a file that n06 has")
        visitor.click("Next")
        visitor.wait_for(".p2p-sentence", "n01 sends a query to all its neighbors")
        name = tab.locator(".p2p-name").first
        fill = name.evaluate("(name) => name.style.getPropertyValue('--fill')")
        assert fill == visitor.evaluate(PICTURE)["n01"][-1]
        tab.mouse.click(*visitor.evaluate(ON_ARROW))
        visitor.wait_for(".p2p-opened", "Query: n01 →")

        while not visitor.evaluate("(view) => view.guide.slide.question"):
            visitor.click("Next")
        assert Axe().run(tab).violations_count == 0
        visitor.click("Answer n07")
        visitor.wait_for(".p2p-sentence", "Not n07. A hit goes back")
        visitor.click("Answer n05")
        visitor.wait_for(".p2p-sentence", "Right: The hit goes back")
        visitor.click("Play")
        visitor.wait_for(".p2p-sentence", "bytes on the wire")
        visitor.click("Pause")
        # On a slow machine, Play has begun the next search by now.
        visitor.until("(view) => !view.guide.isWaiting")
        go_to_the_end(visitor)

        before = visitor.evaluate(PICTURE)
        before["n06"][-1] = "#1fa67a"  # the guide's green ring becomes a fill
        visitor.click("All controls")
        visitor.wait_for(".p2p-history", "n02 crashes")
        now = f"JSON.stringify(({PICTURE})(view))"
        visitor.until(f"(view, before) => {now} === JSON.stringify(before)", before)
        assert visitor.errors == []


@pytest.mark.browser
@pytest.mark.slow
def test_the_reader_takes_over_the_cluster_as_it_is_now(visitor):
    with guided("flooding", "browser") as view:
        view.cluster.kill("n02")  # as a reader did, before a reload of the page
        visitor.open(view.url)
        go_to_the_end(visitor)
        visitor.click("Take the controls")

        visitor.click("Restart n02")
        visitor.wait_for(".p2p-sentence", "n02 starts again")
        assert visitor.errors == []


@pytest.mark.browser
@pytest.mark.slow
def test_a_saved_guide_plays_without_python(visitor, tmp_path):
    with guided("random-walk") as view:
        page = view.save(tmp_path / "guide.html")

    visitor.open(page.as_uri())
    go_to_the_end(visitor)
    visitor.wait_for("header", "For the full controls")
    visitor.click("Start again")

    visitor.wait_for(".p2p-sentence", "wants a file")
    assert (visitor.errors, visitor.hosts()) == ([], set())
