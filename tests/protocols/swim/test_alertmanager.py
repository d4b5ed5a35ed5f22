"""Our SWIM node joins Alertmanagers, which use memberlist without serf."""

import asyncio

import pytest

from p2pkit.net import Network
from p2pkit.protocols.swim import Swim, SwimConfig
from tests.protocols.swim.alertmanager import ALERTMANAGER, Alertmanager
from tests.protocols.swim.serf_agent import TIMEOUT_S, host

pytestmark = [
    pytest.mark.sockets,
    pytest.mark.skipif(
        ALERTMANAGER is None,
        reason="alertmanager is not installed: apt install prometheus-alertmanager",
    ),
]


@pytest.mark.slow
def test_alertmanagers_accept_a_node_with_plain_memberlist_versions() -> None:
    async def scenario() -> None:
        async with (
            Alertmanager(host(40)) as first,
            Alertmanager(host(41), host(40)) as second,
            Network(seed=7) as network,
        ):
            config = SwimConfig.of(versions=(1, 5, 2, 0, 0, 0))
            node = network.add("n00", Swim, (host(42), 9094), config=config)
            joining = node.protocol.bootstrap([(host(40), 9094)])
            await network.run(joining, TIMEOUT_S)

            names = await first.wait_for_members(3)
            assert node.protocol.name in names
            assert await second.wait_for_members(3) == names
            assert await network.run_until(lambda: node.protocol.size == 3, TIMEOUT_S)

            # Too long for a datagram, so it arrives on a stream; our node ignores it.
            await first.silence("x" * 2000)
            assert await network.run_until(
                lambda: "User" in node.counters.received, TIMEOUT_S
            )
            assert not node.counters.rejected

    asyncio.run(scenario())
