"""BitTorrent's additions to the command line: ``play``, and links for ``get``."""

from pathlib import Path
from typing import Annotated

import typer

from p2pkit.cli.guard import guarded
from p2pkit.cli.links import LinkHandler
from p2pkit.cli.options import Bootstrap, OutsideFlag, option

# A fallback, since a torrent file may have any name.
LINKS = LinkHandler(
    "a magnet link or torrent file",
    lambda _: True,
    "p2pkit.systems.bittorrent.cli:run_get",
    is_fallback=True,
)


@guarded
def play(
    torrent: Annotated[str, typer.Argument(help="A magnet link, or a torrent file.")],
    into: Annotated[Path, option("FOLDER", "Destination folder.")],
    http: Annotated[
        str, option("HOST:PORT", "Address to serve the player on.")
    ] = "127.0.0.1:0",
    peer: Annotated[
        list[str] | None, option("HOST:PORT", "A peer to download from; repeatable.")
    ] = None,
    bootstrap: Bootstrap = None,
    allow_outside: OutsideFlag = False,
) -> None:
    """Download a torrent while streaming it to a media player.

    Prints the address to open, then serves and seeds until Ctrl-C.
    """
    from p2pkit.systems.bittorrent.cli import run_get

    peers = peer or ()
    nodes = bootstrap or ()
    run_get(torrent, into, peers, nodes, outside=allow_outside, http=http)
