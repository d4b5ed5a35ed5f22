"""Checks of a download's place on disk, for faults that no piece's hash shows."""

import os
from collections.abc import Iterator
from contextlib import AbstractContextManager, nullcontext
from pathlib import Path

from p2pkit.systems._locks import lock_download
from p2pkit.systems.bittorrent.protocol import File
from p2pkit.systems.bittorrent.service.torrents import FileStore


def locked(store: FileStore) -> AbstractContextManager[None]:
    """Keep other processes from a download, if it is partial."""
    return lock_download(store.root) if store.is_part else nullcontext()


def find_conflict(store: FileStore) -> Path | None:
    """Return an entry that is too long, a wrong link, or of the wrong kind, if any."""
    files = [file for file in store.files if not file.is_padding]
    folders = {file.path[:depth] for file in files for depth in range(len(file.path))}
    entries: dict[tuple[str, ...], File | None] = dict.fromkeys(sorted(folders))
    entries |= {file.path: file for file in files}
    for parts, file in entries.items():
        path = store.root.joinpath(*parts)
        if os.path.lexists(path) and not _fits(path, file, store):
            return path
    return None


def _fits(path: Path, file: File | None, store: FileStore) -> bool:
    """Return whether an existing path can be this file; None stands for a folder."""
    if file is not None and file.link is not None:
        target = os.path.realpath(store.root.joinpath(*file.link))
        is_replaced = store.is_part and (path.is_symlink() or path.is_file())
        return is_replaced or os.path.realpath(path) == target
    if store.is_part and path.is_symlink():  # a write would change another file
        return False
    if file is None:
        return path.is_dir()
    return path.is_file() and path.stat().st_size <= file.length


def leftovers(store: FileStore) -> Iterator[Path]:
    """Yield the files in a partial download that its torrent does not list."""
    listed = {file.path for file in store.files}
    for path in sorted(store.root.rglob("*")) if store.is_part else ():
        inside = path.relative_to(store.root)
        if inside.parts not in listed and (path.is_symlink() or not path.is_dir()):
            yield inside
