"""The modules in which labs and a student's cells live."""

import sys
from pathlib import Path

LABS_PACKAGE = "p2pkit.classroom.labs"


LOADED_MODULE = "solution"
"""The module name under which a student's cells run when a check loads them."""


def lab_folders() -> list[str]:
    """Return the folders in which this process looks for labs."""
    return list(sys.modules[LABS_PACKAGE].__path__)


def add_lab_folder(folder: Path) -> None:
    """Add a folder of lab packages to this process's search path."""
    if str(folder.absolute()) not in lab_folders():
        sys.modules[LABS_PACKAGE].__path__.append(str(folder.absolute()))
