"""Draw the README's picture and the gallery's thumbnails in Chromium.

``python -m docs.pictures`` draws both and rewrites the grid in gallery.md. See
``--help`` for drawing only some. Pages play on a stepped clock, so a busy machine
skips no frames.
"""

import argparse
import io
import re
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from html import escape
from itertools import groupby
from pathlib import Path

from PIL import Image
from playwright.sync_api import Browser, Page, sync_playwright

from docs.book.scenes import record, scenes_by_topic
from tests.support.jupyterlab import Lab, Notebook

DOCS = Path(__file__).parent
THUMBNAILS = DOCS / "thumbnails"

CALL_IS_DRAWN = """() => {
  const root = document.querySelector(".p2pkit");
  return root?.innerText.includes("get reached") && root.view.player.cost &&
    !root.view.player.isGrowing && !root.view.player.isBusy;
}"""
ONLY_CELL_AND_VIEW = """
.jp-cell-toolbar, .jp-Collapser, .jp-OutputArea-child:not(:has(.p2pkit)), .p2p-time {
  display: none !important;
}
.jp-Cell { --jp-code-font-size: 16px; }
.p2pkit { height: 490px !important; min-height: 0 !important; }
.p2p-middle { height: 330px !important; min-height: 0 !important; }
"""

THUMBNAIL_WINDOW_PX = (720, 540)
THUMBNAIL_PX = (400, 300)  # twice the size at which the gallery shows it
THUMBNAIL_QUALITY = 50
LEAD_S = 1.0
"""Seconds that a recording plays before its thumbnail, so that messages are in it."""

COLUMNS = 4
GRID_MARK = "<!-- The rest is written by: python -m docs.pictures -->\n"

ONLY_DRAWING = """
.p2pkit :is(.p2p-side, .p2p-time, .p2p-head :is(p, .p2p-row, .p2p-badge)),
.p2pkit .p2p-path button { display: none !important; }
.p2pkit .p2p-middle { grid-template-columns: minmax(0, 1fr) 0 !important; }
.p2pkit :is(.p2p-head, .p2p-meters, .p2p-story, .p2p-foot) { display: none !important; }
"""
PLAY_THE_END = """(root, seconds) => {
  const { timeline, film } = root.view;
  timeline.scrub(Math.max(film.first_s, timeline.last_s - seconds));
  timeline.toggle();
}"""


@contextmanager
def playing(
    browser: Browser, scene: str, size: tuple[int, int], style: str, seconds: float
) -> Iterator[Page]:
    """Yield a tab that starts to play the last `seconds` of a scene's recording."""
    viewport = {"width": size[0], "height": size[1]}
    with (
        tempfile.TemporaryDirectory() as folder,
        browser.new_page(viewport=viewport) as tab,
    ):
        errors: list[Exception] = []
        tab.on("pageerror", lambda error: errors.append(error))
        tab.clock.install(time=0)
        tab.clock.pause_at(1)
        tab.goto(record(scene, Path(folder)).as_uri())
        tab.wait_for_selector(".p2p-stage")
        tab.add_style_tag(content=style)
        tab.screenshot()  # lays the page out, which the stepped clock does not
        tab.clock.run_for(100)
        tab.eval_on_selector(".p2pkit", PLAY_THE_END, seconds)
        yield tab
        if errors:
            reason = f"the page of {scene} raised {errors[0]}"
            raise RuntimeError(reason)


def screenshot(tab: Page, after_ms: int) -> Image.Image:
    """Advance the tab's clock, and return what it shows."""
    tab.clock.run_for(after_ms)
    return Image.open(io.BytesIO(tab.screenshot())).convert("RGB")


def draw_cell(browser: Browser) -> None:
    """Run the README's first example in JupyterLab, and save it as cluster.png."""
    readme = (DOCS.parent / "README.md").read_text("utf-8")
    example = re.findall(r"```python\n(.*?)\n```", readme, re.S)[0]
    with (
        tempfile.TemporaryDirectory() as folder,
        Lab(Path(folder)) as lab,
        browser.new_page(viewport={"width": 1400, "height": 900}) as tab,
    ):
        lab.write("example.ipynb", example)
        notebook = Notebook(lab, tab, "example.ipynb").open()
        tab.add_style_tag(content=ONLY_CELL_AND_VIEW)
        notebook.run(0)
        tab.wait_for_function(CALL_IS_DRAWN)
        tab.locator(".jp-CodeCell").screenshot(path=DOCS / "cluster.png")


def draw_thumbnail(browser: Browser, scene: str) -> None:
    """Save a scene's drawing, shortly before the end of its recording."""
    with playing(
        browser, scene, THUMBNAIL_WINDOW_PX, ONLY_DRAWING, 1.2 * LEAD_S
    ) as tab:
        picture = screenshot(tab, round(1000 * LEAD_S))
    THUMBNAILS.mkdir(exist_ok=True)
    small = picture.resize(THUMBNAIL_PX, Image.Resampling.LANCZOS)
    small.save(THUMBNAILS / f"{scene}.webp", quality=THUMBNAIL_QUALITY, method=6)


def grid() -> str:
    """Return a heading and a table of thumbnails for each topic."""
    lines = []
    for topic, scenes in groupby(scenes_by_topic().items(), lambda x: x[1].topic):
        cells = [
            f'<td><img src="thumbnails/{name}.webp" width="{THUMBNAIL_PX[0] // 2}" '
            f'alt="The scene of {escape(about.title)}"><br>'
            f"{escape(about.title)}<br><code>{name}</code></td>"
            for name, about in scenes
        ]
        lines += ["", f"## {topic}", "", '<table class="gallery">']
        for first in range(0, len(cells), COLUMNS):
            lines += ["<tr>", *cells[first : first + COLUMNS], "</tr>"]
        lines.append("</table>")
    return "\n".join(lines) + "\n"


def write_gallery() -> None:
    """Rewrite the grid, and delete the thumbnails of scenes that are gone."""
    page, scenes = DOCS / "gallery.md", scenes_by_topic()
    introduction = page.read_text("utf-8").partition(GRID_MARK)[0]
    page.write_text(introduction + GRID_MARK + grid(), "utf-8")
    for path in THUMBNAILS.iterdir():
        if path.stem not in scenes:
            path.unlink()


def main() -> None:
    """Draw the pictures that the command line names, or all."""
    scenes = list(scenes_by_topic())
    parser = argparse.ArgumentParser("python -m docs.pictures")
    parser.add_argument("--readme", action="store_true")
    parser.add_argument("--thumbnails", metavar="SCENE", choices=scenes, nargs="*")
    asked = parser.parse_args()
    if not asked.readme and asked.thumbnails is None:
        asked.readme, asked.thumbnails = True, scenes
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(
            executable_path=shutil.which("chromium"), args=["--disable-gpu"]
        )
        if asked.readme:
            draw_cell(browser)
        if asked.thumbnails is not None:
            for scene in asked.thumbnails or scenes:
                draw_thumbnail(browser, scene)
            write_gallery()


if __name__ == "__main__":
    main()
