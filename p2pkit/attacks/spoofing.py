"""Spoofing: messages in somebody else's name, and what they can and cannot do.

What it shows: the source of a datagram is whatever its sender wrote there. So nothing
may be believed because of where it seems to come from; but whoever forges a source
never sees the answer, and that is enough to tell the forger from the real one. Storing
wants a token that was sent to the address; entering a table wants an answer to a ping.
Without them a forger announces a victim as the peer of every popular torrent, and the
clients that believe it knock at the victim's door by the thousand.
These are decisions alone: what to say, in whose name, to whom. `Cluster.forge` sends
it, between nodes of its own cluster alone; for an answer goes where the source says.
Source: BEP 5 on tokens; "Kademlia", IPTPS 2002, section 2.3 on who enters a table.
Defense: ``kademlia/responder.py`` (tokens), ``kademlia/peers.py``.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Any, ClassVar

import msgspec

from p2pkit.core import Address, Contact, Message, Operation, Protocol, Rng
from p2pkit.core.context import done
from p2pkit.protocols import Gnutella, Kademlia, Swim
from p2pkit.protocols.kademlia import messages as m
from p2pkit.protocols.kademlia.distance import ID_BITS

TID = b"forg"


class Forged(msgspec.Struct, frozen=True):
    """One message with a spoofed source.

    Parameters
    ----------
    source : Address
        In whose name: a node of the cluster, who gets the answer.
    to : Address
        Who is to believe it.
    message : Message
        What is said.
    """

    source: Address
    to: Address
    message: Message


def announcement(victim: Contact, to: Address, infohash: int, token: bytes) -> Forged:
    """Return an announcement that the victim has a torrent.

    Parameters
    ----------
    victim : Contact
        In whose name.
    to : Address
        The node that is to keep it.
    infohash : int
        The torrent, of 160 bits.
    token : bytes
        A guess, or one that the forger was given at its own address.
    """
    port = victim.address[1]
    said = m.AnnouncePeer(TID, victim.id, False, infohash, port, token)
    return Forged(victim.address, to, said)


def strangers(sources: Iterable[Address], to: Address, rng: Rng) -> Iterator[Forged]:
    """Yield a query from each source, under an invented id.

    A node that trusted every query would fill its routing table with these ids.
    """
    for source in sources:
        made_up = rng.getrandbits(ID_BITS)
        yield Forged(source, to, m.Ping(TID, made_up, False))


# Reflection: what a query costs its sender, and what its answer costs the victim.
#
# What it shows: an answer longer than its query is a lever. A forger who can send a
# million bits a second has a node throw factor times as many at whoever it names, and a
# thousand nodes a thousand times that, each doing nothing but its duty. The factor is
# what the victim gets, over what the forger sent; with 28 bytes of IP and UDP header on
# each datagram, for those go over the wire too.
# Here nothing is forged: the prober is its own victim, and its counters are the
# measure. Source: C. Rossow, "Amplification Hell", NDSS 2014; F. Adamsky et al., "P2P
# File- Sharing in Hell", WOOT 2015, for the protocols of BitTorrent. Defense:
# ``kademlia/restraint.py``.

HEADER_BYTES = 28
"""An IPv4 header without options, and a UDP header."""


class Prober(Protocol):
    """An attacker that asks in its own name, and does not even answer pings."""

    is_attacker: ClassVar[bool] = True
    topology = None

    def probe(self, to: Address, message: Any) -> None:
        """Send one message."""
        self.ctx.send(to, message)

    def receive(self, sender: Address, message: Any) -> None:
        """Be hit: the driver's counters keep how hard."""

    def bootstrap(self, contacts: Sequence[Address]) -> Operation[None]:
        """Join nothing."""
        return done("bootstrap")

    def inspect(self) -> dict[str, Any]:
        """Return the role."""
        return {"role": "attacker"}


class KademliaProber(Prober):
    """A prober of Kademlia nodes."""

    codec: ClassVar[Any] = Kademlia.codec


class SwimProber(Prober):
    """A prober of SWIM members."""

    codec: ClassVar[Any] = Swim.codec
    carrier: ClassVar[str] = Swim.carrier
    framing: ClassVar[Any] = Swim.framing


class GnutellaProber(Prober):
    """A prober of Gnutella servents."""

    codec: ClassVar[Any] = Gnutella.codec
    carrier: ClassVar[str] = Gnutella.carrier
    framing: ClassVar[Any] = Gnutella.framing
