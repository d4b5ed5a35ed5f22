"""Package storage on disk, and an HTTP mirror that pip and apt install from."""

import asyncio
import os
import re
import subprocess
import zipfile
import zlib
from collections.abc import AsyncGenerator, Callable, Iterator, Sequence
from contextlib import suppress
from email.parser import BytesHeaderParser
from email.utils import formatdate
from functools import partial
from pathlib import Path
from subprocess import PIPE
from urllib.parse import quote

from p2pkit.core import LocalProtocolError, P2PError, Recent, TransportError, brief
from p2pkit.core.errors import os_errors_as
from p2pkit.net.node import NetNode
from p2pkit.protocols.http import Request, Response
from p2pkit.systems.updates.protocol import Updates, indexes
from p2pkit.systems.updates.protocol import messages as m
from p2pkit.systems.updates.protocol.messages import Entry, block_bytes
from p2pkit.systems.updates.protocol.node import BlockStore
from p2pkit.systems.web import StreamedResponse, text

MAX_METADATA_BYTES = 1 << 16

POLL_S = 0.02
"""Interval at which a response polls for its next block."""


class DiskStore(BlockStore):
    """A store that reads shared files in place and writes fetched ones to `cache`."""

    def __init__(self, cache: Path) -> None:
        self.cache = cache
        self.shared = dict[bytes, Path]()

    def read(self, entry: Entry, index: int) -> bytes:
        """Read a block from disk; return empty bytes if its file is missing."""
        path = self.shared.get(entry.id, self.cache / entry.id.hex())
        with suppress(OSError), path.open("rb") as file:
            file.seek(index * block_bytes(entry.size))
            return file.read(block_bytes(entry.size))
        return b""

    def write(self, entry: Entry, index: int, data: bytes) -> None:
        """Store a block, or raise `TransportError`."""
        path = self.cache / entry.id.hex()
        failure = f"{entry.name} cannot be kept in {self.cache}"
        with os_errors_as(TransportError, failure):
            path.touch()
            with path.open("r+b") as file:
                file.seek(index * block_bytes(entry.size))
                file.write(data)

    def remove(self, entry: Entry) -> None:
        """Delete a fetched file."""
        (self.cache / entry.id.hex()).unlink(missing_ok=True)


class PackageScanner:
    """Scans folders for packages; a file is read again only when it changes."""

    def __init__(self, roots: Sequence[Path], warn: Callable[[str], None]) -> None:
        self.roots = roots
        self._warn = warn
        self._cache: dict[tuple[Path, int, int], Entry | None] = {}

    def scan(self) -> dict[Entry, Path]:
        """Return the current packages; of several with one name, the first wins."""
        before, self._cache = self._cache, {}
        named: dict[str, tuple[Entry, Path]] = {}
        for path in self._paths():
            with suppress(OSError):  # deleted just now
                stat = path.stat()
                key = path, stat.st_size, stat.st_ctime_ns
                entry = before[key] if key in before else self._build_entry(*key[:2])
                self._cache[key] = entry
                if entry is not None:
                    named.setdefault(entry.name, (entry, path))
        return dict(named.values())

    def _paths(self) -> Iterator[Path]:
        for root in self.roots:
            below = [
                Path(folder, name)
                for folder, _, names in os.walk(root)
                for name in names
            ]
            for path in sorted(below) or [root]:
                is_package = path.suffix == ".deb" or indexes.project_of(path.name)
                if is_package and path.name[0] != "." and os.path.isfile(path):
                    yield path

    def _build_entry(self, path: Path, size: int) -> Entry | None:
        why = "its name has letters that no package's has"
        if not 0 < size <= m.MAX_BLOCKS * m.MAX_BLOCK_BYTES:
            why = "it is empty, or over 2 GiB"
        elif re.match(m.NAME_PATTERN, path.name):
            try:
                with path.open("rb") as file:
                    blocks = iter(partial(file.read, block_bytes(size)), b"")
                    return Entry.of(path.name, blocks, self._metadata(path))
            except (OSError, ValueError) as error:
                why = str(error)
        self._warn(f"{path} is not shared: {why}")
        return None

    def _metadata(self, path: Path) -> str:
        """Return the control file of a .deb, or a wheel's Requires-Python."""
        try:
            if path.suffix == ".deb":
                command = ["dpkg-deb", "--field", str(path.absolute())]
                out = subprocess.check_output(command, stderr=PIPE, timeout=60)
                return out[:MAX_METADATA_BYTES].decode(errors="replace")
            return _requires_python(path) if path.suffix == ".whl" else ""
        except FileNotFoundError:
            self._warn(f"{path} cannot be listed for apt: install dpkg, which reads it")
        except (
            subprocess.SubprocessError, zipfile.BadZipFile, zlib.error, EOFError,
            OSError, RuntimeError, ValueError,
        ):  # fmt: skip
            self._warn(f"{path} is damaged, and will not install: replace it")
        return ""


def _requires_python(path: Path) -> str:
    with zipfile.ZipFile(path) as wheel:
        for name in wheel.namelist():
            if re.fullmatch(r"[^/]+\.dist-info/METADATA", name):
                with wheel.open(name) as file:
                    metadata = BytesHeaderParser().parsebytes(
                        file.read(MAX_METADATA_BYTES)
                    )
                return str(metadata.get("Requires-Python", ""))
    return ""


class Mirror:
    """Serves a pip index under ``/simple/`` and a flat apt repository."""

    def __init__(self, node: NetNode, warn: Callable[[str], None]) -> None:
        self.network = node.network
        self._warn = warn
        self.node: Updates = node.protocol
        self.repo = self.node.spreading
        self._disputed = Recent[str, None](1 << 14)

    async def answer(self, request: Request) -> Response | StreamedResponse:
        """Respond to an HTTP request from pip or apt."""
        match [part for part in request.path.split("/") if part not in ("", ".")]:
            case []:
                names = [entry.name for entry in await self._entries()]
                return text(200, "\n".join(names) or ("no peer shares a package yet"))
            case ["simple", *project] if len(project) < 2:
                name = indexes.normalize_name("".join(project))
                return await self._serve_index(request, name)
            case ["Release"]:
                listed = indexes.render_packages(await self._entries())
                return Response(200, indexes.release(listed, formatdate(usegmt=True)))
            case ["Packages"]:
                return Response(200, indexes.render_packages(await self._entries()))
            case ["files", name]:
                return await self._serve_file(name)
        return text(404, "pip's index is /simple/, and apt's repository is / with ./")

    async def _entries(self) -> list[Entry]:
        """Wait for a pending join, refresh, and return the available packages."""
        node = self.node
        trust = self.repo.trust
        timeout_s = node.config.patience_s
        await self.network.run_until(lambda: not node.joining.operation, timeout_s)
        await self.network.run(node.refresh(), 10 * timeout_s)
        for name in sorted(trust.disputed.keys() - self._disputed.keys()):
            self._disputed.put(name, None)
            try:
                node.entry(name)
            except LocalProtocolError as error:
                self._warn(str(error))
        return [trust.files[name] for name in sorted(trust.files)]

    async def _serve_index(self, request: Request, project: str) -> Response:
        proper = f"/simple/{project}/" if project else "/simple/"
        if request.path != proper:
            return Response(301, headers=(("Location", quote(proper)),))
        entries = await self._entries()
        form = indexes.negotiate(request.header("accept"))
        if not project:
            page = indexes.projects_page(entries, form)
        elif files := [x for x in entries if indexes.project_of(x.name) == project]:
            page = indexes.project_page(project, files, form)
        else:
            hint = "/simple/ lists the available projects"
            return text(404, f"no peer offers {brief(project)}: {hint}")
        headers = ("Content-Type", form), ("Vary", "Accept")
        return Response(200, page.encode(), headers)

    async def _serve_file(self, name: str) -> Response | StreamedResponse:
        """Stream a file as its blocks arrive, so the client does not time out."""
        if name not in self.repo.trust.files:
            await self._entries()
        try:
            entry = self.node.entry(name)
        except LocalProtocolError as error:
            return text(404, str(error))
        fetched = self.node.fetch(name)
        size = block_bytes(entry.size)
        held = self.repo.stored[entry.id][1]

        async def block(index: int) -> bytes:
            while index not in held and not fetched.done:  # noqa: ASYNC110  # no event tells
                await asyncio.sleep(POLL_S)
            data: bytes = self.repo.store.read(entry, index)
            if not entry.verify_block(index, data):
                reason = str(fetched.error or f"{name} has changed on disk: try again")
                self._warn(reason)
                raise P2PError(reason)
            return data

        async def read(start: int, end: int) -> AsyncGenerator[bytes]:
            for offset in range(start - start % size, end, size):
                yield (await block(offset // size))[
                    max(0, start - offset) : end - offset
                ]

        await block(0)  # fail early, while an error response can still be sent
        headers = (("Content-Type", "application/octet-stream"),)
        return StreamedResponse(read, entry.size, headers)
