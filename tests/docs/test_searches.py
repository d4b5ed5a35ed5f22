"""The searches of the manual and the lectures end as they say, with their states."""

import re
import sys

import pytest

from p2pkit import check
from p2pkit.classroom.experiments.model_check import explore
from p2pkit.harness import Trial
from p2pkit.protocols import Chord
from p2pkit.protocols.chord.naive import NaiveChord
from p2pkit.textbook.chord import Chord as TextbookChord
from tests.docs.blocks import PAGE
from tests.notebooks.lectures import ROOT, cells

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300)]

RING_ROW = re.compile(
    r"^\| `([SFN]+)` \| (\d) \| (\d) \| ([\d,]+) \| no violation", re.M
)


def test_the_rings_of_the_chord_page_have_these_states_and_no_violation() -> None:
    rows = RING_ROW.findall(PAGE.with_name("chord.md").read_text("utf-8"))
    assert rows

    for layout, events, at_once, states in rows:
        result = explore(Chord, layout, int(events), at_once=int(at_once), successors=2)

        assert result, result
        assert f"{result.states:,}" == states


def run_search(lecture: str, names: dict[str, object]) -> str:
    """Run a lecture's cell that searches; return the output that is stored with it."""
    code = cells(ROOT / "notebooks" / f"{lecture}.ipynb", "code")
    (cell,) = [cell for cell in code if "explore(" in cell.source]
    exec(cell.source, names)
    return "".join(output.text for output in cell.outputs)


def test_the_chord_lecture_stores_what_its_search_prints(
    capsys: pytest.CaptureFixture[str],
) -> None:
    stored = run_search("07_chord", {"explore": explore, "NaiveChord": NaiveChord})

    assert capsys.readouterr().out == stored


def test_the_search_of_the_testing_lecture_is_complete(
    capsys: pytest.CaptureFixture[str],
) -> None:
    names = {"Trial": Trial, "Chord": TextbookChord, "check": check}

    stored = run_search("20_testing_a_protocol", names)

    printed = capsys.readouterr().out
    assert "COMPLETE: no violation" in printed
    if sys.version_info >= (3, 15):  # 3.14 also merges states inside a loop over a list
        assert printed == stored
