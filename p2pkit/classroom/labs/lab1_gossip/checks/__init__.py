"""Checks of lab 1: push, rumor mongering, repair, and questions about your run."""

from p2pkit.classroom.labs.lab1_gossip.checks.push import own_run

__all__ = ["own_run"]
