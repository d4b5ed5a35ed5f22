"""Real serf agents and our SWIM nodes form one cluster."""

from __future__ import annotations

import asyncio
import os
from contextlib import AsyncExitStack
from typing import Any

import pytest

from p2pkit.core import Record
from p2pkit.net import Network
from p2pkit.protocols.swim import Serf, Swim, SwimConfig
from p2pkit.protocols.swim.beliefs import shortest_s
from p2pkit.protocols.swim.messages import ViewChanged
from p2pkit.protocols.swim.serf import UserEvent
from tests.net.serf_agent import SERF, SerfAgent

pytestmark = [
    pytest.mark.skipif(SERF is None, reason="serf is not installed: apt install serf"),
    pytest.mark.timeout(90, method="thread"),  # real one-second protocol periods
]

CONFIG = SwimConfig.local(probe_s=0.5, dead_probe_s=2.0)
TELLING_ALL = SwimConfig.local(gossip_nodes=32, retransmit_mult=32)
"""Gossip can miss a member, also among agents, so our nodes send to all members."""

LIMIT_S = 30.0
ALIVE, FAILED, LEFT = "alive", "failed", "left"


def host(number: int) -> str:
    """Return a host unique to this process, so that tests can run in parallel."""
    return f"127.{77 + number}.{os.getpid() >> 8 & 255}.{os.getpid() & 255 or 1}"


class Watch:
    """Starts our nodes and records their events."""

    def __init__(self) -> None:
        self.records: list[Record] = []

    async def open(
        self, network: Network, kind: type[Swim] = Swim, count: int = 3,
        config: SwimConfig = CONFIG,
    ) -> list[Any]:  # fmt: skip
        nodes = [
            network.add(f"n{i:02}", kind, (host(i), 7946), config=config)
            for i in range(count)
        ]
        for i, node in enumerate(nodes):
            known = [one.me.address for one in nodes[:i]][:3]
            await network.run(node.protocol.bootstrap(known), LIMIT_S)
        return nodes

    def when(self, name: str, state: str) -> list[float]:
        """Return the times at which our nodes saw `name` enter `state`, in order."""
        return [
            one.at_s
            for one in self.records
            if isinstance(one.event, ViewChanged)
            and (one.event.name, one.event.state) == (name, state)
        ]

    def events(self, node: Any) -> list[str]:
        """Return the names of the user events that a node received, in order."""
        return [
            one.event.name
            for one in self.records
            if one.node == node.name and isinstance(one.event, UserEvent)
        ]


def status(members: dict[str, Any], node: Any) -> str | None:
    """Return the status that an agent lists for one of our nodes, or for a name."""
    found = members.get(node if isinstance(node, str) else node.protocol.name)
    return found and found["status"]


def beliefs(nodes: list[Any], name: str) -> set[str]:
    """Return the states that our nodes currently list for an agent."""
    rows = [row for node in nodes for row in node.protocol.list_members()]
    return {row["state"] for row in rows if row["name"] == name}


def is_gone(members: dict[str, Any], node: Any) -> bool:
    return status(members, node) in (FAILED, LEFT)


@pytest.mark.parametrize(
    "options", [[], ["-disable-compression"]], ids=["lzw", "plain"]
)
def test_an_agent_joins_and_each_side_lists_the_other(options: list[str]) -> None:
    async def scenario() -> None:
        watch = Watch()
        network = Network(seed=7, on_record=watch.records.append)
        async with network, SerfAgent("visitor", host(9), *options) as agent:
            nodes = await watch.open(network)
            await agent.join(nodes[1].me.address)

            seen = await agent.sees(
                lambda members: {status(members, node) for node in nodes} == {ALIVE}
            )
            assert len(seen) == 4
            assert seen[nodes[0].protocol.name]["tags"] == {"role": "p2pkit"}
            assert await network.run_until(
                lambda: len(watch.when("visitor", ALIVE)) >= 3, LIMIT_S
            )
            rejected = {name for node in nodes for name in node.counters.rejected}
            assert rejected <= {"claim of a stranger"}

    asyncio.run(scenario())


def test_each_side_notices_a_death_on_the_other() -> None:
    async def scenario() -> None:
        watch = Watch()
        network = Network(seed=7, on_record=watch.records.append)
        async with network:
            nodes = await watch.open(network)
            join = f"-join={nodes[0].me.address[0]}:7946"
            async with (
                SerfAgent("witness", host(9), join) as witness,
                SerfAgent("visitor", host(10), join) as visitor,
            ):
                await witness.sees(lambda members: len(members) == 5)
                assert await network.run_until(
                    lambda: len(watch.when("visitor", ALIVE)) >= 3, LIMIT_S
                )

                nodes[2].kill()
                await visitor.kill()
                began_s = network.now()

                assert await network.run_until(
                    lambda: len(watch.when("visitor", "dead")) >= 2, LIMIT_S
                )
                # Detection takes 2n - 1 periods at most, one for the probe, then
                # suspicion.
                most_s = shortest_s(CONFIG, 4) * CONFIG.suspicion_max_mult
                most_s += CONFIG.probe_s * (2 * 4 - 1 + 1)
                assert watch.when("visitor", "dead")[1] - began_s < most_s
                await witness.sees(lambda members: status(members, nodes[2]) == FAILED)

    asyncio.run(scenario())


def test_an_agent_that_leaves_has_left_also_after_it_came_back() -> None:
    async def scenario() -> None:
        watch = Watch()
        network = Network(seed=7, on_record=watch.records.append)
        async with network:
            nodes = await watch.open(network, Serf, config=TELLING_ALL)
            join = f"-join={nodes[0].me.address[0]}:7946"
            async with SerfAgent("witness", host(9), join) as witness:
                for _ in range(2):
                    async with SerfAgent("visitor", host(10), join) as agent:
                        await network.run_until(
                            lambda: beliefs(nodes, "visitor") == {ALIVE}, LIMIT_S
                        )
                        assert beliefs(nodes, "visitor") == {ALIVE}
                        await witness.sees(lambda m: status(m, "visitor") == ALIVE)
                        await agent.leave()
                    await network.run_until(
                        lambda: beliefs(nodes, "visitor") == {LEFT}, LIMIT_S
                    )
                    assert beliefs(nodes, "visitor") == {LEFT}
                    await witness.sees(lambda m: status(m, "visitor") == LEFT)

    asyncio.run(scenario())


@pytest.mark.parametrize(
    ("count", "rounds"),
    [
        (5, 1),
        pytest.param(5, 5, marks=pytest.mark.thorough),
        pytest.param(20, 1, marks=pytest.mark.thorough),
    ],
)
def test_events_queries_and_goodbyes_reach_three_agents_and_all_of_ours(
    count: int, rounds: int
) -> None:
    async def scenario() -> None:
        watch = Watch()
        network = Network(seed=7, on_record=watch.records.append)
        async with network, AsyncExitStack() as stack:
            nodes = await watch.open(network, Serf, count, TELLING_ALL)
            join = f"-join={nodes[0].me.address[0]}:7946"
            agents = [SerfAgent(f"a{i}", host(30 + i), join) for i in range(3)]
            await asyncio.gather(*map(stack.enter_async_context, agents))
            for agent in agents:
                await agent.sees(lambda members: len(members) == count + 3)

            for i in range(rounds):
                for agent in agents:
                    await agent.publish(f"{agent.name}-{i}")
                for node in nodes:
                    node.protocol.publish(f"{node.name}-{i}")
            names = [one.name for one in (*agents, *nodes)]
            told = sorted(f"{name}-{i}" for name in names for i in range(rounds))
            heard = [agent.events for agent in agents]
            heard += [lambda node=node: watch.events(node) for node in nodes]
            assert await network.run_until(
                lambda: all(len(one()) >= len(told) for one in heard), LIMIT_S
            )
            assert all(sorted(one()) == told for one in heard)

            answers = {agent.name: agent.name for agent in agents}
            for node in nodes:
                node.protocol.answer("name", node.name.encode())
                answers[node.protocol.name] = node.name
            found = await agents[0].query("name")
            assert sorted(found["Acks"]) == sorted(answers)
            assert found["Responses"] == answers
            ours = await network.run(nodes[0].protocol.query("name"), LIMIT_S)
            assert {who: reply.decode() for who, reply in ours.items()} == answers

            for node in nodes:
                node.stop()
                for agent in agents:
                    seen = await agent.sees(lambda m, n=node: is_gone(m, n))
                    assert status(seen, node) == LEFT

    asyncio.run(scenario())
