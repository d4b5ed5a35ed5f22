"""Adding attackers to a run: separate hosts, confinement, and collusion.

Attackers get their own host processes, as a real attacker has its own machines, and one
/24 per machine. Once the first attacker is added, every host is permanently confined to
the cluster's own nodes, see `core.addresses`.
"""

import socket
from collections.abc import Iterable
from contextlib import closing
from functools import partial
from ipaddress import IPv4Address, ip_address
from typing import TYPE_CHECKING, Any, Literal

import msgspec

from p2pkit.cluster.backends.carrier import NodeKind
from p2pkit.cluster.control.members import NodeRecord
from p2pkit.cluster.control.run import ClusterRun
from p2pkit.cluster.options import Options, require_int
from p2pkit.cluster.packets.injected import follow_packets
from p2pkit.core import (
    Address,
    ClusterError,
    MsgpackCodec,
    Settings,
    Targets,
    brief,
    format_address,
)
from p2pkit.core.field_errors import encode_hostile
from p2pkit.observe.capture import ring
from p2pkit.observe.capture.packets import import_layers
from p2pkit.observe.capture.ring import UDP_HEADER, Follow, Outgoing

if TYPE_CHECKING:
    from p2pkit.observe.capture.layers.workbench import OpenSocket, Workbench


def add_attackers(
    run: ClusterRun,
    options: Options,
    protocol_class: type[Any],
    count: int,
    machines: int,
    processes: int,
    config: Any,
    settings: dict[str, Any],
) -> list[NodeRecord]:
    """Start attackers without joining them, see `Cluster.add_attackers`.

    Raises `ClusterError` if this cluster cannot have any, or an argument is invalid.
    """
    if options.is_given:
        reason = (
            "a cluster with a topology does not grow, so attackers cannot be "
            "added: leave out topology="
        )
        raise ClusterError(reason)
    if options.outside:
        reason = (
            "this cluster was joined to peers outside, and attackers run only in a "
            "cluster of its own: make one without bootstrap="
        )
        raise ClusterError(reason)
    count = require_int("count", count)
    machines = require_int("machines", machines)
    processes = require_int("processes", processes)
    if count < 1 or not 1 <= processes <= count:
        reason = f"{count} attackers in {processes} processes: give 1 or more each"
        raise ClusterError(reason)
    config = _settings(run, protocol_class, config, settings)
    kind = NodeKind(protocol_class, config, count)
    _require_same_wire_format(protocol_class, run.task.protocol_class)
    with run.carrier.lock:
        return start_attackers(run, kind, count, machines, processes)


def _require_same_wire_format(attacker: type[Any], honest: type[Any]) -> None:
    """Refuse an attack on a real wire format where nodes speak plain MessagePack.

    An attacker with a codec of the user's own may send anything.
    """
    codec = getattr(attacker, "codec", None)
    is_built_in = type(codec).__module__.startswith("p2pkit.")
    is_real_format = is_built_in and not isinstance(codec, MsgpackCodec)
    if is_real_format and isinstance(getattr(honest, "codec", None), MsgpackCodec):
        reason = (
            f"{honest.__module__}.{honest.__name__} cannot decode the messages of "
            f"{attacker.__name__}: attack the class of p2pkit.protocols that it was "
            f"written for, or derive an attacker from this {honest.__name__}"
        )
        raise ClusterError(reason)


def _settings(
    run: ClusterRun, protocol_class: type[Any], config: Any, settings: dict[str, Any]
) -> Settings:
    kind = getattr(protocol_class, "Config", None)
    if not (isinstance(kind, type) and issubclass(kind, Settings)):
        reason = (
            f"{brief(protocol_class)} is no attacker: give a class such as "
            "p2pkit.attacks.Eclipse, with a codec, a carrier and a Config"
        )
        raise ClusterError(reason)
    if config is None:
        ours = msgspec.structs.asdict(run.task.config)
        known = {name: ours[name] for name in kind.__struct_fields__ if name in ours}
        settings = known | settings
    return kind.of(config, **settings)


def start_attackers(
    run: ClusterRun, kind: NodeKind, count: int, machines: int, processes: int
) -> list[NodeRecord]:
    """Confine the cluster, then start the attackers without joining them.

    Raises `ClusterError` if there are too few addresses for them, or if the hosts
    cannot load their class.
    """
    others = len(run.records)
    before = sum(record.is_attacker for record in run.records)
    listen = run.addresses.of_attackers(count, machines, others - before, before)
    hosts = run.carrier.grow(processes, run.current_task())
    run.place_nodes()
    run.is_confined = run.has_attackers = True
    run.update_targets()
    for host in hosts:
        if host >= run.honest_hosts:
            for call in (run.watching.on_host_restarted, *run.on_host_restart):
                call(host)
    run.kinds.append(kind)
    number = len(run.kinds) - 1
    run.register_kinds([(host, number) for host in hosts])
    width = max(2, len(str(before + count - 1)))
    records = []
    for index in range(count):
        name = f"x{before + index:0{width}d}"
        host = hosts[index % len(hosts)]
        records.append(run.new_record(others + index, name, host, number))
    run.create_nodes(records, listen)
    run.introduce_attackers()
    return records


# Spoofing: messages that reach a node of the cluster with another node's address.
#
# In a private network they are sent as spoofed packets, through the single outlet for
# crafted packets. Elsewhere that needs root, so they are injected into the node's
# driver instead: there is no packet, but the bytes, the decoder and the protocol are
# the same, and the reply is a real packet.

Level = Literal["packets", "messages"]

VERSION_IHL = 0x45
TTL = 64


def forge(
    run: ClusterRun,
    options: Options,
    forged: Iterable[Any],
    follow: Follow = ring.send_unfollowed,
) -> Level:
    """Send spoofed datagrams; return "packets", or "messages" if injected directly.

    Raises `ForbiddenTarget` if a source or a destination is not a node of the cluster.
    """
    codec = run.task.protocol_class.codec
    targets = run.targets
    forgeries: list[Any] = [forged] if hasattr(forged, "haslayer") else list(forged)
    crafted: list[bytes] = []
    if forgeries and all(hasattr(forgery, "haslayer") for forgery in forgeries):
        crafted = import_layers("workbench").build_all(forgeries)
        datagrams = [_extract_datagram(data, targets) for data in crafted]
    elif all(hasattr(forgery, "message") for forgery in forgeries):
        datagrams = [
            Outgoing(
                targets.require(forgery.source),
                targets.require(forgery.to),
                encode_hostile(codec, forgery.message),
            )
            for forgery in forgeries
        ]
    else:
        reason = (
            "forge takes either Forged messages or scapy packets, "
            f"not {brief(forgeries)}"
        )
        raise ClusterError(reason)
    if not run.is_confined and (crafted or _may_redirect(run, forgeries)):
        for peer in options.outside:
            if not ip_address(peer[0]).is_loopback:
                reason = (
                    f"bootstrap= names {format_address(peer)}, which is no loopback "
                    "address, so nothing was forged: make a cluster without it"
                )
                raise ClusterError(reason)
        run.is_confined = True
        run.external_peers = options.outside
    run.update_targets()  # also withdraws the dialed sockets that have been closed
    if options.network != "private":
        follow(datagrams, partial(_inject, run, datagrams))
        return "messages"
    if crafted:
        import_layers("workbench")._warn_of_wrong_checksums(crafted)
    raw = run.carrier.open_socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_RAW)
    with closing(ring.CheckedSender(raw, targets)) as outlet:
        whole = crafted or [packet(*datagram[:3]) for datagram in datagrams]
        follow(datagrams, partial(outlet.send_all, whole))
    return "packets"


def _may_redirect(run: ClusterRun, forged: list[Any]) -> bool:
    """Return whether a payload could make its receiver contact an address it names.

    Only our own Kademlia is known not to: it answers a query at its source.
    """
    from p2pkit.protocols import Kademlia
    from p2pkit.protocols.kademlia.messages import Query

    are_queries = all(isinstance(forgery.message, Query) for forgery in forged)
    return not (are_queries and run.task.protocol_class is Kademlia)


def _extract_datagram(data: bytes, targets: Targets) -> Outgoing:
    """Return the datagram in a crafted packet; raise if the packet may not leave."""
    datagram = ring.read_crafted(data, targets)
    if datagram.carrier == "raw":
        reason = (
            "forge takes whole UDP datagrams with the right length, unlike this one: "
            "after editing a captured packet, del its len and chksum in IP and UDP"
        )
        raise ring.ForbiddenPacket(reason)
    return datagram


def packet(source: Address, to: Address, payload: bytes) -> bytes:
    """Return an IPv4 packet with one UDP datagram; the kernel adds the checksum."""
    length = ring.HEADER.size + UDP_HEADER.size + len(payload)
    hosts = (IPv4Address(source[0]).packed, IPv4Address(to[0]).packed)
    head = ring.HEADER.pack(VERSION_IHL, 0, length, 0, 0, TTL, ring.UDP, 0, *hosts)
    ports = UDP_HEADER.pack(source[1], to[1], UDP_HEADER.size + len(payload), 0)
    return head + ports + payload


def _inject(run: ClusterRun, datagrams: list[Outgoing]) -> None:
    hosts = {
        record.address: record.host for record in run.records if record.state == "alive"
    }
    orders: dict[int, list[tuple[Address, Address, bytes]]] = {}
    for source, to, payload, _ in datagrams:
        orders.setdefault(hosts[to], []).append((source, to, payload))
    run.hosts.request_each("forge", orders)


# Crafted packets: scapy's tools, restricted to a cluster's own nodes.

REPLY_TIMEOUT_S = 2.0
"""Timeout for a reply; nodes on one machine need only milliseconds."""


def workbench(run: ClusterRun, network: str, open_socket: OpenSocket) -> Workbench:
    """Return scapy's tools for a cluster as it is now.

    Raises `ClusterError` in virtual time, where there are no packets.
    """
    if run.is_virtual:
        reason = (
            "virtual time has no packets, only messages: make the cluster with "
            'carrier="real"'
        )
        raise ClusterError(reason)
    if run.fleet is not None:
        reason = (
            "crafted packets and sniffers stay on one machine: use cluster.capture(), "
            "or make the cluster without launcher="
        )
        raise ClusterError(reason)
    if network == "private":
        program = None
    elif run.addresses.kind == "own":
        program = ring.network_filter(run.addresses.network)
    else:
        program = ring.port_filter(port for _, port in run.targets)
    bench: Workbench = import_layers("workbench").Workbench(
        open_socket,
        run.targets,
        run.task.protocol_class,
        program,
        run.allow_socket,
        partial(follow_packets, run, "send_packet"),
    )
    return bench


def has_headers(packet: Any) -> bool:
    """Return whether a packet includes link, IP or transport headers."""
    includes_headers: bool = import_layers("workbench").has_headers(packet)
    return includes_headers


def require_private(network: str) -> None:
    """Raise `ClusterError` unless the cluster runs in a private network."""
    if network != "private":
        reason = (
            "packets with headers of their own are sent in a private network only, "
            'which has no way out: make the cluster with network="private", or '
            "send the message alone, without IP and UDP, or spoof a node's datagram "
            "with cluster.forge(packet)"
        )
        raise ClusterError(reason)


def address_of(run: ClusterRun, node: Any) -> Address:
    """Return a node's address; raise `ClusterError` if `node` is None."""
    if node is None:
        reason = "name the destination node: cluster.sr1(message, node=3)"
        raise ClusterError(reason)
    if hasattr(node, "_cluster"):  # a `Node`, whose module is in a higher layer
        if node._cluster.run is not run:
            reason = f"{node.name} belongs to another cluster: give a node of this one"
            raise ClusterError(reason)
        node = node.name
    return run.record_of(node).address


def optional_address(run: ClusterRun, node: Any) -> Address | None:
    """Return a node's address, or None if `node` is None."""
    return None if node is None else address_of(run, node)


def _refuse_scapy_function(name: str) -> None:
    """Raise `AttributeError` with advice if `name` is one of scapy's ways to send."""
    if name in ("send", "sendp"):
        advice = "cluster.send_packet(packet, node=3)"
    elif name in ("sr", "srp", "srp1", "srloop"):
        advice = "cluster.sr1(packet, node=3) for each packet"
    else:
        return
    reason = f"a Cluster has no attribute {name!r}: for scapy's {name}, write {advice}"
    raise AttributeError(reason)
