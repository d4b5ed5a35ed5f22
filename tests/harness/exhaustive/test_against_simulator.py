"""Every run of the simulator is among those of a complete search."""

import pytest

from p2pkit.harness.exhaustive import deadlines
from tests.harness.exhaustive.generated import draw_program, kinds_in, missed_logs

QUICK = range(20)
BATCH = 49


def misses(seeds):
    programs = map(draw_program, seeds)
    return ((one, logs) for one in programs if (logs := missed_logs(one)))


@pytest.mark.slow
def test_the_search_reaches_every_simulated_run():
    assert not list(misses(QUICK))


@pytest.mark.thorough
@pytest.mark.timeout(300)
@pytest.mark.parametrize("first", range(len(QUICK), 1000, BATCH))
def test_the_search_reaches_every_simulated_run_of_more_programs(first):
    assert not list(misses(range(first, first + BATCH)))


def test_the_quick_programs_have_every_kind_of_wait():
    def kinds(seeds):
        return kinds_in(tree for seed in seeds for tree in draw_program(seed))

    assert kinds(QUICK) == kinds(range(1000))


@pytest.mark.slow
def test_a_search_with_one_timer_for_all_requests_misses_a_run(monkeypatch):
    monkeypatch.setattr(deadlines, "separate_deadlines", deadlines.keep_shared_timers)

    assert missed_logs([("ask", 0.2), ("ask", 0.2)], runs=60)
