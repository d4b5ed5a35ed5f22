"""Messages from a page to our widgets, which must not disturb a running cell."""

from typing import Any


def skip_cell_hooks(widget: Any) -> None:
    """Let a widget and its children handle messages without IPython's cell hooks.

    A comm fires ``pre_execute`` and ``post_execute`` around each message. JupyterLab
    sends the messages to a subshell, so these hooks also run in the middle of a cell,
    and matplotlib's hook closes the figure that the cell is drawing.
    """
    widget.comm.handle_msg = widget._handle_msg
    for child in getattr(widget, "children", ()):
        skip_cell_hooks(child)
