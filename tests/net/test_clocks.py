"""The epoch of a run is exact, although a process may stall and the wall clock step."""

from types import SimpleNamespace

import pytest

from p2pkit.net import clocks


class Machine:
    """A fine clock and a wall clock; each reading of that takes a microsecond."""

    def __init__(self):
        self.now_s = 0.0
        self.epoch_s = 1000.003
        self.stalls_s = []  # each follows one reading of the wall clock

    def clock(self):
        return self.now_s

    def wall_clock(self):
        wall_s = self.epoch_s + self.now_s
        self.now_s += self.stalls_s.pop() if self.stalls_s else 1e-6
        return wall_s


@pytest.fixture
def machine(monkeypatch):
    machine = Machine()
    monkeypatch.setattr(clocks, "time", SimpleNamespace(time=machine.wall_clock))
    return machine


@pytest.mark.parametrize("stalls", [0, 2])
def test_the_epoch_is_exact(machine, stalls):
    machine.stalls_s = [0.008] * stalls

    epoch_s = clocks.Epoch(machine.clock).read_s()

    assert epoch_s == pytest.approx(machine.epoch_s, abs=1e-4)


def test_the_epoch_changes_only_when_the_wall_clock_steps(machine):
    epoch = clocks.Epoch(machine.clock)
    first_s = epoch.read_s()
    machine.now_s += 5.01
    machine.epoch_s += 0.001
    assert epoch.read_s() == first_s

    machine.epoch_s += 3600
    assert epoch.read_s() == pytest.approx(machine.epoch_s, abs=1e-4)
