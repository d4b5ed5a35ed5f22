"""Shared test setup: fixtures, hypothesis profiles, and garbage collection."""

import gc
import os
import signal
from functools import cache

import pytest
import typer.main
import typer.testing
from hypothesis import settings

pytest_plugins = [
    "tests.support.browser",
    "tests.support.command_line",
    "tests.support.drivers",
    "tests.support.fork_servers",
    "tests.support.kernel_transport",
    "tests.support.ordinary_user",
    "tests.support.processors",
    "tests.support.recorders",
    "tests.support.selection",
    "tests.support.slowest_files",
    "tests.support.strict_log",
]

# The same examples every time, so that failures are reproducible; a failing example is
# printed ready to paste. `make thorough` uses "many", with the default of 100. For new
# examples: pytest --hypothesis-profile=explore
settings.register_profile("many", derandomize=True, deadline=None, print_blob=True)
settings.register_profile("repeat", settings.get_profile("many"), max_examples=40)
settings.register_profile("explore", max_examples=1000, deadline=None, print_blob=True)
settings.load_profile("repeat")

# A shell's background jobs ignore SIGINT, and so would the tests of Ctrl-C.
signal.signal(signal.SIGINT, signal.default_int_handler)

gc.set_threshold(20_000)  # at the usual 700, a tenth of the time goes into collecting

# In every process that imports numpy, its idle threads would spin for 0.1 s.
os.environ.setdefault("OPENBLAS_THREAD_TIMEOUT", "4")

# CliRunner would build the parsers of all subcommands for every call, in 40 ms.
typer.testing._get_command = cache(typer.main.get_command)


def pytest_collection_finish() -> None:
    """Exclude everything loaded so far from garbage collection, for speed."""
    gc.freeze()


@pytest.fixture(scope="module", autouse=True)
def freeze_survivors():
    """Exclude the modules and caches that a test file leaves from later collections."""
    yield
    gc.collect()
    gc.freeze()
