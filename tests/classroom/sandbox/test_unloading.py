"""A process that hosts student nodes keeps only the lab code given to students."""

import json
import subprocess
import sys

import pytest

from p2pkit.classroom.labs.lab import find, slugs
from p2pkit.classroom.labs.modules import LABS_PACKAGE

SEARCH = """
import gc, json, sys, types
from p2pkit.classroom.sandbox import guards

room = sys.argv[1]
guards.load_allowed([room])
names = vars(sys.modules[room])
own = {one for one in sys.modules if one.startswith(room + ".")}
guards.unload_checks()
kinds = (types.FunctionType, types.ModuleType, type)
found = [one for one in gc.get_objects() if isinstance(one, kinds)]
homes = {getattr(one, "__module__", None) or one.__name__ for one in found}
given = {one: getattr(names[one], "__module__", "") for one in names["__all__"]}
print(json.dumps([sorted(own), sorted(own & homes), given]))
"""


@pytest.mark.slow
@pytest.mark.parametrize("slug", slugs())
def test_sandbox_process_keeps_no_grading_function_in_memory(slug: str) -> None:
    lab, room = find(slug), f"{LABS_PACKAGE}.{slug}"
    judges = {check.judge.__module__ for check in lab} | {lab.experiment.__module__}

    command = [sys.executable, "-c", SEARCH, room]
    told = subprocess.run(command, capture_output=True, check=True).stdout
    before, after, given = json.loads(told)

    assert judges <= set(before)
    assert not judges & set(after)
    homes = {home for home in given.values() if home.startswith(f"{room}.")}
    assert homes <= set(after)
