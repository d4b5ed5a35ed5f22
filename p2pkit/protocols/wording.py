"""Parts of the sentences in which views and guides explain a protocol."""

from collections.abc import Iterable


def listed(items: Iterable[object]) -> str:
    """Return items as in a sentence.

    Examples
    --------
    >>> listed(["n01", "n02", "n03"])
    'n01, n02 and n03'
    """
    *first, last = [str(item) for item in items] or ["no node"]
    return f"{', '.join(first)} and {last}" if first else last
