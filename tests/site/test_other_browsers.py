"""A browser that hangs fails its test, with its log."""

import sys

import pytest

from tests.site.other_browsers import supervised

pytestmark = pytest.mark.skipif(sys.platform == "win32", reason="needs process groups")

HANGS = [sys.executable, "-uc", "import signal; print('starting'); signal.pause()"]


def test_a_program_that_hangs_fails_at_the_limit():
    expected = pytest.raises(AssertionError, match=r"took more than 0\.1 s")
    with expected, supervised(HANGS, limit_s=0.1) as lines:
        next(line for line in lines if "ready" in line)


def test_a_failure_shows_the_log():
    expected = pytest.raises(AssertionError, match="its log:\nstarting")
    with expected, supervised(HANGS, limit_s=50) as lines:
        assert next(lines) == "ready\n"
