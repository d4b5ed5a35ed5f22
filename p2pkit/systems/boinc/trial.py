"""The trial of BOINC and its seeded bugs, for `p2pkit.harness.zoo`."""

from contextlib import suppress
from typing import Any

from p2pkit.core import RequestTimeout
from p2pkit.harness.faults.chaos import Chaos
from p2pkit.harness.trials.seeded_bugs import Removal, random_value
from p2pkit.harness.trials.trial import Trial
from p2pkit.observe.verdict import Verdict
from p2pkit.systems.boinc.protocol import Boinc

_REVERSE = b"compute = lambda data: data[::-1]"


def _check_results(run: Any) -> Verdict:
    """Check that each work unit has the correct result and no inflated credit."""
    project = run[0]
    run[1].become("lying")
    run[2].become("greedy")
    run[3].become("vanishing")
    last = project.submit(_REVERSE, [b"last %d" % i for i in range(12)])
    with suppress(RequestTimeout):
        run.wait_until(lambda _: not project.inspect()["left"], timeout_s=120)
    calls = [
        call for call in run.history if call.verb == "submit" and call.outcome == "ok"
    ]
    batches = sorted({last, *(call.result for call in calls)})
    units = [unit for batch in batches for unit in project.units(batch)]
    right = sum(
        unit.output == unit.input[::-1]
        and all(task.credit < 2 * run.config.gflop for task in unit.tasks)
        for unit in units
    )
    return Verdict(
        "each work unit has the correct result and fair credit", right, len(units)
    )


WHOLE = {
    "boinc": Trial(
        Boinc,
        {"submit": lambda rng: (_REVERSE, [random_value(rng), random_value(rng)])},
        [_check_results],
        nodes=6,
        rate_hz=3.0,
        lasts_s=10.0,
        chaos=Chaos(kill=4, cut=2, at_once=2, lasts_s=9.0),
        gflop=2.0,
        gflops=1.0,
        deadline_s=8.0,
    )
}

BUGS: dict[str, dict[str, Removal]] = {
    "boinc": {
        "replicates tasks": {"quorum": 1},
        "sets deadlines": {"deadline_s": 1e9},
        "grants credit by its own estimate": {"credit": "claimed"},
    }
}
