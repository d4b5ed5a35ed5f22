"""Attack matrix rows for software updates: Sybil votes and rollback."""

from statistics import fmean

from p2pkit.classroom.matrix.model import Attack, AttackNetwork, Outcome, join_all
from p2pkit.core.driver import seeded
from p2pkit.core.libraries import public_key
from p2pkit.systems.updates.experiments import replay
from p2pkit.systems.updates.protocol import Updates


def sybil_vote_attack(seed: int, attacked: bool, signed: bool) -> Outcome:
    """Measure the share of machines that install a fake that 3 of 5 sources offer."""
    arena = AttackNetwork(seed)
    secret = seeded(seed, "publisher").randbytes(32)
    key = public_key(secret).hex() if signed else ""
    honest = [arena.add(Updates, key=key) for _ in range(8)]
    sybils = [arena.add(Updates, attacks=True) for _ in range(3 * attacked)]
    join_all(arena, honest + sybils, seed)
    for node in honest[:2] + sybils:
        node.share("tool", b"evil" if node in sybils else b"good")
    if signed:
        honest[0].release(secret)
    arena.sim.advance(3)
    for node in honest[2:]:
        arena.sim.run(node.refresh(), 60)
        arena.sim.run(node.fetch("tool"), 60)
    return arena.outcome(fmean(node.read("tool") != b"good" for node in honest[2:]))


def rollback(seed: int, attacked: bool, versions: bool) -> Outcome:
    """Measure the share of 10 machines that roll back to a replayed release."""
    count, crowd = replay(10, seed, versions=versions, replayed=attacked)
    publisher, replayer, *others = (
        sent_bytes / 1e3 for sent_bytes in crowd.sent_bytes()
    )
    return Outcome(count / 10, replayer, publisher + sum(others))


ATTACKS = [
    Attack("updates", "Sybil vote", "share of machines with the false file",
           sybil_vote_attack, {"signed": False}, {"signed releases": {"signed": True}},
           ["signed releases"]),
    Attack("updates", "rollback", "share of machines with the old release", rollback,
           {"versions": False}, {"version numbers": {"versions": True}},
           ["version numbers"]),
]  # fmt: skip
