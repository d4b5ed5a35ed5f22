"""The NATs of a running cluster: reachability, paths and relay costs."""

import socket
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from p2pkit.cluster.control.hosts import COMMAND_TIMEOUT_S
from p2pkit.cluster.control.run import ClusterRun
from p2pkit.cluster.packets.capture import DEFAULT_LIMIT_BYTES, empty_packets
from p2pkit.cluster.processes.namespaces import find_program
from p2pkit.cluster.routers.layout import Layout
from p2pkit.core import Address, CaptureError, ClusterError, Tally
from p2pkit.core.driver import command
from p2pkit.faults.nat import Internet
from p2pkit.observe.capture import pcapng, ring
from p2pkit.observe.capture.census import Names
from p2pkit.observe.capture.packets import Packets
from p2pkit.observe.capture.recording import Recording
from p2pkit.protocols.traversal import Discovered, TraversalConfig, traversing
from p2pkit.protocols.traversal.layer import PURPOSES


class Traffic(msgspec.Struct, frozen=True):
    """The traffic that the running nodes have sent since each of them started."""

    sent: dict[str, Tally]  # by purpose, see `traversal.layer.PURPOSES`
    relays: dict[str, int]  # current relays, and their numbers of clients

    @property
    def relayed_share(self) -> float:
        """The share of the protocol's bytes that went through a relay, 0 to 1."""
        direct, relayed = (self.sent[k].payload_bytes for k in ("direct", "relayed"))
        return relayed / max(1, direct + relayed)

    def __repr__(self) -> str:
        rows = [
            f"{name:13}{tally.messages:>10,} messages{tally.payload_bytes:>13,} bytes"
            for name, tally in self.sent.items()
        ]
        share = f"{self.relayed_share:.1%} of the protocol's bytes went through relays"
        return "\n".join([*rows, f"{share}; nodes that relay now: {len(self.relays)}"])


class RouterCaptures(NamedTuple):
    """The packets on both sides of a router."""

    inside: Packets
    outside: Packets


class Routers:
    """The NATs of a cluster (``cluster.routers``); nodes are given by index or name."""

    def __init__(self, run: ClusterRun, layout: Layout, folder: Path | None) -> None:
        self._run = run
        self._layout = layout
        self._folder = folder
        self._config = config = layout.traversal
        self._namespaces: list[str] = []  # of each home, on sockets
        run.addresses = layout
        if config is not None:
            run.wire_class = traversing(run.wire_class, config)

    def __repr__(self) -> str:
        kinds = Counter(home.kind for home in self._layout.homes)
        return f"<Routers: {', '.join(f'{n} {kind}' for kind, n in kinds.items())}>"

    def kind(self, node: int | str) -> str:
        """Return the kind of NAT that a node is behind, or ``public``."""
        place = self._layout.places.get(self._run.record_of(node).index)
        return self._layout.homes[place[0]].kind if place else "public"

    def discover(self, node: int | str, server: Address | None = None) -> Discovered:
        """Have a node discover its public address and NAT type with STUN.

        It queries the first rendezvous node, or `server`.
        """
        server = server or self._layer.rendezvous[0]
        discovered: Discovered = self._call_traversal(node, "discover", server)
        return discovered

    def path(self, node: int | str, peer: int | str) -> str:
        """Have a node reach a peer; return ``direct``, ``relayed`` or ``none``."""
        way: str = self._call_traversal(node, "path", self._run.record_of(peer).address)
        return way

    def traffic(self) -> Traffic:
        """Return the direct and relayed traffic, and the overhead of traversal."""
        sent = {name: Tally() for name in PURPOSES}
        relays = {}
        for record in [
            record for record in self._run.records if record.state == "alive"
        ]:
            tallies, clients = self._call_traversal(record.index, "report")
            for name, tally in tallies.items():
                sent[name].messages += tally.messages
                sent[name].payload_bytes += tally.payload_bytes
            if clients:
                relays[record.name] = clients
        return Traffic(sent, relays)

    @contextmanager
    def capture(self, node: int | str) -> Iterator[RouterCaptures]:
        """Capture on both sides of a node's router, until the block ends."""
        home = self._nat_index(node)
        sides = RouterCaptures(empty_packets(None), empty_packets(None))
        with ExitStack() as stack:
            recordings = []
            for interface, packets in zip(("lan", "wan"), sides, strict=True):
                recording = self._start_recording(home, interface, packets)
                recordings.append(stack.enter_context(closing(recording)))
            for recorder in recordings:
                recorder.begin()
            yield sides
            for recorder in recordings:
                recorder.stop()
            reports = [recorder.finish(Names({})) for recorder in recordings]
        if lost := sum(report.dropped + report.unsaved for report in reports):
            reason = f"the capture lacks {lost:,} packets: capture less at a time"
            raise CaptureError(reason)

    def behind(self, node: int | str, argv: Sequence[str]) -> list[str]:
        """Return a command for `Cluster.spawn` that runs `argv` behind a node's NAT."""
        program = find_program("nsenter")
        return [program, f"--net={self._namespaces[self._nat_index(node)]}", *argv]

    @property
    def outsides(self) -> dict[Address, str]:
        """The names of NATed nodes by public address, assuming port preservation."""
        homes = self._layout.homes
        records = self._run.records
        places = self._layout.places.items()
        return {
            (homes[home].outside, address[1]): records[i].name
            for i, (home, address) in places
        }

    def open(self) -> None:
        """Build the NATs and notify the hosts, before the nodes start."""
        run = self._run
        if self._folder is not None:
            self._build(self._folder)
        for host in range(run.carrier.hosts):
            self._configure_host(host)
        run.on_host_restart.append(self._configure_host)
        run.frame_builder.names.node_at = Internet(self._layout.homes).node_at

    def _build(self, folder: Path) -> None:
        homes = self._layout.homes
        network = self._layout.network
        for name in ("ip", "nft"):
            find_program(name)
        (folder / "homes").write_bytes(msgspec.json.encode(homes))
        argv = [*command("p2pkit.cluster.processes.namespaces"), str(folder), network]
        builder = self._run.carrier.spawn(argv, None, str(folder))
        try:
            builder.wait_line("routers are up", COMMAND_TIMEOUT_S + len(homes))
        except ClusterError as error:
            reason = (
                f"this machine builds no routers ({' '.join(builder.lines())}): they "
                'need veth and nftables in the kernel; or use carrier="virtual"'
            )
            raise ClusterError(reason) from error
        self._namespaces = msgspec.json.decode((folder / "built").read_bytes())

    def _configure_host(self, host: int) -> None:
        homes = self._layout.homes
        ask = self._run.hosts.request
        ask(host, "route", homes, self._layout.public, self._config)
        if self._folder is not None:
            pairs = zip(homes, self._namespaces, strict=True)
            paths = {ip: path for home, path in pairs for ip, _ in home.inside}
            ask(host, "enter", paths)

    def _start_recording(
        self, home: int, interface: str, packets: Packets
    ) -> Recording:
        with socket.socket(socket.AF_UNIX) as client:
            client.settimeout(COMMAND_TIMEOUT_S)
            client.connect(f"{self._folder}/door")
            client.sendall(b"%d" % home)
            files = socket.recv_fds(client, 1, 1)[1]
        if not files:
            reason = "this machine gives no packet socket: use cluster.capture()"
            raise CaptureError(reason)
        sock = socket.socket(fileno=files[0])
        packets.protocol = self._run.wire_class
        packets.path.write_bytes(pcapng.section() + pcapng.interface(interface))
        recording = Recording(sock, packets.path, interface, {}, DEFAULT_LIMIT_BYTES)
        # Unlike a loopback, a veth shows each packet only once.
        sock.setsockopt(ring.SOL_PACKET, ring.PACKET_IGNORE_OUTGOING, 0)
        return recording

    def _nat_index(self, node: int | str) -> int:
        record = self._run.record_of(node)
        if self._folder is None:
            reason = (
                'virtual time has no packets and no programs: use network="private"'
            )
            raise ClusterError(reason)
        if record.index not in self._layout.places:
            reason = f"{record.name} is public: name a node that is behind a router"
            raise ClusterError(reason)
        return self._layout.places[record.index][0]

    @property
    def _layer(self) -> TraversalConfig:
        if self._config is None:
            reason = "these nodes know nothing of routers: leave out traversal=False"
            raise ClusterError(reason)
        return self._config

    def _call_traversal(self, node: int | str, what: str, *args: Any) -> Any:
        record = self._run.record_of(node)
        limit_s = COMMAND_TIMEOUT_S + self._layer.timeout_s
        if record.state != "alive":
            reason = f"{record.name} is {record.state}: ask a node that is alive"
            raise ClusterError(reason)
        verb = f"traversal_{what}"
        return self._run.hosts.request(
            record.host, "call", record.name, verb, args, {}, timeout_s=limit_s
        )
