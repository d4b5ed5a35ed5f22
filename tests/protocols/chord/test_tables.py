"""Finger tables, routes and successor lists match the paper's definitions."""

import pytest

from p2pkit.core import RemoteProtocolError
from p2pkit.protocols.chord.fingers import Fingers, Routes
from p2pkit.protocols.chord.ring import Ring, extend, require_order
from tests.protocols.chord.one_node import contact_for

RING = Ring(6)
PAPER_IDS = [1, 8, 14, 21, 32, 38, 42, 48, 51, 56]  # ToN 2003, figures 2 to 4


def successor(key):
    return min(PAPER_IDS, key=lambda one: RING.gap(key, one))


def test_finger_table_matches_the_paper():
    fingers = Fingers(RING, contact_for(8))
    index = 0
    while index < 6:
        index = fingers.set(index, contact_for(successor(fingers.start(index))))

    assert [one.id for one in fingers.entries] == [14, 14, 14, 21, 32, 42]  # figure 4
    assert [one.id for one in fingers.distinct()] == [14, 21, 32, 42]


def test_one_lookup_fills_every_finger_up_to_the_node_it_found():
    fingers = Fingers(RING, contact_for(8))

    assert fingers.set(0, contact_for(14)) == 3  # 8 + 4 is before 14, 8 + 8 is not
    assert fingers.set(5, contact_for(8)) == 6  # no node is half a ring away


def test_removing_a_node_clears_all_fingers_that_point_to_it():
    fingers = Fingers(RING, contact_for(8))
    fingers.set(0, contact_for(14))

    assert 14 in [finger.id for finger in fingers.distinct()]
    fingers.forget(14)
    assert 14 not in [finger.id for finger in fingers.distinct()]
    assert fingers.entries == [None] * 6


def test_routes_return_closest_preceding_nodes_first():
    routes = Routes(RING, 8, [contact_for(one) for one in (14, 21, 32, 42, 1)])

    assert [one.id for one in routes.before(54, 2)] == [42, 32]  # figure 5
    assert [one.id for one in routes.before(14, 9)] == []  # 14 itself is not before it
    assert [one.id for one in routes.before(8, 1)] == [1]  # wraps around


def test_successor_list_is_successor_plus_its_truncated_list():
    tail = [contact_for(one) for one in (21, 32, 38)]

    found = extend(RING, 8, contact_for(14), tail, most=3)

    assert [one.id for one in found] == [14, 21, 32]


def test_successor_list_stops_before_wrapping_to_its_owner():
    tail = [contact_for(one) for one in (56, 8, 14, 21)]

    found = extend(RING, 8, contact_for(48), tail, most=8)

    assert [one.id for one in found] == [48, 56]


@pytest.mark.parametrize("wrong", [[21, 14], [14, 14], [14, 8], [8]])
def test_rejects_successor_list_not_in_clockwise_order(wrong):
    with pytest.raises(RemoteProtocolError, match="out of order"):
        require_order(RING, 8, [contact_for(one) for one in wrong])
