"""Classes as a reader writes them in cells, and what a code view says of them."""

import inspect
import linecache
import sys
import types
from itertools import count

from p2pkit import Cluster, watch
from p2pkit.textbook import flooding

_NUMBERS = count()

ECHO = """
from p2pkit.core import MsgpackCodec, Protocol, Reply, Request

class Ping(Request, frozen=True):
    text: str

class Pong(Reply, frozen=True):
    text: str

def loud(text):
    return text.upper()

class Echo(Protocol):
    codec = MsgpackCodec(Ping, Pong)

    def __init__(self, ctx, config):
        super().__init__(ctx, config)
        self.heard = []
        self._last = None

    async def greet(self, text):
        peer = self.contacts[0]
        reply = await self.ask(peer, Ping(text))
        self._last = reply.text
        await self.sleep(1.5)
        return self._last

    def receive(self, sender, message):
        self.heard.append(message.text)
        return Pong(loud(message.text))
"""


def run_cells(*cells):
    """Run cells in one new namespace, with their source where IPython keeps it."""
    module = types.ModuleType(f"notebook{next(_NUMBERS)}")
    sys.modules[module.__name__] = module
    for cell in cells:
        run_in(module, cell)
    return module


def run_in(module, cell):
    name = f"<cell-{next(_NUMBERS)}>"
    linecache.cache[name] = len(cell), None, cell.splitlines(keepends=True), name
    exec(compile(cell, name, "exec"), vars(module))


def edited(source, old, new):
    assert old in source
    return run_cells(source.replace(old, new))


def edited_flooding(old, new):
    return edited(inspect.getsource(flooding), old, new).Flooding


def small(kind, nodes=3):
    return Cluster(kind, nodes, carrier="virtual", seed=7, progress="none")


def code_view(shown, **options):
    return watch(shown, code=True, where="still", show=False, **options)


def steps_of(view, side=0):
    """Return each step's sentence, its effects, and the text of the lines that ran."""
    story = view._code.story
    rows = story["sides"][side]["rows"]
    steps = (pair[side] for pair in story["chapters"][-1]["steps"])
    return [
        (
            step["text"],
            [text for _, text, _ in step["effects"]],
            [rows[row][1].strip() for row in step["ran"]],
        )
        for step in steps
        if step is not None
    ]
