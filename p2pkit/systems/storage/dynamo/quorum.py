"""Quorums: send a request to all N replicas of a key, and wait for R or W replies.

What it shows: if R + W > N, every read overlaps the last write, as long as both use the
same N *home* replicas. A sloppy quorum also counts *fallback* nodes, further down the
preference list: it is more available, but reads and writes need not overlap.

Source: D. Gifford, "Weighted Voting for Replicated Data", SOSP 1979; G. DeCandia et
al., "Dynamo", SOSP 2007, sections 4.5 and 4.6.
Read next: ``coordinator.py``.
"""

from collections.abc import Callable
from functools import partial
from typing import Any

from p2pkit.core import Address, Operation, RequestTimeout, brief
from p2pkit.systems.storage.dynamo.messages import DynamoConfig, PartialState, Written
from p2pkit.systems.storage.protocol.members import Members, Reply, Request


class Quorum:
    """One request to the replicas of a key.

    `request` builds it from a home replica and a transaction id. `reached` resolves
    after `needed` replies of the `expected` type, `ended` when none is outstanding.
    """

    def __init__(
        self,
        members: Members,
        config: DynamoConfig,
        key: bytes,
        request: Callable[[Address, bytes], Request],
        expected: type[Reply],
        needed: int,
    ) -> None:
        self.members = members
        self.config = config
        self.key = key
        self.request = request
        self.expected = expected
        self.needed = needed
        self.homes = members.owners(key, config.n)
        has_fallbacks = config.sloppy or (config.handoff and expected is Written)
        others = members.walk(key) if has_fallbacks else ()
        self.fallbacks = (member for member in others if member not in self.homes)
        self.replies: dict[Address, Any] = {}  # valid replies, in order of arrival
        self.reached: Operation[None] = Operation("quorum")
        self.ended: Operation[None] = Operation("quorum")
        self._repeats = config.answer_s // config.resend_s * config.n
        self.waiting = 1  # held during the loop: our own reply arrives synchronously
        for home in self.homes:
            self._ask(home, home)
        self._check_progress()

    def _ask(self, peer: Address, home: Address) -> None:
        self.waiting += 1
        is_up = peer in self.members.up
        replace = partial(self._ask_fallback, home)
        request = partial(self.request, home)
        on_slow = replace if is_up else None
        asked = self.members.ask(peer, request, self.expected, on_slow)
        asked.then(partial(self._on_reply, peer))
        if not is_up:  # it was queried anyway, since it may have recovered
            replace()

    def _ask_fallback(self, home: Address) -> None:
        if fallback := next(self.fallbacks, None):
            self._ask(fallback, home)

    def _on_reply(self, peer: Address, asked: Operation[Any]) -> None:
        if isinstance(asked.result, PartialState) and not self.config.sloppy:
            self.members.ctx.after(self.config.resend_s, partial(self._repeat, peer))
            return
        if asked.result and (peer in self.homes or self.config.sloppy):
            self.replies[peer] = asked.result
        self._check_progress()

    def _repeat(self, home: Address) -> None:
        """Ask a new replica again, which may have its keys by now."""
        if not self.reached.done and self._repeats > 0:
            self._repeats -= 1
            self._ask(home, home)
        self._check_progress()

    def _check_progress(self) -> None:
        self.waiting -= 1
        if len(self.replies) >= self.needed:
            self.reached.finish(None)
        elif not self.waiting:
            key = self.key.decode(errors="backslashreplace")
            reason = (
                f"{brief(key)} needs {self.needed} replicas, and "
                f"{len(self.replies)} replied; the others are silent, full or still "
                "joining: bring nodes back (a program can also lower r and w, or set "
                "sloppy=True)"
            )
            self.reached.fail(RequestTimeout(reason))
        if not self.waiting:
            self.ended.finish(None)
