"""The gallery shows the scenes that exist."""

import re

from p2pkit.protocols.registry import bundled_targets
from p2pkit.scenes.start import SCENES
from tests.repository.tree import ROOT


def test_gallery_has_a_thumbnail_of_every_scene():
    page = (ROOT / "docs/gallery.md").read_text("utf-8")
    shown = sorted(re.findall(r'src="thumbnails/(.*?)\.webp"', page))

    remedy = "run: python -m docs.pictures --thumbnails"
    assert shown == sorted({*bundled_targets(), *SCENES}), remedy
    assert sorted(one.stem for one in ROOT.glob("docs/thumbnails/*")) == shown, remedy
