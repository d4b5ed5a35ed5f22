"""Real serf agents and our SWIM nodes form one cluster."""

import asyncio
from contextlib import AsyncExitStack
from typing import Any

import pytest

from p2pkit.core import Record
from p2pkit.net import Network
from p2pkit.protocols.swim import Serf, Swim, SwimConfig
from p2pkit.protocols.swim.messages import ViewChanged
from p2pkit.protocols.swim.serf import UserEvent
from p2pkit.protocols.swim.updates import min_timeout_s
from tests.protocols.swim.serf_agent import SERF, TIMEOUT_S, SerfAgent, host

pytestmark = [
    pytest.mark.slow,
    pytest.mark.sockets,
    pytest.mark.skipif(SERF is None, reason="serf is not installed: apt install serf"),
    pytest.mark.timeout(90, method="thread"),  # real one-second protocol periods
]

CONFIG = SwimConfig.local(probe_s=0.5, dead_probe_s=2.0)
GOSSIP_TO_ALL = SwimConfig.local(gossip_nodes=32, retransmit_mult=32)
"""Gossip can miss a member, also among agents, so our nodes send to all members."""

ALIVE, FAILED, LEFT = "alive", "failed", "left"


class EventLog:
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
            await network.run(node.protocol.bootstrap(known), TIMEOUT_S)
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


def member_states(nodes: list[Any], name: str) -> set[str]:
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
        watch = EventLog()
        network = Network(seed=7, on_record=watch.records.append)
        async with network, SerfAgent("visitor", host(9), *options) as agent:
            nodes = await watch.open(network)
            await agent.join(nodes[1].me.address)

            seen = await agent.wait_for_members(
                lambda members: {status(members, node) for node in nodes} == {ALIVE}
            )
            assert len(seen) == 4
            assert seen[nodes[0].protocol.name]["tags"] == {"role": "p2pkit"}
            assert await network.run_until(
                lambda: len(watch.when("visitor", ALIVE)) >= 3, TIMEOUT_S
            )
            rejected = {name for node in nodes for name in node.counters.rejected}
            assert rejected <= {"update from a non-member"}

    asyncio.run(scenario())


@pytest.mark.alone
def test_each_side_detects_a_failure_on_the_other() -> None:
    async def scenario() -> None:
        watch = EventLog()
        network = Network(seed=7, on_record=watch.records.append)
        async with network:
            nodes = await watch.open(network)
            join = f"-join={nodes[0].me.address[0]}:7946"
            async with (
                SerfAgent("witness", host(9), join) as witness,
                SerfAgent("visitor", host(10), join) as visitor,
            ):
                await witness.wait_for_members(lambda members: len(members) == 5)
                assert await network.run_until(
                    lambda: len(watch.when("visitor", ALIVE)) >= 3, TIMEOUT_S
                )

                nodes[2].kill()
                await visitor.kill()
                began_s = network.now()

                assert await network.run_until(
                    lambda: len(watch.when("visitor", "dead")) >= 2, TIMEOUT_S
                )
                # Detection takes 2n - 1 periods at most, one for the probe, then
                # suspicion.
                max_s = min_timeout_s(CONFIG, 4) * CONFIG.suspicion_max_mult
                max_s += CONFIG.probe_s * (2 * 4 - 1 + 1)
                assert watch.when("visitor", "dead")[1] - began_s < max_s
                await witness.wait_for_members(
                    lambda members: status(members, nodes[2]) == FAILED
                )

    asyncio.run(scenario())


def test_leaving_agent_is_marked_left_even_after_rejoining() -> None:
    async def scenario() -> None:
        watch = EventLog()
        network = Network(seed=7, on_record=watch.records.append)
        async with network:
            nodes = await watch.open(network, Serf, config=GOSSIP_TO_ALL)
            join = f"-join={nodes[0].me.address[0]}:7946"
            async with SerfAgent("witness", host(9), join) as witness:
                for _ in range(2):
                    async with SerfAgent("visitor", host(10), join) as agent:
                        await network.run_until(
                            lambda: member_states(nodes, "visitor") == {ALIVE},
                            TIMEOUT_S,
                        )
                        assert member_states(nodes, "visitor") == {ALIVE}
                        await witness.wait_for_members(
                            lambda m: status(m, "visitor") == ALIVE
                        )
                        await agent.leave()
                    await network.run_until(
                        lambda: member_states(nodes, "visitor") == {LEFT}, TIMEOUT_S
                    )
                    assert member_states(nodes, "visitor") == {LEFT}
                    await witness.wait_for_members(
                        lambda m: status(m, "visitor") == LEFT
                    )

    asyncio.run(scenario())


@pytest.mark.alone
@pytest.mark.parametrize(
    ("count", "rounds"),
    [
        (5, 1),
        pytest.param(5, 5, marks=pytest.mark.thorough),
        pytest.param(20, 1, marks=pytest.mark.thorough),
    ],
)
def test_events_queries_and_leaves_reach_all_agents_and_nodes(
    count: int, rounds: int
) -> None:
    async def scenario() -> None:
        watch = EventLog()
        network = Network(seed=7, on_record=watch.records.append)
        async with network, AsyncExitStack() as stack:
            nodes = await watch.open(network, Serf, count, GOSSIP_TO_ALL)
            join = f"-join={nodes[0].me.address[0]}:7946"
            agents = [SerfAgent(f"a{i}", host(30 + i), join) for i in range(3)]
            await asyncio.gather(*map(stack.enter_async_context, agents))
            for agent in agents:
                await agent.wait_for_members(lambda members: len(members) == count + 3)

            for i in range(rounds):
                for agent in agents:
                    await agent.publish(f"{agent.name}-{i}")
                for node in nodes:
                    node.protocol.publish(f"{node.name}-{i}")
            names = [one.name for one in (*agents, *nodes)]
            published = sorted(f"{name}-{i}" for name in names for i in range(rounds))
            received = [agent.events for agent in agents]
            received += [lambda node=node: watch.events(node) for node in nodes]
            assert await network.run_until(
                lambda: all(len(one()) >= len(published) for one in received), TIMEOUT_S
            )
            assert all(sorted(one()) == published for one in received)

            answers = {agent.name: agent.name for agent in agents}
            for node in nodes:
                node.protocol.answer("name", node.name.encode())
                answers[node.protocol.name] = node.name
            found = await agents[0].query("name")
            assert sorted(found["Acks"]) == sorted(answers)
            assert found["Responses"] == answers
            ours = await network.run(nodes[0].protocol.query("name"), TIMEOUT_S)
            assert {who: reply.decode() for who, reply in ours.items()} == answers

            for node in nodes:
                node.stop()
                for agent in agents:
                    seen = await agent.wait_for_members(lambda m, n=node: is_gone(m, n))
                    assert status(seen, node) == LEFT

    asyncio.run(scenario())
