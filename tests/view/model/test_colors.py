"""Message colors stay distinguishable for readers with red-green color blindness."""

import itertools

import numpy as np
import pytest

from p2pkit.view.model.picture import DARK_THEME_COLORS, MESSAGE_COLORS, OTHER_COLOR
from p2pkit.view.sessions.frame_store import FrameStore

# On linear RGB: Machado, Oliveira and Fernandes (2009), at full severity.
VISIONS = {
    "usual": np.eye(3),
    "deuteranopia": [[.367, .861, -.228], [.280, .673, .047], [-.012, .043, .969]],
    "protanopia": [[.152, 1.053, -.205], [.115, .786, .099], [-.004, -.048, 1.052]],
}  # fmt: skip
TO_XYZ = np.array([[0.412, 0.358, 0.180], [0.213, 0.715, 0.072], [0.019, 0.119, 0.950]])

MIN_DISTANCE = 15  # in CIELAB, where about 2 can just be noticed


def lab(color, vision):
    rgb = np.frombuffer(bytes.fromhex(color[1:]), np.uint8) / 255
    linear = np.where(rgb > 0.04045, ((rgb + 0.055) / 1.055) ** 2.4, rgb / 12.92)
    xyz = TO_XYZ @ np.clip(np.array(VISIONS[vision]) @ linear, 0, 1) / TO_XYZ.sum(1)
    x, y, z = np.where(xyz > 0.008856, np.cbrt(xyz), 7.787 * xyz + 16 / 116)
    return np.array([116 * y - 16, 500 * (x - y), 200 * (y - z)])


def confused(colors, vision):
    return [
        (a, b)
        for a, b in itertools.combinations(colors, 2)
        if np.linalg.norm(lab(a, vision) - lab(b, vision)) < MIN_DISTANCE
    ]


@pytest.mark.parametrize("vision", VISIONS)
def test_any_two_message_colors_differ_in_both_themes(vision):
    light = [*MESSAGE_COLORS, OTHER_COLOR]

    assert confused(light, vision) == []
    assert confused([DARK_THEME_COLORS.get(one, one) for one in light], vision) == []


def test_color_blindness_simulation_confuses_red_and_green():
    assert confused(["#cc5533", "#668822"], "deuteranopia")
    assert not confused(["#cc5533", "#668822"], "usual")


def test_only_the_declared_types_get_colors():
    reel = FrameStore(None, important=["Request", "Piece"])

    reel.add_colors(["Have", "Piece"])

    assert list(reel.colors) == ["Request", "Piece"]
