"""A reader who runs a lecture up to its live view, and uses that view in a browser."""

import ast
import inspect
import linecache
import re
import symtable
from contextlib import ExitStack, contextmanager
from unittest import mock

import p2pkit
from tests.notebooks.lectures import cells, is_check

NODE_ON_PAGE = """(view, name) => {
    const { left, top } = view.holder.getBoundingClientRect();
    const [x, y] = view.labels.at(name);
    return [left + x * view.scale, top + y * view.scale];
}"""


def _names(source):
    """Return the global names that a cell defines, and the other names that it uses."""
    table = symtable.symtable(source, "cell", "exec")
    symbols = table.get_symbols()
    defined = {x.get_name() for x in symbols if x.is_assigned() or x.is_imported()}
    nodes = ast.walk(ast.parse(source))
    return defined, {one.id for one in nodes if isinstance(one, ast.Name)} - defined


def cells_of_view(lecture, text):
    """Return the first cell with this text, after the cells that it needs."""
    sources = [one.source for one in cells(lecture, "code") if not is_check(one)]
    last = next(at for at, source in enumerate(sources) if text in source)
    needed = [sources[last]]
    missing = _names(sources[last])[1]
    for source in reversed(sources[:last]):
        defined, used = _names(source)
        if defined & missing:
            needed.insert(0, source)
            missing = (missing - defined) | used
    return needed


@contextmanager
def open_view(lecture, text):
    """Yield the view of a lecture's first cell with this text, served as a page."""
    views = []
    names = {"__name__": "__main__"}
    watch = p2pkit.watch

    def serve(*arguments, **options):
        views.append(watch(*arguments, **options, where="browser", show=False))
        return views[-1]

    with ExitStack() as stack, mock.patch.object(p2pkit, "watch", serve):
        stack.enter_context(mock.patch.dict(linecache.cache))
        for number, source in enumerate(cells_of_view(lecture, text)):
            # As in a kernel, so that a view of code finds the lines of a class.
            cell = f"<cell {number}>"
            linecache.cache[cell] = len(source), None, source.splitlines(True), cell
            exec(compile(source, cell, "exec"), names)  # the lecture's own code
        view = views[-1]
        clusters = [x for x in names.values() if isinstance(x, p2pkit.Cluster)]
        for one in (*clusters, view.cluster, *views):
            stack.callback(one.close)
        yield view


class Reader:
    """Uses a view with the mouse; `cluster` tells what that has done."""

    def __init__(self, visitor, view):
        self.visitor = visitor.open(view.url)
        self.tab = visitor.tab
        self.cluster = view.cluster
        self.sees = visitor.wait_for
        self.pressed = set()

    def press(self, name):
        """Click the visible button with this text."""
        text = re.compile(f"^{re.escape(name)}$")
        self.tab.locator("button:visible").filter(has_text=text).first.click()
        self.pressed.add(name)

    def place_of(self, name):
        self.visitor.until("(view) => view.labels.half && !view.stage.moving.size")
        return self.visitor.evaluate(NODE_ON_PAGE, name)

    def click_node(self, name):
        self.tab.mouse.click(*self.place_of(name))
        self.sees(".p2p-panel h2", name)

    def drag_over(self, names):
        """Drag a small box over each of these nodes."""
        for name in names:
            x, y = self.place_of(name)
            self.tab.mouse.move(x - 6, y - 6)
            self.tab.mouse.down()
            self.tab.mouse.move(x + 6, y + 6)
            self.tab.mouse.up()

    def act(self, node, action, **values):
        """Select a node in the menu, since an action may be moving the picture."""
        self.tab.get_by_label("Node", exact=True).select_option(node)
        self.sees(".p2p-panel h2", node)
        for field, value in values.items():
            self.tab.get_by_label(f"{action}: {field}").fill(value)
        self.press(action)

    def play(self, speed="4"):
        self.tab.get_by_label("Speed").select_option(speed)
        self.press("Play")

    def until(self, check, limit_s=60):
        """Wait until a function of no arguments returns true, while the view runs."""
        for _ in range(10 * limit_s):
            if check():
                return
            self.tab.wait_for_timeout(100)
        raise AssertionError(f"not within {limit_s} s: {inspect.getsource(check)}")

    def finish_guide(self):
        """Press Next up to the last slide; each must bring a new sentence."""
        count = self.visitor.evaluate("(view) => view.guide.slides.length")
        for number in range(2, count + 1):
            self.press("Next")
            self.sees(".p2p-guide footer", f"{number} of {count}")
