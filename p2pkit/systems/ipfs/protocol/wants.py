"""The wantlist: ask all neighbors whether they have a block, then fetch it from one.

What it shows: want-have is cheap and goes to all neighbors; want-block goes to the
least loaded holder. So each block arrives once, and fast peers get the most requests.

Source: de la Rocha, Dias and Psaras, "Accelerating Content Routing with Bitswap", 2021.
Read next: ``ledger.py``.
"""

from bisect import bisect
from collections import Counter, defaultdict, deque
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field

from p2pkit.core import Context, Recent
from p2pkit.core.causes import current_cause, working_for
from p2pkit.systems.ipfs.protocol.bitswap import (
    Bitswap,
    BlockReceived,
    BlockRefused,
    IpfsConfig,
    Want,
)
from p2pkit.systems.ipfs.protocol.cid import Cid
from p2pkit.systems.ipfs.protocol.libp2p.host import Host

OnBlock = Callable[[Cid, bytes], None]


@dataclass
class WantState:
    """The request state of one wanted block."""

    since_s: float  # when we last asked for it
    cause: int  # the call that wanted it first
    calls: list[OnBlock] = field(default_factory=list)
    holders: dict[str, None] = field(default_factory=dict)  # peers that sent HAVE
    asked: str = ""  # the holder that was sent the want-block
    slow: set[str] = field(default_factory=set)  # timed out, but may still send it
    forgers: set[str] = field(default_factory=set)  # sent forged data instead


class Wants:
    """The Bitswap client; its messages are queued and sent by `flush`."""

    def __init__(self, ctx: Context, config: IpfsConfig, host: Host) -> None:
        self.ctx = ctx
        self.config = config
        self.host = host
        self.searches: dict[Cid, WantState] = {}
        self.forgers: set[str] = set()
        # Late duplicates are not forged
        self._ended = Recent[Cid, None](config.max_wants)
        # Recent block arrival times, by peer
        self._arrivals_s: dict[str, deque[float]] = {}
        self._outbox: defaultdict[str, dict[Cid, Want]] = defaultdict(dict)

    def add(self, cid: Cid, call: OnBlock, cause: int) -> None:
        if cid not in self.searches:
            self.searches[cid] = WantState(self.ctx.now(), cause)
            self._broadcast(Want(cid, only_have=True))
        self.searches[cid].calls.append(call)

    def remove(self, cid: Cid, call: OnBlock) -> None:
        if search := self.searches.get(cid):
            search.calls.remove(call)
            if not search.calls:
                self._end(cid)

    def on_up(self, peer: str) -> None:
        self._arrivals_s[peer] = deque(maxlen=self.config.pipeline)
        self._outbox[peer] = {cid: Want(cid, only_have=True) for cid in self.searches}
        self.flush()

    def on_down(self, peer: str) -> None:
        self._arrivals_s.pop(peer, None)
        self._outbox.pop(peer, None)
        self.forgers.discard(peer)
        for cid in self.searches:
            self.on_presence(peer, cid, False)
        self.flush()

    def on_presence(self, peer: str, cid: Cid, has: bool) -> None:
        if (search := self.searches.get(cid)) is None:
            return
        search.slow.discard(peer)
        if has and peer not in search.forgers:
            search.holders[peer] = None
        else:
            search.holders.pop(peer, None)
            if search.asked == peer:
                search.asked = ""

    def on_block(self, peer: str, cid: Cid, block: bytes) -> None:
        """Handle a received block, whose `cid` was computed locally."""
        sender = self.host.peers[peer].listens_at
        if cid in self.searches:
            self._arrivals_s[peer].append(self.ctx.now())
            self.ctx.emit(BlockReceived(str(cid).encode(), sender, 0, len(block)))
            self.deliver(cid, block)
        elif cid not in self._ended:
            self.forgers.add(peer)
            self.ctx.emit(BlockRefused(sender))

    def deliver(self, cid: Cid, block: bytes) -> None:
        for call in self._end(cid).calls:
            call(cid, block)

    def retry(self) -> None:
        """Withdraw overdue requests, and broadcast want-have for them again."""
        sending = self.host.sending_peers()
        for cid, search in self.searches.items():
            is_coming = search.asked in sending
            limit_s = self.config.stall_s / 4 if is_coming else self.config.retry_s
            last_s = max([search.since_s, *self._arrivals_s.get(search.asked, ())])
            if self.ctx.now() - last_s < limit_s:
                continue
            if peer := search.asked:
                self.on_presence(peer, cid, False)
                (search.forgers if peer in self.forgers else search.slow).add(peer)
            if search.slow or not search.holders:
                search.since_s = self.ctx.now()
                self._broadcast(Want(cid, only_have=True))
        self.flush()

    def flush(self) -> None:
        """Assign each block to its least loaded holder; send one message per peer."""
        free = Counter({peer: self._request_limit(peer) for peer in self._arrivals_s})
        free.subtract(p for x in self.searches.values() for p in (x.asked, *x.slow))
        # Blocks that a slow peer may still send are reassigned last.
        for cid, search in sorted(self.searches.items(), key=lambda x: len(x[1].slow)):
            if search.holders and not search.asked:
                peer = min(search.holders, key=lambda p: (p in self.forgers, -free[p]))
                if free[peer] > 0:
                    free[peer] -= 1
                    search.asked = peer
                    search.since_s = self.ctx.now()
                    self._outbox[peer][cid] = Want(cid)
        for peer, wants in self._outbox.items():
            if wants:
                with working_for(self.ctx, self._cause_of(wants)):
                    self.host.peers[peer].send(Bitswap([*wants.values()]).encode())
        self._outbox.clear()

    def _cause_of(self, wanted: Iterable[Cid]) -> int:
        """Return the call for which a message counts: that of its first open want."""
        causes = (self.searches[cid].cause for cid in wanted if cid in self.searches)
        return next(causes, current_cause(self.ctx))

    def _request_limit(self, peer: str) -> int:
        """Return a peer's request limit: twice its blocks per second, at least 2."""
        times_s = self._arrivals_s[peer]
        lately = len(times_s) - bisect(times_s, self.ctx.now() - 1)
        return min(2 * max(1, lately), self.config.pipeline)

    def _end(self, cid: Cid) -> WantState:
        self._ended.put(cid, None)
        self._broadcast(Want(cid, cancel=True))
        return self.searches.pop(cid)

    def _broadcast(self, want: Want) -> None:
        for peer in self.host.peers:
            self._outbox[peer][want.cid] = want
