"""The widgets of the lectures: `Predict` takes a guess, `Explore` has sliders."""

from p2pkit.classroom.widgets.explore import Explore
from p2pkit.classroom.widgets.predict import Predict, Score, check_answer

__all__ = ["Explore", "Predict", "Score", "check_answer"]
