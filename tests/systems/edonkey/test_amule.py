"""Unmodified aMule against our server and peers; the scenarios are in amule.py."""

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from p2pkit.cluster.processes.private import why_no_private_network
from tests.support.sizes import large

pytestmark = pytest.mark.sockets


# The last two take minutes: aMule publishes its files a minute after its start.
# CI runs only the first, because the others sometimes stall; see docs/edonkey.md.
@pytest.mark.slow
@pytest.mark.parametrize(
    "scenario",
    [
        "hashes",
        large("downloads_from_us"),
        large("publishes_and_searches"),
        large("hashes_and_uploads"),
    ],
)
@pytest.mark.skipif(
    not all(map(shutil.which, ("amuled", "amulecmd", "ip"))),
    reason="aMule is not installed: apt-get install amule-daemon amule-utils iproute2",
)
@pytest.mark.timeout(900)
def test_interoperates_with_amule(scenario, tmp_path):
    if refusal := why_no_private_network():
        pytest.skip(str(refusal))
    command = [sys.executable, "-m", "tests.systems.edonkey.amule", scenario, tmp_path]
    root = Path(__file__).parents[3]

    done = subprocess.run(command, cwd=root, capture_output=True, text=True)

    assert done.returncode == 0, done.stderr
