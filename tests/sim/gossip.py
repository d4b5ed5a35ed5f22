"""A simulation of nodes that send random messages under faults."""

from p2pkit.faults import Exponential, Link, Loss, Plan
from p2pkit.sim import Simulation
from tests.support.contract_protocols import Speaker, Talker


def gossip(seed, kind=Speaker, nodes=20):
    """Run nodes that send random messages under faults; return the simulation."""
    link = Link(latency=Exponential(0.02), duplication=0.1, reordering=0.1)
    plan = Plan([Loss(0.1)], link)
    simulation = Simulation(seed=seed, faults=plan)
    members = [
        simulation.add(f"n{i:02}", kind, (f"127.0.1.{i + 1}", 7000))
        for i in range(nodes)
    ]
    addresses = [member.me.address for member in members]

    def talk(protocol):
        protocol.say(protocol.ctx.rng.choice(addresses), protocol.ctx.rng.randrange(99))
        protocol.ctx.after(protocol.ctx.rng.random(), lambda: talk(protocol))

    for member in members:
        if kind is Talker:
            for address in addresses:
                member.protocol.connect(address)
        talk(member.protocol)
    simulation.advance(20.0)
    return simulation
