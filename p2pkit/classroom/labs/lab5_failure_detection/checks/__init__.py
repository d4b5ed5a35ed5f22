"""Checks of lab 5: a single member, whole groups, and questions."""

from p2pkit.classroom.labs.lab5_failure_detection.checks.groups import own_run

__all__ = ["own_run"]
