"""The option that BOINC adds to ``p2pkit node``."""

from pathlib import Path
from typing import Annotated

from p2pkit.cli.options import option

Jobs = Annotated[
    Path | None, option("FILE.py", "boinc: the file that defines the jobs.")
]
