"""In an unanswered lab, pictures are empty and raise no error."""

from collections.abc import Callable
from typing import Any

import pytest

from p2pkit import watch
from p2pkit.classroom.labs import lab1_gossip, lab2_search, lab7_sybil_eclipse
from p2pkit.classroom.labs.check_report import NotebookPicture
from p2pkit.classroom.labs.lab import GENERIC_TICKET
from p2pkit.harness import Run, empty_run

PARAMETERS: Any = lab7_sybil_eclipse.LAB.parameters(GENERIC_TICKET)
DRAWINGS: list[Callable[[Run], NotebookPicture]] = [
    lab1_gossip.who_told_whom,
    lab2_search.who_was_asked,
    lambda run: lab7_sybil_eclipse.who_could_read(run, PARAMETERS),
]


@pytest.mark.parametrize("draw", DRAWINGS)
def test_empty_run_can_be_drawn(draw: Callable[[Run], NotebookPicture]) -> None:
    drawn = draw(empty_run())

    assert "<p>Nothing to show yet" in drawn._repr_html_()


def test_watching_an_empty_run_displays_nothing(
    capsys: pytest.CaptureFixture[str],
) -> None:
    with watch(empty_run(), where="still") as view:
        view._ipython_display_()

    assert capsys.readouterr().out == ""
