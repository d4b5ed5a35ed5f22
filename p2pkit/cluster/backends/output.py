"""What nodes print and log in a host process, on its way to the caller's process."""

import io
import logging
import sys
from collections.abc import Callable
from typing import Any, NamedTuple, TextIO

from p2pkit.observe.values import ATOMIC_TYPES

MAX_OUTPUT_CHARS = 65_536
"""Maximum characters that a host's nodes may write to a stream per batch of records."""

MAX_LOG_RECORDS = 20_000
"""Maximum log records per batch."""


class LoggingConfig(NamedTuple):
    """What a host needs to log the same records as the caller's process."""

    levels: dict[str, int]  # by logger; "" is the root
    has_root_handler: bool


def logging_config() -> LoggingConfig:
    """Return the configuration of this process."""
    levels = {"": logging.root.level}
    for name, logger in list(logging.root.manager.loggerDict.items()):
        if isinstance(logger, logging.Logger) and logger.level:
            levels[name] = logger.level
    return LoggingConfig(levels, bool(logging.root.handlers))


class Output(NamedTuple):
    """One batch of a host's output."""

    stdout: str
    stderr: str
    log: list[dict[str, Any]]  # the attributes of each log record

    def show_errors(self) -> None:
        """Give the log records to this process's handlers, and write `stderr`."""
        for attributes in self.log:
            record = logging.makeLogRecord(attributes)
            logger = logging.getLogger(record.name)
            if logger.isEnabledFor(record.levelno):
                logger.handle(record)
        if self.stderr and sys.stderr is not None:
            sys.stderr.write(self.stderr)


class OutputForwarder:
    """Takes over a host's streams and log; `on_first` is called as a batch begins.

    That may happen in a thread that the protocol has started. Errors and log records
    also go to the hosts' log file.
    """

    def __init__(self, on_first: Callable[[], object]) -> None:
        self.log_file = sys.stderr
        self._handler = _LogBuffer(on_first, self.log_file)
        sys.stdout = self._stdout = _StreamBuffer(on_first, None)
        sys.stderr = self._stderr = _StreamBuffer(on_first, self.log_file)

    def configure(self, config: LoggingConfig) -> None:
        """Log at the caller's levels."""
        for name, level in config.levels.items():
            logging.getLogger(name).setLevel(level)
        # A node's `logging.basicConfig` has an effect only if the root has no handler.
        if config.has_root_handler:
            logging.root.addHandler(self._handler)
        else:
            logging.lastResort = self._handler

    def take(self) -> Output | None:
        """Return and clear the batch; None if it is empty."""
        parts = self._stdout.take(), self._stderr.take(), self._handler.take()
        return Output(*parts) if any(parts) else None


class _StreamBuffer(io.TextIOBase):
    encoding = "utf-8"

    def __init__(self, on_first: Callable[[], object], copy_to: TextIO | None) -> None:
        self._on_first = on_first
        self._copy_to = copy_to
        self._text = ""
        self._cut_chars = 0

    def fileno(self) -> int:
        """Return the descriptor of the hosts' log, for a program that a node starts."""
        return 2

    def write(self, text: str) -> int:
        """Buffer the text for the next batch, up to `MAX_OUTPUT_CHARS` characters."""
        if self._copy_to is not None:
            self._copy_to.write(text)
        if not self._text and text:
            self._on_first()
        room = MAX_OUTPUT_CHARS - len(self._text)
        self._text += text[:room]
        self._cut_chars += max(0, len(text) - room)
        return len(text)

    def take(self) -> str:
        """Return and clear the buffered text, which says if it was cut."""
        text, self._text = self._text, ""
        cut_chars, self._cut_chars = self._cut_chars, 0
        if cut_chars:
            text += (
                f"\n[{cut_chars:,} more characters of the nodes' output were cut: "
                "print less at once, or return the text from a method]\n"
            )
        return text


class _LogBuffer(logging.StreamHandler[TextIO]):
    def __init__(self, on_first: Callable[[], object], log_file: TextIO) -> None:
        super().__init__(log_file)
        self._on_first = on_first
        self._records: list[dict[str, Any]] = []
        self._cut = 0

    def emit(self, record: logging.LogRecord) -> None:
        """Write a record to the log file, and buffer it as plain values."""
        record.message = ""
        super().emit(record)  # this formats the message and the traceback
        if len(self._records) >= MAX_LOG_RECORDS:
            self._cut += 1
            return
        if not self._records:
            self._on_first()
        attributes = {
            name: value if type(value) in ATOMIC_TYPES else str(value)
            for name, value in vars(record).items()
        }
        formatted = {"msg": record.message, "args": None, "exc_info": None}
        self._records.append(attributes | formatted)

    def take(self) -> list[dict[str, Any]]:
        """Return and clear the buffered records; the last says if some were cut."""
        records, self._records = self._records, []
        cut, self._cut = self._cut, 0
        if cut:
            text = f"{cut:,} more log records of the nodes were cut: log less at once"
            notice = logging.LogRecord("p2pkit", logging.WARNING, "", 0, text, (), None)
            records.append(vars(notice))
        return records
