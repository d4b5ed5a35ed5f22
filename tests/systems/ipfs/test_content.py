"""CIDs, chunkers, UnixFS and CAR, without a network."""

import struct
from contextlib import suppress
from hashlib import sha256
from random import Random

import pytest

from p2pkit.core import LocalProtocolError, RemoteProtocolError
from p2pkit.systems.ipfs.protocol import (
    Blocks,
    Cid,
    ContentError,
    Profile,
    add,
    by_content,
    by_size,
    car,
    export_car,
    extract,
    import_car,
)
from p2pkit.systems.ipfs.protocol.bitswap import Bitswap, Want
from p2pkit.systems.ipfs.protocol.chunkers import GEAR, gear_hashes
from p2pkit.systems.ipfs.protocol.cid import DAG_PB, SHA2_256
from p2pkit.systems.ipfs.protocol.exporter import read, resolve
from p2pkit.systems.ipfs.protocol.libp2p.identity import Multiaddress
from p2pkit.systems.ipfs.protocol.unixfs import DagNode, Kind, Link
from tests.support.sizes import large
from tests.systems.ipfs.dags import put

TINY = Profile(chunk_bytes=4, max_links=3, raw_leaves=True, version=1)
TREE = {"a.txt": b"hello, world, again", "ü": {"empty": b"", "none": {}}}


@pytest.mark.parametrize(
    ("content", "profile", "cid"),
    [
        (
            b"hello world\n",
            "cid-v1",
            "bafkreifjjcie6lypi6ny7amxnfftagclbuxndqonfipmb64f2km2devei4",
        ),
        (b"", "cid-v1", "bafkreihdwdcefgh4dqkjv67uzcmw7ojee6xedzdetojuzjevtenxquvyku"),
        (b"", "default", "QmbFMke1KXqnYyBBWxB74N4c5SBnJMVAiMNRcGu6x1AwQH"),
        ({}, "default", "QmUNLLsPACCz1vLxQVkXqqLX5R1X345qqfHbsf67hvA3Nn"),
    ],
)
def test_cids_match_the_published_vectors(content, profile, cid) -> None:
    assert str(add(content, profile=profile)) == cid
    assert Cid.parse(cid) == add(content, profile=profile)


@pytest.mark.parametrize(
    "text", ["", "Qm", "Qm" + "0" * 44, "bafkreif", "bä", "z" * 999]
)
def test_parse_rejects_invalid_cid(text: str) -> None:
    with pytest.raises(LocalProtocolError, match="is not a CID"):
        Cid.parse(text)


@pytest.mark.parametrize("size", [5_000_000, large(100_000_000)])
def test_prepended_byte_changes_one_cdc_chunk_but_all_fixed_chunks(size) -> None:
    data = Random(7).randbytes(size)

    assert len({*by_content(b"!" + data)} - {*by_content(data)}) == 1
    assert not {*by_size(b"!" + data)} & {*by_size(data)}


@pytest.mark.slow
@pytest.mark.parametrize("period", [1, 7, 100, 1001, 5000, 50_000])
def test_chunk_boundaries_resynchronize_in_periodic_data(period: int) -> None:
    data = Random(period).randbytes(period) * (50_000 // period)

    before, after = [*by_content(data, 1024)], [*by_content(b"!" + data, 1024)]

    assert b"".join(before) == data
    assert all(256 <= len(chunk) <= 4096 for chunk in before[:-1])
    assert sum(chunk not in before for chunk in after) <= 2


def test_vectorized_gear_hashes_match_the_rolling_hash() -> None:
    data, rolled = Random(7).randbytes(200), [0]
    for byte in data:
        rolled.append((2 * rolled[-1] + GEAR[byte]) % 2**32)

    assert gear_hashes(data).tolist() == rolled[32:]


def test_any_range_is_read_from_the_leaves_that_hold_it() -> None:
    data, blocks = bytes(range(38)), Blocks()
    root = add(data, blocks, TINY)

    for end in range(len(data) + 1):
        for start in range(end):
            steps = list(read(blocks, root, start, end))
            leaves = [c for c in steps if isinstance(c, Cid) and c.codec != DAG_PB]
            assert b"".join(b for b in steps if isinstance(b, bytes)) == data[start:end]
            assert len(leaves) == (end - 1) // 4 - start // 4 + 1


@pytest.mark.slow
def test_lookup_in_a_sharded_folder_reads_few_blocks() -> None:
    folder, blocks = {f"{n:0200}": b"%d" % n for n in range(1200)}, Blocks()
    root = add(folder, blocks)

    assert blocks.node(root).kind is Kind.SHARD
    assert extract(root, blocks) == folder
    assert extract(f"{root}/{7:0200}", blocks) == b"7"
    assert len(list(resolve(blocks, root, [f"{7:0200}"]))) <= 4
    with pytest.raises(ContentError, match="there is no 'other'"):
        extract(f"{root}/other", blocks)


def test_dag_round_trips_through_car_v1_and_v2() -> None:
    root = add(TREE, blocks := Blocks(), TINY)
    first = export_car(root, blocks)
    head = b"\x0a\xa1\x67version\x02" + struct.pack("<16xQQ8x", 54, len(first))

    for archive in (first, head + b"pad" + first + b"index"):
        assert import_car(archive, other := Blocks()) == [root]
        assert extract(root, other) == TREE


@pytest.mark.slow
@pytest.mark.parametrize("profile", [TINY, Profile(4)], ids=["v1", "v0"])
def test_rejects_car_with_any_bit_flip_or_truncation(profile) -> None:
    whole = export_car(add({"a": b"hello"}, blocks := Blocks(), profile), blocks)
    number, size = int.from_bytes(whole), len(whole)
    flipped = [(number ^ 1 << bit).to_bytes(size) for bit in range(8 * size)]

    for damaged in (*flipped, *(whole[:end] for end in range(size))):
        with pytest.raises(ContentError):
            import_car(damaged, Blocks())


def test_a_block_that_links_to_itself_by_a_shortened_hash_is_refused() -> None:
    cid = Cid(1, DAG_PB, SHA2_256, b"\0")
    tries = (DagNode(Kind.FOLDER, links=(Link(cid, n, b"a"),)) for n in range(9999))
    loop = next(b for node in tries if sha256(b := node.encode()).digest()[0] == 0)

    with pytest.raises(ContentError, match="does not match its hash"):
        import_car(car.header(cid) + car.section(cid, loop), Blocks())


def test_garbled_blocks_and_messages_raise_only_our_errors() -> None:
    rng, root = Random(7), add(TREE, blocks := Blocks(), TINY)
    message = Bitswap([Want(root)], {root: blocks[root]}, {root: False})
    originals, taken = [blocks[cid] for cid in blocks if blocks[cid]], 0
    assert Bitswap.decode(message.encode()) == message

    def garbled(data: bytes) -> bytes:
        at = rng.randrange(len(data))
        return data[:at] + rng.randbytes(rng.randrange(3)) + data[at + 1 :]

    for _ in range(1000):
        with suppress(RemoteProtocolError):
            Bitswap.decode(garbled(message.encode()))
        with suppress(ContentError):
            extract(put(blocks, garbled(rng.choice(originals))), blocks)
            taken += 1
    assert 0 < taken < 200


def test_the_empty_block_is_in_every_store():
    assert extract(Cid.of(b""), Blocks()) == b""


def test_a_repeated_name_resolves_to_its_first_entry():
    blocks = Blocks()
    links = tuple(Link(add(data, blocks), 0, b"a") for data in (b"first", b"second"))
    folder = DagNode(Kind.FOLDER, links=links).encode()
    blocks.put(root := Cid.of(folder, DAG_PB), folder)

    assert extract(f"{root}/a", blocks) == b"first"


def test_a_peer_id_may_be_written_as_a_cid():
    # One id in both forms, from libp2p's specification of peer ids.
    as_cid = "bafzbeie5745rpv2m6tjyuugywy4d5ewrqgqqhfnf445he3omzpjbx5xqxe"
    where = "/ip4/127.0.0.1/tcp/1/p2p/"

    found = Multiaddress.parse(where + as_cid).peer_id

    assert found == "QmYyQSo1c1Ym7orWxLYvCrM2EmxFTANf8wXmmE7DWjhx5N"
    with pytest.raises(LocalProtocolError, match="is not a peer id"):
        Multiaddress.parse(f"{where}{Cid.of(b'x')}")
