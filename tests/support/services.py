"""Helpers that run `p2pkit node` services in one event loop and build their inputs."""

import asyncio
import shutil
import subprocess
import zipfile
from contextlib import AsyncExitStack, asynccontextmanager
from functools import wraps
from importlib import import_module

import pytest

from p2pkit.cli.node import NodePlan
from p2pkit.core import Crashed
from p2pkit.net import Network

SYSTEMS = {"stream": "streaming", "updates": "updates"}  # by protocol


def needs(program):
    return pytest.mark.skipif(not shutil.which(program), reason=f"{program} is missing")


def in_loop(test):
    @wraps(test)
    def run(**arguments):
        asyncio.run(test(**arguments))

    return run


class Fleet:
    def __init__(self, protocol, stack, network, trace):
        self.protocol, self.stack, self.network = protocol, stack, network
        self.trace, self.nodes = trace, []

    async def add(self, *settings, **options):
        """Start a node that joins via the first node; return it and its JSON line."""
        plan = NodePlan.of(self.protocol, None, None, settings, None, False)
        cli = import_module(f"p2pkit.systems.{SYSTEMS[self.protocol]}.cli")
        service = cli.prepare(plan, **options)
        name, kind = f"n{len(self.nodes):02}", plan.protocol_class
        node = self.network.add(name, kind, plan.listen, config=plan.config)
        joined = node.protocol.bootstrap([one.me.address for one in self.nodes[:1]])
        self.nodes.append(node)
        status = await self.stack.enter_async_context(service(node))
        await self.network.run(joined, 30)
        return node, status

    def events(self, kind):
        return [one.event for one in self.trace if isinstance(one.event, kind)]


@asynccontextmanager
async def fleet_of(protocol):
    trace = []
    async with (
        Network(seed=7, on_record=trace.append) as network,
        AsyncExitStack() as stack,
    ):
        fleet = Fleet(protocol, stack, network, trace)
        yield fleet
    assert fleet.events(Crashed) == []


async def run_program(*command, **options):
    """Run a program without blocking the event loop and return its output."""
    words = [str(one) for one in command]
    done = await asyncio.to_thread(
        subprocess.run, words, capture_output=True, text=True, timeout=90, **options
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout + done.stderr


def ffmpeg_source(*options):
    """Return an ffmpeg command for a test pattern with a tone, at 25 fps."""
    return [
        "ffmpeg", "-nostdin", "-v", "error", *options,
        "-f", "lavfi", "-i", "testsrc2=size=320x180:rate=25",
        "-f", "lavfi", "-i", "sine",
        "-c:v", "libx264", "-preset", "ultrafast", "-tune", "zerolatency", "-g", "25",
        "-c:a", "aac",
    ]  # fmt: skip


def wheel(folder, text, version="1.0", python=">=3"):
    folder.mkdir(exist_ok=True)
    path, info = (
        folder / f"My_Tool-{version}-py3-none-any.whl",
        f"My_Tool-{version}.dist-info",
    )
    about = f"Name: My_Tool\nVersion: {version}\nRequires-Python: {python}\n"
    files = {
        "my_tool.py": text,
        f"{info}/METADATA": f"Metadata-Version: 2.1\n{about}",
        f"{info}/WHEEL": "Wheel-Version: 1.0\nRoot-Is-Purelib: true\n",
        f"{info}/RECORD": "",
    }
    with zipfile.ZipFile(path, "w") as archive:
        for name, content in files.items():
            archive.writestr(zipfile.ZipInfo(name), content)
    return path


def deb(folder, text):
    tree = folder.with_suffix(".tree")
    (tree / "DEBIAN").mkdir(0o755, parents=True)
    (tree / "tool.txt").write_text(text)
    (tree / "DEBIAN/control").write_text(
        "Package: my-tool\nVersion: 1:1.0+a~1\nArchitecture: all\n"
        "Maintainer: Zoë <z@example.org>\nDescription: a tool\n of two\n .\n parts\n",
        "utf-8",
    )
    path = folder / "my-tool_1%3a1.0+a~1_all.deb"  # as apt names it in its cache
    command = ["dpkg-deb", "--root-owner-group", "-Zgzip", "--build", tree, path]
    subprocess.run(command, check=True, capture_output=True)
