"""Messages of Plumtree: payloads on eager links, announcements on lazy links.

Source: J. Leitao, J. Pereira, L. Rodrigues, "Epidemic Broadcast Trees", SRDS 2007,
algorithms 1 and 2. Differs: each has a topic, with one tree per topic.
"""

from functools import partial
from typing import TYPE_CHECKING, Annotated

from msgspec import Meta

from p2pkit.core import Address, Message, Timer
from p2pkit.core.delivery import MAX_HOPS, MAX_TOPIC_LENGTH
from p2pkit.protocols._seen import NONCE_BYTES
from p2pkit.protocols.hyparview.messages import HyParViewConfig

if TYPE_CHECKING:
    from p2pkit.protocols.plumtree.tree import Tree


MAX_ANNOUNCED = 256

Topic = Annotated[str, Meta(max_length=MAX_TOPIC_LENGTH)]

MessageId = Annotated[bytes, Meta(min_length=16, max_length=16)]

Hops = Annotated[int, Meta(ge=0, le=MAX_HOPS)]


class Gossip(Message, frozen=True):
    """A payload; `hops` counts the links it has crossed, including this one."""

    topic: Topic
    nonce: Annotated[bytes, Meta(max_length=NONCE_BYTES)]
    hops: Hops
    payload: bytes


class IHave(Message, frozen=True):
    """An announcement of message ids, each with its hop count at the receiver."""

    topic: Topic
    news: Annotated[
        tuple[tuple[MessageId, Hops], ...], Meta(min_length=1, max_length=MAX_ANNOUNCED)
    ]


class Graft(Message, frozen=True):
    """A request to make the link eager and to resend `missing`, if given."""

    topic: Topic
    missing: MessageId | None = None


class Prune(Message, frozen=True):
    """A request to make the link lazy: announcements only, no payloads."""

    topic: Topic


class Leave(Message, frozen=True):
    """A request to stop a topic entirely: no node downstream subscribes to it."""

    topic: Topic


Seconds = Annotated[float, Meta(gt=0.0)]

Count = Annotated[int, Meta(ge=1)]


class PlumtreeConfig(HyParViewConfig, frozen=True, kw_only=True):
    """Settings of Plumtree's trees; see `HyParViewConfig` for the rest.

    Parameters
    ----------
    announce_s : float
        How long announcements are batched before they are sent to a lazy peer.
    graft_s, regraft_s : float
        How long to wait for an announced message before asking the first announcer, and
        each further one (the paper's two timers, whose values it leaves open). The
        first must exceed the delivery time along the tree.
    optimize_hops : int
        How many hops shorter a lazy path must be to replace the eager one (paper 3.8);
        0 disables this optimization.
    away_s : float
        How long a node that left a topic is sent none of it; then it is flooded again,
        since links may have changed (the prune lifetime of RFC 1075).
    max_topics : int
        Maximum topics with a tree; messages on further topics are rejected, with a
        warning.
    max_missing : int
        Maximum messages announced but not received, and announcers kept for each.
    recall_s : float
        How long after its arrival a message is announced to new neighbors.
    keep_bytes : int
        Total size of the payloads cached for answering grafts.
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


# Missing messages: announced by a peer but not received in time.
#
# What it shows: announcements detect a broken tree. If the payload does not arrive
# along the tree before a timeout, the link to the first announcer is grafted into the
# tree; if that fails too, the link to the next.
# Source: J. Leitao, J. Pereira, L. Rodrigues, "Epidemic Broadcast Trees", SRDS 2007,
# algorithm 2, with its two timers.
# Read next: ``node.py``.


class MissingMessages:
    """The messages that one tree of one node is waiting for."""

    def __init__(self, tree: Tree) -> None:
        self.tree = tree
        self.config = tree.config
        self.ctx = tree.ctx
        self._announcers: dict[bytes, dict[Address, int]] = {}  # with their hops
        self._timers: dict[bytes, Timer] = {}

    def __len__(self) -> int:
        return len(self._announcers)

    def add(self, peer: Address, number: bytes, hops: int) -> None:
        """Record that `peer` announced a message that has not been received."""
        if number not in self._announcers:
            self.tree.trees.check_missing_limit()
            self._announcers[number] = {}
            self._start_timer(number, self.config.graft_s)
        announcers = self._announcers[number]
        if len(announcers) < self.config.max_missing or peer in announcers:
            announcers[peer] = hops

    def pop(self, number: bytes) -> dict[Address, int]:
        """Stop waiting for a message; return its announcers and their hop counts."""
        if number in self._timers:
            self._timers.pop(number).cancel()
        return self._announcers.pop(number, {})

    def forget(self, peer: Address) -> None:
        """Remove a departed neighbor from the announcers."""
        for announcers in self._announcers.values():
            announcers.pop(peer, None)

    def stop(self) -> None:
        """Stop waiting for all missing messages."""
        for number in list(self._announcers):
            self.pop(number)

    def _start_timer(self, number: bytes, delay_s: float) -> None:
        ask = partial(self._on_timeout, number)
        self._timers[number] = self.ctx.after(delay_s, ask)

    def _on_timeout(self, number: bytes) -> None:
        announcers = self._announcers[number]
        if not announcers:
            self.pop(number)
            return
        peer = next(iter(announcers))
        del announcers[peer]
        self._start_timer(number, self.config.regraft_s)
        self.tree.graft([peer], number)
