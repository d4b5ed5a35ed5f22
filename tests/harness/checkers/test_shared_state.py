"""A run whose nodes share state through a class attribute is inconclusive."""

import importlib
import sys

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


@pytest.mark.parametrize(
    ("protocol", "name"),
    [
        (SharesHelper, "Log.entries"),
        (SharesDict, ".data"),
        (Rebinds, ".value"),
        (SharesImported, "Log.entries"),
    ],
)
def test_state_in_a_class_attribute_is_inconclusive_also_in_a_replay(protocol, name):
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


@pytest.mark.parametrize("names", [True, ["_checked"], [Log]])
def test_rejects_what_names_no_class_attribute(names):
    with pytest.raises(LabError, match="accept_shared must list names"):
        Trial(Local, CALLS, [], accept_shared=names)
