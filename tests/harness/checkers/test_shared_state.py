"""A run whose nodes share state through a variable is inconclusive."""

import importlib
import logging
import re
import sys
from enum import Flag
from functools import cache, wraps
from itertools import count
from types import SimpleNamespace

import pytest

from p2pkit.core import LabError
from p2pkit.harness import Trial
from tests.harness import shared_log
from tests.harness.registers import CALLS, Local


class Log:
    entries = []  # noqa: RUF012  # the bug


class SharesHelper(Local):
    def write(self, value):
        Log().entries.append(value)


class SharesImported(Local):
    def write(self, value):
        shared_log.Log.entries.append(value)


class SharesDict(Local):
    data = {}  # noqa: RUF012  # the bug

    def write(self, value):
        self.data["x"] = value


class Rebinds(Local):
    def write(self, value):
        type(self).value = value


STORE = {}
LAST = None
IDS = count()
NAMESPACE = SimpleNamespace()
LIMITS = {"value": 10**6}
value = []  # a property's own; the nodes have an attribute of this name


def remember(new):
    global LAST
    LAST = new


class SharesGlobal(Local):
    def write(self, value):
        STORE["x"] = value


class SharesThroughFunction(Local):
    def write(self, value):
        [remember(x) for x in [value]]


class SharesNamespace(Local):
    def write(self, value):
        NAMESPACE.value = value


class SharesCounter(Local):
    def write(self, value):
        self.value = next(IDS)


class SharesDefault(Local):
    def write(self, value, *, seen=[]):  # noqa: B006  # the bug
        seen.append(value)


def make_register(store, limit=10**6):
    def keep(value):
        store["x"] = value

    class Enclosed(Local):
        def write(self, value):
            super().write(min(value, limit))
            if store is not None:
                keep(value)

    return Enclosed


def make_counter():
    total = 0

    def increment():
        nonlocal total
        total += 1

    class Counts(Local):
        def write(self, value):
            increment()

    return Counts


def recorded(method):
    calls = []

    @wraps(method)
    def wrapper(self, value):
        calls.append(value)
        return method(self, value)

    return wrapper


class SharesInDecorator(Local):
    write = recorded(Local.write)


@cache
def squared(number):
    return number**2


class Access(Flag):
    READ = 1
    WRITE = 2


class SharesNothing(Local):
    def write(self, new, limits=LIMITS):
        self.access = Access.READ | Access.WRITE
        logging.getLogger("test").debug(re.sub(f"{new}", "", "text"))
        self.value = min(squared(new), LIMITS["value"], limits["value"])


def test_constants_caches_and_the_variables_of_a_property_are_not_shared():
    def records(cluster):
        value.append(cluster.now())
        return True

    assert Trial(SharesNothing, CALLS, [records]).play(0)


def test_a_closure_that_is_only_read_is_not_shared():
    assert Trial(make_register(None), CALLS, []).play(0)


def test_a_global_can_be_accepted():
    assert Trial(SharesGlobal, CALLS, [], accept_shared=["STORE"]).play(1)


@pytest.mark.parametrize(
    ("protocol", "name"),
    [
        (SharesHelper, "Log.entries"),
        (SharesDict, ".data"),
        (Rebinds, ".value"),
        (SharesImported, "Log.entries"),
        (SharesGlobal, "STORE"),
        (SharesThroughFunction, "LAST"),
        (SharesNamespace, "NAMESPACE"),
        (SharesCounter, "IDS"),
        (SharesDefault, "SharesDefault.write.seen"),
        (make_register({}), "store"),
        (make_counter(), "total"),
        (SharesInDecorator, "calls"),
    ],
)
def test_shared_state_is_inconclusive_also_in_a_replay(protocol, name):
    for _ in range(2):
        [verdict] = Trial(protocol, CALLS, []).play(0).undecided

        assert f"{name} changed" in verdict.detail


LIBRARY = """
class Validator:
    _checked = set()

    def check(self, schema):
        self._checked.add(schema)
"""

ADAPTER = """
from tests.harness.registers import Local
from {library} import Validator

class Caches(Local):
    def write(self, value):
        Validator().check(value)

class AlsoShares(Caches):
    written = []

    def write(self, value):
        super().write(value)
        self.written.append(value)
"""


@pytest.fixture
def install(tmp_path, monkeypatch):
    """Return a function that installs a library, and imports an adapter for it."""

    def install(library, adapter, recorded):
        (tmp_path / "tiny").mkdir()
        for name, text in (
            (library, LIBRARY),
            (adapter, ADAPTER.format(library=library)),
        ):
            (tmp_path / f"{name.replace('.', '/')}.py").write_text(text)
        (tmp_path / "tiny-1.0.dist-info").mkdir()
        (tmp_path / "tiny-1.0.dist-info/RECORD").write_text(f"{recorded},,\n")
        monkeypatch.syspath_prepend(tmp_path)
        return importlib.import_module(adapter)

    yield install
    for name in "tiny", "tiny.schema", "tiny.adapter", "tiny_adapter":
        sys.modules.pop(name, None)


def test_the_cache_of_a_library_installed_into_a_folder_is_no_shared_state(install):
    adapter = install("tiny.schema", "tiny_adapter", "tiny/schema.py")

    assert Trial(adapter.Caches, CALLS, []).play(0).holds
    assert "AlsoShares.written" in repr(Trial(adapter.AlsoShares, CALLS, []).play(0))


def test_the_protocols_own_package_is_checked_though_it_is_installed(install):
    adapter = install("tiny.schema", "tiny.adapter", "tiny/schema.py")

    assert "Validator._checked" in repr(Trial(adapter.Caches, CALLS, []).play(0))


def test_an_attribute_can_be_accepted_as_the_message_says(install):
    adapter = install("tiny.schema", "tiny_adapter", "__editable__.tiny-1.0.pth")
    accepted = ["Validator._checked"]
    trial = Trial(adapter.Caches, CALLS, [], accept_shared=accepted)

    assert f"accept_shared={accepted}" in repr(Trial(adapter.Caches, CALLS, []).play(0))
    assert trial.play(1).holds
    assert "AlsoShares.written changed" in repr(trial.of(adapter.AlsoShares).play(2))


@pytest.mark.parametrize("names", [True, ["a b"], [Log]])
def test_rejects_what_names_no_variable(names):
    with pytest.raises(LabError, match="accept_shared must list names"):
        Trial(Local, CALLS, [], accept_shared=names)


TABLE = {"rows": [[0.5] * 3] * 2}
RING = []
RING += [RING, RING]


class CopiesRow(Local):
    def write(self, value):
        TABLE["rows"][0] = list(TABLE["rows"][0])
        self.value = value + len(RING)


def test_an_equal_copy_and_a_cycle_are_no_change():
    assert Trial(CopiesRow, CALLS, [lambda cluster: True]).play(0)
