"""The option that live streaming adds to ``p2pkit node``."""

from pathlib import Path
from typing import Annotated

from p2pkit.cli.options import option

Source = Annotated[
    Path | None, option("PATH", "stream: an HLS playlist, or its folder.")
]
