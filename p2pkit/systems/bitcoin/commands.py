"""The option that Bitcoin adds to ``p2pkit node``."""

from typing import Annotated

from p2pkit.cli.options import option

Mine = Annotated[
    float | None, option("SECONDS", "bitcoin: mine, with this time between blocks.")
]
