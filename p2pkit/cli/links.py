"""`p2pkit get`: pass a link to the add-on that downloads links of its kind."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple


class LinkHandler(NamedTuple):
    """A kind of link, which an add-on registers in the group ``p2pkit.links``."""

    kinds: str  # for the help, such as "an ed2k link"
    accepts: Callable[[str], bool]
    # "module:function", called as (link, folder, peers, bootstrap, outside=...)
    download: str
    is_fallback: bool = False  # whether it is tried after all others
