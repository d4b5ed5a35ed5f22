"""What a progress bar leaves in a notebook's output."""

import pytest

from p2pkit.cluster.telemetry import notebook_bar


@pytest.mark.slow
@pytest.mark.parametrize("steps", [1, 3], ids=["interrupted", "finished"])
def test_a_closed_bar_leaves_no_widget(steps, monkeypatch):
    shown = []

    class Output:
        def display(self, content, raw=False):
            shown[:] = [content]

        update = display

    monkeypatch.setattr(notebook_bar, "DisplayHandle", Output)
    with notebook_bar.NotebookBar(total=3, leave=False) as bar:
        bar.update(steps)
        assert shown == [bar.container]

    assert shown == [{"text/plain": ""}]
    assert bar.container.comm is None
