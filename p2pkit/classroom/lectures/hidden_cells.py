"""Keep answers out of sight in editors that ignore ``source_hidden``, such as VS Code.

In the student's copy, the code of a Predict or a check moves into its cell's metadata,
which editors save but do not show. It stays in the notebook's file, so a copy that was
edited, renamed or moved runs the code that it was made with.
"""

import ast
import json
import os
import re
import sys
from collections.abc import Iterator
from hashlib import sha256
from itertools import product
from pathlib import Path
from typing import Any

from p2pkit.classroom.listing import Listing
from p2pkit.core import LabError
from p2pkit.core.libraries import load
from p2pkit.runtime.notebooks import ipython_shell

_METADATA_KEY = "p2pkit_hidden_source"
_IMPORT = "from p2pkit.classroom import run_hidden"
_HAS_ANSWER = re.compile(r"\b(Predict|check_answer)\(")

_PACKAGE = Path(__file__).resolve().parents[2]
_KIT_ROOTS = (_PACKAGE / "course", _PACKAGE.parent)
"""The folder with the kit's lectures and labs, in a wheel and in a clone."""


def with_hidden_answers(notebook: dict[str, Any]) -> dict[str, Any]:
    """Return a lecture in which each collapsed cell with an answer calls `run_hidden`.

    The setup cell imports that function; without one, each such cell does.
    """
    cells = [cell | {"source": "".join(cell["source"])} for cell in notebook["cells"]]
    code = [cell for cell in cells if cell["cell_type"] == "code"]
    hidden = [cell for cell in code if _holds_an_answer(cell)]
    for cell in hidden:
        _hide(cell)
    has_setup = bool(hidden) and code[0]["source"].startswith("# Setup:")
    for cell in code[:1] if has_setup else hidden:
        _add_import(cell)
    return notebook | {"cells": cells}


def hide_answer(cell: dict[str, Any]) -> None:
    """Let one cell import and call `run_hidden`, if it is collapsed with an answer."""
    if cell["cell_type"] == "code" and _holds_an_answer(cell):
        _hide(cell)
        _add_import(cell, end="\n\n")


def run_hidden(digest: str, *, show_code: bool = False) -> Any:
    """Run a cell whose code the student's copy of a lecture or lab hides.

    Parameters
    ----------
    digest : str
        The hash of the cell's code.
    show_code : bool
        Whether to show the code, with its answer, before it runs.

    Returns
    -------
    object
        The value of the code's last expression, for the notebook to show.

    Raises
    ------
    LabError
        If neither a notebook nearby nor one of the kit has that code.
    """
    path, source = _find(digest)
    if show_code:
        display = load("IPython.display", "notebook").display
        display(Listing("The code of this cell", path, 1, source))
    try:
        return _run(source)
    except NameError as error:
        error.add_note("This cell needs the cells above it: run them first.")
        raise


def _run(source: str) -> Any:
    """Run code as a cell would, and return the value of its last expression."""
    shell = ipython_shell()
    names = vars(sys.modules["__main__"])  # a notebook's variables
    # This name has no file, so a traceback cannot quote the answer.
    filename = "<hidden cell>"
    module = ast.parse(shell.transform_cell(source) if shell else source, filename)
    last = module.body[-1] if module.body else None
    if isinstance(last, ast.Expr):
        module.body.pop()
    exec(compile(module, filename, "exec"), names)
    if isinstance(last, ast.Expr):
        return eval(compile(ast.Expression(last.value), filename, "eval"), names)
    return None


def _holds_an_answer(cell: dict[str, Any]) -> bool:
    is_collapsed = cell["metadata"].get("jupyter", {}).get("source_hidden", False)
    return is_collapsed and bool(_HAS_ANSWER.search(cell["source"]))


def _hide(cell: dict[str, Any]) -> None:
    source = cell["source"]
    cell["metadata"] = cell["metadata"] | {_METADATA_KEY: source}
    call = f'run_hidden("{_digest(source)}", show_code=False)'
    cell["source"] = _heading(source) + call


def _add_import(cell: dict[str, Any], end: str = "\n") -> None:
    heading = _heading(cell["source"])
    cell["source"] = f"{heading}{_IMPORT}{end}{cell['source'].removeprefix(heading)}"


def _heading(source: str) -> str:
    """Return a cell's first line if it is a comment; JupyterLab shows it collapsed."""
    return source.partition("\n")[0] + "\n" if source.startswith("#") else ""


def _digest(source: str) -> str:
    return sha256(source.encode(errors="replace")).hexdigest()[:16]


def _find(digest: str) -> tuple[Path, str]:
    """Return a notebook with this code, and the code; the hash makes any copy right."""
    for path in _notebooks():
        for source in _sources(path):
            if _digest(source) == digest:
                return path, source
    reason = (
        f"cannot find the hidden code {digest!r}: it is stored in the file of the "
        f"notebook that this cell came from; put that file into {Path.cwd()}, or "
        "run `p2pkit lab` for a fresh copy"
    )
    raise LabError(reason)


def _notebooks() -> Iterator[Path]:
    """Yield the running notebook as editors name it, those nearby, and the kit's."""
    in_vs_code = getattr(sys.modules["__main__"], "__vsc_ipynb_file__", None)
    yield from map(Path, filter(None, [in_vs_code, os.environ.get("JPY_SESSION_NAME")]))
    # Some editors start the kernel in the course's folder, not in the notebook's.
    for pattern in ("*.ipynb", "*/*.ipynb", "lectures/*/*.ipynb"):
        yield from Path.cwd().glob(pattern)
    for root, pattern in product(_KIT_ROOTS, ("notebooks/*.ipynb", "labs/*.ipynb")):
        yield from root.glob(pattern)


def _sources(path: Path) -> list[str]:
    """Return the code of a notebook's cells; none if the file is no notebook."""
    try:
        cells = json.loads(path.read_bytes())["cells"]
        return [
            "".join(cell["metadata"].get(_METADATA_KEY, cell["source"]))
            for cell in cells
        ]
    except OSError, ValueError, LookupError, TypeError, AttributeError:
        return []
