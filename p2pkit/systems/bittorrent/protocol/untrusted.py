"""Validation of torrents from others, for ``metainfo.py``.

A torrent chooses file names on our disk and how much memory we use. Like libtorrent, we
accept sloppy encoding and replace unusable names; each replacement leaves a note. What
is inconsistent or too large raises `LocalProtocolError`.

A name in a legacy code page without a ``.utf-8`` twin gets replacement characters, and
web seeds are asked for the replaced name.
"""

from base64 import b32decode
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import PurePosixPath
from typing import Any, NoReturn

from msgspec import Struct

from p2pkit.core import LocalProtocolError, RemoteProtocolError
from p2pkit.systems.bittorrent.protocol import lenient

MAX_TORRENT_BYTES = 1 << 25
"""Maximum torrent file size; 32 MiB can describe several terabytes."""

MAX_VALUES = 5_000_000
"""Maximum bencoded values in a torrent; this bounds the memory for decoding."""

MAX_FILES = 100_000
MAX_FOLDERS = 200_000
MAX_DEPTH = 100
MAX_WARNINGS = 20
MAX_PIECE_BYTES = 1 << 30
MIN_TREE_BYTES = 1 << 14
"""Minimum piece length in version 2, which has one hash per 16 KiB block."""

MAX_PIECES = 1 << 20
"""Maximum pieces per torrent; more would exceed the longest accepted bitfield."""

SHA256 = "1220"
"""The multihash prefix in a magnet link: SHA-256, 32 bytes."""

BITCOMET_PADDING = b"_____padding_file_"

# The longest name that file systems accept, and the length of truncated names.
MAX_NAME_BYTES = 255
SHORTENED_BYTES = 240


class File(Struct, frozen=True):
    """One file: its path below the torrent's name, empty if it is the only one.

    A padding file aligns the next file to a piece; its zeros are not stored.
    """

    path: tuple[str, ...]
    length: int
    is_padding: bool = False
    root: bytes = b""  # its Merkle root in version 2
    is_executable: bool = False
    link: tuple[str, ...] | None = None  # a symlink's target, below the torrent's name


def decode_dict(data: bytes) -> dict[bytes, Any]:
    """Decode a bencoded dictionary, enforcing the size limits."""
    require_size(len(data))
    if sum(map(data.count, b"ldi:")) > MAX_VALUES:  # each value has one of these
        _refuse(f"it has more than {MAX_VALUES:,} values")
    try:
        decoded = lenient.decode(data)
    except RemoteProtocolError:
        decoded = None
    if not isinstance(decoded, dict):
        _refuse("it is no bencoded dictionary, or a damaged one")
    return decoded


def require_size(size: int) -> None:
    """Raise `LocalProtocolError` for a torrent that is too long to be read."""
    if size > MAX_TORRENT_BYTES:
        _refuse(f"it has {size:,} bytes, and the limit is {MAX_TORRENT_BYTES:,}")


def _urls(named: Any, depth: int = 2) -> Iterator[str]:
    if isinstance(named, bytes) and named.strip():
        yield named.decode(errors="replace").strip()
    elif isinstance(named, list) and depth:
        for element in named:
            yield from _urls(element, depth - 1)


def trackers(whole: dict[bytes, Any]) -> tuple[str, ...]:
    """Return the trackers that a torrent names, in its order (BEP 3, 12)."""
    named = [*_urls(whole.get(b"announce")), *_urls(whole.get(b"announce-list"))]
    return tuple(dict.fromkeys(url for url in named if ":" in url))


def web_seeds(whole: dict[bytes, Any]) -> tuple[str, ...]:
    """Return the web servers that have the content too (BEP 19)."""
    return tuple(dict.fromkeys(_urls(whole.get(b"url-list"))))


def info(data: bytes) -> dict[bytes, Any]:
    """Decode an info dictionary, validating its name, pieces and piece length."""
    meta = decode_dict(data)
    version = meta.get(b"meta version", 1)
    size = meta.get(b"piece length")
    if version not in (1, 2):
        _refuse(f"it is of version {version!r:.20}, and 1 and 2 are known")
    hashes = meta.get(b"file tree" if is_v2_only(meta) else b"pieces")
    is_fit = isinstance(hashes, dict if is_v2_only(meta) else bytes)
    if not is_fit or not isinstance(prefer_utf8(meta, b"name"), bytes):
        _refuse("its name or the hashes of its pieces are missing")
    least = MIN_TREE_BYTES if is_v2_only(meta) else 1
    if type(size) is not int or not least <= size <= MAX_PIECE_BYTES:
        allowed = f"{least:,} to {MAX_PIECE_BYTES:,}"
        _refuse(f"its pieces have {size!r:.20} bytes each, and {allowed} are allowed")
    if is_v2_only(meta) and size & (size - 1):
        _refuse(f"its pieces have {size} bytes each, which is no power of two")
    return meta


def prefer_utf8(meta: dict[bytes, Any], key: bytes) -> Any:
    """Return a name or path field, preferring its ``.utf-8`` variant if present."""
    return meta.get(key + b".utf-8") or meta.get(key)


def is_v2_only(meta: dict[bytes, Any]) -> bool:
    """Return whether an info dictionary is of version 2 alone (BEP 52)."""
    return meta.get(b"meta version") == 2 and b"pieces" not in meta


def require_hashes(meta: dict[bytes, Any], length: int) -> None:
    """Raise `LocalProtocolError` unless there is one hash for each piece."""
    pieces = -(-length // meta[b"piece length"])
    if not length:
        _refuse("it has no content")
    hashes = pieces if is_v2_only(meta) else len(meta[b"pieces"]) / 20
    if hashes != pieces:
        _refuse(f"{length:,} bytes do not make as many pieces as it has hashes")
    if pieces > MAX_PIECES:
        _refuse(f"it has {pieces:,} pieces, and the limit is {MAX_PIECES:,}")


def require_layers(are_right: bool) -> None:
    """Raise `LocalProtocolError` if the piece layers do not match the file roots."""
    if not are_right:
        _refuse("the hashes of its pieces do not fit those of its files")


def layers(whole: dict[bytes, Any]) -> dict[bytes, bytes]:
    """Return the version 2 piece layers, by the root hash of their file."""
    if not isinstance(meta := whole.get(b"piece layers"), dict):
        return {}
    return {root: layer for root, layer in meta.items() if isinstance(layer, bytes)}


class PathSanitizer:
    """Turns a torrent's files into paths that stay inside one folder and do not clash.

    `notes` describes the first names that had to be changed.
    """

    def __init__(self) -> None:
        self.notes: list[str] = []
        # By folder number and name: the number of a folder, or 0 for a file.
        self._entries: dict[tuple[int, str], int] = {}
        self._copies: dict[tuple[int, str], int] = {}

    def name(self, part: Any, otherwise: str = "_") -> str:
        """Return one path component, sanitized for use as a file name."""
        if not isinstance(part, bytes):
            _refuse("a file name is not a string")
        original = part.decode(errors="replace")
        name = original.replace("/", "").replace("\\", "").replace("\0", "")
        name = otherwise if name in ("", ".", "..") else name
        if len(name.encode()) > MAX_NAME_BYTES:
            name = truncate_name(name)
        if name != original:
            self._add_warning(f"the name {original[:60]!r} is saved as {name[:60]!r}")
        return name

    def files(self, meta: dict[bytes, Any]) -> Iterator[File]:
        """Yield the files listed in a BitTorrent v1 info dictionary."""
        if (listed := meta.get(b"files")) is None:
            yield File((), _length(meta), is_executable=b"x" in _attributes(meta))
            return
        if not isinstance(listed, list) or len(listed) > MAX_FILES:
            many = f"{len(listed):,} files" if isinstance(listed, list) else "no list"
            _refuse(f"it lists {many}, and the limit is {MAX_FILES:,} files")
        for file_entry in listed:
            path = (
                prefer_utf8(file_entry, b"path")
                if isinstance(file_entry, dict)
                else None
            )
            last = path[-1] if path and isinstance(path, list) else None
            is_bitcomet = isinstance(last, bytes) and last.startswith(BITCOMET_PADDING)
            if is_bitcomet or (
                isinstance(file_entry, dict) and b"p" in _attributes(file_entry)
            ):
                yield File(
                    (".pad", str(_length(file_entry))),
                    _length(file_entry),
                    is_padding=True,
                )
                continue
            if not isinstance(path, list):
                _refuse("one of its files has no path")
            yield from self._file(path, file_entry, b"")

    def file_tree(self, meta: dict[bytes, Any]) -> Iterator[File]:
        """Yield the files in a BitTorrent v2 file tree; none for a v1 torrent."""
        tree = meta.get(b"file tree") if meta.get(b"meta version") == 2 else None
        path: list[bytes] = []
        folders = [iter(tree.items())] if isinstance(tree, dict) else []
        count = 0
        while folders:
            part, entry = next(folders[-1], (None, None))
            del path[len(folders) - 1 :]
            if part is None:
                folders.pop()
                continue
            path.append(part)
            if not isinstance(entry, dict) or len(path) > MAX_DEPTH:
                _refuse(f"its file tree is malformed, or deeper than {MAX_DEPTH}")
            file_entry = entry.get(b"")
            if not isinstance(file_entry, dict) or b"" in file_entry:
                folders.append(iter(entry.items()))
                continue
            shown = b"/".join(path).decode(errors="replace")[:80]
            count = count + 1
            if len(entry) > 1 or count > MAX_FILES:
                _refuse(f"{shown!r} is no file, or there are more than {MAX_FILES:,}")
            root = file_entry.get(b"pieces root")
            has_content = (
                b"l" not in _attributes(file_entry) and _length(file_entry) > 0
            )
            if has_content and not (isinstance(root, bytes) and len(root) == 32):
                _refuse(f"{shown!r} has no hash")
            yield from self._file(
                path, file_entry, bytes(root or b"") if has_content else b""
            )

    def _file(
        self, parts: Sequence[Any], meta: dict[bytes, Any], root: bytes
    ) -> Iterator[File]:
        if not 0 < (count := len(parts)) <= MAX_DEPTH:
            _refuse(f"a path has {count:,} parts, and 1 to {MAX_DEPTH} are allowed")
        path = self._unique_path(list(map(self.name, parts)))
        attributes = _attributes(meta)
        if b"l" not in attributes:
            yield File(path, _length(meta), False, root, b"x" in attributes)
        elif (link := self._target(path, meta.get(b"symlink path"))) is not None:
            yield File(path, 0, link=link)
        else:
            shown = "/".join(path)[:60]
            self._add_warning(f"the link {shown!r} is skipped: it leads outside")

    def _target(self, path: tuple[str, ...], parts: Any) -> tuple[str, ...] | None:
        """Return a link's target below the torrent's folder; None if it has none.

        BEP 47 defines the target as relative to that folder. A target that contains
        ``..`` is taken as relative to the link instead.
        """
        if not isinstance(parts, list) or not 0 < len(parts) <= MAX_DEPTH:
            return None
        target = list(path[:-1]) if b".." in parts else []
        for part in parts:
            if part == b".." and target:
                target.pop()
            elif not isinstance(part, bytes) or part == b".." or b"/" in part:
                return None
            elif part != b".":
                target.append(self.name(part))
        return tuple(target) if parts[0] else None

    def _unique_path(self, path: list[str]) -> tuple[str, ...]:
        """Register a path; a name that is taken gets a number before its extension."""
        folder = 0
        for depth, name in enumerate(path):
            is_file = depth == len(path) - 1
            key = (folder, name)
            while (folder, path[depth]) in self._entries and (
                is_file or not self._entries[folder, path[depth]]
            ):
                self._copies[key] = self._copies.get(key, 0) + 1
                original = PurePosixPath(truncate_name(name))
                path[depth] = f"{original.stem}.{self._copies[key]}{original.suffix}"
            if path[depth] != name:
                note = f"a second {name[:60]!r} is saved as {path[depth][:60]!r}"
                self._add_warning(note)
                self._copies[key] -= not is_file  # its other files go there too
            number = 0 if is_file else len(self._entries) + 1
            folder = self._entries.setdefault((folder, path[depth]), number)
        if len(self._entries) > MAX_FILES + MAX_FOLDERS:
            _refuse(f"it has more than {MAX_FOLDERS:,} folders")
        return tuple(path)

    def _add_warning(self, note: str) -> None:
        if len(self.notes) < MAX_WARNINGS and note not in self.notes:
            self.notes.append(note)


def truncate_name(name: str, size: int = SHORTENED_BYTES) -> str:
    """Return a name truncated to `size` bytes, keeping its extension."""
    if len(name.encode()) <= size:
        return name
    suffix = PurePosixPath(name).suffix if "." in name[-10:] else ""
    return name.encode()[: size - len(suffix.encode())].decode(errors="ignore") + suffix


def _attributes(file_entry: dict[bytes, Any]) -> bytes:
    attributes = file_entry.get(b"attr")
    return attributes if isinstance(attributes, bytes) else b""


def _length(file_entry: dict[bytes, Any]) -> int:
    length = file_entry.get(b"length")
    if type(length) is not int or length < 0:
        _refuse("one of its files has no length")
    return length


def infohashes(topics: Sequence[str]) -> tuple[bytes, bytes]:
    """Return the version 1 and version 2 infohashes in a magnet link's topics.

    The first is given in hexadecimal or base 32; if absent, it is the first 20 bytes of
    the second. The second is empty if absent.
    """
    first = second = b""
    for topic in topics:
        kind, _, digits = topic.strip().lower().rstrip("/").rpartition(":")
        with suppress(ValueError):  # another topic may be usable; see below
            if kind == "urn:btih":
                is_hex = len(digits) == 40
                digest = bytes.fromhex(digits) if is_hex else b32decode(digits.upper())
                first = first or (digest if len(digest) == 20 else b"")
            elif kind == "urn:btmh" and digits.startswith(SHA256):
                digest = bytes.fromhex(digits.removeprefix(SHA256))
                second = second or (digest if len(digest) == 32 else b"")
    if not (first or second):
        raise LocalProtocolError(
            "the magnet link names no torrent: it needs xt=urn:btih: with 40 "
            "hexadecimal or 32 base 32 digits, or xt=urn:btmh:1220 with 64"
        )
    return first or second[:20], second


def _refuse(why: str) -> NoReturn:
    reason = f"cannot use this torrent: {why}"
    raise LocalProtocolError(reason)
