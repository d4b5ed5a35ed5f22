"""Messages of Plumtree: payloads along the tree, announcements beside it.

Source: J. Leitao, J. Pereira, L. Rodrigues, "Epidemic Broadcast Trees", SRDS 2007,
algorithms 1 and 2. Differs: each names its topic, for there is a tree a topic.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Annotated

from msgspec import Meta

from p2pkit.core import Address, Message, Timer
from p2pkit.protocols.hyparview.messages import HyParViewConfig

if TYPE_CHECKING:
    from p2pkit.protocols.plumtree.tree import Tree


NONCE_BYTES = 8

MOST_HOPS = 1_000

MOST_ANNOUNCED = 256

Topic = Annotated[str, Meta(max_length=128)]

MessageId = Annotated[bytes, Meta(min_length=16, max_length=16)]

Hops = Annotated[int, Meta(ge=0, le=MOST_HOPS)]


class Gossip(Message, frozen=True):
    """The payload; `hops` counts the links it has crossed with this one."""

    topic: Topic
    nonce: Annotated[bytes, Meta(max_length=NONCE_BYTES)]
    hops: Hops
    payload: bytes


class IHave(Message, frozen=True):
    """Messages we have, each with the hops it would have at you."""

    topic: Topic
    news: Annotated[
        tuple[tuple[MessageId, Hops], ...],
        Meta(min_length=1, max_length=MOST_ANNOUNCED),
    ]


class Graft(Message, frozen=True):
    """Send me what you hear from now on, and the message I miss, if one is named."""

    topic: Topic
    missing: MessageId | None = None


class Prune(Message, frozen=True):
    """Announce to me what you hear, and do not send it."""

    topic: Topic


class Leave(Message, frozen=True):
    """Neither send nor announce this topic to me: nobody behind me wants it."""

    topic: Topic


Seconds = Annotated[float, Meta(gt=0.0)]

Count = Annotated[int, Meta(ge=1)]


class PlumtreeConfig(HyParViewConfig, frozen=True, kw_only=True):
    """Settings of Plumtree's trees; see `HyParViewConfig` for the rest.

    Parameters
    ----------
    announce_s : float
        How long announcements are gathered before they go to a lazy peer.
    graft_s, regraft_s : float
        How long a message that was announced may be missing until the announcer is
        asked for it, and until the next announcer is (the paper's two timers, whose
        lengths it leaves open): the first has to exceed the time that the tree takes.
    optimize_hops : int
        How many hops shorter a lazy path must be to take the place of the tree's
        (paper 3.8); 0 leaves the tree as it grew.
    away_s : float
        How long a node that left a topic gets none of it; then it is asked again by
        a flood, for links may have changed (RFC 1075 calls it the life of a prune).
    max_topics : int
        Topics that a node keeps a tree for; news on further ones is refused.
    max_missing : int
        Messages announced and not yet here, and announcers kept for each.
    recall_s : float
        For how long a message is announced to neighbors that are new.
    keep_bytes : int
        Payloads kept for those who will ask for them, in bytes altogether.
    """

    announce_s: Seconds = 0.1
    graft_s: Seconds = 1.0
    regraft_s: Seconds = 0.5
    optimize_hops: Annotated[int, Meta(ge=0)] = 0
    away_s: Seconds = 60.0
    recall_s: Seconds = 5.0
    max_topics: Count = 64
    max_missing: Count = 1_024
    keep_bytes: Count = 4 << 20


# Missing messages: announced by somebody, and not here in time.
#
# What it shows: an announcement is a promise and an alarm. If the payload does not come
# along the tree before our patience ends, the tree is broken, and whoever announced it
# is grafted into it; if that one fails, the next.
# Source: J. Leitao, J. Pereira, L. Rodrigues, "Epidemic Broadcast Trees", SRDS 2007,
# algorithm 2, with its two timers.
# Read next: ``node.py``.


class Missing:
    """The messages that one tree of one node is waiting for."""

    def __init__(self, tree: Tree) -> None:
        self.tree, self.config, self.ctx = tree, tree.config, tree.ctx
        self._announcers: dict[bytes, dict[Address, int]] = {}  # with their hops
        self._timers: dict[bytes, Timer] = {}

    def __len__(self) -> int:
        return len(self._announcers)

    def announced(self, peer: Address, number: bytes, hops: int) -> None:
        """Note who has a message that we have not."""
        if number not in self._announcers:
            self.tree.trees.require_room()
            self._announcers[number] = {}
            self._wait(number, self.config.graft_s)
        self._announcers[number][peer] = hops

    def found(self, number: bytes) -> dict[Address, int]:
        """Wait no longer for a message; return who announced it, at how many hops."""
        if number in self._timers:
            self._timers.pop(number).cancel()
        return self._announcers.pop(number, {})

    def forget(self, peer: Address) -> None:
        """Ask nothing of a neighbor that is gone."""
        for announcers in self._announcers.values():
            announcers.pop(peer, None)

    def stop(self) -> None:
        """Wait for nothing any more."""
        for number in list(self._announcers):
            self.found(number)

    def _wait(self, number: bytes, delay_s: float) -> None:
        ask = partial(self._on_patience_ended, number)
        self._timers[number] = self.ctx.after(delay_s, ask)

    def _on_patience_ended(self, number: bytes) -> None:
        announcers = self._announcers[number]
        if not announcers:
            self.found(number)
            return
        peer = next(iter(announcers))
        del announcers[peer]
        self._wait(number, self.config.regraft_s)
        self.tree.graft([peer], number)
