"""Checks of lab 2: flooding, expanding-ring search, random walks, and questions."""

from p2pkit.classroom.labs.lab2_search.checks.flood import own_run

__all__ = ["own_run"]
