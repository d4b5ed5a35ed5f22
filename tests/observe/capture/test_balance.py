"""A balance reconciles only the counts that the nodes and the kernel reported."""

from p2pkit.net.node import WireCount
from p2pkit.observe.capture.balance import Balance, compute_balance
from p2pkit.observe.capture.census import PacketCounts
from p2pkit.observe.capture.recording import Report

NO_COUNTS_MESSAGE = "no node was asked what it sent and received"


def counted(sent: int, received: int) -> WireCount:
    return WireCount(sent=sent, received=received, lives=1, is_there=True)


def balance_for(asked: dict[str, WireCount]) -> Balance:
    """Balance two datagrams from n00 to n01 against the node counts in `asked`."""
    census = PacketCounts(packets=2, sent={"n00": 2}, received={"n01": 2})
    report = Report(2, 0, 0, 0, "", census)
    return compute_balance(
        report, dict.fromkeys(asked, counted(0, 0)), asked, {"n00", "n01"}
    )


def test_captured_packet_counts_match_the_node_counters():
    found = balance_for({"n00": counted(2, 0), "n01": counted(0, 2)})

    assert found.asked == 2
    assert found.closes
    assert NO_COUNTS_MESSAGE not in str(found)


def test_captured_counts_cannot_be_reconciled_without_node_counters():
    found = balance_for({})

    assert (found.seen, found.kept, found.lost) == (2, 2, 0)
    assert not found.closes
    assert str(found).endswith(f"not asked: n00, n01; {NO_COUNTS_MESSAGE}")


def test_partial_counters_reconcile_and_missing_nodes_are_listed():
    found = balance_for({"n00": counted(2, 0)})

    assert found.asked == 1
    assert found.closes
    assert str(found).endswith("not asked: n01")


def test_capture_by_port_has_no_counters_to_reconcile():
    census = PacketCounts(packets=1, sent={}, received={})

    found = compute_balance(Report(1, 0, 0, 0, "", census), {}, {}, set())

    assert not found.closes
    assert NO_COUNTS_MESSAGE in str(found)
