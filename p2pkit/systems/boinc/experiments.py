"""Volunteer computing experiments: a signal search, and the cost of validation."""

from typing import Any, NamedTuple

import numpy as np

from p2pkit.core import LabError
from p2pkit.core.driver import infrequent_gc, seeded
from p2pkit.harness.scenarios.mock_neighbors import MockContext
from p2pkit.systems.boinc.protocol import Boinc, BoincConfig
from p2pkit.systems.boinc.protocol.database import Database
from p2pkit.systems.boinc.protocol.machine import Machine, assign_kinds

# Length of a recording, and a tone's amplitude in noise of standard deviation 1.
SAMPLES = 512
AMPLITUDE = 0.6


def sky(recordings: int, tones: dict[int, int], seed: int = 7) -> list[Any]:
    """Return noise recordings; `tones` maps an index to the cycles of an added sine."""
    noise = np.random.default_rng(seed).normal(size=(recordings, SAMPLES))
    for index, cycles in tones.items():
        turns = cycles * np.arange(SAMPLES) / SAMPLES
        noise[index] += AMPLITUDE * np.sin(2 * np.pi * turns)
    return list(noise.astype(np.float32))


class Outcome(NamedTuple):
    """The error rate and cost of a validation policy."""

    wrong: float  # share of the accepted results that are wrong
    cost: float  # computations per work unit, including the project's own
    banned: int  # number of banned hosts


def vote(units: int = 2000, hosts: int = 50, seed: int = 7, **settings: Any) -> Outcome:
    """Run a project's scheduler and validator against many hosts, without a network.

    Hosts request work in random order and answer immediately, so the time-related
    `settings` of `BoincConfig` have no effect. About ten times as fast as a `Project`.

    Examples
    --------
    >>> vote(100, quorum=3)
    Outcome(wrong=0.0, cost=3.0, banned=0)
    """
    return project(units, hosts, seed, **settings)[0]


@infrequent_gc()
def project(
    units: int, hosts: int, seed: int, **settings: Any
) -> tuple[Outcome, Database, set[int]]:
    """Simulate a project; return its outcome, database and faulty hosts' names."""
    config = BoincConfig.of(**settings)
    rng = seeded(seed, "crowd")
    ctx: Any = MockContext(seed, Boinc.codec, 0)
    node = Boinc(ctx, config)
    node.bootstrap([])
    inputs = [b"%d.5" % i for i in range(units)]
    batch = node.submit(b"compute = lambda data: data", inputs)
    assert node.project is not None
    db = node.project.db
    validator = node.project.validator
    scheduler = validator.scheduler
    crowd = []
    for i, kind in enumerate(assign_kinds(config, hosts)):
        machine = Machine(config, rng)
        machine.kind = kind
        crowd.append((scheduler.enroll(f"user{i}", str(machine.platform)), machine))
    while db.open_units[batch]:
        if why := scheduler.why_starved():
            raise LabError(why)
        host, machine = rng.choice(crowd)
        if task := scheduler.issue(host):
            task.output = machine.reported_output(db.units[task.unit].input)
            validator.on_result(task, machine.claimed_s(config.gflop))
            ctx.ring_until(0.0, most=1)  # a spot check
    ended = [unit for unit in db.units.values() if unit.state == "accepted"]
    # A last-digit difference between platforms is not an error.
    wrong = sum(abs(float(unit.output) - float(unit.input)) > 0.5 for unit in ended)
    runs = len(db.tasks) + sum(unit.is_checked for unit in ended)
    banned = sum(host.is_banned for host, _ in crowd)
    outcome = Outcome(wrong / max(1, len(ended)), runs / max(1, units), banned)
    return (
        outcome,
        db,
        {host.name for host, machine in crowd if machine.kind != "honest"},
    )
