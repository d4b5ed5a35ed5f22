"""Runs notebooks without a front end."""

import pytest


def run_notebook(*cells):
    """Run cells as nbval and nbconvert do, with all warnings; return the notebook."""
    pytest.importorskip("ipykernel")
    import nbformat
    from nbclient import NotebookClient

    strict = "import warnings\nwarnings.simplefilter('always')\n"
    cells = [strict + cells[0], *cells[1:]]
    book = nbformat.v4.new_notebook(cells=[*map(nbformat.v4.new_code_cell, cells)])
    return NotebookClient(book, timeout=60).execute()
