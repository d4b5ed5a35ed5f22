"""Choking and piece selection strategies."""

import random
from collections import Counter
from functools import partial

from p2pkit.systems.bittorrent.protocol.choking import Choker
from p2pkit.systems.bittorrent.protocol.neighbor import Neighbor
from p2pkit.systems.bittorrent.protocol.picking import Picker
from p2pkit.systems.bittorrent.protocol.pieces import blocks
from tests.systems.bittorrent.one_peer import META


def neighbors(count: int) -> list[Neighbor]:
    found = [
        Neighbor(("127.0.0.2", port), b"", is_called=False) for port in range(count)
    ]
    for one in found:
        one.peer_interested = True
    return found


def test_unchokes_fastest_uploaders_and_one_optimistic_peer() -> None:
    peers = neighbors(10)
    for rate, one in enumerate(peers):
        one.received = rate
    choker = Choker("tit-for-tat", 4, random.Random(7))

    chosen = choker.choose(peers, is_seeder=False)

    assert chosen[:3] == [peers[9], peers[8], peers[7]]
    assert chosen[3] in peers[:7]


def test_seeder_unchokes_all_peers_equally_often() -> None:
    peers, served = neighbors(20), Counter[int]()
    choker = Choker("tit-for-tat", 1, random.Random(7))

    for now in range(400):
        for one in choker.choose(peers, is_seeder=True):
            one.unchoked_s = now if one.am_choking else one.unchoked_s
            served[peers.index(one)] += 1
            chosen = one
        for one in peers:
            one.am_choking = one is not chosen

    assert len(served) == 20
    assert max(served.values()) <= 1.25 * min(served.values())


def test_free_rider_unchokes_no_peer() -> None:
    choker = Choker("free-rider", 4, random.Random(7))

    assert choker.choose(neighbors(3), is_seeder=False) == []


def picker(choose: str = "rarest-first") -> Picker:
    everything = (1 << META.count) - 1
    ask_for = partial(blocks, META)
    return Picker(everything, META.count, ask_for, choose, random.Random(7))  # type: ignore[arg-type]


def test_the_rarest_piece_is_begun_first_and_finished_before_the_next() -> None:
    piece_picker, (one,) = picker(), neighbors(1)
    one.pieces = 0b1111
    piece_picker.copies = [3, 2, 1, 3]

    asked = [piece_picker.next(one) for _ in range(4)]

    assert [request.index for request in asked if request] == [2, 2, 1, 1]


def test_abandoned_piece_without_blocks_loses_its_priority() -> None:
    piece_picker, (one,) = picker(), neighbors(1)
    one.pieces, piece_picker.copies = 0b1111, [1, 2, 2, 2]
    asked = piece_picker.next(one)
    assert asked is not None
    assert asked.index == 0

    piece_picker.release_peer(one)
    piece_picker.release(asked)
    piece_picker.copies = [3, 2, 1, 3]

    again = piece_picker.next(one)
    assert again is not None
    assert again.index == 2


def test_endgame_requests_outstanding_blocks_from_idle_peers() -> None:
    piece_picker, (slow, idle) = picker("in-order"), neighbors(2)
    slow.pieces, idle.pieces = 0b1111, 0b1000
    while request := piece_picker.next(slow):
        slow.outstanding[request] = 0.0

    again = piece_picker.next(idle)

    assert len(slow.outstanding) == 7
    assert again in slow.outstanding
    assert again is not None
    assert again.index == 3
