"""Hashes, links and the wire format of eDonkey."""

import pytest

from p2pkit.core import FrameTooLarge, LocalProtocolError, RemoteProtocolError
from p2pkit.protocols.keywords import words
from p2pkit.systems.edonkey.protocol import Ed2kLink, Edonkey, link_of, wire
from p2pkit.systems.edonkey.protocol import messages as m
from p2pkit.systems.edonkey.protocol.server import matches
from p2pkit.systems.edonkey.protocol.uploads import credit
from tests.support import capture_files
from tests.support.wireshark import complaints, fields, needs_tshark
from tests.systems.edonkey.helpers import samples

CODEC, HASH = Edonkey.codec, "AB" * 16
SAMPLES = samples(bytes(range(16)))


@pytest.mark.parametrize(
    ("size", "digits"),
    [
        (0, "31d6cfe0d16ae931b73c59d7e0c089c0"),  # RFC 1320
        (9_728_000, "fc21d9af828f92a8df64beac3357425d"),
    ],
)
def test_hash_of_zero_bytes_matches_the_published_vector(size, digits):
    assert link_of("zeros", bytes(size)).hash.hex() == digits


def test_link_round_trips_any_name_and_its_sources():
    link = Ed2kLink("Übung |1| 100%.pdf", 5, bytes(16), (("127.0.0.1", 4662),))

    assert Ed2kLink.parse(f" {link}\n") == link


@pytest.mark.parametrize(
    "text",
    [
        f"ed2k://|file|é b|5|{HASH.lower()}|",
        f"ED2K://|file|%E9%20b|5|{HASH}|h=ABCDEFGH|/",
        f"ed2k://%7Cfile%7C%C3%A9%20b%7C5%7C{HASH}%7C/",
    ],
)
def test_parses_link_variants(text):
    assert Ed2kLink.parse(text) == ("é b", 5, b"\xab" * 16, ())


def test_link_skips_named_sources_but_not_malformed_ones():
    link = f"ed2k://|file|a|5|{HASH}|/|sources,peer.invalid:4662,127.0.0.1:4662|/"

    assert Ed2kLink.parse(link).sources == (("127.0.0.1", 4662),)
    with pytest.raises(LocalProtocolError, match="not an address"):
        Ed2kLink.parse(link.replace("127.0.0.1", "127.0.1"))


@pytest.mark.parametrize("bar", ["|", "%7C"])
@pytest.mark.parametrize("gap", ["", " ", ","])
def test_two_links_are_refused(gap, bar):
    link = f"ed2k://|file|a|5|{HASH}|/"

    with pytest.raises(LocalProtocolError, match="several eDonkey links"):
        Ed2kLink.parse(link + gap + link.replace("|", bar))


@pytest.mark.parametrize(
    ("name", "size", "message"),
    [
        *[
            (x, 1, "inside a folder")
            for x in ("../a", "..%2Fa", "/a", "..", "", "a%00")
        ],
        ("..\\a", 1, "inside a folder"),
        ("a" * 256, 1, "exceeds 255 bytes"),
        ("a", 10**15, "too large"),
        ("a", -1, "not an eDonkey file link"),
    ],
)
def test_an_unsafe_link_is_refused(name, size, message):
    with pytest.raises(LocalProtocolError, match=message):
        Ed2kLink.parse(f"ed2k://|file|{name}|{size}|{HASH}|/")


def test_every_message_round_trips_when_received_byte_by_byte():
    buffer, frames = bytearray(), []
    for byte in b"".join(map(CODEC.encode, SAMPLES)):
        buffer.append(byte)
        frames += Edonkey.framing.split(buffer)

    assert list(map(CODEC.decode, frames)) == SAMPLES
    assert set(map(type, SAMPLES)) == set(wire.LAYOUTS)


def test_login_with_a_hello_like_user_hash_is_decoded_as_login():
    login = m.Login(b"\x10" * 16, m.Endpoint(0, 4662))

    assert CODEC.decode(CODEC.encode(login)) == login


def test_non_edonkey_or_oversized_frame_is_rejected_by_header():
    with pytest.raises(RemoteProtocolError, match="not eDonkey"):
        Edonkey.framing.split(bytearray(b"GET / HTTP"))
    with pytest.raises(FrameTooLarge):
        Edonkey.framing.split(bytearray(b"\xe3\xff\xff\xff\x7f\x46"))


@pytest.mark.slow
@needs_tshark
def test_tshark_names_every_message_and_finds_none_malformed(tmp_path):
    packets, sequence = [], 1
    for frame in map(CODEC.encode, SAMPLES):
        packets.append(capture_files.tcp(frame, sequence, to=("10.0.0.2", 4662)))
        sequence += len(frame)
    path = tmp_path / "edonkey.pcap"
    path.write_bytes(capture_files.pcap(packets, link=101))

    rows = fields(path, "edonkey", "edonkey.message.type", "_ws.col.Info")

    opcodes = [int(one["edonkey.message.type"][0], 16) for one in rows]
    assert opcodes == [wire.LAYOUTS[type(one)][0] for one in SAMPLES]
    assert [one for one in rows if "Unknown" in str(one)] == []
    assert complaints(path, "!edonkey") == []


@pytest.mark.parametrize(
    ("query", "expected"),
    [
        ("SONG cafe", True),
        ("son", False),
        ("", False),
        (m.Operator(0, "song", "film"), False),
        (m.Operator(1, "song", "film"), True),
        (m.Operator(2, "song", "café"), False),
        (m.Constraint(wire.SIZE, 1, 99), True),
        (m.Constraint(wire.SIZE, 2, 99), False),
        (m.Constraint(wire.EXTENSION, 0, "MP3"), True),
        (m.Constraint(wire.KIND, 0, "Video"), False),
    ],
)
def test_boolean_search_expression_is_evaluated(query, expected):
    file = m.FileInfo(bytes(16), m.NO_ENDPOINT, "Café song.mp3", 100, "Audio")

    assert matches(query, file, words(file.name)) is expected


@pytest.mark.parametrize(
    ("received", "sent", "factor"),
    [(0.9, 0, 1), (7, 0, 3), (7, 7, 2), (7, 100, 1), (1000, 1, 10)],
)
def test_credit_follows_emules_formula(received, sent, factor):
    assert credit(received, sent) == factor
