"""Checks of lab 4: k-buckets, lookups, whole overlays, and questions."""

from p2pkit.classroom.labs.lab4_kademlia.checks.overlays import own_run

__all__ = ["own_run"]
