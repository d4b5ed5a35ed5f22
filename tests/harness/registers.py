"""Registers without replication, and the calls and trials that test them."""

from p2pkit.core import Message, MsgpackCodec, Protocol
from p2pkit.harness import Step, Trial
from p2pkit.harness.faults.mix import FaultMix, ProtocolProfile

CALLS = {"read": None, "write": lambda rng: rng.randrange(1, 10**9)}


class Note(Message, frozen=True):
    value: int


class Local(Protocol):
    """A register that is not replicated: correct on one node only."""

    codec, value = MsgpackCodec(Note), 0

    def write(self, value):
        self.value = value

    def read(self):
        return self.value

    def increment(self):
        self.value += 1

    def receive(self, sender, message):
        pass


def trial(protocol=Local, claims=(), calls=CALLS, **options):
    return Trial(protocol, calls, claims, **{"nodes": 1} | options)


class DropsWrites(Local):
    def write(self, key, value):
        pass

    def read(self, key):
        return 0


def workload(keys, value=1):
    return {
        "write": lambda rng: (rng.randrange(keys), value),
        "read": lambda rng: rng.randrange(keys),
    }


def surveyed(trial, lasts_s=2.0):
    """Skip the survey, and give the runs of a Nemesis this duration."""
    trial._survey = ProtocolProfile(FaultMix(lasts_s, lasts_s, 5), 0.1, 0.01, {}, False)
    return trial


def nothing_written(cluster):
    return not any(node.read() for node in cluster.alive)


RESTART = [Step(1.0, "kill", (0,), lasts_s=0.1)]
