"""Host processes raise their open file limit as far as the system allows."""

import resource

import pytest

from p2pkit.cluster.backends.supervisor import raise_file_limit


@pytest.mark.parametrize(
    ("granted", "expected"), [(1 << 20, 1 << 20), (10_240, 10_240)]
)
def test_rejected_file_limit_is_retried_with_smaller_values(
    monkeypatch, granted, expected
):
    """Simulate macOS, which reports "unlimited" and then rejects that value."""
    limits = [256, 1 << 20]

    def setrlimit(_, asked):
        if asked[0] > granted:
            reason = "current limit exceeds maximum limit"
            raise ValueError(reason)
        limits[:] = asked

    monkeypatch.setattr(resource, "getrlimit", lambda _: tuple(limits))
    monkeypatch.setattr(resource, "setrlimit", setrlimit)

    raise_file_limit()

    assert limits == [expected, 1 << 20]
