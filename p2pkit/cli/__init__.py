"""The `p2pkit` command, a thin layer over the library."""

from p2pkit.cli.app import main

__all__ = ["main"]
