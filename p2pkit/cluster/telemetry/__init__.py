"""From the state of nodes to frames. Read ``reporter.py``, then ``frames.py``."""
