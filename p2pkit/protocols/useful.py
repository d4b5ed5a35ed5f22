"""For `Description.useful`: which messages carry what users want moved."""

from collections.abc import Callable
from typing import Any


def of_class(*names: str) -> Callable[[Any], bool]:
    """Return a test for these classes; by name, since an edited listing has its own."""
    return lambda message: type(message).__name__ in names
