"""The state of one live view, and its commands. Read ``session.py`` first."""
