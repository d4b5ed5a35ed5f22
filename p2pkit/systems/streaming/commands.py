"""The option that live streaming adds to ``p2pkit node``."""

from pathlib import Path
from typing import Annotated

import typer

Source = Annotated[
    Path | None,
    typer.Option(metavar="PATH", help="stream: an HLS playlist, or its folder."),
]
