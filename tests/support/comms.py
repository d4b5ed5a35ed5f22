"""Play a page that sends a message to a widget."""

from types import SimpleNamespace

import pytest


def cell_hooks_fired(widget):
    """Send a message to a widget and its children; return IPython's events for it."""
    fired = []
    shell = SimpleNamespace(events=SimpleNamespace(trigger=fired.append))
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("IPython.get_ipython", lambda: shell)
        widget.comm.handle_msg({"content": {"data": {"method": "request_state"}}})
    for child in getattr(widget, "children", ()):
        fired += cell_hooks_fired(child)
    return fired
