"""The rate limit on an attacker's messages."""

import pytest

from p2pkit.attacks import Budgeted
from tests.support.recorder import Recorder

TO = ("127.0.0.2", 6881)


@pytest.fixture
def driver():
    return Recorder()


def test_burst_is_limited_to_one_second_of_budget(driver):
    ctx = Budgeted(driver, 10.0)

    for number in range(25):
        ctx.send(TO, number)

    assert driver.take_all() == [(TO, number) for number in range(10)]
    assert (ctx.spent, ctx.refused) == (10, 15)


def test_sustained_rate_does_not_exceed_the_budget(driver):
    ctx = Budgeted(driver, 10.0)

    for _ in range(100):
        driver.advance(0.05)
        ctx.send(TO, "x")

    assert ctx.spent == len(driver.sent) == 59  # a burst of 1 s, plus 4.95 s of refill


def test_unused_budget_does_not_accumulate(driver):
    ctx = Budgeted(driver, 10.0)
    driver.advance(3600)

    for _ in range(100):
        ctx.send(TO, "x")

    assert ctx.spent == 10


def test_clock_rng_and_timers_are_delegated_to_the_driver(driver):
    ctx, rang = Budgeted(driver, 1.0), []

    ctx.after(1.0, lambda: rang.append(ctx.now()))
    driver.advance(2.0)

    assert rang == [1.0]
    assert (ctx.me, ctx.rng) == (driver.me, driver.rng)
