"""Other processes run the user's modules, and her patches, as they are in memory."""

import importlib
import logging
import sys
from pathlib import Path

import pytest

from p2pkit.core import ClusterError
from p2pkit.harness import sweep
from tests.pickling.own_modules import answer_of
from tests.pickling.own_modules import load as load

pytestmark = [pytest.mark.sockets, pytest.mark.slow]


@pytest.mark.parametrize(
    "source",
    [
        "import tools\ndef answer(): return tools.PARAMS",
        "from tools import PARAMS\ndef answer(): return PARAMS",
        "from tools import read\ndef answer(): return read()",
        "import tools\ndef answer(): return getattr(tools, 'PAR' + 'AMS')",
        "from tools import PARAMS\ndef answer(): return globals()['PAR' + 'AMS']",
        "def answer():\n    from tools import PARAMS\n    return PARAMS",
        "from importlib import import_module\n"
        "def answer(): return import_module('tools').PARAMS",
        "def answer():\n    import late\n    return late.PARAMS",
    ],
)
def test_nodes_see_a_changed_dict_however_they_reach_it(load, source):
    tools = "PARAMS = {'fanout': 2}\ndef read(): return PARAMS"
    mine = load(source, {"tools.py": tools, "late.py": "from tools import PARAMS"})
    importlib.import_module("tools").PARAMS["fanout"] = 5

    assert answer_of(mine) == {"fanout": 5}


@pytest.mark.parametrize("init", [{}, {"tools/__init__.py": "from . import inner"}])
def test_nodes_see_a_change_inside_a_package(load, init):
    source = "import tools.inner\ndef answer(): return tools.inner.DELAYS"
    mine = load(source, {"tools/inner.py": "DELAYS = [1]", **init})
    mine.tools.inner.DELAYS.append(2)

    assert answer_of(mine) == [1, 2]


RESOURCES = """
import logging, pickle, sqlite3, struct, threading, dataclasses
import msgspec

LOCK, REENTRANT, READY = threading.Lock(), threading.RLock(), threading.Event()
LOG = logging.getLogger("mine")
HEADER = struct.Struct("!H")
DECODER = msgspec.json.Decoder(set[int])
DB = sqlite3.connect(":memory:")

def store():
    DB.execute("select 1")

class Store:
    db = DB

class Handler:
    kinds = []
    def __init_subclass__(cls, *, tag):
        Handler.kinds.append((tag, cls))

class Greet(Handler, tag="greet"):
    pass

@dataclasses.dataclass
class Entry:
    key: str

def answer(entry):
    with LOCK, REENTRANT:
        READY.set()
        tags = [tag for tag, _ in globals()["Handler"].kinds]
        stored = pickle.loads(pickle.dumps(entry))
        return HEADER.pack(1), DECODER.decode(b"[1]"), tags, stored, LOG.name
"""


def test_ordinary_globals_work_beside_one_that_cannot_be_copied(load):
    mine = load(RESOURCES)
    mine.HEADER = mine.struct.Struct("!I")
    entry = mine.Entry("k")

    assert answer_of(mine, entry) == (b"\0\0\0\1", {1}, ["greet"], entry, "mine")
    mine.DB.close()


@pytest.mark.parametrize(
    "source",
    [
        "import tools\ndef answer(): return tools.STATE",
        "from tools import read\ndef answer(): return read()",
    ],
)
def test_a_value_that_cannot_be_copied_is_named_with_its_module(load, source):
    tools = "STATE = {'next': (n for n in [1])}\ndef read(): return STATE"
    mine = load(source, {"tools.py": tools})

    with pytest.raises(ClusterError, match=r"tools\.STATE|'STATE' of the module tools"):
        answer_of(mine)


def test_a_module_that_only_an_argument_names_is_not_read_from_its_file(load):
    source = "def answer(name):\n    try: __import__(name)\n"
    source += "    except ImportError as error: return str(error)"
    mine = load(source, {"tools.py": ""})
    importlib.import_module("tools")

    assert "write import tools" in answer_of(mine, "tools")


def test_a_long_chain_of_functions_arrives(load):
    chain = "".join(f"def f{n}(): return f{n + 1}\n" for n in range(2000))
    source = "def answer():\n    f = f0\n    while callable(f): f = f()\n    return f\n"

    assert answer_of(load(source + chain + "f2000 = 7")) == 7


def test_logs_and_errors_of_a_node_reach_the_caller(load, caplog, capsys):
    mine = load(
        "import logging, sys\n"
        "def answer():\n"
        "    logging.getLogger('mine').debug('hidden')\n"
        "    logging.getLogger('mine').info('%d peers', 3)\n"
        "    print('damaged', file=sys.stderr)\n"
    )
    caplog.set_level(logging.INFO, "mine")

    answer_of(mine)

    assert caplog.record_tuples == [("mine", logging.INFO, "3 peers")]
    assert capsys.readouterr().err == "damaged\n"


LIBRARY = {
    "site-packages/tinylib/__init__.py": "from tinylib.inner import total",
    "site-packages/tinylib/inner.py": """
LIMIT = 1
OPTIONS = {"extra": 0}
_RETRIES = 0
is_ready = False

class Server:
    alpha = 0

def bonus():
    return 0

def total():
    global is_ready, table
    if not is_ready:
        is_ready, table = True, [0]
    return LIMIT + OPTIONS["extra"] + _RETRIES + Server.alpha + bonus() + table[0]
""",
}
USES_LIBRARY = "from tinylib import total\ndef answer(seed=0, x=0): return total()"
PATCHES = [
    "inner.LIMIT = 11",
    "inner.OPTIONS['extra'] = 10",
    "inner._RETRIES = 10",
    "inner.Server.alpha = 10",
    "old = inner.bonus; inner.bonus = lambda: old() + 10",
]


def patch(code):
    exec(code, {"__name__": "__main__", "inner": sys.modules["tinylib.inner"]})


def test_patches_of_a_library_reach_hosts_and_its_state_does_not(load):
    mine = load(USES_LIBRARY, LIBRARY)
    for code in PATCHES:
        patch(code)

    assert mine.answer() == answer_of(mine) == 51


@pytest.mark.parametrize("code", [PATCHES[0], PATCHES[-1]])
def test_a_sweep_and_its_cache_follow_a_patch(load, tmp_path, code):
    mine = load(USES_LIBRARY, LIBRARY)

    def result():
        table = sweep(mine.answer, {"x": [0]}, 1, cache=tmp_path / "cache")
        stamps = [file.stat().st_ino for file in Path(tmp_path, "cache").iterdir()]
        return table["result"][0], stamps

    first = result()
    assert result() == first
    patch(code)

    assert (first[0], result()[0]) == (1, 11)


def test_a_sweep_names_a_patch_that_cannot_be_copied(load):
    mine = load(USES_LIBRARY, LIBRARY)
    patch("numbers = (n for n in [1]); inner.bonus = lambda: next(numbers)")

    with pytest.raises(ClusterError, match="numbers"):
        sweep(mine.answer, {"x": [0]}, 1)


def test_a_sweep_may_seed_a_generator_of_its_module(load):
    mine = load(
        "import random\nRNG = random.Random()\n"
        "def answer(seed): RNG.seed(seed); return RNG.random()"
    )

    assert list(sweep(mine.answer, {}, 2).result) == [mine.answer(0), mine.answer(1)]


KEYS = """
import contextvars, importlib.resources, tools
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

AUTHORITY = Ed25519PrivateKey.generate()
ANCHOR = AUTHORITY.public_key()
DEPTH = contextvars.ContextVar("depth", default=2)

def answer():
    text = importlib.resources.files(tools).joinpath("peers.txt").read_text()
    return AUTHORITY.sign(b"x"), ANCHOR.public_bytes_raw(), DEPTH.get(), text
"""


def test_nodes_have_the_keys_and_the_data_files_of_the_caller(load):
    mine = load(KEYS, {"tools/__init__.py": "", "tools/peers.txt": "ann"})

    assert answer_of(mine) == mine.answer()


CONSTRAINED = """
from typing import Annotated
import msgspec

class Vote(Message, frozen=True):
    term: Annotated[int, msgspec.Meta(ge=0, le=9)]

def answer():
    try:
        return msgspec.convert({"term": -1}, Vote)
    except msgspec.ValidationError as error:
        return str(error)
"""

GENERIC = """
from collections.abc import Callable
from typing import Generic, ParamSpec, TypeVar, TypeVarTuple

T = TypeVar("T", bound=int)
P = ParamSpec("P")
Ts = TypeVarTuple("Ts")

class Box(Generic[T]):
    pass

def call(function: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
    return function(*args, **kwargs)

def same(values: tuple[*Ts]):
    return values

def answer():
    return call(same, (1, 2)), Box[int].__origin__.__parameters__ == (T,)
"""

HELPERS = """
import itertools, secrets, weakref

IDS = itertools.count(5, 2)
FIRST = next(IDS)
RNG = secrets.SystemRandom()
BY_NAME = weakref.WeakValueDictionary({"hello": Hello})
NAMES = weakref.WeakKeyDictionary({Hello: "hello"})

def answer():
    return next(IDS), next(IDS), RNG.randrange(1), NAMES[BY_NAME["hello"]]
"""

UNPICKLED = """
import pickle

class Layout:
    size = 5

SAVED = pickle.dumps(Layout())

def answer():
    return pickle.loads(SAVED).size
"""

SUBCLASSES = """
class Strategy:
    pass

class Greedy(Strategy):
    size = 5

def answer():
    return [kind.size for kind in Strategy.__subclasses__()]
"""


@pytest.mark.parametrize(
    "source",
    [CONSTRAINED, GENERIC, HELPERS, UNPICKLED, SUBCLASSES],
    ids=["constrained", "generic", "helpers", "unpickled", "subclasses"],
)
def test_a_node_answers_as_its_module_does_in_the_caller(load, source):
    mine = load(source)

    assert answer_of(mine) == mine.answer()


@pytest.mark.parametrize(
    ("source", "change"),
    [
        ("SIZE = 5\ndef answer(): return globals()['SIZE']", "SIZE = 6"),
        (UNPICKLED, "Layout.size = 6"),
    ],
    ids=["globals", "unpickled"],
)
def test_a_cached_sweep_sees_what_its_code_does_not_name(
    load, tmp_path, source, change
):
    mine = load(source + "\ndef run(seed): return answer()")

    def result():
        return sweep(mine.run, {}, 1, cache=tmp_path / "cache").result[0]

    first = result()
    exec(change, vars(mine))

    assert (first, result()) == (5, 6)


@pytest.mark.parametrize("source", [CONSTRAINED, GENERIC], ids=["meta", "generic"])
def test_a_sweep_of_annotated_code_is_cached(load, tmp_path, source):
    run = "\nimport time\ndef run(seed): answer(); return time.time_ns()"
    mine = load(source + run)

    first, second = (sweep(mine.run, {}, 1, cache=tmp_path / "c") for _ in range(2))

    assert first.result[0] == second.result[0]
