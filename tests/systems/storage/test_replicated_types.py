"""CRDTs and siblings converge to their specified values under any schedule.

The oracles keep full causal histories: the operations that each operation observed.
"""

import random
from functools import reduce

import pytest

from p2pkit.systems.storage.crdt import LWWRegister, ORSet, PNCounter
from p2pkit.systems.storage.dynamo.versions import Siblings, keep_siblings

SCHEDULES = range(1000)
WRITERS = b"a", b"b", b"c"


def change(replica, writer, rng):
    """Return a random operation and its deltas."""
    if isinstance(replica, PNCounter):
        by = rng.randint(-9, 9)
        return by, [replica.increment(writer, by)]
    if isinstance(replica, LWWRegister):
        value = rng.randbytes(8)
        return value, [replica.write(writer, value, time_us=rng.randrange(9))]
    element = rng.choice([b"x", b"y"])
    if rng.random() < 0.5:
        return ("add", element), [replica.add(writer, element)]
    return ("remove", element), replica.remove(element)


def allowed(kind, log):
    """Return the valid final values for a log of operations and their causal pasts."""
    if kind is PNCounter:
        return [sum(by for by, _, _ in log)]
    if kind is LWWRegister:
        known = set().union(*(knew for _, knew, _ in log))
        return [value for i, (value, _, _) in enumerate(log) if i not in known]
    return [
        {
            element
            for i, ((verb, element), _, _) in enumerate(log)
            if verb == "add"
            and not any(op == ("remove", element) and i in knew for op, knew, _ in log)
        }
    ]


def deliver(replica, entries, rng):
    deltas = [delta for _, _, some in entries for delta in some] * 2
    rng.shuffle(deltas)
    for delta in deltas:
        replica.merge(delta)


@pytest.mark.slow
@pytest.mark.parametrize("kind", [PNCounter, ORSet, LWWRegister])
def test_a_crdt_converges_to_its_definition_over_1000_schedules(kind):
    for seed in SCHEDULES:
        rng, log = random.Random(seed), []
        replicas, knows = {w: kind() for w in WRITERS}, {w: set() for w in WRITERS}
        for number in range(12):
            writer = rng.choice(WRITERS)
            news = knows[rng.choice(WRITERS)] - knows[writer]
            deliver(replicas[writer], [log[i] for i in sorted(news)], rng)
            operation, deltas = change(replicas[writer], writer, rng)
            log.append((operation, knows[writer] | news, deltas))
            knows[writer] |= {*news, number}
            deliver(replicas[writer], log[-1:], rng)

        all_replicas = [*replicas.values(), kind()]
        for replica in all_replicas:
            deliver(replica, log, rng)

        (value,) = {replica.value() for replica in all_replicas}
        assert value in allowed(kind, log), seed


def test_siblings_are_exactly_the_writes_that_no_later_writer_had_read():
    for seed in SCHEDULES:
        rng, replaced = random.Random(seed), set()
        states, readings = dict.fromkeys("abc", Siblings()), [Siblings()]
        for number in range(10):
            at, other, read = rng.choice("abc"), rng.choice("abc"), rng.choice(readings)
            states[at] = states[at].write(at, b"%d" % number, read.clock, number % 3)
            states[other] = keep_siblings(states[other], states[rng.choice("abc")])
            replaced.update(read.values())
            readings.append(states[other])

        merged = reduce(keep_siblings, states.values())

        assert merged == reduce(keep_siblings, [*reversed(states.values()), *readings])
        assert set(merged.values()) == {b"%d" % i for i in range(10)} - replaced, seed
