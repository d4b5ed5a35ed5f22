"""How a summary writes durations and long values."""

import pytest

from p2pkit.calls.summary_text import (
    MAX_RESULT_CHARS,
    duration_text,
    quoted,
    uncounted_note,
)


@pytest.mark.parametrize(
    ("span_s", "text"),
    [(0.01234, "12.3 ms"), (0.9994, "999 ms"), (0.9996, "1 s"), (12.34, "12.3 s")],
)
def test_a_duration_has_three_digits_and_its_unit(span_s, text):
    assert duration_text(span_s) == text


def test_only_a_text_beyond_the_limit_is_cut():
    longest = "x" * MAX_RESULT_CHARS

    assert quoted(longest) == f"“{longest}”"
    assert quoted(longest + "y") == f"“{longest[:-1]}…”"


@pytest.mark.parametrize(
    ("others", "count"), [(0, ""), (1, " (1 other message seen meanwhile)")]
)
def test_other_messages_are_mentioned_only_if_there_were_any(others, count):
    note = uncounted_note({"the timer tick"}, others)

    assert note == f"Not counted: messages of the timer tick{count}."
