"""Run the steps of the page "Test asyncio code" and check its documented output.

Each step runs in a subprocess, so that no patched function leaks into this process.
"""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.docs.blocks import BLOCK, PAGE, matches

pytestmark = [pytest.mark.slow, pytest.mark.sockets]


pytest.importorskip("kademlia")

BLOCKS = BLOCK.findall(PAGE.with_name("asyncio.md").read_text(encoding="utf-8"))
TEST = "-m", "p2pkit", "test", "test_dht.py"


def python(folder: Path, *arguments: str, status: int = 0) -> str:
    for _, title, text in BLOCKS:
        if title:
            (folder / title).write_text(text)
    command = [sys.executable, *arguments]
    run = subprocess.run(command, cwd=folder, capture_output=True, text=True)
    assert run.returncode == status, run.stdout + run.stderr
    library_log = ("[kademlia.", "[rpcudp.")
    assert [x for x in run.stderr.splitlines() if not x.startswith(library_log)] == []
    return run.stdout


def test_both_documented_bugs_are_found(tmp_path: Path) -> None:
    expected = next(text for kind, _, text in BLOCKS if kind == "text")

    found = python(tmp_path, *TEST, "--seeds", "10", status=1)

    assert matches(expected, found), found


def test_a_seed_gives_the_same_bytes_in_another_process(tmp_path: Path) -> None:
    found = python(tmp_path, *TEST, "--twice", "--only", "partitioned")

    assert "messages and events were equal" in found


def test_the_capture_shows_the_bytes_of_the_library(tmp_path: Path) -> None:
    check = r"print(b'\x92\xa5store' in packets.path.read_bytes())"

    found = python(tmp_path, "-c", f"from explore import packets; {check}")

    assert found.endswith("True\n")
