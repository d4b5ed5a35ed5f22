"""A log marks all that it leaves out."""

import random

import pytest

from p2pkit.harness import ask
from p2pkit.harness.scenarios.findings import in_turn
from p2pkit.harness.scenarios.message_journal import shown_value
from p2pkit.harness.scenarios.mock_log import LogEntry, excerpt


@pytest.mark.parametrize("most", [5, 10, 24])
def test_the_gaps_of_an_excerpt_count_the_missing_entries(most):
    rng = random.Random(most)
    for size in [*range(60)] * 10:
        kinds = rng.choices(["sent", "event"], [8, 1], k=size)
        entries = [LogEntry(0.0, kind, n) for n, kind in enumerate(kinds)]

        items = list(excerpt(entries, most, has_start=rng.random() < 0.5))

        position = 0
        for item in items:
            if isinstance(item, str):
                position += int(item.split()[1])
            else:
                assert item.value == position
                position += 1
        assert position == size
        assert len(items) == min(size, most)
        assert items[-1:] == entries[-1:]


def test_bytes_are_marked_only_if_they_are_cut():
    assert shown_value(b"\xff" * 4, None) == "ffffffff"
    assert shown_value(b"\xff" * 5, None) == "ffffffff..."


def test_findings_in_turn_report_the_first_failure_with_the_last_weight():
    steps = ask("a", True), ask("b", False), ask("c", False, weight=3.0)

    assert in_turn(*steps) == ask("b", False, weight=3.0)
