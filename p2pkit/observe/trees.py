"""Builds the tree of a path from its events: each hop's parent, and its depth.

Hops are counted by the rule in ``core/hops.py``.
"""

from collections.abc import Sequence
from itertools import pairwise
from typing import NamedTuple

from p2pkit.core import Step
from p2pkit.observe.epidemic import Receipt


class Link(NamedTuple):
    """The place of a hop in its tree."""

    parent: int  # the number of an earlier hop, from 1; 0 for none
    depth: int
    is_exact: bool = True  # else the depth is a lower bound


def forwarder(step: Step, steps: Sequence[Step]) -> int | None:
    """Return the peer that forwarded a recursive lookup; None if the origin sent it.

    The origin cannot see when each peer got the request, so these steps share times.
    """
    return next((other.peer for other in steps if has_forwarded(other, step)), None)


def has_forwarded(earlier: Step, step: Step) -> bool:
    """Return whether the peer of an earlier step has passed its request on."""
    return (
        earlier.asked_s == step.asked_s
        and earlier.ended_s == step.ended_s
        and earlier.hop == step.hop - 1
        and earlier.returned == (step.peer,)
    )


def spread_tree(
    receipts: Sequence[Receipt], chosen: tuple[float, str] | None
) -> tuple[str, list[tuple[Receipt, Link]]]:
    """Return the origin of a broadcast, and each node's first receipt with its link.

    `receipts` are in order of time, and name their senders. If their id was used for
    several broadcasts, it is that of the `chosen` time and node, or else the latest.
    """
    receipts = _of_one_origin(receipts, chosen)
    origin = receipts[0].node if receipts[0].sender is None else ""
    is_counted = _are_counted(receipts)
    is_walk = all(b.sender == a.node for a, b in pairwise(receipts))
    numbers: dict[str, int] = {}
    least: dict[str, Link] = {}  # the shortest known way to each node
    revisited = set[str]()
    tree: list[tuple[Receipt, Link]] = []
    for steps, receipt in enumerate(receipts):
        if receipt.sender is None:
            least.setdefault(receipt.node, Link(0, 0))
            continue
        before = least.get(receipt.sender)
        depth = before.depth + 1 if before else 1 + bool(origin and receipt.sender)
        # A walker that has come back leaves a node after more hops than at first.
        is_exact = bool(before and before.is_exact) and receipt.sender not in revisited
        if is_counted:
            depth = max(receipt.hops, depth)
            is_exact = True
        elif is_walk and origin:
            depth = steps
            is_exact = True
        link = Link(numbers.get(receipt.sender, 0), depth, is_exact)
        if (known := least.get(receipt.node)) is None:
            tree.append((receipt, link))
            numbers[receipt.node] = len(tree)
        else:
            revisited.add(receipt.node)
        if known is None or depth < known.depth:
            least[receipt.node] = link
    return origin, tree


def _of_one_origin(
    receipts: Sequence[Receipt], chosen: tuple[float, str] | None
) -> Sequence[Receipt]:
    """Give each receipt to the latest origin of which its sender has heard."""
    if sum(receipt.sender is None for receipt in receipts) < 2:
        return receipts
    latest: list[Receipt] = []
    held: dict[str, list[Receipt]] = {}
    wanted = None
    for receipt in receipts:
        if receipt.sender is None:
            latest = []
        spread = held[receipt.node] = held.get(receipt.sender, latest)
        spread.append(receipt)
        if (receipt.at_s, receipt.node) == chosen:
            wanted = spread
    return wanted or latest


def _are_counted(receipts: Sequence[Receipt]) -> bool:
    """Return whether `hops` counts the links crossed, and not, say, those left."""
    others = [receipt for receipt in receipts if receipt.sender is not None]
    if any(receipt.hops != 0 for receipt in receipts if receipt.sender is None):
        return False
    counts: list[object] = [
        receipt.hops for receipt in others
    ]  # a user's may be a path
    if not all(isinstance(count, int) and count > 0 for count in counts):
        return False
    hops_at = {receipt.node: receipt.hops for receipt in reversed(others)}
    changes = [x.hops - hops_at[x.sender] for x in others if x.sender in hops_at]
    return not changes or others[0].hops == 1 or max(changes) >= 0
