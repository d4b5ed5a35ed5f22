"""Parsing and validation of torrent files and magnet links."""

from hashlib import sha1
from typing import Any

import pytest

from p2pkit.core import LocalProtocolError
from p2pkit.core.libraries import bdecode, bencode
from p2pkit.systems.bittorrent.protocol import File, Magnet, Metainfo

HELLO = (
    b"d6:lengthi5e4:name5:hello12:piece lengthi16384e6:pieces20:"
    + sha1(b"hello").digest()
    + b"e"
)


def info(**changes: Any) -> bytes:
    defaults = {"length": 5, "name": b"x", "piece length": 16_384, "pieces": bytes(20)}
    kept = {k.replace("_", " ").encode(): v for k, v in (defaults | changes).items()}
    return bencode({k: v for k, v in kept.items() if v is not None})


def files(*paths: list[bytes]) -> bytes:
    return info(length=None, files=[{b"length": 5, b"path": one} for one in paths])


def tree(piece_length: int, files: Any) -> bytes:
    """Return a v2-only info dictionary."""
    return info(
        length=None,
        pieces=None,
        piece_length=piece_length,
        meta_version=2,
        file_tree=files,
    )


FILE = {b"": {b"length": 5, b"pieces root": bytes(32)}}


def test_single_file_torrent_round_trips() -> None:
    metainfo = Metainfo.read(b"d8:announce7:http://4:info" + HELLO + b"e")

    assert (metainfo.name, metainfo.length, metainfo.count) == ("hello", 5, 1)
    assert metainfo.announce == "http://"
    assert metainfo.infohash == sha1(HELLO).digest()
    assert Metainfo.read(metainfo.torrent()) == metainfo


def test_magnet_links_are_read_in_both_notations() -> None:
    number = bytes(range(20))
    links = [
        "magnet:?xt=urn:btih:000102030405060708090a0b0c0d0e0f10111213&x.pe=[::1]:9",
        "magnet:?xt=urn:btih:AAAQEAYEAUDAOCAJBIFQYDIOB4IBCEQT&tr=http%3A%2F%2Fa%2Fb",
    ]

    first, second = map(Magnet.read, links)

    assert first == Magnet(number, peers=(("::1", 9),))
    assert second == Magnet(number, trackers=("http://a/b",))


@pytest.mark.parametrize(
    "name", [b"..", b".", b"", b"/etc/x", b"../x", b"a\\b", b"a\0"]
)
def test_names_are_sanitized_against_path_traversal(name: bytes) -> None:
    for said in (info(name=name), files([b"a", name]), files([name, b"a"])):
        metainfo = Metainfo.of(said)

        for part in (metainfo.name, *metainfo.files[0].path):
            assert part not in ("", ".", "..")
            assert not {"/", "\\", "\0"} & set(part)
        assert "is saved as" in metainfo.notes[0]


@pytest.mark.parametrize(
    ("said", "why"),
    [
        (b"d", "no bencoded dictionary"),
        (b"le", "no bencoded dictionary"),
        (info(piece_length=0), "have 0 bytes each"),
        (info(piece_length=1 << 32), "have 4294967296 bytes each"),
        (info(pieces=bytes(40)), "as many pieces as it has hashes"),
        (info(length=0, pieces=b""), "has no content"),
        (info(length=-5), "has no length"),
        (info(length=1 << 62), "as many pieces as it has hashes"),
        (info(pieces=None), "hashes of its pieces are missing"),
        (info(pieces=None, meta_version=2), "hashes of its pieces are missing"),
        (info(meta_version=3), "of version 3, and 1 and 2 are known"),
        (tree(20_000, {b"a": FILE}), "no power of two"),
        (tree(1 << 13, {b"a": FILE}), "have 8192 bytes each"),
        (tree(1 << 14, FILE), "file tree is malformed"),
        (tree(1 << 14, {b"a": {**FILE, b"b": FILE}}), "'a' is no file"),
        (tree(1 << 14, {b"a": {b"": {b"length": 5}}}), "'a' has no hash"),
        (tree(1 << 14, {b"a": 5}), "file tree is malformed"),
        (tree(1 << 14, {b"a": {}}), "has no content"),
        (files([]), "a path has 0 parts"),
        (files([b"a"] * 6000), "a path has 6,000 parts"),
        (b"d1:x" + b"le" * 6_000_000, "more than 5,000,000 values"),
        (b"d1:x" + b"l" * 100_000, "no bencoded dictionary"),
        (info(length=None, files=[0] * 100_001), "lists 100,001 files"),
        (bytes(40_000_000), "has 40,000,000 bytes"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_invalid_metainfo_raises_a_one_line_error(said: bytes, why: str) -> None:
    with pytest.raises(LocalProtocolError, match=why) as caught:
        Metainfo.of(said)

    assert "\n" not in str(caught.value)


@pytest.mark.parametrize("link", ["magnet:?", "magnet:?xt=urn:btih:12", "magnet:?dn=a"])
def test_rejects_magnet_link_without_infohash(link: str) -> None:
    with pytest.raises(LocalProtocolError, match="names no torrent"):
        Magnet.read(link)


def test_padding_entries_are_flagged_and_may_repeat() -> None:
    pad = {b"attr": b"p", b"length": 5, b"path": [b".pad", b"5"]}
    one = {b"length": 5, b"path": [b"a"]}

    metainfo = Metainfo.of(info(length=None, files=[one, pad, pad]))

    assert metainfo.files[1:] == (File((".pad", "5"), 5, True),) * 2


def test_collects_all_trackers_without_duplicates() -> None:
    tiers = [[b"http://b", b"udp://c"], b"?", [b"http://a", 7]]
    whole = {b"announce": b"http://a", b"announce-list": tiers}

    metainfo = Metainfo.read(bencode({**whole, b"info": bdecode(HELLO)}))

    assert metainfo.trackers == ("http://a", "http://b", "udp://c")
    assert Magnet.read(metainfo.magnet()).trackers == metainfo.trackers


def test_noncanonical_torrent_keeps_its_original_infohash() -> None:
    unsorted = b"d4:name1:d6:lengthi05e12:piece lengthi134217728e6:pieces20:%se"
    unsorted %= bytes(20)

    metainfo = Metainfo.read(b"d4:info" + unsorted + b"8:announce8:http://ae\r\n")

    assert (metainfo.infohash, metainfo.length) == (sha1(unsorted).digest(), 5)
    assert Metainfo.read(metainfo.torrent()) == metainfo


def test_names_that_clash_or_are_too_long_are_changed() -> None:
    long = "\u8b1b".encode() * 100 + b".mkv"
    paths = [b"a.txt"], [b"a.txt"], [b"a.txt", b"x"], [b"a.txt", b"y"], [long]

    found = [one.path for one in Metainfo.of(files(*paths)).files]

    assert found[:4] == [("a.txt",), ("a.1.txt",), ("a.2.txt", "x"), ("a.2.txt", "y")]
    assert found[4] == ("\u8b1b" * 78 + ".mkv",)


def test_attributes_and_utf8_paths_are_read() -> None:
    def link(name: bytes, *target: bytes) -> Any:
        return {b"attr": b"l", b"path": [b"d", name], b"symlink path": list(target)}

    run = {b"attr": b"x", b"length": 5, b"path": [b"\xe9"], b"path.utf-8": [b"run"]}
    links = [link(b"in", b"run"), link(b"up", b"..", b"run")]
    links += [link(b"out", b"..", b"..", b"x"), link(b"abs", b"/etc")]
    padding = {b"attr": b"p", b"length": 1}

    metainfo = Metainfo.of(info(length=None, files=[run, *links, padding]))

    assert metainfo.files == (
        File(("run",), 5, is_executable=True),
        File(("d", "in"), 0, link=("run",)),
        File(("d", "up"), 0, link=("run",)),
        File((".pad", "1"), 1, is_padding=True),
    )
    assert len(metainfo.notes) == 2


def test_a_v2_folder_with_one_file_keeps_the_name_of_that_file() -> None:
    assert Metainfo.of(tree(1 << 14, {b"only": FILE})).files[0].path == ("only",)
    assert Metainfo.of(tree(1 << 14, {b"x": FILE})).files[0].path == ()


@pytest.mark.parametrize(
    "link",
    [
        "magnet:?xt=urn:btih:aaaqeayeaudaocajbifqydiob4ibceqt&tr=udp://a:1",
        " MAGNET:?XT=URN:BTIH:HASH&tr.1=udp%3A%2F%2Fa%3A1\n",
        "magnet:?xt.1=urn:ed2k:00&xt.2=urn:btih:HASH&dn=#1 hit&tr=udp://a:1",
        "magnet:?xt=urn%3Abtih%3AHASH&amp;x.pe=peer.invalid:5&amp;tr=udp://a:1",
    ],
)
def test_parses_magnet_link_variants(link: str) -> None:
    found = Magnet.read(link.replace("HASH", bytes(range(20)).hex()))

    assert (found.infohash, found.trackers) == (bytes(range(20)), ("udp://a:1",))
