"""A site's tables of known and hot rumors: their limits, and their state on disk.

Read first: ``mongering.py``.
"""

from __future__ import annotations

from functools import partial
from itertools import islice
from typing import TYPE_CHECKING

from msgspec import msgpack

from p2pkit.core import Address, Dropped, Operation, PeerUnreachable
from p2pkit.protocols.rumor.interest import HotRumor
from p2pkit.protocols.rumor.messages import (
    FORGOTTEN,
    Cooled,
    Learned,
    Memory,
    Tell,
    rumor_id,
)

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
        self.node, self.ctx, self.config = node, node.ctx, node.config
        self.memory = Memory(node.config.memory, self._on_forgotten)
        self.hot: dict[bytes, HotRumor] = {}  # only known rumors, so it is bounded

    def wait_until_heard(self) -> Operation[None]:
        """Check once per round whether peers have confirmed our own rumors."""
        operation: Operation[None] = Operation("sync")
        self._poll(operation, self._unheard())
        return operation

    def save(self) -> bytes:
        """Save the ids of the known rumors, and the rumors being spread."""
        tells = [hot.tell for hot in self.hot.values()]
        return self.memory.save() + HOT_MARKER + msgpack.encode(tells)

    def restore(self, saved: bytes) -> None:
        """Load what `save` returned."""
        known, _, hot = saved.partition(HOT_MARKER)
        self.memory.restore(known)
        tells = msgpack.decode(hot, type=list[Tell]) if hot else []
        since = self.node.round - 1
        self.hot |= {rumor_id(one.body): HotRumor(one, since) for one in tells}

    def report_unsent(self) -> None:
        """Report the rumors that exist only at this node."""
        if self._unheard():
            self.ctx.emit(UNSENT)

    def learn(self, rumor: bytes, message: Tell, sender: Address | None) -> None:
        """Start spreading a new rumor."""
        self.ctx.emit(Learned(rumor, sender, message.hops))
        self.hot[rumor] = HotRumor(message.onward, self.node.round)

    def next_to_send(self, number: int) -> list[HotRumor]:
        """Return up to `max_hot` rumors from earlier rounds; more take turns."""
        ready = (one for one in self.hot.items() if one[1].since < number)
        chosen = dict(islice(ready, self.config.max_hot))
        if len(self.hot) > self.config.max_hot:
            for rumor in chosen:
                self.hot[rumor] = self.hot.pop(rumor)
        return list(chosen.values())

    def cool(self, rumor: bytes) -> None:
        """Stop spreading a rumor."""
        if self._is_unheard(self.hot.pop(rumor)):
            self.ctx.emit(UNHEARD)
        self.ctx.emit(Cooled(rumor))

    def _on_forgotten(self, rumor: bytes) -> None:
        self.ctx.emit(FORGOTTEN)
        if rumor in self.hot:
            self.cool(rumor)

    def _is_unheard(self, hot: HotRumor) -> bool:
        """Return whether a rumor is ours and, as far as we know, no peer has it."""
        is_heard = hot.was_answered if self.config.feedback else bool(hot.waiting)
        return hot.tell.hops == 1 and bool(self.node.view) and not is_heard

    def _unheard(self) -> list[HotRumor]:
        return list(filter(self._is_unheard, self.hot.values()))

    def _poll(self, operation: Operation[None], waiting: list[HotRumor]) -> None:
        waiting = list(filter(self._is_unheard, waiting))
        if not waiting:
            operation.finish(None)
        elif any(rumor_id(one.tell.body) not in self.hot for one in waiting):
            reason = f"no peer has confirmed a published rumor: {UNHEARD.remedy}"
            operation.fail(PeerUnreachable(reason))
        else:
            self.ctx.after(self.config.round_s, partial(self._poll, operation, waiting))
