"""The epoch of a run is exact, although the wall clock is coarse and may step."""

from types import SimpleNamespace

import pytest

from p2pkit.net import _clocks

TICK_S = 1 / 64


class Machine:
    """A fine clock, and a wall clock that ticks; each reading takes a microsecond."""

    def __init__(self):
        self.now_s = 0.0
        self.epoch_s = 1000.003
        self.stalls_s = []  # each delays one reading that would have seen a tick

    def clock(self):
        return self.now_s

    def wall_clock(self):
        before_s = self._ticked_s()
        self.now_s += 1e-6
        if self.stalls_s and self._ticked_s() > before_s:
            self.now_s += self.stalls_s.pop()
        return self._ticked_s()

    def _ticked_s(self):
        return (self.epoch_s + self.now_s) // TICK_S * TICK_S


@pytest.fixture
def machine(monkeypatch):
    machine = Machine()
    monkeypatch.setattr(_clocks, "time", SimpleNamespace(time=machine.wall_clock))
    return machine


@pytest.mark.parametrize("stalls", [0, 4])
def test_the_epoch_is_finer_than_a_tick(machine, stalls):
    machine.stalls_s = [0.008] * stalls

    epoch_s = _clocks.Epoch(machine.clock).read_s()

    assert epoch_s == pytest.approx(machine.epoch_s, abs=1e-4)


def test_the_epoch_changes_only_when_the_wall_clock_steps(machine):
    epoch = _clocks.Epoch(machine.clock)
    first_s = epoch.read_s()
    machine.now_s += 5.01
    assert epoch.read_s() == first_s

    machine.epoch_s += 3600
    assert epoch.read_s() == pytest.approx(first_s + 3600, abs=1e-4)
