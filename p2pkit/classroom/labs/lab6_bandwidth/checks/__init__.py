"""Checks of lab 6: parsing a capture, a low-bandwidth protocol, and questions."""

from p2pkit.classroom.labs.lab6_bandwidth.checks.thrifty import own_run

__all__ = ["own_run"]
