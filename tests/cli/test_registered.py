"""Commands and options of other packages, in the forms that typer allows."""

import os
import subprocess
import sys

import pytest

ENTRY_POINTS = """
[p2pkit.protocols]
friendly = extension:Friendly
[p2pkit.commands]
group = extension:group
broken = nowhere:command
[p2pkit.node_options]
friend = extension:Friends
from = extension:Friends
set = extension:Friends
[p2pkit.links]
wrong = extension:prepare
"""

EXTENSION = """
from typing import Annotated
import typer
from p2pkit.core.description import Description
from p2pkit.protocols import Kademlia

group = typer.Typer()
group.command("hello")(lambda: print("hello"))
Friends = Annotated[list[str] | None, typer.Option(metavar="HOST:PORT")]

def prepare(plan, *, friend=()):
    print(friend)
    raise SystemExit(0)

class Friendly(Kademlia):
    description = Description(service=prepare)
"""


@pytest.fixture
def run(tmp_path):
    info = tmp_path / "extension-1.dist-info"
    info.mkdir()
    (info / "METADATA").write_text("Name: extension\n")
    (info / "entry_points.txt").write_text(ENTRY_POINTS)
    (tmp_path / "extension.py").write_text(EXTENSION)
    paths = [str(tmp_path), *filter(None, [os.environ.get("PYTHONPATH")])]
    environment = os.environ | {"PYTHONPATH": os.pathsep.join(paths)}

    return lambda line: subprocess.run(
        [sys.executable, "-m", "p2pkit", *line.split()],
        env=environment,
        capture_output=True,
        text=True,
    )


@pytest.mark.slow
def test_help_lists_a_group_without_help_and_names_a_broken_command(run):
    done = run("--help")

    assert done.returncode == 0
    assert "\n  group" in done.stdout
    assert "cannot load the command 'broken'" in done.stderr
    assert run("group hello").stdout == "hello\n"


@pytest.mark.slow
def test_each_value_of_a_repeated_address_option_is_parsed_and_confined(run):
    node = "node friendly --listen 127.0.0.1:0 --friend 127.0.0.1:1 --friend"

    assert run(f"{node} 127.0.0.2:2").stdout == "[('127.0.0.1', 1), ('127.0.0.2', 2)]\n"
    assert "not on this machine's loopback" in run(f"{node} 192.0.2.1:2").stderr


@pytest.mark.slow
def test_duplicate_or_mistyped_cli_plugin_is_ignored_with_a_warning(run):
    node, get = run("node friendly --listen 127.0.0.1:0 --set k=3"), run("get --help")

    assert (node.returncode, get.returncode) == (0, 0)
    assert "option 'from' is ignored" in node.stderr
    assert "option 'set' is ignored" in node.stderr
    assert "link 'wrong' is ignored" in get.stderr
