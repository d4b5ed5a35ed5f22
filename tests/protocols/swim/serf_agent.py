"""A serf agent process on a loopback address, started and killed per test."""

import asyncio
import json
import os
import shutil
import signal
import tempfile
from contextlib import suppress
from pathlib import Path
from typing import Any, Self

TIMEOUT_S = 30.0
"""Timeout for an agent to start or to reach the expected membership."""

SERF = shutil.which("serf")


class SerfAgent:
    """One serf agent; a unique `host` keeps its default ports free."""

    def __init__(self, name: str, host: str, *options: str) -> None:
        self.name, self.address, self.rpc = name, (host, 7946), f"{host}:7373"
        self.options = options
        self.process: asyncio.subprocess.Process | None = None
        self.folder = tempfile.TemporaryDirectory()

    async def __aenter__(self) -> Self:
        assert SERF is not None
        fixed = (
            f"-node={self.name}", f"-bind={self.address[0]}:{self.address[1]}",
            f"-rpc-addr={self.rpc}", "-profile=local",
            f"-event-handler=user=echo $SERF_USER_EVENT >> {self.folder.name}/events",
            "-event-handler=query:name=echo -n $SERF_SELF_NAME",
        )  # fmt: skip
        with self.log.open("wb") as log:
            self.process = await asyncio.create_subprocess_exec(
                SERF, "agent", *fixed, *self.options, stdout=log, stderr=log
            )
        try:
            await self.wait_for_members(lambda members: self.name in members)
        except BaseException:
            await self.__aexit__()
            raise
        return self

    async def __aexit__(self, *_: object) -> None:
        try:
            await self.kill()
        finally:
            self.folder.cleanup()

    @property
    def log(self) -> Path:
        """The path of the agent's log file."""
        return Path(self.folder.name) / "serf.log"

    async def kill(self) -> None:
        """Kill the agent with SIGKILL."""
        await self._stop(signal.SIGKILL)

    async def leave(self) -> None:
        """Leave the cluster gracefully, then stop the agent."""
        await self._run("leave")
        await self._stop(signal.SIGTERM)

    async def join(self, address: tuple[str, int]) -> None:
        """Join the cluster via a member."""
        await self._run("join", f"{address[0]}:{address[1]}")

    async def publish(self, name: str) -> None:
        """Broadcast a user event."""
        await self._run("event", "-coalesce=false", name)

    async def query(self, name: str) -> dict[str, Any]:
        """Broadcast a query; return its acknowledgments and responses."""
        output: dict[str, Any] = json.loads(
            await self._run("query", "-format=json", name)
        )
        return output

    def events(self) -> list[str]:
        """Return the names of the received user events, in order."""
        path = Path(self.folder.name) / "events"
        return path.read_text().split() if path.exists() else []

    async def members(self) -> dict[str, dict[str, Any]]:
        """Return the agent's member list by name; empty during startup."""
        text = await self._run("members", "-format=json")
        rows = json.loads(text)["members"] if text.startswith("{") else []
        return {row["name"]: row for row in rows}

    async def wait_for_members(self, fits: Any) -> dict[str, dict[str, Any]]:
        """Wait until the member list satisfies `fits`, and return it."""
        loop = asyncio.get_running_loop()
        until_s = loop.time() + TIMEOUT_S
        while True:
            members = await self.members()
            if fits(members):
                return members
            if loop.time() > until_s:
                log = self.log.read_text()
                raise AssertionError(f"{self.name} sees {members}\n{log}")
            await asyncio.sleep(0.05)  # each poll starts a process

    async def _run(self, verb: str, *arguments: str) -> str:
        assert SERF is not None
        process = await asyncio.create_subprocess_exec(
            SERF,
            verb,
            f"-rpc-addr={self.rpc}",
            *arguments,
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.STDOUT,
        )
        output, _ = await process.communicate()
        return output.decode()

    async def _stop(self, number: int) -> None:
        process = self.process
        assert process is not None
        with suppress(ProcessLookupError):  # it may have exited already
            process.send_signal(number)
        await process.wait()


def host(number: int) -> str:
    """Return a host unique to this process, so that tests can run in parallel."""
    return f"127.{77 + number}.{os.getpid() >> 8 & 255}.{os.getpid() & 255 or 1}"
