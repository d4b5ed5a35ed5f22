"""Dissemination: updates are piggybacked on probes, O(log n) times each.

What it shows: an update reaches all members in a number of rounds that is logarithmic
in the cluster size, so each node repeats it that often and then drops it. The
least-sent updates go first, and a newer update about a member replaces the older one.
Source: SWIM, sections 4.1 and 4.4; the limit and the rounds of gossip apart from
probes are memberlist's.
Read next: ``sync.py``, for members that gossip missed.
"""

import math
from collections.abc import Iterable
from typing import TYPE_CHECKING, Any

from p2pkit.core import NO_TIMER, Address, Message, Recent
from p2pkit.protocols.swim.memberlist import write
from p2pkit.protocols.swim.members import Member
from p2pkit.protocols.swim.messages import Claim, Compound, User

if TYPE_CHECKING:
    from p2pkit.protocols.swim.node import Swim

# Overhead of a compound message: its header, and each part's length field.
HEAD_BYTES = 2
PART_BYTES = 2

MAX_PARTS = 255

MAX_USER_MESSAGES = 1024
"""Maximum queued user messages; beyond it the oldest is dropped."""


class Gossip:
    """One node's dissemination of updates: piggybacked, and in gossip rounds."""

    def __init__(self, node: Swim) -> None:
        self.node = node
        self.queue = BroadcastQueue()
        self.timer = NO_TIMER

    def start(self) -> None:
        """Start the gossip rounds after a random delay."""
        period_s = self.node.config.gossip_s
        if period_s:
            first_s = self.node.ctx.rng.uniform(0.0, period_s)
            self.timer = self.node.ctx.after(first_s, self._on_round)

    def stop(self) -> None:
        self.timer.cancel()

    def send(self, to: Address, *messages: Message) -> None:
        """Send messages in one datagram, piggybacking as many updates as fit."""
        config = self.node.config
        parts = list(messages)
        if len(self.queue):
            used = HEAD_BYTES + sum(PART_BYTES + len(write(part)) for part in parts)
            limit = retransmit_limit(config.retransmit_mult, self.node.size)
            parts += self.queue.take(config.datagram_bytes - used, limit)
        if parts:
            whole = Compound(tuple(parts)) if len(parts) > 1 else parts[0]
            self.node.ctx.send(to, whole)

    def _on_round(self) -> None:
        node = self.node
        config = self.node.config
        if len(self.queue):
            for member in node.members.sample(config.gossip_nodes, self._gets_gossip):
                self.send(member.address)
        self.timer = node.ctx.after(config.gossip_s, self._on_round)

    def _gets_gossip(self, member: Member) -> bool:
        """Return whether a member gets gossip: it is up, or only recently dead."""
        dead_s = self.node.ctx.now() - member.changed_s
        return member.is_up or dead_s < self.node.config.gossip_to_dead_s


class BroadcastQueue:
    """The broadcast queue: one update per member, then the user messages."""

    def __init__(self) -> None:
        self._updates: dict[str, tuple[Claim, int, int]] = {}
        self._user = Recent[bytes, tuple[User, int, int]](MAX_USER_MESSAGES)

    def __len__(self) -> int:
        return len(self._updates) + len(self._user)

    @property
    def user_messages(self) -> int:
        """The number of queued user messages."""
        return len(self._user)

    def put(self, claim: Claim) -> None:
        """Queue an update, replacing any older one about the same member."""
        self._updates.pop(claim.node, None)
        self._updates[claim.node] = (claim, len(write(claim)), 0)

    def put_user(self, message: User) -> None:
        """Queue a user message."""
        self._user.put(message.payload, (message, len(write(message)), 0))

    def drop(self, names: Iterable[str]) -> None:
        """Discard the queued updates about these members."""
        for name in names:
            self._updates.pop(name, None)

    def take(self, free_bytes: int, limit: int) -> list[Message]:
        """Take the messages that fit, least sent first; drop each after `limit` sends.

        Ties go to the newest.
        """
        taken: list[Message] = []
        queues: tuple[dict[Any, Any], ...] = (self._updates, self._user)
        for queue in queues:
            newest_first = reversed(queue.items())
            for key, (message, size, sent) in sorted(newest_first, key=_times_sent):
                if size + PART_BYTES > free_bytes or len(taken) >= MAX_PARTS - 2:
                    continue
                free_bytes -= size + PART_BYTES
                taken.append(message)
                if sent + 1 >= limit:
                    del queue[key]
                else:
                    queue[key] = (message, size, sent + 1)
        return taken


def _times_sent(waiting: tuple[Any, tuple[Message, int, int]]) -> int:
    return waiting[1][2]


def retransmit_limit(mult: int, size: int) -> int:
    """Return how many times a node sends an update in a cluster of `size` members.

    Examples
    --------
    >>> [retransmit_limit(4, n) for n in (1, 9, 10, 99, 100)]
    [4, 4, 8, 8, 12]
    """
    return mult * math.ceil(math.log10(size + 1))
