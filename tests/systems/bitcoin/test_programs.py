"""Third-party Bitcoin nodes exchange blocks and transactions with ours."""

import json
import shutil
import subprocess
import sys

import pytest

from tests.repository.tree import ROOT
from tests.support.sizes import large
from tests.systems.bitcoin.programs import NO_NETWORK

pytestmark = pytest.mark.sockets


@pytest.mark.slow
@pytest.mark.timeout(240)
@pytest.mark.parametrize(
    "setting", ["sync=headers", large("sync=blocks"), large("compact=true")]
)
@pytest.mark.parametrize("program", ["bitcoind-sv", large("bcoin"), large("bitcoind")])
def test_a_real_node_syncs_relays_and_reorganizes_with_ours(program, setting):
    if shutil.which(program) is None:
        pytest.skip(f"{program} is missing: see docs/bitcoin.md")
    command = [sys.executable, "-m", "tests.systems.bitcoin.programs", program, setting]

    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True)

    if done.returncode == NO_NETWORK:
        pytest.skip("this machine gives no private network")
    assert done.returncode == 0, done.stderr
    report = json.loads(done.stdout)
    assert (report["ban scores"], report["troubles"]) == ([0, 0], [])
