"""Workers end at once when the caller needs no more results."""

import multiprocessing
import signal

import pytest

from p2pkit.harness.parallel import map_parallel


@pytest.mark.slow
def test_stopping_early_does_not_wait_for_unsent_cases():
    before = multiprocessing.active_children()
    cases = [b"", *[bytes(1 << 20)] * 9]  # more than a pipe holds
    results = map_parallel(lambda case: case and signal.pause(), cases, 1)

    assert next(results) == (0, b"")
    results.close()

    assert {*multiprocessing.active_children()} <= {*before}
