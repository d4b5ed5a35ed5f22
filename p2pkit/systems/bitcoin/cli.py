"""`p2pkit node bitcoin`: a regtest node with optional mining."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

from p2pkit.cli.node import NodePlan, Service
from p2pkit.net.node import NetNode
from p2pkit.systems.bitcoin.protocol.mining import require_interval


def prepare(plan: NodePlan, *, mine: float | None = None) -> Service:
    """Return a service that starts the miner and reports its wallet address."""
    mean_s = plan.config.mine_s if mine is None else mine
    require_interval(mean_s)

    @asynccontextmanager
    async def mining(node: NetNode) -> AsyncIterator[dict[str, Any]]:
        node.protocol.mine_every(mean_s)
        address = node.protocol.wallet_address()
        yield {"event": "wallet", "address": address, "magic": plan.config.magic}

    return mining
