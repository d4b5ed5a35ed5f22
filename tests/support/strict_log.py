"""Make p2pkit's log an error, as pytest's settings do for warnings.

Correct code gets no warning. Tests of examples, listings and solutions use this.
"""

import logging
import re
from contextlib import contextmanager

import pytest

STRICT_LOG = pytest.mark.usefixtures("strict_log")


class StrictLog(logging.Handler):
    """Collects the warnings that a test has not allowed."""

    def __init__(self):
        super().__init__(logging.WARNING)
        self.messages = []
        self._allowed = []

    def allow(self, pattern):
        """Accept the warnings that match, for code that provokes them on purpose."""
        self._allowed.append(pattern)

    def emit(self, record):
        message = record.getMessage()
        if not any(re.search(pattern, message) for pattern in self._allowed):
            self.messages.append(message)


@contextmanager
def log_as_error():
    """Fail after the block: an exception from the log would only crash a node."""
    handler = StrictLog()
    logger = logging.getLogger("p2pkit")
    logger.addHandler(handler)
    try:
        yield handler
    finally:
        logger.removeHandler(handler)
    assert not handler.messages, f"p2pkit logged warnings: {handler.messages}"


@pytest.fixture
def strict_log():
    with log_as_error() as handler:
        yield handler
