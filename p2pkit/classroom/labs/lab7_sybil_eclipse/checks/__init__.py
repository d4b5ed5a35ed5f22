"""The checks of lab 7: the attack, the defenses, and questions."""

from p2pkit.classroom.labs.lab7_sybil_eclipse.checks.attack import own_run

__all__ = ["own_run"]
