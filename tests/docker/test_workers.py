"""One cluster on four worker containers, two of which fail."""

import json
import shutil
import subprocess
import time
from pathlib import Path

import pytest

from tests.docker.conftest import run

pytestmark = [pytest.mark.installs, pytest.mark.timeout(900)]
ADDRESS = "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}"


def test_lookups_survive_a_killed_and_a_disconnected_worker(project):
    shutil.copy(Path(__file__).with_name("driver.py"), project.work)
    project("--profile", "cluster", "up", "--detach", "--scale", "worker=4")
    workers = project("ps", "--quiet", "worker").split()
    addresses = [
        run("docker", "inspect", "-f", ADDRESS, one).strip() for one in workers
    ]
    faults = [["kill"], ["network", "disconnect", f"{project.name}_cluster"]]

    with subprocess.Popen(
        [*project.command, "exec", "-T", "lab", "python", "driver.py"],
        env=project.environment,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
        bufsize=1,
    ) as driver:
        reports = map(json.loads, driver.stdout)
        first, after = next(reports), []
        for fault, worker, address in zip(faults, workers, addresses, strict=False):
            began_s = time.monotonic()
            run("docker", *fault, worker)
            driver.stdin.write(f"{address}\n")
            alive = next(reports)["alive"]
            took_s = time.monotonic() - began_s
            print(f"docker {fault[0]}: on the graph after {took_s:.1f} s")  # noqa: T201
            after.append((alive, next(reports)["found"]))

    assert first["hosts"] == sorted(addresses)
    assert first["found"] == 1000
    assert first["packets"] > 2000
    assert after == [(150, 100), (100, 100)]
    assert driver.returncode == 0
