"""What a progress bar leaves in a notebook's output."""

import subprocess
import sys

import nbformat
import pytest
from nbformat.v4 import new_code_cell, new_notebook, new_output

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


@pytest.mark.slow
def test_strict_nbval_accepts_bars_that_were_saved_emptied_or_whole(tmp_path):
    source = (
        "from p2pkit import Cluster, textbook\n"
        "Cluster(textbook.Kademlia, 4, carrier='virtual').wait_ready().close()"
    )
    bar = ":   0%|          | 0/4 [00:00<?, ?node/s]"
    cells = []
    for texts in ["", ""], [f"joining{bar}", f"converging{bar}"]:
        outputs = [new_output("display_data", {"text/plain": text}) for text in texts]
        cells.append(new_code_cell(source, outputs=outputs, execution_count=1))
    nbformat.write(new_notebook(cells=cells), tmp_path / "saved.ipynb")

    command = [sys.executable, "-m", "pytest", "--nbval", "--nbval-current-env"]
    run = subprocess.run(
        command, cwd=tmp_path, capture_output=True, text=True, check=False
    )

    assert "2 passed" in run.stdout, run.stdout
