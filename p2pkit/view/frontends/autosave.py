"""Autosave of what a notebook's cells do not hold: stills, and a reader's work.

After a kernel restart, the kernel can no longer update the notebook with its last
picture. The Jupyter server can, by reading it from a shared folder.
"""

import logging
import os
import re
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from p2pkit.runtime.files import replace_file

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
        self._draw = draw
        self._count = 0

    def send(self, text: str) -> None:
        """Count a message, and save a still now and then, for a call and at the end."""
        is_frames = text.startswith('{"type":"frames"')
        self._count += is_frames
        is_call = text.startswith('{"type":"play"') and '"is_complete":true' in text
        if is_call or (is_frames and '"notes":[{' in text):  # a fault
            self._count = MESSAGES_PER_SAVE
        if self._count >= MESSAGES_PER_SAVE or text.startswith('{"type":"ended"'):
            self.save()

    def save(self) -> None:
        """Save a still now, if a Jupyter server is there to read it."""
        if self._file is not None and self._file.parent.is_dir():
            self._count = 0
            still = self._draw().encode()
            with suppress(PermissionError):  # on Windows, while the server reads it
                replace_file(self._file, still)


def log_work(notebook: Path, *new: str) -> list[str]:
    """Append records of a reader's work to a notebook's log; return all, oldest first.

    The log is a hidden file beside the notebook. Saved outputs carry records too, for
    a copied or renamed notebook: those that the log lacks are appended first.
    """
    log = notebook.with_name(f".{notebook.name}.work")
    logged: list[str] = []
    try:
        saved = notebook.read_text("utf-8", "replace") if notebook.exists() else ""
        logged = log.read_text("utf-8", "replace").split() if log.exists() else []
        carried = re.findall(r'<div data-work=\\"([\w%./~-]+)', saved)
        new = (*(record for record in carried if record not in logged), *new)
        if new:
            with log.open("a", encoding="utf-8") as file:
                file.write("".join(f"\n{record}" for record in new))
    except OSError as error:
        reason = f"cannot keep guesses in {log}: {error}; save the notebook instead"
        logging.getLogger("p2pkit").warning(reason)
    return [*logged, *new]
