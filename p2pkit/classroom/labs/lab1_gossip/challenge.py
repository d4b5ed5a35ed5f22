"""The open challenge of lab 1: deliver many rumors in time, with few messages."""

from p2pkit.classroom.labs.challenge import Challenge
from p2pkit.classroom.labs.lab1_gossip.wire import SPEC, Config, Tell
from p2pkit.core import LabError, topologies
from p2pkit.core.driver import seeded
from p2pkit.faults import Constant, Link
from p2pkit.harness import Act, Scenario, Subject, play_whole

NODES = 40
DEGREE = 6
RUMORS = 10
LOSS = 0.1
DURATION_S = 10.0
SEED = 1


def messages_per_node(subject: Subject) -> float:
    """Return the messages sent per node, if every node received every rumor."""
    rng = seeded(SEED, "rumors")
    acts = tuple(
        Act(0.1 + 0.4 * number, rng.randrange(NODES), "publish", (rng.randbytes(16),))
        for number in range(RUMORS)
    )
    scenario = Scenario(
        nodes=NODES,
        seed=SEED,
        config=Config(),
        acts=acts,
        lasts_s=DURATION_S,
        links=topologies.regular(NODES, DEGREE, SEED),
        most_messages=40_000,
        link=Link(latency=Constant(0.01), loss=LOSS),
    )
    run = play_whole(subject.protocol("Challenger", SPEC), scenario)
    missing = {(name, act.args[0]) for name in run.names for act in acts}
    missing -= {(run.names[act.node], act.args[0]) for act in acts}
    missing -= {(x.node, x.message.body) for x in run.journal.of("heard", Tell)}
    if missing:
        reason = (
            f"{len(missing)} of {RUMORS * (NODES - 1)} deliveries are missing after "
            f"{DURATION_S:g} s; every node must receive every rumor in a Tell"
        )
        raise LabError(reason)
    return run.journal.messages_sent / NODES


CHALLENGE = Challenge("messages per node", 68.83, 40, messages_per_node)
