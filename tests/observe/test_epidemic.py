"""Statistics of a rumor's spread, computed from trace records and counters."""

from math import isnan

import pytest

from p2pkit.core import Counters, Event, Record, Tally
from p2pkit.observe.epidemic import epidemic, first_heard
from p2pkit.protocols.rumor import Learned

ADDRESSES = {("127.0.0.1", 7000 + i): f"n{i}" for i in range(4)}
ADDRESS_OF = {name: address for address, name in ADDRESSES.items()}
RUMOR = b"r"


class Heard(Event, frozen=True):
    """A rumor event from a different protocol."""

    rumor: bytes
    sender: tuple[str, int] | None


def learned(at_s, node, teller=None, hops=0, rumor=RUMOR):
    return Record(
        at_s, node, Learned(rumor, ADDRESS_OF[teller] if teller else None, hops)
    )


TRACE = [
    learned(0.3, "n0"),
    learned(1.1, "n1", "n0", 1),
    learned(3.2, "n2", "n1", 2),
    learned(0.0, "n3", rumor=b"another"),
]


def sent(**kinds):
    return Counters(sent={kind: Tally(count, 0) for kind, count in kinds.items()})


def test_computes_all_statistics_of_a_rumor():
    found = epidemic(TRACE, RUMOR, list(ADDRESS_OF), sent(Tell=7, Feedback=6))

    assert (found.sites, found.heard, found.tells, found.messages) == (4, 3, 7, 13)
    assert (found.coverage, found.residue, found.traffic) == (0.75, 0.25, 1.75)
    assert (found.last_rounds, found.most_hops) == (3, 2)
    assert found.mean_rounds == pytest.approx(4 / 3)
    assert found.last_s == pytest.approx(2.9)
    assert found.duplicates == 5
    assert found.redundancy == 2.5


def test_earlier_messages_are_not_counted():
    before = sent(Tell=5, Feedback=5)

    found = epidemic(
        TRACE, RUMOR, list(ADDRESS_OF), sent(Tell=7, Feedback=6), before=before
    )

    assert (found.tells, found.messages) == (2, 3)
    assert found.redundancy == 0.0


def test_ignores_unlisted_nodes():
    found = epidemic(TRACE, RUMOR, ["n0", "n1"], sent(Tell=1))

    assert found.coverage == 1.0
    assert found.last_rounds == 1


def test_round_count_tolerates_float_rounding():
    step = 0.1
    trace = [learned(3 * step, "n0"), learned(6 * step - 1e-12, "n1", "n0")]

    assert epidemic(trace, RUMOR, ["n0", "n1"], sent(), step).last_rounds == 3


def test_redundancy_is_nan_if_no_node_received_the_rumor():
    found = epidemic([], RUMOR, list(ADDRESS_OF), sent())

    assert found.coverage == 0.0
    assert isnan(found.redundancy)


def test_uses_earliest_record_regardless_of_trace_order():
    trace = [learned(2.0, "n1", "n2"), learned(1.0, "n1", "n0"), learned(0.0, "n0")]

    assert first_heard(trace, RUMOR)["n1"].at_s == 1.0
    assert first_heard(trace, RUMOR)["n0"].sender is None
    assert first_heard(trace, RUMOR)["n1"].sender == ADDRESS_OF["n0"]


def test_accepts_any_event_with_rumor_and_sender_fields():
    trace = [
        Record(0.0, "n0", Heard(RUMOR, None)),
        Record(0.5, "n1", Heard(RUMOR, ADDRESS_OF["n0"])),
    ]

    assert epidemic(trace, RUMOR, ["n0", "n1"], sent()).coverage == 1.0
    assert first_heard(trace, RUMOR)["n1"].sender == ADDRESS_OF["n0"]
