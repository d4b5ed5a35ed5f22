"""Keeps the labs that one test writes out of the tests that follow it."""

import sys
from collections.abc import Iterator

import pytest

from p2pkit.classroom import labs


@pytest.fixture(autouse=True)
def forget_own_labs() -> Iterator[None]:
    """Undo what a `Course` does: it makes its labs importable in the whole process."""
    before = list(labs.__path__)
    yield
    if labs.__path__ == before:
        return
    known = set(labs.slugs())
    labs.__path__[:] = before
    for slug in known.difference(labs.slugs()):
        vars(labs).pop(slug, None)
        prefix = f"{labs.__name__}.{slug}."
        for name in list(sys.modules):
            if f"{name}.".startswith(prefix):
                del sys.modules[name]
