"""Checks of lab 3: intervals, a single member, whole rings, and questions."""

from p2pkit.classroom.labs.lab3_chord.checks.whole_rings import own_run

__all__ = ["own_run"]
