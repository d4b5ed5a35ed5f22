"""Record the README's GIF of the live view in Chromium; run by ``make notebooks``."""

import io
import shutil
import tempfile
from pathlib import Path

from PIL import Image
from playwright.sync_api import sync_playwright

from p2pkit import watch
from p2pkit.cluster.scenes import start_scene

FRAMES, FRAME_MS = 48, 125


def main() -> None:
    """Record Kademlia's scene, play it on a stepped clock, and save the frames."""
    with tempfile.TemporaryDirectory() as folder, sync_playwright() as playwright:
        with (
            start_scene("kademlia", carrier="virtual") as cluster,
            watch(cluster, where="browser", show=False) as view,
        ):
            cluster.advance(10)
            page = view.save(Path(folder, "run.html"), autoplay=True)
        browser = playwright.chromium.launch(executable_path=shutil.which("chromium"))
        tab = browser.new_page(viewport={"width": 880, "height": 640})
        tab.clock.install(time=0)
        tab.clock.pause_at(1)
        tab.goto(page.as_uri())
        tab.clock.run_for(1500)
        frames = []
        for _ in range(FRAMES):
            tab.clock.run_for(FRAME_MS)
            frames.append(Image.open(io.BytesIO(tab.screenshot())).convert("RGB"))
    palette = frames[-1].quantize(128)
    first, *rest = (
        one.quantize(palette=palette, dither=Image.Dither.NONE) for one in frames
    )
    gif = Path(__file__).with_name("live.gif")
    first.save(gif, save_all=True, append_images=rest, duration=FRAME_MS, loop=0)


if __name__ == "__main__":
    main()
