"""The open challenge of lab 4: fast lookups right after many nodes have crashed."""

from statistics import fmean

from p2pkit.classroom.labs.challenge import Challenge
from p2pkit.classroom.labs.check import Case
from p2pkit.classroom.labs.lab4_kademlia.checks import overlays
from p2pkit.classroom.labs.lab4_kademlia.wire import BITS, SPEC, Config, Ended
from p2pkit.core import LabError
from p2pkit.core.driver import seeded
from p2pkit.harness import Act, Fate, Subject, play_whole

NODES = 40
CRASHED = 10
LOOKUPS = 30
SEED = 1
MAX_REQUESTS = 12
MIN_FOUND = 27


def latency_ms(subject: Subject) -> float:
    """Return the mean latency of lookups, if they are accurate and cheap enough."""
    crowd = overlays.JoinPlan(Case(Config(k=6, alpha=2), SEED, {"nodes": NODES}), SEED)
    rng = seeded(SEED, "challenge")
    crash_s = overlays.settled_s(NODES)
    order = rng.sample(range(NODES), NODES)
    dead = order[:CRASHED]
    alive = order[CRASHED:]
    acts = tuple(
        Act(crash_s + 0.05 * (1 + n), alive[n], "find", (rng.getrandbits(BITS),))
        for n in range(LOOKUPS)
    )
    fates = tuple(Fate(crash_s, node, "kill") for node in dead)
    scenario = crowd.scenario(crash_s + 6.0).but(acts=acts, fates=fates)
    run = play_whole(subject.protocol("Challenger", SPEC), scenario)
    ended = {
        (name, event.target): (at_s, event)
        for at_s, name, event in run.events(Ended)[::-1]
    }
    successes = 0
    took_s = []
    for act in acts:
        (target,) = act.args
        if (key := (run.names[act.node], target)) not in ended:
            reason = f"the lookup of {target} by {key[0]} did not end"
            raise LabError(reason)
        at_s, result = ended[key]
        others = [crowd.ids[node] for node in alive if node != act.node]
        successes += min(others, key=target.__xor__) in result.closest[:6]
        took_s.append(at_s - act.at_s)
    requests = overlays.mean_requests(run)
    if successes < MIN_FOUND or requests > MAX_REQUESTS:
        reason = (
            f"{successes} of {LOOKUPS} lookups found the closest live node, with "
            f"{requests:.1f} requests each; at least {MIN_FOUND} must, with at most "
            f"{MAX_REQUESTS}"
        )
        raise LabError(reason)
    return round(1000 * fmean(took_s))


CHALLENGE = Challenge("ms per lookup", 625, 150, latency_ms)
