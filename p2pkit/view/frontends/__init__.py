"""A view in a browser tab or a notebook cell. Read ``live_view.py`` first."""
