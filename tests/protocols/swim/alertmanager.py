"""Alertmanager processes on loopback addresses, started and killed per test."""

import asyncio
import json
import shutil
import tempfile
from contextlib import suppress
from pathlib import Path
from typing import Any, Self
from urllib.error import URLError
from urllib.request import Request, urlopen

TIMEOUT_S = 30.0
"""Timeout for a process to start or to reach the expected membership."""

ALERTMANAGER = shutil.which("prometheus-alertmanager")
MINIMAL_CONFIG = "route: {receiver: nobody}\nreceivers: [{name: nobody}]\n"


class Alertmanager:
    """One Alertmanager process; a unique `host` keeps its default ports free."""

    def __init__(self, host: str, *peers: str) -> None:
        self.host, self.peers = host, peers
        self.process: asyncio.subprocess.Process | None = None
        self.folder = tempfile.TemporaryDirectory()

    async def __aenter__(self) -> Self:
        assert ALERTMANAGER is not None
        folder = Path(self.folder.name)
        (folder / "config.yml").write_text(MINIMAL_CONFIG)
        with (folder / "log").open("wb") as log:
            self.process = await asyncio.create_subprocess_exec(
                ALERTMANAGER,
                f"--config.file={folder}/config.yml",
                f"--storage.path={folder}",
                f"--web.listen-address={self.host}:9093",
                f"--cluster.listen-address={self.host}:9094",
                *(f"--cluster.peer={peer}:9094" for peer in self.peers),
                stdout=log,
                stderr=log,
            )
        try:
            await self.wait_for_members(1)
        except BaseException:
            await self.__aexit__()
            raise
        return self

    async def __aexit__(self, *_: object) -> None:
        assert self.process is not None
        try:
            with suppress(ProcessLookupError):
                self.process.kill()
            await self.process.wait()
        finally:
            self.folder.cleanup()

    async def wait_for_members(self, count: int) -> set[str]:
        """Wait until it lists `count` members, including itself; return their names."""
        loop = asyncio.get_running_loop()
        until_s = loop.time() + TIMEOUT_S
        names: set[str] = set()
        while loop.time() < until_s:
            with suppress(URLError):  # it is still starting
                status = await self._request("status")
                names = {one["name"] for one in status["cluster"]["peers"]}
            if len(names) >= count:
                return names
            await asyncio.sleep(0.05)
        log = (Path(self.folder.name) / "log").read_text()
        raise AssertionError(f"{self.host} sees {names}\n{log}")

    async def silence(self, comment: str) -> None:
        """Create a silence, which Alertmanager gossips to its peers."""
        matcher = {"name": "a", "value": "b", "isRegex": False, "isEqual": True}
        times = {"startsAt": "2000-01-01T00:00:00Z", "endsAt": "2100-01-01T00:00:00Z"}
        texts = {"createdBy": "test", "comment": comment}
        await self._request("silences", {"matchers": [matcher]} | times | texts)

    async def silences(self) -> list[str]:
        """Return the comments of the silences it knows."""
        return [one["comment"] for one in await self._request("silences")]

    async def _request(self, what: str, body: Any = None) -> Any:
        url = f"http://{self.host}:9093/api/v2/{what}"
        data = None if body is None else json.dumps(body).encode()
        request = Request(url, data, {"Content-Type": "application/json"})

        def ask() -> Any:
            with urlopen(request, timeout=TIMEOUT_S) as answer:
                return json.load(answer)

        return await asyncio.to_thread(ask)
