"""Build the playground in build/playground/, from where `hooks` copies it to the site.

It needs npm and the package index once; the downloads are kept. With ``--optional``,
their absence leaves the playground out, unless P2PKIT_REQUIRE_PLAYGROUND is set.
"""

import json
import os
import re
import shutil
import sys
from pathlib import Path

from docs.book import PLAYGROUND, ROOT
from docs.book.playground_bundles import write_bundles
from docs.book.playground_packages import (
    DownloadError,
    browser_wheels,
    licenses,
    npm_packages,
)
from docs.playground import catalog, engine
from p2pkit.view import browser
from p2pkit.view.sessions.messages import encode_json

SOURCE = ROOT / "docs" / "playground"

_SITE_LINK = re.compile(r'<a href="\w+\.html">(.*?)</a>')
"""A link that only works inside the site, where `hooks` restores it."""

ACE_FILES = (
    "ace.js",
    "ext-searchbox.js",
    "mode-python.js",
    "theme-github_dark.js",
    "theme-github_light_default.js",
)

ALGORITHMS = {
    "kademlia": "_find",
    "chord": "_closest_preceding",
    "gossip": "_learn",
    "flooding": "_on_query",
    "walks": "_on_walker",
    "empty": "greet",
}
"""The method at which the editor opens each listing."""


def build() -> None:
    """Write playground.html, and the folder of its files."""
    shutil.rmtree(PLAYGROUND, ignore_errors=True)
    modules = npm_packages(SOURCE / "package.json")
    wheels = browser_wheels(catalog.WHEELS)
    folder = PLAYGROUND / "playground"
    shutil.copytree(SOURCE / "static", folder)
    ace = modules / "ace-builds" / "src-min-noconflict"
    scripts = [(ace / name).read_bytes() for name in ACE_FILES]
    (folder / "ace.js").write_bytes(b"\n".join(scripts))
    sizes = write_bundles(folder, modules / "pyodide", wheels)
    (folder / "licenses.txt").write_text(licenses(modules, wheels), "utf-8")
    write_frames(folder)
    write_catalog(folder, sizes)
    # Last, because this file says that the playground is complete.
    page = _SITE_LINK.sub(r"\1", (SOURCE / "page.html").read_text("utf-8"))
    (PLAYGROUND / "playground.html").write_text(page, "utf-8")


def write_frames(folder: Path) -> None:
    """Write the sandboxed pages. Their origin is opaque, so they embed their script."""
    frames = SOURCE / "frames"
    sandbox = (frames / "sandbox.html").read_text("utf-8")
    script = (frames / "sandbox.js").read_text("utf-8")
    (folder / "sandbox.html").write_text(sandbox.replace("@SCRIPT@", script), "utf-8")
    shutil.copyfile(frames / "worker.js", folder / "worker.js")
    # In a block, so that its names do not collide with those of the view.
    start = "{\n" + (frames / "view.js").read_text("utf-8") + "}"
    policy = browser.csp_header("p2pkit", connect="'none'")
    (folder / "view.html").write_text(browser.page(start, policy, "p2pkit"), "utf-8")


def write_catalog(folder: Path, sizes: dict[str, int]) -> None:
    """Write the listings, their recordings, and the sizes of the worker's bundles."""
    (folder / "recorded").mkdir()
    choices = {}
    for name, choice in catalog.CHOICES.items():
        edits = [{"text": x.text, "old": x.old, "new": x.new} for x in choice.edits]
        choices[name] = {
            "title": choice.title,
            "source": choice.source,
            "algorithm": choice.source.index(f"def {ALGORITHMS[name]}("),
            "scenario": choice.scenario,
            "seed": choice.seed,
            "edits": edits,
        }
        recording = encode_json(engine.recorded(name))
        (folder / "recorded" / f"{name}.json").write_text(recording, "utf-8")
    text = json.dumps({"choices": choices, "sizes": sizes})
    (folder / "catalog.json").write_text(text, "utf-8")


def main() -> None:
    """Build the playground, or say why it is left out."""
    is_optional = "--optional" in sys.argv[1:]
    try:
        build()
    except DownloadError as error:
        if not is_optional or os.environ.get("P2PKIT_REQUIRE_PLAYGROUND"):
            sys.stderr.writelines(getattr(error, "__notes__", []))
            sys.exit(f"cannot build the playground: {error}")
        sys.stderr.write(
            f"The playground and its browser tests are left out: {error}. "
            "`make playground` shows the details.\n"
        )


if __name__ == "__main__":
    main()
