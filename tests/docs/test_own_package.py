"""docs/own_package.md works as written: its files, its commands and its output."""

import json
import os
import re
import shlex
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

from tests.repository import tree

PAGE = (tree.ROOT / "docs" / "own_package.md").read_text("utf-8")
FILES = dict(re.findall(r'```\w+ title="(.+?)"\n(.*?)```', PAGE, re.S))
LINES = [shlex.split(line) for line in re.findall(r"^p2pkit .*", PAGE, re.M)]
COMMANDS = {
    "player" if "player" in line else line[1]: [sys.executable, "-m", *line]
    for line in reversed(LINES)
}

pytestmark = [pytest.mark.slow, pytest.mark.sockets, pytest.mark.timeout(300)]


def run(command: list[str]) -> str:
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stderr) == (0, "")
    return done.stdout


@pytest.fixture
def installed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Install the package by hand, since pip would download its build backend."""
    text = FILES["pyproject.toml"] + FILES["the end of pyproject.toml"]
    project = tomllib.loads(text)["project"]
    site = tmp_path / "site"
    info = site / f"{project['name']}-{project['version']}.dist-info"
    info.mkdir(parents=True)
    (info / "METADATA").write_text(f"Name: {project['name']}\n")
    lines = []
    for group, points in project["entry-points"].items():
        lines += [f"[{group}]", *(f"{name} = {to}" for name, to in points.items())]
    (info / "entry_points.txt").write_text("\n".join(lines))
    for name in ("highscore.py", "scoretools.py"):
        (site / name).write_text(FILES[name])
    monkeypatch.setenv("PYTHONPATH", str(site), prepend=os.pathsep)
    monkeypatch.chdir(tmp_path)


def test_ten_more_lines_draw_colors_badges_and_a_chart(tmp_path, monkeypatch):
    for name in ("highscore.py", "colorful.py"):
        (tmp_path / name).write_text(FILES[name])
    monkeypatch.chdir(tmp_path)
    (command,) = (line for line in LINES if "colorful.py:Colorful" in line)
    draw = (
        "from colorful import Colorful; from p2pkit import Cluster\n"
        "from p2pkit.view import still\n"
        "with Cluster(Colorful, 4, carrier='virtual', seed=1) as cluster:\n"
        "    cluster.wait_ready()[1].announce(77); cluster.advance(1)\n"
        "    print(still(cluster).svg())"
    )

    svg = run([sys.executable, "-c", draw])
    run([sys.executable, "-m", *command, "--no-browser"])

    assert len([line for line in FILES["colorful.py"].splitlines() if line]) <= 10
    for text in ("77", "high", "low", "Nodes by best score"):
        assert f">{text}<" in svg


def test_the_guide_of_a_file_runs(tmp_path, monkeypatch):
    for name in ("highscore.py", "guided.py"):
        (tmp_path / name).write_text(FILES[name])
    monkeypatch.chdir(tmp_path)
    (command,) = (line for line in LINES if "--guided" in line)

    printed = run([sys.executable, "-m", *command, "--no-browser"])

    assert printed.startswith("10 Guided nodes in virtual time")


def test_a_stream_carries_a_large_message(tmp_path):
    script = tmp_path / "library.py"
    script.write_text(FILES["library.py"])

    assert run([sys.executable, str(script)]) == "500000\n"


def test_demo_runs_a_file_that_is_not_installed(tmp_path, monkeypatch):
    (tmp_path / "highscore.py").write_text(FILES["highscore.py"])
    monkeypatch.chdir(tmp_path)

    done = json.loads(run([*COMMANDS["demo"], "--no-browser"]).splitlines()[-1])

    assert done.pop("operations") >= 1
    assert done == {"event": "done", "failed": 0, "crashed": 0}


@pytest.mark.usefixtures("installed")
def test_installed_package_works_with_node_and_call_commands():
    listen = COMMANDS["node"][-1]
    command = [*COMMANDS["node"][:-1], "127.0.0.1:0"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as node:
        try:
            ready = json.loads(node.stdout.readline())
            called = run([x.replace(listen, ready["listen"]) for x in COMMANDS["call"]])
        finally:
            node.terminate()

    assert (ready["event"], ready["protocol"]) == ("ready", "highscore")
    assert (called, node.returncode) == ("null\n", 0)


@pytest.mark.usefixtures("installed")
def test_installed_package_supports_capture_listing_action_and_table():
    run(COMMANDS["capture"])

    assert run([sys.executable, "-c", FILES["try_it.py"]]) == FILES["output"]


@pytest.mark.usefixtures("installed")
def test_registered_option_reaches_the_service():
    *command, listen, _, _, _ = COMMANDS["player"]  # alone, and on a free port
    command += [listen, "127.0.0.1:0"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as node:
        try:
            lines = map(json.loads, node.stdout)
            announced = next(one for one in lines if one["event"] == "announced")
        finally:
            node.terminate()

    assert announced == {"event": "announced", "points": 42}


@pytest.mark.usefixtures("installed")
def test_registered_link_is_downloaded():
    run(COMMANDS["get"])

    assert Path("scores/score.txt").read_text() == "42"


@pytest.mark.usefixtures("installed")
def test_registered_command_runs():
    assert run(COMMANDS["winner"]) == "42\n"
