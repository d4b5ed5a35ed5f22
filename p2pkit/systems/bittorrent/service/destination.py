"""Checks of a download's place on disk, for faults that no piece's hash shows."""

import os
from contextlib import AbstractContextManager, nullcontext
from pathlib import Path

from p2pkit.systems._downloads import lock_download, safe_name
from p2pkit.systems.bittorrent.protocol import File, Metainfo
from p2pkit.systems.bittorrent.protocol.pieces import is_valid_piece
from p2pkit.systems.bittorrent.protocol.untrusted import MAX_NAME_BYTES, truncate_name
from p2pkit.systems.bittorrent.service.torrents import PART_SUFFIX, FileStore


def locked(name: str, store: FileStore) -> AbstractContextManager[None]:
    """Keep other processes from downloading to a name, if the store is partial."""
    part = store.root.with_name(truncate_name(safe_name(name)) + PART_SUFFIX)
    return lock_download(part) if store.is_part else nullcontext()


def adopt_old_part(metainfo: Metainfo, store: FileStore) -> None:
    """Move this torrent's files into `store` from a partial download of p2pkit 1.

    Its name has no infohash, so only a valid piece shows that it is of this torrent.
    """
    name = metainfo.name + PART_SUFFIX
    if len(name.encode()) > MAX_NAME_BYTES:
        name = f"{truncate_name(metainfo.name, 200)}.{metainfo.infohash.hex()[:8]}"
        name += PART_SUFFIX
    names = {name, *(part for file in metainfo.files for part in file.path)}
    if os.name == "nt" and any(safe_name(part) != part for part in names):
        return
    root = store.root.parent / name
    if os.path.lexists(store.root) or not os.path.lexists(root):
        return
    with FileStore(metainfo.files, root, is_part=True) as old:
        valid = (is_valid_piece(metainfo, old, i) for i in range(metainfo.count))
        if find_conflict(old) or not any(valid):
            return
    for file, local in zip(metainfo.files, store.files, strict=True):
        source = root.joinpath(*file.path)
        if not file.is_padding and os.path.lexists(source):
            os.renames(source, store.root.joinpath(*local.path))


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
