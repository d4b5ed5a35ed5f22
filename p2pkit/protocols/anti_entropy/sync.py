"""Waiting for convergence, by comparing checksums with peers.

Anti-entropy is silent whether peers agree or are down; a short-lived node must know.
"""

from typing import TYPE_CHECKING

from p2pkit.core import Address, Message, Operation, RequestTimeout

if TYPE_CHECKING:
    from p2pkit.protocols.anti_entropy.node import AntiEntropy

MAX_ROUNDS = 100


class GetSums(Message, frozen=True):
    pass


class Sums(Message, frozen=True):
    sums: bytes


class Sync:
    """Requests a peer's checksums each round while a `sync` call is pending."""

    def __init__(self, gossip: AntiEntropy) -> None:
        self.gossip = gossip
        self.ctx = gossip.ctx
        self.waiting: Operation[None] | None = None

    @property
    def is_pending(self) -> bool:
        return self.waiting is not None and not self.waiting.done

    def wait(self) -> Operation[None]:
        if self.waiting is None or self.waiting.done:
            self.waiting = Operation("sync")
            self._ask(self.waiting, MAX_ROUNDS if self.gossip.view else 0)
        return self.waiting

    def receive(self, sender: Address, message: object) -> None:
        store = self.gossip.store
        match message:
            case GetSums():
                self.ctx.send(sender, Sums(store.checksums()))
            case Sums() if self.waiting and message.sums == store.checksums():
                self.waiting.finish(None)

    def _ask(self, waiting: Operation[None], rounds: int) -> None:
        if not rounds:
            reason = "no peer has come to agree: check that one is up, and not too busy"
            waiting.fail(RequestTimeout(reason))
        elif not waiting.done:
            self.ctx.send(self.gossip.pick(), GetSums())
            round_s = self.gossip.config.round_s
            self.ctx.after(round_s, lambda: self._ask(waiting, rounds - 1))
