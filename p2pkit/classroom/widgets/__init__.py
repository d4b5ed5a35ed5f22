"""The widgets of the lectures: `Predict` takes a guess, `Explore` has sliders."""

from p2pkit.classroom.widgets.explore import Explore
from p2pkit.classroom.widgets.predict import Predict

__all__ = ["Explore", "Predict"]
