"""`p2pkit get`: pass a link to the add-on that downloads links of its kind.

A downloader gets the link and the values of ``--into``, ``--peer``, ``--bootstrap`` and
``--allow-outside``. It must itself keep to loopback unless the last is given.
"""

from collections.abc import Callable
from functools import cache
from typing import NamedTuple

from p2pkit.addons import LINKS
from p2pkit.cli.guard import loaded, warn


class LinkHandler(NamedTuple):
    """A kind of link, which an add-on registers in the group ``p2pkit.links``."""

    kinds: str  # for the help, such as "an ed2k link"
    accepts: Callable[[str], bool]
    # "module:function", called as (link, folder, peers, bootstrap, outside=...)
    download: str
    is_fallback: bool = False  # whether it is tried after all others


@cache
def handlers() -> list[LinkHandler]:
    """Return the registered handlers, in the order in which they are tried."""
    valid = []
    for name, handler in loaded(LINKS).items():
        if isinstance(handler, LinkHandler):
            valid.append(handler)
        else:
            warn(f"an add-on's link {name!r} is ignored: register a LinkHandler for it")
    return sorted(valid, key=lambda handler: handler.is_fallback)
