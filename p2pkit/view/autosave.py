"""Autosave of a view's latest still image, for Jupyter to use when it saves.

After a kernel restart, the kernel can no longer update the notebook with its last
picture. The Jupyter server can, by reading it from a shared folder.
"""

import os
from collections.abc import Callable
from pathlib import Path

FOLDER_ENV_VAR = "P2PKIT_STILLS"
"""The environment variable that names the folder; `p2pkit lab` sets it."""

MESSAGES_PER_SAVE = 100
"""Frame messages between two saved stills: about five seconds of a busy overlay."""


class StillSaver:
    """A session client that saves still images instead of updating a browser.

    `name` is the view's, of letters, digits and dashes. `draw` returns the still as
    HTML.
    """

    def __init__(self, name: str, draw: Callable[[], str]) -> None:
        folder = os.environ.get(FOLDER_ENV_VAR)
        self._file = Path(folder) / f"{name}.html" if folder else None
        self._draw, self._count = draw, 0

    def send(self, text: str) -> None:
        """Count a message, and save a still periodically and when the view ends."""
        self._count += text.startswith('{"type":"frames"')
        is_due = self._count >= MESSAGES_PER_SAVE or text.startswith('{"type":"ended"')
        if is_due:
            self.save()

    def save(self) -> None:
        """Save a still now, if a Jupyter server is there to read it."""
        if self._file is not None and self._file.parent.is_dir():
            self._count = 0
            # Replace the file atomically, so that a reader never sees a partial one.
            partial = self._file.with_suffix(".part")
            partial.write_text(self._draw(), "utf-8")
            partial.replace(self._file)
