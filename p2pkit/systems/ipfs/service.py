"""IPFS on disk: a file-backed block store, and conversion between files and DAGs."""

import os
import shutil
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import IO

from p2pkit.core import LocalProtocolError
from p2pkit.core.errors import os_errors_as
from p2pkit.runtime.files import user_path
from p2pkit.systems._downloads import describe_rename, local_names
from p2pkit.systems.ipfs.protocol import car
from p2pkit.systems.ipfs.protocol.cid import Cid, ContentError
from p2pkit.systems.ipfs.protocol.dag import Blocks, NotFound, StoreFull, measure
from p2pkit.systems.ipfs.protocol.exporter import entries, read
from p2pkit.systems.ipfs.protocol.importer import PROFILES, Importer, Profile
from p2pkit.systems.ipfs.protocol.unixfs import DagNode, Kind, Link


class DiskBlocks(Blocks):
    """Blocks in an append-only CAR file; only their offsets are kept in memory.

    A damaged block counts as missing, and a half-written last block is truncated.
    """

    def __init__(self, file: IO[bytes], max_bytes: int) -> None:
        super().__init__(max_bytes)
        self._file = file
        self._offsets: dict[bytes, tuple[int, int]] = {}
        file.seek(0)
        reader = car.CarReader(file, skip_damaged=True)
        with suppress(ContentError):
            for cid, block in reader:
                self._offsets[cid.multihash] = reader.at - len(block), len(block)
                self._count(cid, block)
        if file.seek(0, os.SEEK_END) - reader.at > car.MAX_SECTION_BYTES:
            reason = f"{file.name} is damaged after byte {reader.at:,}: move it away"
            raise ContentError(reason)
        file.truncate(file.seek(reader.at))
        if not reader.at:
            file.write(car.header(car.NO_ROOT))

    def _read(self, cid: Cid) -> bytes:
        start, length = self._offsets[cid.multihash]
        self._file.seek(start)
        if not cid.names(block := self._file.read(length)):
            del self._cids[cid.multihash]
            reason = f"block {cid} has changed on the disk: get it again"
            raise NotFound(reason)
        return block

    def _write(self, cid: Cid, block: bytes) -> None:
        with os_errors_as(StoreFull, f"block {cid} cannot be stored"):
            self._file.seek(0, os.SEEK_END)
            self._file.write(car.section(cid, block))
            self._file.flush()
        self._offsets[cid.multihash] = self._file.tell() - len(block), len(block)


@contextmanager
def open_blocks(folder: Path, name: str = "") -> Iterator[DiskBlocks]:
    """Open a store limited by free disk space; without a `name` it is temporary."""
    folder.mkdir(parents=True, exist_ok=True)
    path = folder / name
    with path.open("a+b") if name else tempfile.TemporaryFile(dir=folder) as file:
        yield DiskBlocks(file, shutil.disk_usage(folder).free + file.tell())


def add_path(
    path: Path | str,
    blocks: Blocks | None = None,
    profile: Profile | str = "default",
    *,
    hidden: bool = False,
) -> Cid:
    """Return the CID of a file or folder; its blocks go to `blocks`, if given.

    As with ``ipfs add -r``, a symlink is kept as a link, and names that start with a
    dot are left out unless `hidden` is true.
    """
    importer = Importer(blocks, profile)

    def link(path: Path) -> Link:
        if path.is_symlink():
            return importer.node(DagNode(Kind.SYMLINK, os.readlink(bytes(path))))
        if path.is_dir():
            inside = [
                child for child in path.iterdir() if hidden or child.name[0] != "."
            ]
            return importer.folder({child.name: link(child) for child in inside})
        if path.exists() and not path.is_file():  # a pipe or device may never end
            reason = f"{path} is neither a file nor a folder: move it away"
            raise LocalProtocolError(reason)
        with path.open("rb") as file:
            return importer.file(file)

    return link(user_path(path)).cid


def has_cid(path: Path, cid: Cid) -> bool:
    """Return whether `path` hashes to this CID under one of the known profiles."""
    profiles = [
        profile for profile in PROFILES.values() if profile.version == cid.version
    ]
    cids = (add_path(path, None, profile, hidden=True) for profile in profiles)
    return os.path.lexists(path) and cid in cids


def write_path(
    root: Cid,
    blocks: Blocks,
    path: Path | str,
    on_rename: Callable[[str], object] = lambda _: None,
) -> None:
    """Write a file or folder atomically, never overwriting different content.

    `on_rename` gets a message for each name that cannot be kept on this disk.
    """
    measure(blocks, root)
    path = user_path(path)
    with tempfile.TemporaryDirectory(".part", ".", path.parent) as scratch:
        _extract(root, blocks, extracted := Path(scratch, path.name), on_rename)
        if not os.path.lexists(path):
            extracted.rename(path)
        elif add_path(path, hidden=True) != add_path(extracted, hidden=True):
            reason = (
                f"{path} already exists with different content: move it, or "
                "choose another folder"
            )
            raise LocalProtocolError(reason)


def _extract(
    cid: Cid, blocks: Blocks, path: Path, warn: Callable[[str], object]
) -> None:
    """Create `path`, failing if it exists, so that no symlink is ever followed."""
    node = blocks.node(cid)
    if node.is_folder:
        path.mkdir()
        children = entries(blocks, cid)
        for name, local in local_names(children, path).items():
            if local != name:
                warn(describe_rename(name, local))
            _extract(children[name], blocks, path / local, warn)
    elif node.kind is Kind.SYMLINK:
        path.symlink_to(os.fsdecode(node.data))
    else:
        with path.open("xb") as file:
            file.writelines(
                step for step in read(blocks, cid) if isinstance(step, bytes)
            )
