"""Fault injection into a running cluster. Read ``schedule.py``, then ``kinds.py``."""
