"""The ledger: one neighbor's wantlist, and the responses that we owe it.

What it shows: a want persists until it is served or canceled. A node that is still
fetching forwards each block as it arrives, so content flows along a chain of peers.

Source: the Bitswap specification. All peers are served; there is no tit for tat.
Read next: ``session.py``.
"""

from collections import OrderedDict
from contextlib import suppress
from typing import NamedTuple

from p2pkit.core.recent import Recent
from p2pkit.systems.ipfs.protocol.bitswap import Bitswap, Want
from p2pkit.systems.ipfs.protocol.cid import Cid
from p2pkit.systems.ipfs.protocol.dag import Blocks, NotFound

BATCH_BYTES = 64 << 10  # small blocks share a message until it has this size


class Request(NamedTuple):
    """A want, and the cause for which its response is sent."""

    want: Want
    cause: int


class Ledger:
    """One peer's wantlist: at most `limit` wants to answer, and `limit` unmet ones."""

    def __init__(self, limit: int) -> None:
        self.limit = limit
        self.due: OrderedDict[Cid, Request] = OrderedDict()
        self.unmet = Recent[bytes, Request](limit)  # by multihash

    def on_wants(self, message: Bitswap, cause: int = 0) -> None:
        if message.is_full:
            self.due.clear()
            self.unmet.clear()
        for want in message.wants:
            unmet = self.unmet.pop(want.cid.multihash, None)
            before = self.due.get(want.cid) or unmet or Request(want, cause)
            if want.cancel:
                self.due.pop(want.cid, None)
            elif want.cid in self.due or len(self.due) < self.limit:
                # A want-have does not downgrade a want-block.
                only_have = want.only_have and before.want.only_have
                self.due[want.cid] = Request(want._replace(only_have=only_have), cause)

    def on_stored(self, cid: Cid) -> None:
        if request := self.unmet.pop(cid.multihash, None):
            self.due[request.want.cid] = request

    @property
    def next_cause(self) -> int:
        """The cause of the oldest due want, for which the next response counts."""
        return next(iter(self.due.values())).cause

    def answer(self, blocks: Blocks) -> Bitswap:
        """Build the next response, serving the oldest wants first."""
        message = Bitswap()
        size = 0
        while self.due and size < BATCH_BYTES:
            cid, request = self.due.popitem(last=False)
            want = request.want
            size += len(bytes(cid))
            if cid in blocks and not want.only_have:
                with suppress(NotFound):  # it was damaged, and the store has dropped it
                    message.blocks[cid] = blocks[cid]
                    size += len(message.blocks[cid])
            if cid not in blocks:
                self.unmet.put(cid.multihash, request)
                if want.send_dont_have:
                    message.has[cid] = False
            elif want.only_have:
                message.has[cid] = True
        return message
