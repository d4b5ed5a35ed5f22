"""The timer wheel sleeps until a timer is due."""

from types import SimpleNamespace

from p2pkit.net.node import TimerWheel


def test_does_not_spin_on_a_loop_that_rounds_to_milliseconds():
    waits = []
    fired_s = []
    now_s = 0.0007
    wheel = TimerWheel(SimpleNamespace(call_later=lambda *wait: waits.append(wait)))
    wheel.clock = lambda: now_s
    wheel.add(0.01, lambda: fired_s.append(now_s))

    for delay_s, wake in waits:  # a wake-up that is early adds another
        now_s += round(delay_s, 3) + 1e-6
        wake()

    assert len(waits) <= 2
    assert 0.0107 <= fired_s[0] <= 0.012
