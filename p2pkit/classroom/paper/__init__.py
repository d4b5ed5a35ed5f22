"""Questions that are worked by hand: for a test on paper, and for practice.

Each topic's module runs a textbook protocol on a small random overlay (``runs.py``),
and describes the run as a `Problem`. ``topics.py`` repeats that until a run takes the
topic's number of steps, and its classic mistake gives a wrong answer. ``sheets.py``
prints problems, and ``practice.py`` asks them in a notebook.
"""
