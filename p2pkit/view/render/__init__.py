"""Pictures that need no browser. Read ``stills.py``, then ``svg.py``."""
