"""A lab keeps students from the modules that hold its solutions."""

import json
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from p2pkit.classroom.lab_files.release import Course
from p2pkit.classroom.lab_files.verify import valid_cases
from p2pkit.classroom.labs import find
from p2pkit.core import LabError
from p2pkit.harness import LocalSubject
from p2pkit.harness.scenarios.closed_modules import is_within

ROOT = Path(__file__).parents[3]

# What 1.2.4 closed, besides the other labs. If such a module moves, rename it there.
CLOSED = json.loads((ROOT / "tests/data/closed_in_1.2.4.json").read_text("utf-8"))
EVERY_LAB = CLOSED.pop("every lab")


@pytest.mark.parametrize("slug", CLOSED)
def test_lab_closes_at_least_what_it_closed_in_the_last_release(slug):
    other_labs = [f"p2pkit.classroom.labs.{other}" for other in CLOSED if other != slug]
    expected = [*EVERY_LAB, *CLOSED[slug], *other_labs]

    closed = find(slug).all_closed

    assert [module for module in expected if not is_within(module, closed)] == []


@pytest.mark.parametrize(
    ("module", "name"),
    [
        ("p2pkit.systems.bittorrent.protocol.picking", "rarest_first"),
        ("p2pkit.systems.bitcoin.experiments", "fork_probability"),
        ("p2pkit.harness.checkers.history", "History"),
    ],
)
def test_an_answer_that_uses_a_closed_module_is_rejected(module, name):
    namespace = {"__name__": "solution"}
    code = f"from {module} import {name} as used\ndef answer(): return used.__name__"
    exec(code, namespace)

    assert LocalSubject(namespace).call("answer") == name
    with pytest.raises(LabError, match="which this lab forbids"):
        LocalSubject(namespace, find("lab8_swarm").all_closed).call("answer")


@pytest.mark.parametrize(
    "module", ["p2pkit.protocols.bittorrent", "p2pkit.protocols.bittorrent.picking"]
)
def test_closing_a_module_that_does_not_exist_is_an_error(module):
    lab = replace(find("lab0_wire"), closed=(module,))

    with pytest.raises(LabError, match=f"closes {module}, which is not a module"):
        valid_cases(Course(ROOT / "labs").source(lab.slug), lab)


@pytest.mark.slow
@pytest.mark.parametrize("guard", ["hide_checks", "unload_checks"])
def test_the_sandbox_removes_every_module_of_a_package_of_checks(guard):
    code = (
        "import sys\n"
        "from p2pkit.classroom.labs import lab6_bandwidth as lab\n"
        "from p2pkit.classroom.sandbox import guards\n"
        "package = f'{lab.__name__}.checks'\n"
        "assert f'{package}.streams' in sys.modules\n"
        f"guards.{guard}()\n"
        "assert not [name for name in sys.modules if name.startswith(package)]\n"
        "assert not hasattr(lab, 'checks')\n"
    )

    subprocess.run([sys.executable, "-c", code], check=True)
