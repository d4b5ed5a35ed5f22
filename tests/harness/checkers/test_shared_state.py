"""A run whose nodes share state through a class attribute is inconclusive."""

import pytest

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
