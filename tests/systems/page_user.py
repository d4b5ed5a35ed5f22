"""A user of a demo who has only its page: its forms, its buttons and its picture."""

import re
import time
from contextlib import contextmanager

import msgspec

from p2pkit import watch
from p2pkit.calls.summary_text import without_reach
from p2pkit.observe.frames import NodeLook
from p2pkit.scenes.director import director
from p2pkit.scenes.start import start_scene
from tests.systems.scene_user import User

NODE_BUTTONS = {"kill": "Kill", "restart": "Restart", "pause": "Freeze"}

SLIDE = """(view, [label, value]) => {
    const input = view.root.querySelector(`input[aria-label="${label}"]`);
    input.value = value;
    for (const type of ["input", "change"]) input.dispatchEvent(new Event(type));
}"""

LOOKS = """(view) => {
    view.player.rest();
    view.followStep();
    view.drawing.update();
    return JSON.stringify(Object.fromEntries(view.drawing.living));
}"""

ARROWS = """(view, name) => {
    const { player } = view;
    player.rest();
    view.describe();
    if (!view.legend.textContent.includes(name)) return [];
    const [, color] = player.legend().find(([, , text]) => text === name);
    return player.arrows.filter((arrow) => player.color(arrow) === color)
        .toSorted((a, b) => a.number - b.number)
        .map(({ source, target }) => [source, target]);
}"""


class PageUser(User):
    """A `User` whose forms keep what was typed, as they do for a student."""

    def __init__(self, view, visitor, folder):
        super().__init__(view.cluster, view._session)
        self.visitor = visitor
        self.folder = folder
        self.pictures = 0

    def take_picture(self):
        self.see_present()
        self.pictures += 1
        self.visitor.evaluate("view => view.player.rest()")
        self.visitor.tab.screenshot(path=self.folder / f"{self.pictures:02}.png")

    def see_present(self):
        """Wait until the page has all that has happened so far."""
        self.session.catch_up()
        frame = self.session.frame_store.history.number
        call = self.session.call_at(None).message["number"]
        has_all = "(v, [f, c]) => v.film.latest.number >= f && v.played.number >= c"
        self.visitor.until(has_all, [frame, call])

    def select(self, node):
        self.visitor.evaluate("view => view.figure.keepPanel(true)")
        self.visitor.tab.get_by_label("Node", exact=True).select_option(node)

    def do(self, command, **arguments):
        history = self.session.controller.history
        before = history[-1] if history else None
        self._use_control(command, **arguments)
        is_done = lambda: history and history[-1] is not before  # noqa: E731
        deadline_s = time.monotonic() + 30
        while not is_done():
            assert time.monotonic() < deadline_s, self.visitor.evaluate("v => v.said")
            self.visitor.tab.wait_for_timeout(10)

    def _use_control(self, command, **arguments):
        visitor = self.visitor
        self.see_present()
        visitor.evaluate("view => view.figure.keepPanel(true)")
        match command, arguments:
            case "act", {"action": action, "node": node, "values": values}:
                self.select(node)
                label = action.replace("_", " ").capitalize()
                for name, value in values.items():
                    self._type(f"{label}: {name.replace('_', ' ')}", value)
                visitor.click(label)
            case _, {"node": node}:
                self.select(node)
                visitor.click(NODE_BUTTONS.get(command, "Resume"))
            case "work", _:
                visitor.click("Pause workload")
            case "heal", _:
                visitor.click("Heal")
            case "loss", {"value": value}:
                visitor.evaluate(SLIDE, ["Packet loss", 100 * value])
            case "partition", {"nodes": nodes}:
                self.select("")
                visitor.click("Partition…")
                visitor.evaluate("(v, all) => all.map((x) => v.picker.flip(x))", nodes)
                visitor.click("Split")
            case "link", {"a": a, "b": b}:
                self.select(a)
                visitor.tab.get_by_label("Link to", exact=True).select_option(b)
                if latency_s := arguments.get("latency_s"):
                    self._type("Latency of this link in ms", f"{1000 * latency_s:g}")
                visitor.click("Slow" if latency_s else "Cut")
            case _:
                raise AssertionError(f"the page has no control for {command}")

    def _type(self, label, value):
        field = self.visitor.tab.get_by_label(label, exact=True)
        match field.evaluate("field => field.type"):
            case "checkbox":
                field.set_checked(value == "true")
            case "select-one":
                field.select_option(value)
            case _:
                field.fill(value)

    def clear(self):
        self.see_present()
        self.visitor.click("Clear the path")

    def wait(self, seconds):
        if self.cluster.run.is_virtual:
            self.cluster.advance(seconds)
        else:
            self.visitor.tab.wait_for_timeout(1000 * seconds)

    def act(self, action, node, ok=True, **values):
        text = super().act(action, node, ok, **values)
        self.take_picture()
        headline = self.visitor.evaluate("view => view.player.summary")
        assert (without_reach(text).rstrip(".") if ok else "failed") in headline
        assert len(re.findall(r"reached (all )?\d", headline)) <= 1, headline
        return text

    def table(self, node, title):
        self.select(node)
        sections = self.visitor.evaluate(
            "(view, node) => view.panel.sections({ node })", node
        )
        return next(x["rows"] for x in sections if x.get("title", "").startswith(title))

    def arrows(self, name):
        self.see_present()
        return list(map(tuple, self.visitor.evaluate(ARROWS, name)))

    @property
    def looks(self):
        self.see_present()
        shown = self.visitor.evaluate(LOOKS)
        return msgspec.json.decode(shown, type=dict[str, NodeLook])


@contextmanager
def using_page(scene, carrier, visitor, folder):
    """Yield the user of a demo; `folder` gets a screenshot after each action."""
    with (
        start_scene(scene, carrier=carrier) as cluster,
        watch(cluster, where="browser", show=False) as view,
    ):
        view.kinds = list(director(cluster).description.scene.edges) or None
        visitor.tab.set_viewport_size({"width": 1366, "height": 768})
        user = PageUser(view, visitor.open(view.url), folder)
        yield user
        user.take_picture()
        assert visitor.errors == []
