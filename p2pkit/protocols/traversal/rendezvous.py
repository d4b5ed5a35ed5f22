"""Rendezvous: a publicly reachable node introduces nodes behind NATs.

What it shows: a registration does two jobs. It gives the rendezvous node our public
address, and keeps open the NAT mapping through which an introduction can arrive.
Mappings expire, so it is repeated forever as a keep-alive. A node that is seen at its
listening address has no NAT, and is offered to others as a relay.
Source: B. Ford, P. Srisuresh, D. Kegel, "Peer-to-Peer Communication Across Network
Address Translators", USENIX 2005, sections 3.1 and 3.6.
Read next: ``punching.py``.
"""

from zlib import crc32

from p2pkit.core import Address, Context, Recent
from p2pkit.protocols.traversal import messages as m

EXPIRY_PERIODS = 3.5
"""Keep-alive periods of silence after which a registration expires."""

MAX_RELAYS = 128
RELAYS_OFFERED = 3

# How many rendezvous nodes a node stays registered at, and how many it tries.
REGISTRATIONS = 3
MAX_SERVERS = 8


def rendezvous_servers(name: Address, config: m.TraversalConfig) -> list[Address]:
    """Return a node's rendezvous servers, best first; a hash spreads the load."""
    nodes = config.rendezvous
    first = crc32(repr(name).encode())
    count = min(MAX_SERVERS, len(nodes))
    return [nodes[(first + i) % len(nodes)] for i in range(count)]


class Rendezvous:
    """The rendezvous server: it records registrations and introduces peers."""

    def __init__(self, ctx: Context, config: m.TraversalConfig) -> None:
        self.ctx = ctx
        self.config = config
        self.clients = Recent[Address, tuple[Address, float]](config.max_paths)
        self.reachable = Recent[Address, None](MAX_RELAYS)

    def on_register(self, sender: Address, message: m.Register) -> None:
        self.clients.put(message.name, (sender, self.ctx.now()))
        if sender == message.name:
            self.reachable.put(sender, None)
        self.ctx.send(sender, m.Registered(sender))

    def on_introduce(self, sender: Address, call: m.Introduce) -> None:
        there = self._public_address(call.peer)
        if there is None:
            return
        self.ctx.send(there, m.Introduction(call.name, sender, call.relayed))
        if call.relayed is None:  # a caller that offers a relay already has this reply
            relays = self._sample_relays() if sender != call.name else ()
            changes_ports = (sender[1], there[1]) != (call.name[1], call.peer[1])
            answer = m.Introduction(call.peer, there, None, relays, changes_ports)
            self.ctx.send(sender, answer)

    def _public_address(self, name: Address) -> Address | None:
        outside, at_s = self.clients.get(name, (None, 0.0))
        is_fresh = self.ctx.now() - at_s < EXPIRY_PERIODS * self.config.keep_alive_s
        return outside if is_fresh else None

    def _sample_relays(self) -> tuple[Address, ...]:
        known = list(self.reachable)
        drawn = self.ctx.rng.sample(known, min(RELAYS_OFFERED, len(known)))
        for gone in [relay for relay in drawn if self._public_address(relay) is None]:
            del self.reachable[gone]
        return (
            *(relay for relay in drawn if relay in self.reachable),
            self.ctx.me.address,
        )


class Registration:
    """A node's keep-alive registration at its first live rendezvous servers."""

    def __init__(self, ctx: Context, config: m.TraversalConfig) -> None:
        self.ctx = ctx
        self.config = config
        self.servers = rendezvous_servers(ctx.me.address, config)
        self.silent: set[Address] = set()  # since the last keep-alive
        self._wait_s = config.resend_s
        ctx.after(0.0, self._keep_alive)
        ctx.after(self._wait_s, self._retry)

    def on_registered(self, sender: Address) -> None:
        self.silent.discard(sender)

    def _keep_alive(self) -> None:
        places = self.servers[: REGISTRATIONS + len(self.silent)]
        self.silent = set(places)
        self._register()
        self.ctx.after(self.config.keep_alive_s, self._keep_alive)

    def _retry(self) -> None:
        """Resend our registration with backoff: a server may still be starting."""
        self._register()
        self._wait_s *= 2
        if self.silent and self._wait_s < self.config.keep_alive_s:
            self.ctx.after(self._wait_s, self._retry)

    def _register(self) -> None:
        for server in sorted(self.silent):
            self.ctx.send(server, m.Register(self.ctx.me.address))
