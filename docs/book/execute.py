"""Execute the lectures and record the scenes for the site, on all processors.

A lecture runs with its checks and folded solutions, so one run is both its test and its
page: the tests call ``python -m docs.book.execute LECTURE``. Without an argument, a
result is reused while its lecture and the package are unchanged.
"""

import multiprocessing
import os
import sys
import tempfile
from collections import defaultdict
from concurrent.futures import ProcessPoolExecutor, as_completed
from functools import cache
from hashlib import sha1
from pathlib import Path

import nbformat
from nbclient import NotebookClient
from tqdm import tqdm

from docs.book import BUILT, ROOT
from docs.book.scenes import GUIDES, record, record_guide
from p2pkit.classroom.lectures.course import without_checks
from p2pkit.protocols import PROTOCOLS
from p2pkit.scenes.start import SCENES
from tests.notebooks import lectures
from tests.support.kernel_transport import use_unix_sockets

CELL_TIMEOUT_S = 600

PRELOADED = "nbclient", "pyvis.network", "starlette.applications", "uvicorn"
"""Libraries that every job would otherwise import anew."""

COURSE = BUILT / "course"
RECORDINGS = COURSE / "recordings"
GALLERY = BUILT / "gallery"
DONE = BUILT / "versions"
"""For each lecture and scene, the version that it was built from."""


def execute(lecture: Path) -> None:
    """Run and check a lecture, with widgets and live views in their site forms."""
    stored = lectures.read(lecture).cells
    notebook = lectures.under_test(lecture, lectures.STORED_SEED)
    os.environ.update(P2PKIT_SITE="1", P2PKIT_RECORDINGS=str(RECORDINGS))
    use_unix_sockets()
    with tempfile.TemporaryDirectory() as scratch:
        NotebookClient(notebook, timeout=CELL_TIMEOUT_S).execute(cwd=scratch)
    del notebook.cells[len(stored) :]  # the solutions
    for old, new in zip(stored, notebook.cells, strict=True):
        compare_outputs(old, new)
    nbformat.write(nbformat.from_dict(without_checks(notebook)), COURSE / lecture.name)


def compare_outputs(stored: nbformat.NotebookNode, new: nbformat.NotebookNode) -> None:
    """Raise ValueError if a cell marked ``# NBVAL_CHECK_OUTPUT`` shows other text."""
    if stored.cell_type != "code" or "# NBVAL_CHECK_OUTPUT" not in stored.source:
        return
    if (expected := texts(stored)) != (found := texts(new)):
        reason = (
            f"the stored output of this cell differs; run make notebooks\n"
            f"{stored.source}\n\nstored: {expected}\n\nnow: {found}"
        )
        raise ValueError(reason)


def texts(cell: nbformat.NotebookNode) -> dict[str, str]:
    """Return a cell's output without pictures, by stream or media type."""
    found: dict[str, str] = defaultdict(str)
    for output in cell.outputs:
        if output.output_type == "stream":
            found[output.name] += output.text
        for kind, value in output.get("data", {}).items():
            if kind.startswith("text/"):
                found[kind] += value
    return dict(found)


@cache
def code_digest() -> bytes:
    """Return a hash of the package and of the code that executes lectures."""
    kinds = (".py", ".js", ".css", ".html", ".toml")
    code = sorted(one for one in ROOT.glob("p2pkit/**/*") if one.suffix in kinds)
    code += [
        Path(__file__),
        Path(__file__).with_name("scenes.py"),
        Path(lectures.__file__),
    ]
    return sha1(b"\0".join(path.read_bytes() for path in code)).digest()


def version(job: Path | str) -> str:
    """Return a hash of all that a lecture (a path) or a scene (a name) depends on."""
    source = job.read_bytes() if isinstance(job, Path) else b""
    return sha1(code_digest() + source).hexdigest()


def is_current(job: Path | str) -> bool:
    """Return whether a lecture or scene was built from the present sources."""
    mark = DONE / Path(job).name
    return mark.is_file() and mark.read_text() == version(job)


def build(job: Path | str) -> None:
    """Execute a lecture or record a scene, and note its version if that succeeds."""
    for folder in (DONE, RECORDINGS, GALLERY):
        folder.mkdir(parents=True, exist_ok=True)
    mark, built_from = DONE / Path(job).name, version(job)
    mark.unlink(missing_ok=True)
    if isinstance(job, Path):
        execute(job)
    else:
        record(job, GALLERY)
    mark.write_text(built_from)


def remove_unused(scenes: list[str]) -> None:
    """Delete recordings that no page shows: of checks, solutions and earlier runs."""
    pages = [(COURSE / one.name).read_text("utf-8") for one in lectures.LECTURES]
    for path in RECORDINGS.iterdir():
        if not any(path.name in page for page in pages):
            path.unlink()
    for path in GALLERY.iterdir():
        if path.stem not in scenes:
            path.unlink()
            (DONE / path.stem).unlink(missing_ok=True)


def make_pool() -> ProcessPoolExecutor:
    """Return a pool in which each job gets a new process."""
    if sys.platform != "linux":
        return ProcessPoolExecutor(max_tasks_per_child=1)
    context = multiprocessing.get_context("forkserver")
    context.set_forkserver_preload([record.__module__, *PRELOADED])
    return ProcessPoolExecutor(mp_context=context, max_tasks_per_child=1)


def main() -> None:
    """Build the pages that are missing or out of date."""
    scenes = list(dict.fromkeys([*PROTOCOLS, *SCENES]))
    jobs = [one for one in (*lectures.LECTURES, *scenes) if not is_current(one)]
    failed = 0
    with make_pool() as pool:
        running = {pool.submit(build, one): Path(one).name for one in jobs}
        for future in tqdm(as_completed(running), total=len(running), disable=None):
            if error := future.exception():
                failed += 1
                tqdm.write(f"{running[future]} failed: {error}", file=sys.stderr)
    if failed:
        sys.exit(f"{failed} lectures or scenes failed")
    remove_unused(scenes)
    for name in GUIDES:
        record_guide(name, BUILT / "guides")


if __name__ == "__main__":
    if len(sys.argv) > 1:
        build(Path(sys.argv[1]))
    else:
        main()
