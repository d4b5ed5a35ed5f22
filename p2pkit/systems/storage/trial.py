"""Trials of replicated stores: each guarantee of `Dynamo` and `Crdt`, under faults.

Properties are checked against client histories, never a store's own clocks.
"""

from collections.abc import Generator
from typing import Any

from p2pkit.cluster.injection.schedule import Step
from p2pkit.core import LabError, Rng
from p2pkit.core.context import done
from p2pkit.harness.checkers import history
from p2pkit.harness.checkers.history import Call
from p2pkit.harness.faults.chaos import Chaos
from p2pkit.harness.trials.seeded_bugs import (
    Removal,
    disable,
    keeps_values,
    random_value,
)
from p2pkit.harness.trials.trial import Trial
from p2pkit.observe.verdict import Verdict
from p2pkit.protocols import Crdt, Dynamo
from p2pkit.systems.storage.protocol import Storage

KEY = b"x"
REGISTER = history.Register(write="put")
GUARANTEES = {
    "last_write": history.last_write(REGISTER),
    "read_your_writes": history.read_your_writes(REGISTER),
    "monotonic_reads": history.monotonic_reads(REGISTER),
    "linearizable": history.linearizable(REGISTER),
}
CHAOS = Chaos(kill=2, cut=3, clock=1, loss=2, duplication=1, lasts_s=2.0)
"""No disk is wiped: a quorum that loses acknowledged writes guarantees nothing."""

Script = Generator[Any, Call]


def _unique_value(rng: Rng) -> bytes:
    return rng.randbytes(4).hex().encode()


def _register_client(rng: Rng) -> Script:
    while True:
        yield ("put", KEY, _unique_value(rng)) if rng.random() < 0.25 else ("read", KEY)


def register_trial(*promises: str, **settings: Any) -> Trial:
    """Return a trial in which five clients write and read one key of a `Dynamo`.

    Parameters
    ----------
    *promises : str
        Names of the guarantees in `GUARANTEES` to check; by default all.
    **settings
        Settings of the store, such as ``r=1``, and of the `Trial`.
    """
    if unknown := [promise for promise in promises if promise not in GUARANTEES]:
        known = ", ".join(GUARANTEES)
        reason = f"there is no promise {unknown[0]!r}; there are {known}"
        raise LabError(reason)
    usual: dict[str, Any] = {
        "nodes": 5, "chaos": CHAOS, "rate_hz": 60.0, "patience_s": 0.3,
        "merge": "last-writer", "resend_s": 0.2,
    }  # fmt: skip
    claims = [GUARANTEES[promise] for promise in promises or GUARANTEES]
    return Trial(Dynamo, _register_client, claims, **usual | settings)


def _editing_client(rng: Rng) -> Script:
    while True:
        key = rng.choice((b"x", b"y", b"z"))
        got = yield "get", key
        if got.outcome == "ok":
            yield "put", key, _unique_value(rng), got.result.context


def replicas_agree(run: Any) -> Verdict:
    """Check that each key converges to equal copies on n nodes, without reads."""
    run.advance(3 * len(run) * run.config.round_s * max(1, run.config.sync_rounds))
    held: dict[str, list[Any]] = {}
    for node in run.alive:
        for key, values in node.inspect()["data"].items():
            held.setdefault(key, []).append(values)
    wrong = [copies for copies in held.values() if copies != copies[:1] * run.config.n]
    detail = f"The holders of one key have {wrong[0]}." if wrong else ""
    return Verdict("replicas agree", len(held) - len(wrong), len(held), detail)


def replaces_what_was_read(run: Any) -> Verdict:
    """Check that a value is replaced if and only if a client read it and then wrote."""
    read: dict[int, Any] = {}
    written = list[Call]()
    maybe_replaced = set[bytes]()
    replaced = set[bytes]()
    for call in run.history:
        if call.verb == "get" and call.outcome == "ok":
            read[call.node] = call.result.values
        elif call.verb == "put" and call.outcome != "failed":
            maybe_replaced.update(read.get(call.node, ()))
            if call.outcome == "ok":
                replaced.update(read.get(call.node, ()))
                written.append(call)
    keys = sorted({put.args[0] for put in written})
    current = {value for key in keys for value in run.alive[0].get(key).values}
    wrong = [
        f"{'Back again' if value in current else 'Lost unread'}: {put}"
        for put in written
        if (value := put.args[1]) in current & replaced
        or value not in current | maybe_replaced
    ]
    claim = "a write replaces what its client read, and nothing else"
    return Verdict(claim, len(written) - len(wrong), len(written), "".join(wrong[:1]))


SIBLINGS_TRIAL = Trial(
    Dynamo,
    _editing_client,
    [replicas_agree, replaces_what_was_read],
    nodes=5,
    chaos=CHAOS,
    patience_s=0.5,
    sloppy=True,
    resend_s=0.1,
    answer_s=0.5,
)
"""The Dynamo paper's store: sloppy quorums and siblings; clients read, then write."""


def counts_every_increment(run: Any) -> Verdict:
    """Check that each node's counter equals the sum of all increments."""
    done = [
        call for call in run.history if (call.verb, call.outcome) == ("increment", "ok")
    ]
    total = sum(call.args[1] for call in done)
    counts = [n.count(KEY) for n in run.alive]
    detail = f"Clients added {total}, and nodes have {counts}."
    claim = "every increment counts once"
    return Verdict(claim, counts.count(total), len(counts), detail)


def _converges_after_gossip(run: Any) -> Verdict:
    run.advance(2.0)  # ten more rounds, for slow replies
    check = history.converges(lambda n: (n.count(KEY), n.elements(KEY), n.read(KEY)))
    return check(run)


CRDTS = Trial(
    Crdt,
    {
        "increment": lambda rng: (KEY, rng.randint(-5, 9)),
        "add": lambda rng: (KEY, rng.choice((b"a", b"b", b"c"))),
        "remove": lambda rng: (KEY, rng.choice((b"a", b"b", b"c"))),
        "write": lambda rng: (KEY, _unique_value(rng)),
    },
    [_converges_after_gossip, counts_every_increment],
    nodes=4,
    chaos=CHAOS,
)
"""A counter, a set and a register, updated concurrently at all nodes."""

WHOLE = {
    "crdt": CRDTS,
    "dynamo": SIBLINGS_TRIAL,
    "dynamo-register": register_trial("linearizable", read_repair="blocking"),
    "storage": Trial(
        Storage,
        {"put": random_value},
        [keeps_values],
        nodes=6,
        rate_hz=0.5,
        lasts_s=40.0,
        chaos=Chaos(kill=1, loss=1, duplication=1),
        plan=[Step(10.0 * node, "wipe", (node,), 1.0) for node in range(1, 5)],
    ),
}

BUGS: dict[str, dict[str, Removal]] = {
    "crdt": {
        "keeps a count per writer": lambda node: setattr(node, "writer", b"everyone"),
        "gossips": disable("gossip.on_round"),
    },
    "dynamo": {
        "keeps siblings": {"merge": "last-writer"},
        "compares Merkle trees": {"sync_rounds": 0},
        "performs hinted handoff": disable(
            "replica.hand_off", lambda _: done("hand_off")
        ),
    },
    "dynamo-register": {
        "has overlapping quorums": {"r": 1, "w": 1},
        "uses strict quorums": {"sloppy": True},
        "waits for read repair": {"read_repair": "background"},
        "reads versions before writing": {"read_first": False},
    },
    "storage": {"has spare fragments": {"k": 4}, "repairs": {"repair_at": 0}},
}
