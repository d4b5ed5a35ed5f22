"""The ring oracles report every defect of a ring, with no false positives."""

import pytest

from p2pkit.core import Contact, Counters, Edge
from p2pkit.observe import NodeSnapshot, Snapshot, check, gaps

IDS = (10, 50, 120, 200)


class FakeRing:
    """A four-node ring whose routing state is plain data that tests can corrupt."""

    def __init__(self):
        count = len(IDS)
        self.positions = [
            {
                "id": one,
                "predecessor": IDS[index - 1],
                "successors": [IDS[(index + 1 + i) % count] for i in range(3)],
                "fingers": [successor_of((one + 2**i) % 256) for i in range(8)],
                "items": {},
            }
            for index, one in enumerate(IDS)
        ]
        self.dead, self.successors = set(), 3

    def snapshot(self, details=False):
        return Snapshot(0.0, tuple(map(self._node, range(len(IDS)))))

    def _node(self, index):
        place = self.positions[index]
        edges = [Edge("successor", contact(one)) for one in place["successors"]]
        edges.append(Edge("predecessor", contact(place["predecessor"])))
        known = dict.fromkeys(one for one in place["fingers"] if one != place["id"])
        edges += [Edge("finger", contact(one)) for one in known if one is not None]
        shared = {"id_bits": 8, "successors": self.successors, "replicas": 2}
        state = "dead" if index in self.dead else "alive"
        return NodeSnapshot(
            f"n0{index}",
            place["id"],
            contact(place["id"]).address,
            state,
            tuple(edges),
            Counters(),
            {"positions": [place], **shared},
        )


def contact(node_id):
    return Contact(node_id, ("127.0.0.1", node_id))


def successor_of(key):
    return min(IDS, key=lambda one: (one - key) % 256)


@pytest.fixture
def ring():
    return FakeRing()


RING_CHECKS = (
    check.ring, check.symmetry, check.successor_lists, check.fingers, check.appendages,
)  # fmt: skip


def test_correct_ring_passes_every_check(ring):
    assert [bool(examine(ring)) for examine in RING_CHECKS] == [True] * 5
    assert gaps(ring.snapshot(), 8) == gaps(ring.snapshot(), 8, id_bits=8) == {}


def test_every_check_fails_when_all_nodes_are_dead(ring):
    ring.dead = {0, 1, 2, 3}

    assert [bool(examine(ring)) for examine in (*RING_CHECKS, check.load)] == [
        False
    ] * 6


def test_skipped_node_is_reported_as_appendage(ring):
    ring.positions[0]["successors"] = [120, 200]

    assert check.ring(ring).evidence["wrong"] == {"n00": "is followed by 78, not by 32"}
    assert check.appendages(ring).evidence["appendages"] == ["n01"]
    assert set(check.symmetry(ring).evidence["wrong"]) == {"n00"}
    assert gaps(ring.snapshot(), 8)["n00"] == "n00 lacks 00000032 as successor 1"


def test_ring_check_reports_a_split_chord_ring_as_two_cycles(ring):
    for index, successor in enumerate((50, 10, 200, 120)):
        ring.positions[index]["successors"] = [successor]

    verdict = check.appendages(ring)

    assert (bool(verdict), verdict.evidence["cycles"]) == (False, 2)


def test_cycle_check_skips_dead_successors(ring):
    ring.dead = {1}

    assert check.appendages(ring)  # the cycle is intact
    assert not check.ring(ring)  # but a node's first successor is dead


def test_ring_check_reports_a_single_wrong_finger(ring):
    ring.positions[2]["fingers"][6] = 10

    assert check.fingers(ring).evidence["wrong"] == {
        "n02": "has 0a as finger 6, not c8"
    }


@pytest.mark.parametrize(
    ("fingers", "said"),
    [
        ([120] * 8, "n01 lacks c8 as a finger"),
        ([120] * 6 + [10, 200], "n01 has 0a as a finger, wrongly"),
        ([None] * 8, "n01 lacks 78 as a finger"),
    ],
)
def test_convergence_check_reports_wrong_fingers_once_the_ring_is_correct(
    ring, fingers, said
):
    assert ring.positions[1]["fingers"] == [120] * 7 + [200]
    ring.positions[1]["fingers"] = fingers

    assert gaps(ring.snapshot(), 8, id_bits=8) == {"n01": said}
    assert gaps(ring.snapshot(), 8) == {}  # no finger check without id_bits

    ring.positions[3]["predecessor"] = 50
    assert list(gaps(ring.snapshot(), 8, id_bits=8)) == ["n03"]


def test_fingers_are_not_required_if_no_node_has_any(ring):
    for place in ring.positions:
        place["fingers"] = [None] * 8

    assert gaps(ring.snapshot(), 8, id_bits=8) == {}


def test_replicas_are_not_expected_beyond_the_successor_list(ring):
    ring.positions[1]["items"] = ring.positions[2]["items"] = {40: 1}
    assert check.replicas(ring)
    assert check.replicas(ring, 3).evidence["missing"] == ["n03"]

    ring.successors, ring.positions[2]["items"] = 0, {}
    assert check.replicas(ring)
    assert check.replicas(ring, 2).evidence["missing"] == ["n02"]


def test_key_must_be_stored_at_its_owner_and_successor(ring):
    ring.positions[1]["items"] = {40: 1}
    assert check.keys(ring)
    assert check.replicas(ring).evidence["missing"] == ["n02"]

    ring.positions[1]["items"], ring.positions[3]["items"] = {}, {40: 1}
    assert check.keys(ring).evidence["missing"] == ["n01"]
    assert not check.replicas(ring, among=[40, 41])


def test_node_load_is_the_ring_arc_preceding_its_position(ring):
    parts = check.load(ring).evidence["parts"]

    assert parts == {
        "n00": 4 * 66 / 256,
        "n01": 4 * 40 / 256,
        "n02": 4 * 70 / 256,
        "n03": 4 * 80 / 256,
    }
    assert not check.load(ring, most=1.2)


def test_convergence_check_reports_a_wrong_predecessor(ring):
    ring.positions[3]["predecessor"] = 50

    assert list(gaps(ring.snapshot(), 8)) == ["n03"]
