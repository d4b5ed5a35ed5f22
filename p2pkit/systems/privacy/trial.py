"""Trials of `Dandelion` and `Onion`: faults must not lose rumors or change guards."""

from functools import partial
from typing import Any

from p2pkit.faults.link import Link, Uniform
from p2pkit.harness.faults.chaos import Chaos
from p2pkit.harness.trials.seeded_bugs import Removal, disable
from p2pkit.harness.trials.trial import Trial
from p2pkit.observe.verdict import Verdict
from p2pkit.systems.privacy.protocol import Dandelion, Onion


def _survives_a_black_hole(run: Any) -> Verdict:
    run.pause(0)
    others = [run[i] for i in range(1, len(run))]
    rumors = [node.publish(node.name.encode()) for node in others]
    run.advance(30)
    known = [node.knows(rumor) for node in others for rumor in rumors]
    return Verdict("a silent stem peer stops no rumor", sum(known), len(known))


def _keeps_its_guard(run: Any) -> Verdict:
    run.advance(5)  # for restarted nodes to fetch the directory
    entries = []
    for _ in range(4):
        entries.append(run[0].send(run[1].address, b"last")[0])
        run.kill(0)
        run.restart(0)
        run.advance(1)
    return Verdict("a node keeps its guard", entries.count(entries[0]), len(entries))


_trial = partial(
    Trial,
    nodes=6,
    rate_hz=2.0,
    chaos=Chaos(kill=2, cut=1, loss=1),
    link=Link(latency=Uniform(0.005, 0.05)),
    delay_s=0.1,
)
_WORKLOAD = {"publish": lambda rng: rng.randbytes(4)}

WHOLE = {
    "dandelion": _trial(Dandelion, _WORKLOAD, [_survives_a_black_hole], embargo_s=1.0),
    "onion": _trial(Onion, _WORKLOAD, [_keeps_its_guard], receipt_s=1.0),
}

BUGS: dict[str, dict[str, Removal]] = {
    "dandelion": {"sets an embargo": {"embargo_s": 3600.0}},
    "onion": {
        "has a guard": {"guards": False},
        "remembers its guard": disable("restore"),
    },
}
