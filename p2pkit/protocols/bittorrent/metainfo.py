"""Metainfo: what a torrent says about its content, and how a magnet link names it.

What it shows: a hash for each piece lets a peer verify untrusted data, and one hash
over all of that, the infohash, names the whole.
Source: BEP 3 (metainfo files), BEP 9 (magnet links), BEP 47 (padding files), BEP 27
(private torrents); BEP 52 has a second version, with hashes of its own, and torrents
that are of both.
Read next: ``untrusted.py`` has what is checked in a stranger's torrent, ``messages.py``
what peers say about it, ``hash_trees.py`` how version 2 hashes.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable, Iterator, Mapping, Sequence
from hashlib import sha1, sha256
from types import MappingProxyType
from typing import Any
from urllib.parse import parse_qsl, quote, urlencode

from msgspec import Struct
from msgspec.structs import replace

from p2pkit.core import Address, LocalProtocolError, format_address, parse_address
from p2pkit.core.libraries import bencode
from p2pkit.protocols.bittorrent import lenient, untrusted
from p2pkit.protocols.bittorrent.hash_trees import Tree
from p2pkit.protocols.bittorrent.untrusted import File as File

HASH_BYTES = 20
NONE: Mapping[bytes, bytes] = MappingProxyType({})
FEWEST_BYTES, MOST_PIECES = 1 << 14, 1_500
"""A piece has at least 16 KiB, and is doubled while there are more than 1,500."""


class Metainfo(Struct, frozen=True):
    """What one torrent is about."""

    # The info dictionary as it is in the torrent: its hash is the torrent's name
    info: bytes
    name: str  # what to call the file, or the folder that holds the files
    piece_length: int  # bytes of a piece; the last one may be shorter
    hashes: bytes  # the SHA-1 of each piece, one after the other; none in version 2
    files: tuple[File, ...]  # in order: pieces go over them as if they were one
    length: int  # bytes of all files together
    announce: str = ""  # the tracker's address, empty if there is none
    others: tuple[str, ...] = ()  # more trackers, for when that one is away
    web_seeds: tuple[str, ...] = ()  # web servers that have the content (BEP 19)
    sha256: bytes = b""  # the infohash of version 2, if the torrent is of that too
    trees: tuple[Tree, ...] = ()  # the hashes of version 2, as far as they are known
    notes: tuple[str, ...] = ()  # which names had to be changed, for the user

    @classmethod
    def read(cls, torrent: bytes) -> Metainfo:
        """Return what a torrent file says, or raise `LocalProtocolError`."""
        whole = untrusted.dictionary(torrent)
        announce, *others = untrusted.trackers(whole) or ("",)
        is_canonical = bencode(whole) == torrent
        info = bencode(whole.get(b"info", {}))
        if not is_canonical:  # the infohash is that of the original bytes
            info = lenient.spans(torrent).get(b"info", info)
        layers = untrusted.layers(whole)
        found = cls.of(info, layers)  # peers supply the layers that are left out
        untrusted.require_layers(not any(x.root in layers for x in found.unknown))
        seeds = untrusted.web_seeds(whole)
        return replace(found, announce=announce, others=tuple(others), web_seeds=seeds)

    @classmethod
    def of(cls, info: bytes, layers: Mapping[bytes, bytes] = NONE) -> Metainfo:
        """Return what an info dictionary says, or raise `LocalProtocolError`.

        `layers`: what stands beside it in version 2, the hashes of pieces.
        """
        said = untrusted.info(info)
        listing, size = untrusted.Listing(), said[b"piece length"]
        name = listing.name(untrusted.preferred(said, b"name"), sha1(info).hexdigest())
        is_second = untrusted.is_second(said)
        rooted = list((listing if is_second else untrusted.Listing()).file_tree(said))
        # Version 2 lists a single file under the torrent's own name.
        if [one.path for one in rooted] == [(name,)] and b"files" not in said:
            rooted = [replace(rooted[0], path=())]
        if is_second:
            files = tuple(aligned(rooted, size))
        else:
            files = _with_roots(list(listing.files(said)), rooted)
        length = sum(one.length for one in files)
        untrusted.require_hashes(said, length)
        trees, hashes = tuple(_trees(files, size, layers)), said.get(b"pieces", b"")
        if hashes and not all(one.layer for one in trees):
            trees = ()  # those of version 1 do
        second = sha256(info).digest() if rooted else b""
        found = cls(info, name, size, hashes, files, length, sha256=second, trees=trees)
        return replace(found, notes=tuple(listing.notes))

    @property
    def infohash(self) -> bytes:
        """The torrent's name among peers."""
        return sha1(self.info).digest() if self.hashes else self.sha256[:HASH_BYTES]

    @property
    def unknown(self) -> list[Tree]:
        """Files whose hashes neighbors have to tell, for a link does not bring them."""
        return [one for one in self.trees if not one.layer]

    @property
    def trackers(self) -> tuple[str, ...]:
        """All who may be asked for peers, the first one first."""
        return (self.announce, *self.others) if self.announce else ()

    @property
    def is_private(self) -> bool:
        """Whether its tracker alone may name peers (BEP 27)."""
        return untrusted.dictionary(self.info).get(b"private") == 1

    @property
    def count(self) -> int:
        """How many pieces there are."""
        return -(-self.length // self.piece_length)

    def tree(self, index: int) -> Tree:
        """Return the hashes, of version 2, of the file that a piece is of."""
        return self.trees[bisect_right(self.trees, index, key=_first) - 1]

    def piece_size(self, index: int) -> int:
        """Return the bytes of one piece."""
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
            whole[b"announce-list"] = [[one.encode()] for one in self.trackers]
        if self.web_seeds:
            whole[b"url-list"] = [one.encode() for one in self.web_seeds]
        if self.trees:
            whole[b"piece layers"] = {
                x.root: x.layer for x in self.trees if x.count > 1
            }
        # The info dictionary keeps its original bytes, for they are what is hashed.
        parts = {key: bencode(one) for key, one in whole.items()} | {b"info": self.info}
        return b"d%se" % b"".join(bencode(key) + parts[key] for key in sorted(parts))

    def link(self, peers: Sequence[Address] = ()) -> Magnet:
        """Return what names the torrent, and peers that have the content."""
        named = tuple(peers), self.trackers, self.sha256, self.web_seeds
        return Magnet(self.infohash, self.name, *named)

    def magnet(self, peers: Sequence[Address] = ()) -> str:
        """Return the magnet link, with peers that have the content."""
        return str(self.link(peers))


def _first(tree: Tree) -> int:
    return tree.first


def _with_roots(files: list[File], rooted: list[File]) -> tuple[File, ...]:
    """Return files with the roots that version 2 has for them, if it lists the same."""
    roots = iter(rooted)
    found = [
        one if one.is_padding else replace(one, root=next(roots, one).root)
        for one in files
    ]
    plain = [(one.path, one.length) for one in files if not one.is_padding]
    is_same = plain == [(one.path, one.length) for one in rooted]
    return tuple(found if is_same else files)


def _trees(
    files: Iterable[File], piece_length: int, layers: Mapping[bytes, bytes]
) -> Iterator[Tree]:
    at = 0
    for one in files:
        if one.root:
            tree = Tree(one.root, one.length, at // piece_length, piece_length)
            is_fit = at % piece_length == 0
            known = tree.with_layer(layers.get(one.root, b"")) if is_fit else None
            yield known or tree
        at += one.length


def aligned(files: Sequence[File], piece_length: int) -> Iterator[File]:
    """Yield files with padding after them, so that each begins with a piece."""
    left = sum(one.length for one in files)
    for one in files:
        yield one
        left -= one.length
        if left and (gap := -one.length % piece_length):
            yield File((".pad", str(gap)), gap, is_padding=True)


def describe(
    name: str,
    piece_length: int,
    hashes: Iterable[bytes],
    files: Sequence[File],
    layers: Mapping[bytes, bytes] = NONE,
) -> Metainfo:
    """Return the metainfo of content.

    `hashes`: those of its pieces, for version 1. `layers`: those for version 2, by the
    root of each file. With both it is a hybrid.
    """
    paths = [[part.encode(errors="replace") for part in one.path] for one in files]
    info: dict[bytes, Any] = {
        b"name": name.encode(errors="replace"),
        b"piece length": piece_length,
    }
    if pieces := b"".join(hashes):
        info[b"pieces"] = pieces
        if paths == [[]]:
            info |= _entry(files[0])
        else:
            info[b"files"] = [
                _entry(one) | {b"path": path}
                for one, path in zip(files, paths, strict=True)
            ]
    if layers:
        info[b"meta version"], info[b"file tree"] = 2, {}
        for one, path in zip(files, paths, strict=True):
            if not one.is_padding:
                folder = info[b"file tree"]
                for part in path or [info[b"name"]]:
                    folder = folder.setdefault(part, {})
                root = {b"pieces root": one.root} if one.length else {}
                folder[b""] = _entry(one) | root
    return Metainfo.of(bencode(info), layers)


def _entry(file: File) -> dict[bytes, Any]:
    """Return a file's length and its attributes (BEP 47)."""
    entry: dict[bytes, Any] = {b"length": file.length}
    if file.link is not None:
        target = [part.encode(errors="replace") for part in file.link]
        entry |= {b"attr": b"l", b"symlink path": target}
    elif file.is_padding or file.is_executable:
        entry[b"attr"] = b"p" if file.is_padding else b"x"
    return entry


def usual_piece_length(length: int) -> int:
    """Return a power of two that makes up to some 1,500 pieces.

    Examples
    --------
    >>> usual_piece_length(10_000_000), usual_piece_length(10_000_000_000)
    (16384, 8388608)
    """
    size = FEWEST_BYTES
    while length > MOST_PIECES * size and size < 1 << 26:
        size *= 2
    return size


class Magnet(Struct, frozen=True):
    """A link that names a torrent by its infohash, and perhaps some who have it.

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
    # That of version 2, if known; the other is its beginning if there is no version 1
    sha256: bytes = b""
    web_seeds: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()  # what in the link is not used, for the user

    @property
    def names(self) -> tuple[bytes, ...]:
        """What peers call the torrent: one name for each version."""
        return tuple(dict.fromkeys([self.infohash, self.sha256[:20] or self.infohash]))

    def fits(self, info: bytes) -> bool:
        """Tell whether an info dictionary is the one that is meant."""
        second = sha256(info).digest()
        is_named = self.infohash in (sha1(info).digest(), second[:20])
        return is_named and self.sha256 in (b"", second)

    @classmethod
    def read(cls, link: str) -> Magnet:
        """Return what a link says; `LocalProtocolError` if it names no torrent."""
        query = link.strip().partition("?")[2].replace("&amp;", "&")
        said: dict[str, dict[str, None]] = {}
        for key, value in parse_qsl(query):  # a key may be numbered, as in xt.1
            key = key.lower().rstrip("0123456789").rstrip(".")
            said.setdefault(key, {})[value.strip()] = None
        topics = [one.partition("#")[0] for one in said.get("xt", ())]
        infohash, second = untrusted.infohashes(topics)
        notes = ["the link selects files (so=), but all are fetched"] * ("so" in said)
        peers = []
        for one in said.get("x.pe", ()):
            try:
                peers.append(parse_address(one))
            except LocalProtocolError:
                notes.append(f"the peer {one[:60]!r} is skipped: it is not IP:PORT")
        name = next(iter(said.get("dn", ())), "")
        trackers, seeds = tuple(said.get("tr", ())), tuple(said.get("ws", ()))
        return cls(infohash, name, tuple(peers), trackers, second, seeds, tuple(notes))

    def __str__(self) -> str:
        kinds = (
            [f"urn:btmh:{untrusted.SHA256}{self.sha256.hex()}"] if self.sha256 else []
        )
        if self.infohash != self.sha256[:20]:
            kinds.insert(0, f"urn:btih:{self.infohash.hex()}")
        said = [("xt", one) for one in kinds]
        said += [("dn", self.name)] if self.name else []
        said += [("x.pe", format_address(one)) for one in self.peers]
        said += [("tr", one) for one in self.trackers]
        said += [("ws", one) for one in self.web_seeds]
        return f"magnet:?{urlencode(said, safe=':[]', quote_via=quote)}"
