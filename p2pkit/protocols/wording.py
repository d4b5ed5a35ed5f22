"""Parts of the sentences in which views and guides explain a protocol."""

import re
from collections.abc import Callable, Iterable

from p2pkit.core import Address, brief

_ADDRESS_REPR = re.compile(r"\('([^']+)', (\d{1,5})\)")


def listed(items: Iterable[object]) -> str:
    """Return items as in a sentence.

    Examples
    --------
    >>> listed(["n01", "n02", "n03"])
    'n01, n02 and n03'
    """
    *first, last = [str(item) for item in items] or ["no node"]
    return f"{', '.join(first)} and {last}" if first else last


def brief_with_names(value: object, find: Callable[[Address], str | None]) -> str:
    """Return `brief` of a value, in which the address of a node reads as its name.

    Examples
    --------
    >>> names = {("127.0.0.1", 7000): "n03"}
    >>> brief_with_names({"owner": ("127.0.0.1", 7000), "tag": ("a", 1)}, names.get)
    "{'owner': n03, 'tag': ('a', 1)}"
    """
    return _ADDRESS_REPR.sub(
        lambda match: find((match[1], int(match[2]))) or match[0], brief(value)
    )
