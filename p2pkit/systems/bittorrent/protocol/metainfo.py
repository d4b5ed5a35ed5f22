"""Metainfo: torrent files, which describe content, and magnet links, which name it.

What it shows: a hash for each piece lets a peer verify untrusted data, and one hash
over all of those, the infohash, identifies the torrent.

Source: BEP 3 (metainfo files), BEP 9 (magnet links), BEP 47 (padding files), BEP 27
(private torrents), BEP 52 (version 2 and hybrid torrents).
Read next: ``untrusted.py`` for validation, ``messages.py`` for the peer protocol,
``hash_trees.py`` for the hashes of version 2.
"""

from bisect import bisect_right
from collections.abc import Iterable, Iterator, Mapping, Sequence
from hashlib import sha1, sha256
from operator import attrgetter
from types import MappingProxyType
from typing import Any
from urllib.parse import parse_qsl, quote, urlencode

from msgspec import Struct
from msgspec.structs import replace

from p2pkit.core import Address, LocalProtocolError, format_address, parse_address
from p2pkit.core.libraries import bencode
from p2pkit.systems.bittorrent.protocol import lenient, untrusted
from p2pkit.systems.bittorrent.protocol.hash_trees import Tree
from p2pkit.systems.bittorrent.protocol.untrusted import File as File

HASH_BYTES = 20
NO_LAYERS: Mapping[bytes, bytes] = MappingProxyType({})
# The default piece size starts at 16 KiB and doubles until 1,500 pieces suffice.
MIN_PIECE_BYTES = 1 << 14
TARGET_PIECES = 1_500


class Metainfo(Struct, frozen=True):
    """A torrent's metadata: its files, piece hashes and trackers."""

    # The original bytes of the info dictionary, whose hash is the infohash
    info: bytes
    name: str  # the name of the file, or of the folder that holds the files
    piece_length: int  # bytes of a piece; the last one may be shorter
    hashes: bytes  # the concatenated SHA-1 piece hashes; empty in version 2
    files: tuple[File, ...]  # in order; pieces span their concatenation
    length: int  # bytes of all files together
    announce: str = ""  # the tracker's address, empty if there is none
    others: tuple[str, ...] = ()  # fallback trackers
    web_seeds: tuple[str, ...] = ()  # web servers that have the content (BEP 19)
    sha256: bytes = b""  # the version 2 infohash, if the torrent has one
    trees: tuple[Tree, ...] = ()  # the version 2 Merkle trees, as far as known
    notes: tuple[str, ...] = ()  # notices for the user about renamed files

    @classmethod
    def read(cls, torrent: bytes) -> Metainfo:
        """Parse a torrent file, or raise `LocalProtocolError`."""
        whole = untrusted.decode_dict(torrent)
        announce, *others = untrusted.trackers(whole) or ("",)
        is_canonical = bencode(whole) == torrent
        info = bencode(whole.get(b"info", {}))
        if not is_canonical:  # the infohash is that of the original bytes
            info = lenient.spans(torrent).get(b"info", info)
        layers = untrusted.layers(whole)
        metainfo = cls.of(info, layers)  # peers supply the layers that are left out
        untrusted.require_layers(
            not any(tree.root in layers for tree in metainfo.unknown)
        )
        seeds = untrusted.web_seeds(whole)
        return replace(
            metainfo, announce=announce, others=tuple(others), web_seeds=seeds
        )

    @classmethod
    def of(cls, info: bytes, layers: Mapping[bytes, bytes] = NO_LAYERS) -> Metainfo:
        """Parse an info dictionary, or raise `LocalProtocolError`.

        `layers` are the version 2 piece layers, which are stored outside it.
        """
        meta = untrusted.info(info)
        listing = untrusted.PathSanitizer()
        size = meta[b"piece length"]
        raw_name = untrusted.prefer_utf8(meta, b"name")
        name = listing.name(raw_name, sha1(info).hexdigest())
        is_v2 = untrusted.is_v2_only(meta)
        rooted = list((listing if is_v2 else untrusted.PathSanitizer()).file_tree(meta))
        # Version 2 lists a single file under the torrent's own name.
        if [file.path for file in rooted] == [(name,)] and b"files" not in meta:
            rooted = [replace(rooted[0], path=())]
        if is_v2:
            files = tuple(pad_to_pieces(rooted, size))
        else:
            files = _with_roots(list(listing.files(meta)), rooted)
        length = sum(file.length for file in files)
        untrusted.require_hashes(meta, length)
        trees = tuple(_trees(files, size, layers))
        hashes = meta.get(b"pieces", b"")
        if hashes and not all(tree.layer for tree in trees):
            trees = ()  # the version 1 hashes are enough
        second = sha256(info).digest() if rooted else b""
        metainfo = cls(
            info, name, size, hashes, files, length, sha256=second, trees=trees
        )
        return replace(metainfo, notes=tuple(listing.notes))

    @property
    def infohash(self) -> bytes:
        """The 20-byte hash that identifies the torrent among peers."""
        return sha1(self.info).digest() if self.hashes else self.sha256[:HASH_BYTES]

    @property
    def unknown(self) -> list[Tree]:
        """The trees whose piece layer must still be fetched from neighbors."""
        return [tree for tree in self.trees if not tree.layer]

    @property
    def trackers(self) -> tuple[str, ...]:
        """All tracker URLs, the primary one first."""
        return (self.announce, *self.others) if self.announce else ()

    @property
    def is_private(self) -> bool:
        """Whether peers may be obtained only from its tracker (BEP 27)."""
        return untrusted.decode_dict(self.info).get(b"private") == 1

    @property
    def count(self) -> int:
        """The number of pieces."""
        return -(-self.length // self.piece_length)

    def tree(self, index: int) -> Tree:
        """Return the version 2 Merkle tree of the file that contains a piece."""
        return self.trees[bisect_right(self.trees, index, key=attrgetter("first")) - 1]

    def piece_size(self, index: int) -> int:
        """Return the size of one piece in bytes."""
        if not self.hashes:
            return self.tree(index).piece_size(index)
        return min(self.piece_length, self.length - index * self.piece_length)

    def piece_hash(self, index: int) -> bytes:
        """Return the hash that one piece must have."""
        return self.hashes[index * HASH_BYTES : (index + 1) * HASH_BYTES]

    def torrent(self) -> bytes:
        """Return the torrent file."""
        announce = {b"announce": self.announce.encode()} if self.announce else {}
        whole: dict[bytes, Any] = {**announce, b"created by": b"p2pkit"}
        if self.others:
            whole[b"announce-list"] = [[tracker.encode()] for tracker in self.trackers]
        if self.web_seeds:
            whole[b"url-list"] = [seed.encode() for seed in self.web_seeds]
        if self.trees:
            layers = {tree.root: tree.layer for tree in self.trees if tree.count > 1}
            whole[b"piece layers"] = layers
        # The info dictionary keeps its original bytes, because they are hashed.
        parts = {key: bencode(value) for key, value in whole.items()} | {
            b"info": self.info
        }
        return b"d%se" % b"".join(bencode(key) + parts[key] for key in sorted(parts))

    def link(self, peers: Sequence[Address] = ()) -> Magnet:
        """Return the torrent's `Magnet`, listing peers that have the content."""
        named = tuple(peers), self.trackers, self.sha256, self.web_seeds
        return Magnet(self.infohash, self.name, *named)

    def magnet(self, peers: Sequence[Address] = ()) -> str:
        """Return the magnet link, with peers that have the content."""
        return str(self.link(peers))


def _with_roots(files: list[File], rooted: list[File]) -> tuple[File, ...]:
    """Add the version 2 roots to `files`, if both versions list the same files."""
    roots = iter(rooted)
    merged = [
        file if file.is_padding else replace(file, root=next(roots, file).root)
        for file in files
    ]
    plain = [(file.path, file.length) for file in files if not file.is_padding]
    is_same = plain == [(file.path, file.length) for file in rooted]
    return tuple(merged if is_same else files)


def _trees(
    files: Iterable[File], piece_length: int, layers: Mapping[bytes, bytes]
) -> Iterator[Tree]:
    offset = 0
    for file in files:
        if file.root:
            tree = Tree(file.root, file.length, offset // piece_length, piece_length)
            is_fit = offset % piece_length == 0
            known = tree.with_layer(layers.get(file.root, b"")) if is_fit else None
            yield known or tree
        offset += file.length


def pad_to_pieces(files: Sequence[File], piece_length: int) -> Iterator[File]:
    """Yield files with padding, so that each starts on a piece boundary."""
    left = sum(file.length for file in files)
    for file in files:
        yield file
        left -= file.length
        if left and (gap := -file.length % piece_length):
            yield File((".pad", str(gap)), gap, is_padding=True)


def describe(
    name: str,
    piece_length: int,
    hashes: Iterable[bytes],
    files: Sequence[File],
    layers: Mapping[bytes, bytes] = NO_LAYERS,
) -> Metainfo:
    """Build a `Metainfo` from files and their hashes.

    `hashes` are the version 1 piece hashes, and `layers` the version 2 piece layers by
    file root. With both, the torrent is a hybrid.
    """
    paths = [[part.encode(errors="replace") for part in file.path] for file in files]
    title = name.encode(errors="replace")
    info: dict[bytes, Any] = {b"name": title, b"piece length": piece_length}
    if pieces := b"".join(hashes):
        info[b"pieces"] = pieces
        if paths == [[]]:
            info |= _file_entry(files[0])
        else:
            info[b"files"] = [
                _file_entry(file) | {b"path": path}
                for file, path in zip(files, paths, strict=True)
            ]
    if layers:
        info[b"meta version"] = 2
        info[b"file tree"] = {}
        for file, path in zip(files, paths, strict=True):
            if not file.is_padding:
                folder = info[b"file tree"]
                for part in path or [title]:
                    folder = folder.setdefault(part, {})
                root = {b"pieces root": file.root} if file.length else {}
                folder[b""] = _file_entry(file) | root
    return Metainfo.of(bencode(info), layers)


def _file_entry(file: File) -> dict[bytes, Any]:
    """Return a file's length and its attributes (BEP 47)."""
    entry: dict[bytes, Any] = {b"length": file.length}
    if file.link is not None:
        target = [part.encode(errors="replace") for part in file.link]
        entry |= {b"attr": b"l", b"symlink path": target}
    elif file.is_padding or file.is_executable:
        entry[b"attr"] = b"p" if file.is_padding else b"x"
    return entry


def default_piece_length(length: int) -> int:
    """Return a power-of-two piece length that gives at most about 1,500 pieces.

    Examples
    --------
    >>> default_piece_length(10_000_000), default_piece_length(10_000_000_000)
    (16384, 8388608)
    """
    size = MIN_PIECE_BYTES
    while length > TARGET_PIECES * size and size < 1 << 26:
        size *= 2
    return size


class Magnet(Struct, frozen=True):
    """A magnet link: a torrent's infohash, optionally with peers and trackers.

    Examples
    --------
    >>> link = str(Magnet(bytes(20), "a b", (("127.0.0.1", 6881),)))
    >>> link.partition("&")[2]
    'dn=a%20b&x.pe=127.0.0.1:6881'
    >>> Magnet.read(link).peers
    (('127.0.0.1', 6881),)
    """

    infohash: bytes
    name: str = ""
    peers: tuple[Address, ...] = ()
    trackers: tuple[str, ...] = ()
    # The version 2 infohash, if known; without version 1, `infohash` is its prefix
    sha256: bytes = b""
    web_seeds: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()  # notices about ignored parts of the link

    @property
    def names(self) -> tuple[bytes, ...]:
        """The infohashes used in handshakes, one per version."""
        return tuple(dict.fromkeys([self.infohash, self.sha256[:20] or self.infohash]))

    def fits(self, info: bytes) -> bool:
        """Return whether an info dictionary matches the link's hashes."""
        second = sha256(info).digest()
        is_named = self.infohash in (sha1(info).digest(), second[:20])
        return is_named and self.sha256 in (b"", second)

    @classmethod
    def read(cls, link: str) -> Magnet:
        """Parse a magnet link; raise `LocalProtocolError` if it has no infohash."""
        query = link.strip().partition("?")[2].replace("&amp;", "&")
        params: dict[str, dict[str, None]] = {}
        for key, value in parse_qsl(query):  # a key may be numbered, as in xt.1
            key = key.lower().rstrip("0123456789").rstrip(".")
            params.setdefault(key, {})[value.strip()] = None
        topics = [topic.partition("#")[0] for topic in params.get("xt", ())]
        infohash, second = untrusted.infohashes(topics)
        notes = ["the link selects files (so=), but all are fetched"] * ("so" in params)
        peers = []
        for address in params.get("x.pe", ()):
            try:
                peers.append(parse_address(address))
            except LocalProtocolError:
                notes.append(f"the peer {address[:60]!r} is skipped: it is not IP:PORT")
        name = next(iter(params.get("dn", ())), "")
        trackers = tuple(params.get("tr", ()))
        seeds = tuple(params.get("ws", ()))
        return cls(infohash, name, tuple(peers), trackers, second, seeds, tuple(notes))

    def __str__(self) -> str:
        params = []
        if self.infohash != self.sha256[:20]:
            params.append(("xt", f"urn:btih:{self.infohash.hex()}"))
        if self.sha256:
            params.append(("xt", f"urn:btmh:{untrusted.SHA256}{self.sha256.hex()}"))
        params += [("dn", self.name)] if self.name else []
        params += [("x.pe", format_address(peer)) for peer in self.peers]
        params += [("tr", tracker) for tracker in self.trackers]
        params += [("ws", seed) for seed in self.web_seeds]
        return f"magnet:?{urlencode(params, safe=':[]', quote_via=quote)}"
