"""The option that Bitcoin adds to ``p2pkit node``."""

from typing import Annotated

import typer

Mine = Annotated[
    float | None,
    typer.Option(
        metavar="SECONDS", help="bitcoin: mine, with this time between blocks."
    ),
]
