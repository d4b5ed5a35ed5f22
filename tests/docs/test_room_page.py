"""The examples of ``docs/room.md`` run in their order, on loopback."""

import re

import pytest

from tests.repository import tree
from tests.support.strict_log import STRICT_LOG

pytestmark = [pytest.mark.sockets, STRICT_LOG]

TEXT = (tree.ROOT / "docs/room.md").read_text("utf-8")
FIRST, *PLAN = re.findall(r"```python\n(.*?)```", TEXT, re.S)
ADDRESS = '"192.168.1.10:7070"'
CODE = '"7K2M-Q9XD-4TWA"'


@pytest.fixture(autouse=True)
def own_home(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("USERPROFILE", str(tmp_path))


def test_the_first_example_runs():
    exec(FIRST, {"__name__": "example"})


def test_the_plan_runs(strict_log):
    strict_log.allow("^the lecturer has")
    scope = {"__name__": "example", "input": lambda _: "Mia"}
    try:
        for example in PLAN:
            source = example.replace(f"listen={ADDRESS}", 'listen="127.0.0.1:0"')
            source = source.replace(f"{ADDRESS}, {CODE}", "room.address, room.code")
            source = source.replace("watch(room)", "room.wait_ready()")
            source = source.replace("watch(me)", 'watch(me, where="still")')
            source = source.replace("me.get(", "value = me.get(")
            assert "192.168" not in source
            exec(source, scope)

        assert scope["value"] == b"Mia was here"
        assert scope["room"]["Mia"].state == "dead"
    finally:
        for name in ("me", "room"):
            if name in scope:
                scope[name].close()
