"""Execute the lectures and record the scenes for the site, on all processors.

A result is reused while its lecture and the package are unchanged.
"""

from __future__ import annotations

import json
import os
import shutil
import sys
import tempfile
from concurrent.futures import ProcessPoolExecutor, as_completed
from hashlib import sha1
from pathlib import Path

import nbformat
from nbclient import NotebookClient
from tqdm import tqdm

from docs.book import BUILT, ROOT
from p2pkit import watch
from p2pkit.classroom.lectures.course import without_checks
from p2pkit.cluster.director import director
from p2pkit.cluster.scenes import SCENES, start_scene
from p2pkit.protocols import PROTOCOLS

SCENE_S = 12.0
"""Virtual seconds of each recording in the gallery."""

ACTIONS = {
    "eclipse": [("start_attack", {}), ("set_defenses", {"one_per_subnet": True})]
}
"""For a scene that waits for its user: the actions to record, `SCENE_S` apart."""

CELL_TIMEOUT_S = 600


def execute(lecture: Path) -> None:
    """Run a lecture with its widgets and live views in their forms for the site."""
    source = without_checks(json.loads(lecture.read_text("utf-8")))
    notebook = nbformat.from_dict(source)
    folder = BUILT / "course"
    os.environ.update(P2PKIT_SITE="1", P2PKIT_RECORDINGS=str(folder / "recordings"))
    with tempfile.TemporaryDirectory() as scratch:
        NotebookClient(notebook, timeout=CELL_TIMEOUT_S).execute(cwd=scratch)
    nbformat.write(notebook, folder / lecture.name)


def record(name: str) -> None:
    """Save a scene as a page that plays by itself."""
    with (
        start_scene(name, carrier="virtual") as cluster,
        watch(cluster, where="browser", show=False) as view,
    ):
        cluster.advance(2 if name in ACTIONS else SCENE_S)
        for action, arguments in ACTIONS.get(name, ()):
            director(cluster).act(action, **arguments)
            cluster.advance(SCENE_S)
        view.save(BUILT / "gallery" / f"{name}.html", autoplay=True)


def digest(*paths: Path) -> str:
    """Return a hash of the files' contents."""
    return sha1(b"\0".join(path.read_bytes() for path in paths)).hexdigest()


def main() -> None:
    """Build the pages that are missing or out of date."""
    kinds = (".py", ".js", ".css", ".html")
    code = sorted(one for one in ROOT.glob("p2pkit/**/*") if one.suffix in kinds)
    done = BUILT / "done" / digest(*code, Path(__file__))
    if not done.is_dir():
        shutil.rmtree(BUILT, ignore_errors=True)
    for folder in (done, BUILT / "course/recordings", BUILT / "gallery"):
        folder.mkdir(parents=True, exist_ok=True)
    jobs = [
        (execute, one, digest(one)) for one in sorted(ROOT.glob("notebooks/*.ipynb"))
    ]
    jobs += [(record, name, "") for name in (*PROTOCOLS, *SCENES)]
    failed = 0
    with ProcessPoolExecutor(max_tasks_per_child=1) as pool:
        running = {
            pool.submit(job, what): (mark, version)
            for job, what, version in jobs
            if not (mark := done / Path(what).name).is_file()
            or mark.read_text() != version
        }
        for future in tqdm(as_completed(running), total=len(running), disable=None):
            mark, version = running[future]
            if error := future.exception():
                failed += 1
                tqdm.write(f"{mark.name} failed: {error}", file=sys.stderr)
            else:
                mark.write_text(version)
    sys.exit(f"{failed} lectures or scenes failed" if failed else 0)


if __name__ == "__main__":
    main()
