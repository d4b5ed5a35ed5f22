"""Random generators among the user's variables, of which each process gets a copy."""

import random
import sys
from typing import Any

_GLOBAL_GENERATORS = {"random": "_inst", "numpy.random.mtrand": "_rand"}
_GENERATOR_TYPES = {"random": "Random", "numpy.random": "BitGenerator"}

received: list[Any] = []
"""The generators that this process has received with code and settings."""


def is_generator(value: Any) -> bool:
    """Return whether a value holds the state of Python's or NumPy's random numbers."""
    return any(
        isinstance(value, getattr(sys.modules.get(home), name, ()))
        for home, name in _GENERATOR_TYPES.items()
    )


def global_name(value: Any) -> str:
    """Name a global random generator, which ``from random import choice`` binds."""
    for home, name in _GLOBAL_GENERATORS.items():
        if value is not None and getattr(sys.modules.get(home), name, None) is value:
            return f"{home}:{name}"
    return ""


def receive(generators: list[Any]) -> None:
    """Add to `received`."""
    received.extend(generators)


def vary(host: int, restarts: int) -> None:
    """Make the received generators draw other numbers than those of any other host.

    The new states follow from the copied ones, so a seeded generator stays repeatable.
    The first host keeps the copies, and draws what the caller would.
    """
    if host == restarts == 0:
        return
    for generator in received:
        if isinstance(generator, random.Random):
            seed = f"{generator.getrandbits(128)}/{host}/{restarts}"
            random.Random.seed(generator, seed)
        else:
            entropy = [*map(int, generator.random_raw(4)), host, restarts]
            generator.state = type(generator)(entropy).state
