"""Two functions of `inspect` that tolerate undefined names in annotations.

Python 3.14 evaluates annotations on demand. If that fails, they are returned as text.
"""

import inspect
from collections.abc import Callable
from importlib import import_module
from typing import Any, TypeVar

T = TypeVar("T")


def _tolerant(read: Callable[..., T], keyword: str) -> Callable[[Any], T]:
    def tolerant(value: Any) -> T:
        try:
            return read(value)
        except NameError:
            as_text = import_module("annotationlib").Format.STRING
            return read(value, **{keyword: as_text})

    return tolerant


signature = _tolerant(inspect.signature, "annotation_format")
get_annotations = _tolerant(inspect.get_annotations, "format")
