"""A session: fetch a root, then what it links to, until nothing is missing.

What it shows: trust flows down the DAG. Each verified block names the next ones, which
are then fetched in parallel, from any peer. Stored blocks are never requested, so a
second version of a folder costs only its changes.
Source: the Bitswap specification; Benet, "IPFS", 2014, section 3.5.
Read next: ``node.py``.
"""

from p2pkit.core import Operation, format_address
from p2pkit.core.causes import current_cause
from p2pkit.systems.ipfs.protocol.cid import RAW, Cid, ContentError, parse_path
from p2pkit.systems.ipfs.protocol.dag import Blocks, DagSize, NotFound
from p2pkit.systems.ipfs.protocol.exporter import resolve
from p2pkit.systems.ipfs.protocol.wants import Wants


class Session:
    """Fetches the blocks along a path and, if `is_deep`, the whole DAG below it.

    Its `operation` resolves to the CID at the end of the path.
    """

    def __init__(
        self, wants: Wants, blocks: Blocks, path: Cid | str, *, is_deep: bool
    ) -> None:
        self.wants = wants
        self.blocks = blocks
        self.is_deep = is_deep
        self.ctx = wants.ctx
        self.config = wants.config
        self.operation: Operation[Cid] = Operation("fetch", began_s=self.ctx.now())
        self.target, names = parse_path(path)
        self._path = resolve(blocks, self.target, names)
        self._todo: list[tuple[Cid, int]] = []  # each with its depth below the target
        self._wanted: dict[Cid, int] = {}
        self._seen: set[Cid] = set()  # empty until the path is resolved
        self._links = 0
        self._cause = current_cause(self.ctx)
        self._progress_s = self.ctx.now()
        self._timer = self.ctx.after(self.config.search_s, self._on_timer)
        self.operation.then(self._on_end)
        try:
            self._step()
        except ContentError as error:
            self.operation.fail(error)

    def _on_block(self, cid: Cid, block: bytes) -> None:
        self._progress_s = self.ctx.now()
        depth = self._wanted.pop(cid)
        try:
            self.blocks.put(cid, block)
            if self._seen:
                self._expand(cid, depth)
            self._step()
        except ContentError as error:
            self.operation.fail(error)

    def _step(self) -> None:
        for cid in self._path:
            self.target = cid
            if cid not in self.blocks:
                self._want(cid, 0)
                return
        if self.is_deep and not self._seen:
            self._seen.add(self.target)
            self._expand(self.target, 0)
        while self._todo and len(self._wanted) < self.config.window:
            cid, depth = self._todo.pop()
            (self._expand if cid in self.blocks else self._want)(cid, depth)
        if not self._wanted:
            self.operation.finish(self.target)

    def _want(self, cid: Cid, depth: int) -> None:
        cid.hasher()  # raises if we could not verify the block
        self._wanted[cid] = depth
        self.wants.add(cid, self._on_block, self._cause)

    def _expand(self, cid: Cid, depth: int) -> None:
        if cid.codec == RAW:
            return
        node = self.blocks.node(cid)
        self._links += len(node.links)
        extent = DagSize(node.size, self._links, depth)
        extent.require_bounded(self.target, self.blocks.max_bytes)
        for link in reversed(node.links):
            if link.cid not in self._seen:
                self._seen.add(link.cid)
                self._todo.append((link.cid, depth + 1))

    def _on_timer(self) -> None:
        searches = [self.wants.searches[cid] for cid in self._wanted]
        is_offered = any(search.holders or search.slow for search in searches)
        limit_s = self.config.stall_s if is_offered else self.config.search_s
        if self.ctx.now() - self._progress_s < limit_s:
            self._timer = self.ctx.after(self.config.search_s / 10, self._on_timer)
            return
        peers = self.wants.host.peers
        reason = f"no neighbor has sent block {next(iter(self._wanted))}"
        reason += f" in {limit_s:g} s ({len(peers)} connected)"
        if self.wants.forgers:
            forger = format_address(peers[min(self.wants.forgers)].listens_at)
            reason += f", and {forger} sent bytes that do not match their hash"
        self.operation.fail(NotFound(f"{reason}: connect to a peer that has it"))
        self.wants.flush()

    def _on_end(self, _: object) -> None:
        self._timer.cancel()
        for cid in self._wanted:
            self.wants.remove(cid, self._on_block)
