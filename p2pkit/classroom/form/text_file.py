"""Rewrite a text file that a teacher also edits by hand."""

import json
import os
import re
import stat
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

from p2pkit.classroom.lab_files.tables import unicode_text
from p2pkit.core import LabError
from p2pkit.runtime.files import replace_file

BOM = "\ufeff"


class TextFile:
    """A file's text with its own line endings; a missing file counts as empty."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self._data = self._read()
        self.text = unicode_text(path, self._data)
        line_end = re.search(r"\r\n|\r|\n", self.text)
        self.newline = line_end[0] if line_end else "\n"

    @contextmanager
    def draft(self, text: str) -> Iterator[Path]:
        """Yield a temporary file with a new text, to be checked before it is saved."""
        with TemporaryDirectory() as folder:
            draft = Path(folder, self.path.name)
            draft.write_bytes(self._encoded(text))
            yield draft

    def save(self, text: str) -> None:
        """Replace the text atomically, and keep the file's permissions and symlinks.

        A new file is private, unless its folder is shared with a group alone.
        """
        if self.path.exists() and not os.access(self.path, os.W_OK):
            reason = f"{self.path} is read-only: change its permissions"
            raise LabError(reason)
        try:
            if self._read() != self._data:
                reason = f"another program has just changed {self.path}: try again"
                raise LabError(reason)
            is_private = not (self.path.exists() or _is_for_group(self.path.parent))
            replace_file(self.path, self._encoded(text), private=is_private)
        except OSError as error:
            reason = (
                f"cannot write {self.path}: {error.strerror}; if another program has "
                "it open, close it there"
            )
            raise LabError(reason) from error

    def _read(self) -> bytes:
        return self.path.read_bytes() if self.path.exists() else b""

    def _encoded(self, text: str) -> bytes:
        """Return a text in the file's form of Unicode, with any byte-order mark."""
        return text.encode(json.detect_encoding(self._data))


def _is_for_group(folder: Path) -> bool:
    mode = folder.stat().st_mode if folder.exists() else 0
    return bool(mode & stat.S_IRWXG) and not mode & stat.S_IRWXO
