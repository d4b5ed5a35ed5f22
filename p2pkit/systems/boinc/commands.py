"""The option that BOINC adds to ``p2pkit node``."""

from pathlib import Path
from typing import Annotated

import typer

Jobs = Annotated[
    Path | None,
    typer.Option(metavar="FILE.py", help="boinc: the file that defines the jobs."),
]
