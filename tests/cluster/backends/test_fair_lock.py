"""`FairRLock` is a fair, reentrant lock whose holder can yield to waiting threads."""

import threading

import pytest

from p2pkit.cluster.backends.virtual import FairRLock

LIMIT_S = 10.0


def start(work):
    thread = threading.Thread(target=work, daemon=True)
    thread.start()
    return thread


def wait_for_waiters(turns, count):
    seen = threading.Event()
    while len(turns._waiting) < count:
        seen.wait(0.001)


def test_lock_is_reentrant():
    turns = FairRLock()

    with turns, turns:
        pass

    other = start(lambda: turns.__enter__())
    other.join(LIMIT_S)
    assert not other.is_alive()


def test_waiters_acquire_in_order_when_the_holder_yields():
    turns, order = FairRLock(), []

    def other(name):
        with turns:
            order.append(name)

    with turns:
        threads = []
        for name in ("first", "second"):
            threads.append(start(lambda name=name: other(name)))
            wait_for_waiters(turns, len(threads))
        turns.yield_to_waiters()
        order.append("holder")
    for one in threads:
        one.join(LIMIT_S)

    assert order == ["first", "second", "holder"]


def test_yielding_has_no_effect_in_a_nested_acquire():
    turns, order = FairRLock(), []

    def other():
        with turns:
            order.append("other")

    with turns, turns:
        thread = start(other)
        wait_for_waiters(turns, 1)
        turns.yield_to_waiters()
        order.append("holder")
    thread.join(LIMIT_S)

    assert order == ["holder", "other"]


def test_lock_is_released_on_an_exception():
    turns = FairRLock()
    with pytest.raises(ZeroDivisionError), turns:
        raise ZeroDivisionError

    other = start(lambda: turns.__enter__())
    other.join(LIMIT_S)
    assert not other.is_alive()


def test_concurrent_increments_are_not_lost():
    turns, counts = FairRLock(), [0]

    def count():
        for _ in range(500):
            with turns:
                before = counts[0]
                turns.yield_to_waiters() if before % 7 == 0 else None
                counts[0] = max(before, counts[0]) + 1

    threads = [start(count) for _ in range(4)]
    for one in threads:
        one.join(LIMIT_S)

    assert counts == [2000]
