"""A testbed to sniff and spoof on real sockets without root, as the machine allows."""

import io
from collections.abc import Iterator
from contextlib import contextmanager, redirect_stdout
from dataclasses import dataclass
from itertools import islice
from typing import Any, Self

from p2pkit.attacks.spoofing import KademliaProber
from p2pkit.cluster import Cluster, Node
from p2pkit.cluster.processes.addresses import default_kind
from p2pkit.cluster.processes.private import why_no_private_network
from p2pkit.core import CaptureError, ClusterError, brief
from p2pkit.observe.capture.packets import import_layers
from p2pkit.observe.meters import VICTIM
from p2pkit.protocols import Kademlia

MAX_MESSAGES = 100_000
"""Maximum messages of one capture in virtual time."""


@dataclass(frozen=True)
class Testbed:
    """Where a lecture's Kademlia clusters run, and how their packets are captured.

    Parameters
    ----------
    private : bool
        Whether clusters get a network namespace, in which the kernel carries spoofed
        packets and captures them. Otherwise the nodes' own taps are used.
    own_addresses : bool
        Whether each node has an IP address of its own, or only a port.
    """

    __test__ = False  # not a pytest class, despite its name

    private: bool
    own_addresses: bool = True

    @classmethod
    def detect(cls) -> Self:
        """Probe this machine and return the best testbed that it supports."""
        return cls(why_no_private_network() is None, default_kind() == "own")

    def __str__(self) -> str:
        if self.private:
            text = (
                "Private network: spoofed packets cross the kernel, which captures "
                "them.\nIt has no route to the outside."
            )
        else:
            text = (
                "No private network here (p2pkit doctor says why). Captures come from "
                "the nodes' own taps,\nand a spoofed packet is handed directly to its "
                "receiver. Replies are real datagrams."
            )
        shared = (
            "\nAll nodes share 127.0.0.1, so experiments with subnets use virtual time."
        )
        return text if self.own_addresses else text + shared

    def cluster(
        self,
        nodes: int,
        protocol: type[Any] = Kademlia,
        *,
        subnets: bool = False,
        **options: Any,
    ) -> Cluster:
        """Return a cluster that has converged; the caller closes it.

        With `subnets` each node is in its own /24, in virtual time if sockets cannot
        offer that. `options` are those of `Cluster`.
        """
        where: dict[str, Any] = {
            "processes": 1,
            "network": "private" if self.private else "host",
            "addresses": "own" if self.own_addresses else "shared",
        }
        if subnets and not self.own_addresses:
            where = {"carrier": "virtual"}
        cluster = Cluster(protocol, nodes, progress="none", **where, **options)
        return cluster.wait_ready()

    @contextmanager
    def sniff(self, cluster: Cluster) -> Iterator[list[Any]]:
        """Yield a list that, after the block, holds its packets from the IP header on.

        Raises `CaptureError` if the capture lost packets.
        """
        sniffed: list[Any] = []
        if cluster.run.is_virtual:
            with cluster.messages(MAX_MESSAGES) as window:
                yield sniffed
            addresses = {node.name: node.address for node in cluster}
            build = import_layers("workbench").datagram
            sniffed += (
                build(
                    cluster.protocol_class,
                    addresses[flight.source],
                    addresses[flight.target],
                    flight.data,
                )
                for flight in window.flights
            )
            return
        capture = cluster.capture(source="ring" if self.private else "tap")
        packets = capture.__enter__()
        try:
            yield sniffed
        finally:
            with redirect_stdout(io.StringIO()):  # mute its summary; checked below
                capture.__exit__(None, None, None)
        balance = packets.balance
        if balance.lost or balance.trouble:
            reason = f"the capture is incomplete ({balance}): run the cell again"
            raise CaptureError(reason)
        sniffed += (frame["IP"] for frame in packets.packets() if "UDP" in frame)

    def spoof(self, cluster: Cluster, packet: Any, watch_s: float = 0.0) -> list[Any]:
        """Send a scapy packet with `Cluster.forge`; return it and the responses.

        These are the packets between its two addresses, until `watch_s` seconds after
        the receiver has handled it.
        """
        meant = list(islice(packet, 2))  # a field may hold a list, or a random value
        if len(meant) != 1 or not hasattr(meant[0], "haslayer"):
            reason = f"spoof takes one scapy packet, not {brief(packet)}: use forge"
            raise ClusterError(reason)
        (packet,) = meant
        before = {node.address: _messages_handled(node) for node in cluster.alive}
        with self.sniff(cluster) as sniffed:
            cluster.forge(packet)
            to = packet["IP"].dst, packet["UDP"].dport
            (receiver,) = (node for node in cluster.alive if node.address == to)
            cluster.wait_until(lambda _: _messages_handled(receiver) > before[to])
            cluster.advance(watch_s)
        ends = {to, (packet["IP"].src, packet["UDP"].sport)}
        return [
            ip for ip in sniffed if {(ip.src, ip.sport), (ip.dst, ip.dport)} == ends
        ]


class _Victim(KademliaProber):
    _is_victim = True

    def inspect(self) -> dict[str, Any]:
        return {"role": VICTIM}


def add_victim(cluster: Cluster) -> Node:
    """Add a host that runs no DHT and answers nothing.

    Packets may name only the cluster's own nodes, so a victim has to be one.
    """
    return cluster.add_attackers(_Victim, 1)[0]


def _messages_handled(node: Node) -> int:
    counters = node.counters
    received = sum(tally.messages for tally in counters.received.values())
    return received + sum(counters.rejected.values())
