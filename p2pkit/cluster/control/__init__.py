"""The control of one run, the same on both backends. Read ``run.py`` first."""
