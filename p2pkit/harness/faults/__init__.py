"""The faults of a trial: when they happen, what they are aimed at, and disks.

The kinds of fault are in ``p2pkit/cluster/injection/kinds.py``.
"""
