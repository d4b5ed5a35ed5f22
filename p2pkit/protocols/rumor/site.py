"""A site's tables of known and hot rumors: their limits, and their state on disk.

Read first: ``mongering.py``.
"""

from __future__ import annotations

from functools import partial
from itertools import islice
from typing import Any

from msgspec import msgpack

from p2pkit.core import Address, Context, Dropped, Operation, PeerUnreachable
from p2pkit.protocols.fixed_view import Rounds
from p2pkit.protocols.rumor.interest import HotRumor
from p2pkit.protocols.rumor.messages import (
    FORGOTTEN,
    Cooled,
    Learned,
    Memory,
    RumorConfig,
    Tell,
    rumor_id,
)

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


class Site(Rounds):
    """A node that remembers rumors; a subclass spreads the hot ones."""

    config: RumorConfig

    def __init__(self, ctx: Context, config: RumorConfig) -> None:
        super().__init__(ctx, config)
        self.memory = Memory(config.memory, self._on_forgotten)
        self.hot: dict[bytes, HotRumor] = {}  # only known rumors, so it is bounded

    def knows(self, rumor: bytes) -> bool:
        """Return whether this node has received a rumor."""
        return rumor in self.memory

    def sync(self) -> Operation[None]:
        """Wait until each rumor that this node has published has reached a peer."""
        operation: Operation[None] = Operation("sync")
        self._poll(operation, self._unheard())
        return operation

    def inspect(self) -> dict[str, Any]:
        """Return the number of known rumors, and the ids of those being spread."""
        return {"known": len(self.memory), "hot": list(self.hot)}

    def save(self) -> bytes:
        """Save the ids of the known rumors, and the rumors being spread."""
        tells = [hot.tell for hot in self.hot.values()]
        return self.memory.save() + HOT_MARKER + msgpack.encode(tells)

    def restore(self, saved: bytes) -> None:
        """Load what `save` returned."""
        known, _, hot = saved.partition(HOT_MARKER)
        self.memory.restore(known)
        tells = msgpack.decode(hot, type=list[Tell]) if hot else []
        since = self.round - 1
        self.hot = {rumor_id(one.body): HotRumor(one, since) for one in tells}

    def stop(self) -> None:
        """Stop gossiping, and report the rumors that exist only at this node."""
        super().stop()
        if self._unheard():
            self.ctx.emit(UNSENT)

    def _learn(self, rumor: bytes, message: Tell, sender: Address | None) -> None:
        self.ctx.emit(Learned(rumor, sender, message.hops))
        self.hot[rumor] = HotRumor(message.onward, self.round)

    def _next_to_send(self, number: int) -> list[HotRumor]:
        """Return up to `max_hot` rumors from earlier rounds; more take turns."""
        ready = (one for one in self.hot.items() if one[1].since < number)
        chosen = dict(islice(ready, self.config.max_hot))
        if len(self.hot) > self.config.max_hot:
            for rumor in chosen:
                self.hot[rumor] = self.hot.pop(rumor)
        return list(chosen.values())

    def _cool(self, rumor: bytes) -> None:
        if self._is_unheard(self.hot.pop(rumor)):
            self.ctx.emit(UNHEARD)
        self.ctx.emit(Cooled(rumor))

    def _on_forgotten(self, rumor: bytes) -> None:
        self.ctx.emit(FORGOTTEN)
        if rumor in self.hot:
            self._cool(rumor)

    def _is_unheard(self, hot: HotRumor) -> bool:
        """Return whether a rumor is ours and, as far as we know, no peer has it."""
        is_heard = hot.was_answered if self.config.feedback else bool(hot.waiting)
        return hot.tell.hops == 1 and bool(self.view) and not is_heard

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
