"""Let the sandboxes of one test file share their fork servers.

Starting the servers takes longer than most tests. They run no student code, so each
test still gets new processes. Tests of the servers themselves, or of memory addresses,
must not share.
"""

from contextlib import ExitStack
from functools import cache

import pytest


@pytest.fixture(scope="module")
def borrowing_sandbox():
    """Yield a `Sandbox` class whose fork servers last until the end of the file."""
    from p2pkit.classroom.sandbox.guards import is_allowed
    from p2pkit.classroom.sandbox.sandbox import Sandbox

    owners = ExitStack()

    @cache
    def owner_of(preload, closed, trust):
        return owners.enter_context(Sandbox(preload, closed=closed, trust=trust))

    class BorrowingSandbox(Sandbox):
        def __enter__(self):
            preload = tuple(filter(is_allowed, self.preload))  # servers skip the rest
            owner = owner_of(preload, self.closed, self.trust)
            self._process = owner._process
            self._node_zygote = owner._node_zygote
            self._check_zygote = owner._check_zygote
            self.open_account()  # without the time of earlier tests
            return self

        def __exit__(self, *_error):
            for child in list(self._zygote_of):
                self.release(child)
            self.load([])  # ends the released children; raises if a server has died

    with owners:
        yield BorrowingSandbox


@pytest.fixture
def shared_fork_servers(borrowing_sandbox, monkeypatch):
    """Make `Grader` and `sandbox_of` use the file's fork servers."""
    monkeypatch.setattr(
        "p2pkit.classroom.grading.running.grader.Sandbox", borrowing_sandbox
    )
    monkeypatch.setattr("tests.support.sandbox.Sandbox", borrowing_sandbox)
