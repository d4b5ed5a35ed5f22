"""TCP reassembly of reordered, duplicate and missing segments, with their counts."""

from p2pkit.observe.capture.streams import SEQ_MODULUS, OrderedChunk, Reassembler

TEXT = b"the quick brown fox"


def new_direction(sequence: int = 999) -> Reassembler:
    one = Reassembler()
    one.begin(sequence)
    return one


def take(one: Reassembler, packet: int, at: int, data: bytes) -> list[OrderedChunk]:
    return list(one.add_segment(packet, (1000 + at) % SEQ_MODULUS, data, len(data)))


def test_in_order_segments_are_delivered_immediately() -> None:
    one = new_direction()

    found = take(one, 1, 0, b"the ") + take(one, 2, 4, b"quick")

    assert found == [OrderedChunk(1, b"the "), OrderedChunk(2, b"quick")]
    assert one.has_syn


def test_out_of_order_segment_is_buffered_until_the_gap_is_filled() -> None:
    one = new_direction()

    early = take(one, 1, 4, b"quick")
    found = take(one, 2, 0, b"the ")

    assert early == []
    assert found == [OrderedChunk(2, b"the "), OrderedChunk(2, b"quick")]


def test_retransmissions_are_counted_but_not_delivered() -> None:
    one = new_direction()
    take(one, 1, 0, b"the quick")

    again = take(one, 2, 0, b"the quick") + take(one, 3, 4, b"quick")

    assert again == []
    assert one.resent_bytes == 14


def test_overlapping_segment_delivers_only_its_new_bytes() -> None:
    one = new_direction()
    take(one, 1, 0, b"the qu")

    found = take(one, 2, 4, b"quick ")

    assert found == [OrderedChunk(2, b"ick ")]
    assert one.resent_bytes == 2


def test_handles_sequence_number_wraparound() -> None:
    one = new_direction(SEQ_MODULUS - 5)

    first = list(one.add_segment(1, SEQ_MODULUS - 4, b"the quick", 9))
    found = list(one.add_segment(2, 5, b"brown", 5))

    assert [*first, *found] == [
        OrderedChunk(1, b"the quick"),
        OrderedChunk(2, b"brown"),
    ]


def test_acknowledged_but_uncaptured_bytes_count_as_missing() -> None:
    one = new_direction()
    take(one, 1, 0, b"the ")
    waits = take(one, 3, 10, b"brown")

    found = list(one.on_ack(1015))

    assert waits == []
    assert found == [OrderedChunk(3, b"brown", missing_bytes=6)]
    assert one.missing_bytes == 6


def test_end_of_stream_flushes_buffered_segments() -> None:
    one = new_direction()
    take(one, 1, 4, b"quick")
    take(one, 2, 12, b"wn")

    found = list(one.end())

    assert found == [OrderedChunk(1, b"quick", 4), OrderedChunk(2, b"wn", 3)]


def test_truncated_segment_leaves_a_gap() -> None:
    one = new_direction()

    found = list(one.add_segment(1, 1000, b"the", 9))
    after = take(one, 2, 9, b" brown")

    assert found == [OrderedChunk(1, b"the"), OrderedChunk(1, b"", 6)]
    assert after == [OrderedChunk(2, b" brown")]
    assert (one.stream_bytes, one.truncated_bytes) == (9, 6)


def test_midstream_capture_starts_at_the_first_segment_seen() -> None:
    one = Reassembler()

    found = list(one.add_segment(1, 123_456, b"fox", 3))

    assert found == [OrderedChunk(1, b"fox")]
    assert not one.has_syn


def test_out_of_order_buffer_is_bounded() -> None:
    one = new_direction()
    for number in range(2_000):
        take(one, number, 1 + 2 * number, b"x")

    assert len(one._waiting) <= 512
    assert one.missing_bytes > 1_000
