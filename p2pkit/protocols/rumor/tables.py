"""A site's tables of known and hot rumors: their limits, and their state on disk.

Read first: ``mongering.py``.
"""

from functools import partial
from itertools import islice
from typing import TYPE_CHECKING

from msgspec import msgpack

from p2pkit.core import Address, Dropped, Message, Operation, PeerUnreachable
from p2pkit.protocols._saved import load
from p2pkit.protocols.rumor import messages as m
from p2pkit.protocols.rumor.interest import HotRumor
from p2pkit.protocols.rumor.messages import Memory, Tell, rumor_id

if TYPE_CHECKING:
    from p2pkit.protocols.rumor.mongering import Rumor

HOT_MARKER = b"--hot rumors--\r\n"
"""Separates the ids of the known rumors from the hot rumors in the saved state."""

UNHEARD = Dropped(
    "a rumor that it published and that no peer has confirmed",
    "check that its peers are reachable, or raise max_rounds or max_hot",
)
UNSENT = Dropped(
    "a rumor that it published by stopping before any peer had confirmed it",
    "restart it with its state, or call sync() before stopping it",
)


class Tables:
    """The rumors that one node knows, and those that it is spreading."""

    def __init__(self, node: Rumor) -> None:
        self.node = node
        self.ctx = node.ctx
        self.config = node.config
        self.memory = Memory(node.config.memory, self._on_forgotten)
        self.hot: dict[bytes, HotRumor] = {}  # only known rumors, so it is bounded
        # The texts of our own rumors that no peer is known to have, hot or not
        self.unheard: dict[bytes, bytes] = {}
        self._has_lost = False  # one of those was forgotten, and `sync` has not said so

    def publish(self, body: bytes) -> bytes:
        """Start a rumor, or restart one that cooled before any peer confirmed it."""
        rumor = rumor_id(body)
        if self.memory.add(rumor):
            self.learn(rumor, Tell(body), None)
            self.unheard[rumor] = body
        elif rumor in self.unheard and rumor not in self.hot:
            self._heat(rumor, Tell(body).onward, self.node.round)
        return rumor

    def wait_until_heard(self) -> Operation[None]:
        """Send our unconfirmed rumors to a peer each round, until all are confirmed."""
        operation: Operation[None] = Operation("sync")
        rounds = self.config.max_rounds + 2  # until a rumor of this round has cooled
        self._poll(operation, list(self.unheard), rounds)
        return operation

    def receive(self, sender: Address, message: Message) -> None:
        """Handle the messages of `sync`."""
        if isinstance(message, m.Confirmed):
            self.unheard.pop(message.rumor, None)
        elif isinstance(message, m.Confirm):
            if self.memory.add(rumor := rumor_id(message.body)):
                self.learn(rumor, Tell(message.body).onward, sender)
            self.ctx.send(sender, m.Confirmed(rumor))

    def save(self) -> bytes:
        """Save the ids of the known rumors, the hot ones, and the unconfirmed ones."""
        tells = [hot.tell for hot in self.hot.values()]
        tells += map(Tell, self.unheard.values())  # only these have 0 hops
        return self.memory.save() + HOT_MARKER + msgpack.encode(tells)

    def restore(self, saved: bytes) -> None:
        """Load what `save` returned."""
        known, marker, hot = saved.partition(HOT_MARKER)
        self.memory.restore(known)
        if marker:
            for tell in load(hot, list[Tell]):
                if tell.hops:
                    self._heat(rumor_id(tell.body), tell, self.node.round - 1)
                else:
                    self.unheard[rumor_id(tell.body)] = tell.body

    def report_unsent(self) -> None:
        """Report the rumors that exist only at this node."""
        if any(map(self._is_unheard, self.unheard)):
            self.ctx.emit(UNSENT)

    def learn(self, rumor: bytes, message: Tell, sender: Address | None) -> None:
        """Start spreading a new rumor."""
        self.ctx.emit(m.Learned(rumor, sender, message.hops))
        self._heat(rumor, message.onward, self.node.round)

    def next_to_send(self, number: int) -> list[HotRumor]:
        """Return up to `max_hot` rumors from earlier rounds; more take turns."""
        ready = (pair for pair in self.hot.items() if pair[1].since < number)
        chosen = dict(islice(ready, self.config.max_hot))
        if len(self.hot) > self.config.max_hot:
            for rumor in chosen:
                self.hot[rumor] = self.hot.pop(rumor)
        return list(chosen.values())

    def cool(self, rumor: bytes) -> None:
        """Stop spreading a rumor."""
        if self._is_unheard(rumor):
            self.ctx.emit(UNHEARD)
        del self.hot[rumor]
        self.ctx.emit(m.Cooled(rumor))

    def _heat(self, rumor: bytes, tell: Tell, since: int) -> None:
        self.hot[rumor] = HotRumor(tell, since)
        self.node._wake()

    def _on_forgotten(self, rumor: bytes) -> None:
        self.ctx.emit(m.FORGOTTEN)
        if rumor in self.hot:
            self.cool(rumor)
        self._has_lost |= self.unheard.pop(rumor, None) is not None

    def _is_unheard(self, rumor: bytes) -> bool:
        """Return whether to warn of a rumor; without feedback, only if never sent."""
        hot = self.hot.get(rumor)
        is_due = self.config.feedback or (hot is not None and not hot.waiting)
        return rumor in self.unheard and bool(self.node.view) and is_due

    def _poll(self, sync: Operation[None], rumors: list[bytes], rounds: int) -> None:
        rumors = [rumor for rumor in rumors if rumor in self.unheard]
        if not self.node.view or not (rumors or self._has_lost):
            sync.finish(None)
        elif self._has_lost or not rounds:
            remedy = "raise memory" if self._has_lost else UNHEARD.remedy
            reason = f"no peer has confirmed a published rumor: {remedy}"
            self._has_lost = False
            sync.fail(PeerUnreachable(reason))
        else:
            peer = self.node.pick()
            for rumor in rumors[: self.config.max_hot]:
                self.ctx.send(peer, m.Confirm(self.unheard[rumor]))
            again = partial(self._poll, sync, rumors, rounds - 1)
            self.ctx.after(self.config.round_s, again)
