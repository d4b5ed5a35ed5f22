"""IPFS's additions to the command line: a ``node`` option, and links for ``get``."""

import os
import re
from typing import Annotated

from p2pkit.cli.links import LinkHandler
from p2pkit.cli.options import ADDRESS, option

Gateway = Annotated[str | None, option(ADDRESS, "ipfs: address of the HTTP gateway.")]


def _is_ipfs(what: str) -> bool:
    """Distinguish a CAR file or a CID, even a mistyped one, from a torrent."""
    cid = r"(/ipfs/|ipfs://).*|((Qm|baf)[^\W_]*|[bBfkz][^\W_]{40,})(/.*)?"
    if what.lower().endswith(".torrent") and os.path.isfile(what):
        return False
    return bool(re.fullmatch(rf"{cid}|(?!magnet:).*\.(?i:car)", what.strip()))


LINKS = LinkHandler(
    "a CID[/PATH] or CAR file", _is_ipfs, "p2pkit.systems.ipfs.cli:run_get"
)
