"""An isolated Compose project that uses the image built by `make image`."""

import os
import re
import shutil
import socket
import subprocess
import uuid
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
IMAGE = os.environ.get("TAG", "p2pkit")


def run(*command, **options):
    """Return a command's stdout; on failure, show its stdout and stderr."""
    done = subprocess.run(
        [*map(str, command)], capture_output=True, text=True, **options
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


class Project:
    """The services of docker/compose.yaml, with a unique name, port and folder."""

    def __init__(self, work):
        with socket.create_server(("127.0.0.1", 0)) as free:
            self.port = free.getsockname()[1]
        self.name, self.work = f"p2pkit-test-{uuid.uuid4().hex[:8]}", work
        plugin = subprocess.run(["docker", "compose", "version"], capture_output=True)
        program = ["docker-compose"] if plugin.returncode else ["docker", "compose"]
        self.command = [*program, "-f", ROOT / "docker/compose.yaml", "-p", self.name]
        self.environment = os.environ | {
            "P2PKIT_IMAGE": IMAGE,
            "P2PKIT_PORT": str(self.port),
            "P2PKIT_WORK": str(work),
        }

    def __call__(self, *arguments, **options):
        return run(*self.command, *arguments, env=self.environment, **options)

    def up(self):
        """Start JupyterLab, wait until it is healthy; return the printed address."""
        self("up", "--detach", "--wait", "lab")
        printed = rf"http://127\.0\.0\.1:{self.port}/lab\S*\?token=\w+"
        return re.findall(printed, self("logs", "lab"))[-1]

    def down(self):
        self("--profile", "cluster", "down", "--volumes", "--timeout", "20")


@pytest.fixture
def project(tmp_path):
    assert shutil.which("docker"), "these tests need Docker; make test does not"
    (tmp_path / "work").mkdir()
    project = Project(tmp_path / "work")
    yield project
    project.down()
