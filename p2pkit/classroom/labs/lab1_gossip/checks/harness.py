"""What the checks of several exercises share."""

from collections.abc import Callable
from math import ceil, exp
from typing import Any

from p2pkit.classroom.labs.check import Case
from p2pkit.classroom.labs.evidence import seen_in
from p2pkit.classroom.labs.lab1_gossip.wire import (
    SPEC,
    Learned,
    Tell,
    config_of,
    rumor_id,
)
from p2pkit.core import Address
from p2pkit.harness import Finding, OneNode, Said, Subject, ask, seeds_of
from p2pkit.harness.scenarios.comparison import compare
from p2pkit.harness.scenarios.mock_neighbors import Sent

RUMOR = b"storm from the west"
RUMOR_2 = b"ice on the river"

NEIGHBORS = 8


def expected_coverage(fanout: int) -> float:
    """Return the coverage of infect-and-die: the solution of 1 - pi = exp(-f pi).

    Examples
    --------
    >>> [round(expected_coverage(fanout), 3) for fanout in (2, 3, 5)]
    [0.797, 0.94, 0.993]
    """
    share = 1.0
    for _ in range(200):
        share = 1 - exp(-fanout * share)
    return share


def check_learned(claim: str, node: OneNode, hops: int) -> Finding:
    rule = "the event has the rumor's id, and the hop count that arrived"
    right = [Learned(rumor_id(RUMOR), hops)]
    return compare(claim, "it emitted", node.ctx.events, right, rule)


ROUNDS = 12
DRAWS = 120  # so many miss one of 8 neighbors with probability 8 (7/8)^120, or 9e-7

STEPS_PER_ROUND = 8
"""How often a simulated neighbor looks for a request to answer."""


def slowest_reply_s(case: Case) -> float:
    """Return the longest time that a simulated neighbor takes to answer a request."""
    return config_of(case).round_s / STEPS_PER_ROUND


def new_node(subject: Subject, name: str, case: Case) -> OneNode:
    return OneNode(subject.protocol(name, SPEC), config_of(case), NEIGHBORS, case.seed)


def run_rounds(node: OneNode, case: Case, count: int) -> Sent:
    """Run `count` rounds and return the messages that the node sends."""
    return node.wait(count * config_of(case).round_s)


def is_copy(message: Any) -> bool:
    return isinstance(message, Tell) and message.body == RUMOR


def next_recipient(
    node: OneNode, case: Case, within_s: float, is_wanted: Callable[[Any], bool]
) -> Address | None:
    """Wait for a request, and return its recipient; None if none is sent."""
    step_s = slowest_reply_s(case)
    for _ in range(ceil(within_s / step_s) + 1):
        for packet in node.wait(step_s):
            if is_wanted(packet.message):
                return packet.to
    return None


def check_draws(
    protocol: type[Any],
    case: Case,
    claim: str,
    recipients: Callable[[OneNode], list[Address]],
) -> Finding:
    """Check that a node draws each neighbor, and another node in another order."""
    seeds = seeds_of(case.seed, 2)
    node, other = (OneNode(protocol, config_of(case), NEIGHBORS, x) for x in seeds)
    drawn = recipients(node)
    is_fixed = all(a == b for a, b in zip(drawn, recipients(other), strict=False))
    finding = ask(
        claim,
        len(set(drawn)) == NEIGHBORS and not is_fixed,
        f"each of {NEIGHBORS} neighbors, in an order that depends on the seed",
        f"{len(set(drawn))} of them in {len(drawn)} messages"
        + ", in the same order with another seed" * is_fixed,
        "draw anew each time: self.pick()",
    )
    return seen_in(node, finding)


def rumors_in(sent: list[Said]) -> list[bytes]:
    """Return the rumors of the `Tell` messages, in order."""
    return [packet.message.body for packet in sent if isinstance(packet.message, Tell)]
