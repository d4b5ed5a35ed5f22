"""Packet capture: writes a cluster's packets to a file, and accounts for each one."""

import os
import shutil
import socket
import tempfile
import weakref
from collections.abc import Callable, Mapping
from concurrent.futures import Future
from pathlib import Path
from typing import TYPE_CHECKING, Any

from msgspec.structs import replace

from p2pkit.cluster.backends.socket_population import FLUSH_S, NodeCounts
from p2pkit.cluster.options import require_int
from p2pkit.cluster.packets.suspension import SuspendedHosts, suspend_hosts
from p2pkit.core import (
    Address,
    CaptureError,
    ClusterError,
    TransportError,
    format_address,
    validate,
)
from p2pkit.core.errors import close_on_error, os_errors_as
from p2pkit.net.clocks import wall_offset_s
from p2pkit.net.node import WireCount
from p2pkit.observe.capture import pcapng, ring
from p2pkit.observe.capture.balance import Balance, compute_balance
from p2pkit.observe.capture.census import Names
from p2pkit.observe.capture.dumpcap import DumpcapRecording
from p2pkit.observe.capture.packets import (
    Note,
    Packets,
    require_free_path,
    reserved,
    save_and_report,
    spare_old_file,
)
from p2pkit.observe.capture.recording import Recording, Report
from p2pkit.observe.capture.tap import TapReport
from p2pkit.observe.capture.tap_merge import merge
from p2pkit.runtime.files import user_path

if TYPE_CHECKING:
    from p2pkit.cluster.control.run import ClusterRun
    from p2pkit.cluster.machines.fleet import Fleet

DEFAULT_LIMIT_BYTES = 1 << 30
"""Default size limit of a capture: about three million small packets."""

MAX_CLOCK_STEP_S = 1.0
"""A step of the wall clock that is too large for a routine correction."""


class Capture:
    """One capture of a running cluster; a context manager, see `Cluster.capture`.

    `packets` is the result, which is empty until the block has ended.
    """

    def __init__(
        self,
        run: ClusterRun,
        network: str,
        path: str | os.PathLike[str] | None,
        source: str,
        *,
        limit_bytes: int,
        strict: bool,
        overwrite: bool,
    ) -> None:
        if run.is_virtual:
            reason = (
                "virtual time has no packets: watch its messages with "
                'cluster.messages(), or make the cluster with carrier="real"'
            )
            raise ClusterError(reason)
        self._run = run
        self.packets = empty_packets(path)
        require_free_path(self.packets.path, overwrite=overwrite)
        limit_bytes = require_int("limit_bytes", limit_bytes)
        if limit_bytes < 1:
            reason = f"limit_bytes is 1 or more, not {limit_bytes:,}"
            raise ClusterError(reason)
        self._spec = CaptureSpec(run, network, self.packets.path, limit_bytes)
        self._source_name = source
        self._strict = strict
        self._is_quiet = False  # whether it reports only trouble
        self._overwrite = overwrite
        self._accounting = CaptureAccounting(run)

    def __enter__(self) -> Packets:
        with reserved(self.packets, overwrite=self._overwrite):
            self.packets.protocol = self._run.wire_class
            self._run.captured = weakref.ref(self.packets)
            self._spec.set_clock()
            with os_errors_as(CaptureError, f"{self.packets.path} cannot be written"):
                self._spec.path = spare_old_file(self.packets)
                self._source = open_source(self._spec, self._source_name)
            run = self._run
            source = self._source
            with close_on_error(source), run.carrier.lock, suspend_hosts(run) as held:
                self._accounting.begin(held)
                source.begin(held)
        return self.packets

    def __exit__(self, kind: Any, error: BaseException | None, trace: Any) -> None:
        source = self._source
        accounting = self._accounting
        with close_on_error(source):
            with self._run.carrier.lock, suspend_hosts(self._run) as held:
                source.stop(held)
                accounting.end(held)
            nodes = accounting.departed() | self._spec.nodes
            report = source.finish(accounting.names(nodes))
        balance = accounting.balance(report)
        if step := self._describe_clock_step():
            trouble = "; ".join(filter(None, (balance.trouble, step)))
            balance = replace(balance, trouble=trouble)
        save_and_report(self.packets, self._metadata(balance), self._is_quiet)
        is_complete = balance.closes and not balance.lost and not step
        if self._strict and error is None and not is_complete:
            reason = f"packets were lost, or are not accounted for: {balance}"
            raise CaptureError(reason)

    def _describe_clock_step(self) -> str:
        step_s = wall_offset_s(self._run.carrier.now) - self._spec.epoch_s
        if abs(step_s) <= MAX_CLOCK_STEP_S or isinstance(self._source, TapSource):
            return ""
        return (
            f"the system's clock stepped by {step_s:+.0f} s during the capture, as it "
            "does after sleep, and the times of later packets are off by that much: "
            'capture again, or use source="tap"'
        )

    def _metadata(self, balance: Balance) -> Note:
        source = self._source
        accounting = self._accounting
        run = self._run
        nodes = self._spec.nodes
        protocol = run.task.protocol_class
        return Note(
            source=source.name,
            why=source.why,
            balance=balance,
            names={name: format_address(address) for address, name in nodes.items()},
            ends=_source_names(accounting.names(nodes)),
            departed={
                format_address(address): name
                for address, name in accounting.departed().items()
            },
            protocol=f"{protocol.__module__}.{protocol.__qualname__}",
            carrier=protocol.carrier,
            network=self._spec.network,
            interface=source.interface,
            filter=source.filter,
            mtu=source.link.mtu,
            offload=source.link.offload,
            epoch_s=self._spec.epoch_s,
            began_s=accounting.began_s,
            ended_s=accounting.ended_s,
            before={
                name: counts.counters for name, counts in accounting.before.items()
            },
            after={name: counts.counters for name, counts in accounting.after.items()},
        )


def _source_names(names: Names) -> dict[str, str]:
    """Return node names by source address, if IP addresses do not identify nodes."""
    is_routed = not names.ends.keys().isdisjoint(names.nodes)  # NATs' public addresses
    if not is_routed and len({host for host, _ in names.nodes}) == len(names.nodes):
        return {}
    return {format_address(address): name for address, name in names.ends.items()}


def empty_packets(path: str | os.PathLike[str] | None) -> Packets:
    """Return empty `Packets` at `path`, or in a temporary file deleted with them."""
    if path is not None:
        return Packets(user_path(path).absolute())  # survives %cd
    folder = tempfile.mkdtemp(prefix="p2pkit-capture-")
    packets = Packets(Path(folder) / "capture.pcapng")
    remove: Callable[..., None] = shutil.rmtree
    weakref.finalize(packets, remove, folder, ignore_errors=True)
    return packets


# Accounting: the counters of all nodes at the start and the end of a capture.

NO_COUNTS = WireCount(lives=0, is_there=False)
"""The counts of a node that did not exist yet."""


class CaptureAccounting:
    """Reads all nodes' counters at two instants, while the hosts are suspended.

    `began_s` and `ended_s` are these instants, in seconds of the run.
    """

    def __init__(self, run: ClusterRun) -> None:
        self._run = run
        self.began_s = self.ended_s = 0.0
        self.before: dict[str, NodeCounts] = {}
        self.after: dict[str, NodeCounts] = {}
        self._ends: dict[Address, str] = {}
        self._exits_before: dict[str, int] = {}

    def begin(self, held: SuspendedHosts) -> None:
        self.began_s = self._run.carrier.now()
        self.before = self._count(held, 1)
        self._exits_before = {x.name: x.uncounted_exits for x in self._run.records}

    def end(self, held: SuspendedHosts) -> None:
        self.ended_s = self._run.carrier.now()
        self.after = self._count(held, -1)

    def names(self, nodes: Mapping[Address, str]) -> Names:
        """Return node names by address, including the source ports of streams."""
        ends = self._ends
        if self._run.routers is not None:
            ends = self._run.routers.outsides
            nodes = {**nodes, **ends}
        return Names(nodes, ends)

    def departed(self) -> dict[Address, str]:
        """Return the addresses of departed nodes, with their successors' names."""
        return {
            address: record.name
            for address, record in self._run.departed.copy().items()
        }

    def balance(self, report: Report) -> Balance:
        """Reconcile the captured packets with the change in the counters."""
        names = {record.name for record in self._run.records}
        before = {name: counts.wire for name, counts in self.before.items()}
        after = {name: counts.wire for name, counts in self.after.items()}
        for name in names - self._exits_before.keys():
            before[name] = NO_COUNTS
        for record in self._run.records:
            if record.uncounted_exits != self._exits_before.get(record.name, 0):
                after.pop(record.name, None)  # its process crashed, and lost its counts
        return compute_balance(report, before, after, names)

    def _count(self, held: SuspendedHosts, captures: int) -> dict[str, NodeCounts]:
        """Return the counts of nodes that reply or have no process, by name."""
        counts: dict[str, NodeCounts] = {}
        for host in held.request_all("count", captures):
            counts |= host.nodes
            self._ends |= host.ends
        for record in self._run.records:
            earlier = record.exited_wire or NO_COUNTS
            if (now := counts.get(record.name)) is not None:
                counts[record.name] = NodeCounts(earlier + now.wire, now.counters)
            elif not self._run.carrier.is_up(record.host):
                counts[record.name] = NodeCounts(earlier, record.counters)
        return counts


# Capture sources, tried in order.
#
# A kernel ring buffer sees everything, but outside a private network it needs
# ``CAP_NET_RAW``. Dumpcap has that privilege if an administrator granted it. The nodes'
# own taps need no privileges.

LOOPBACK = "lo"


class CaptureSpec:
    """The parameters of a capture, as given to every source.

    `run` is the cluster's run. `network`, ``host`` or ``private``, says which loopback
    the nodes use. `path` is the output file, which need not exist, and `limit_bytes`
    its maximum size during the capture. `epoch_s` is the timestamp that a packet would
    have at the start of the run.
    """

    def __init__(
        self, run: ClusterRun, network: str, path: Path, limit_bytes: int
    ) -> None:
        self.run = run
        self.network = network
        self.path = path
        self.limit_bytes = limit_bytes
        self.epoch_s = run.carrier.epoch_s

    def set_clock(self) -> None:
        """Follow the wall clock, which the kernel reads and which may have stepped."""
        if self.run.fleet is None:
            self.epoch_s = wall_offset_s(self.run.carrier.now)

    @property
    def nodes(self) -> dict[Address, str]:
        return {record.address: record.name for record in self.run.records}

    def begin_file(self, interface: str, taken: str) -> None:
        """Write the pcapng header blocks."""
        nodes = self.nodes
        hosts = {host for host, _ in nodes}
        named = nodes if len(hosts) == len(nodes) else {}  # a shared IP gets no name
        self.path.write_bytes(
            pcapng.section()
            + pcapng.interface(interface, taken=taken)
            + pcapng.names((host, name) for (host, _), name in named.items())
        )


class Source:
    """A capture method, from its start to the finished file.

    By default another process records the packets, through `_recording`.
    """

    # ``ring``, ``dumpcap`` or ``tap``; and a message on why it was chosen
    name: str
    why: str
    interface = LOOPBACK  # the capture interface
    filter = ""  # the capture filter
    link = ring.Interface()  # the interface's properties
    _recording: Recording | DumpcapRecording

    def begin(self, held: SuspendedHosts) -> None:
        """Start capturing; called while all hosts are suspended."""
        self._recording.begin()

    def stop(self, held: SuspendedHosts) -> None:
        """Stop capturing; called while all hosts are suspended."""
        self._recording.stop()

    def finish(self, names: Names) -> Report:
        """Finish the file, and return the capture's report."""
        return self._recording.finish(names)

    def close(self) -> None:
        """Release resources if `finish` was not reached."""
        self._recording.close()


class RingSource(Source):
    """A kernel ring buffer, and a recorder process that drains it."""

    name = "ring"

    def __init__(self, wanted: CaptureSpec) -> None:
        if wanted.run.routers is not None:
            reason = "among routers no one interface sees all packets"
            raise CaptureError(reason)
        family = getattr(socket, "AF_PACKET", -1)
        try:
            sock = wanted.run.carrier.open_socket(family, socket.SOCK_RAW, 0)
        except TransportError as error:
            raise CaptureError(str(error)) from error
        with close_on_error(sock):
            self.link = ring.interface_at(sock, self.interface)
            if wanted.network == "private":
                self.why = "the cluster has a private network"
            else:
                self.why = "this user may capture the host's loopback"
                self.filter, program = cluster_filter(wanted.run)
                ring.attach(sock, program)
            wanted.begin_file(self.interface, self.filter)
            self._recording = Recording(
                sock, wanted.path, self.interface, wanted.nodes, wanted.limit_bytes
            )


class DumpcapSource(Source):
    """Wireshark's dumpcap, on the host's loopback."""

    name = "dumpcap"

    def __init__(self, wanted: CaptureSpec) -> None:
        if wanted.network == "private":
            reason = "dumpcap has no way into a private network"
            raise CaptureError(reason)
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
            self.link = ring.interface_at(probe, self.interface)
        self.why = "dumpcap may capture the host's loopback"
        self.filter, _ = cluster_filter(wanted.run)
        wanted.begin_file(self.interface, self.filter)
        (_, port), *_ = wanted.nodes
        net = wanted.run.addresses.network.rsplit(".", 2)[0]
        free = f"{net}.255.253"
        self._recording = DumpcapRecording(
            wanted.path, self.filter, (free, port), wanted.limit_bytes
        )


class TapSource(Source):
    """The nodes' own taps: each host records what its nodes send and receive."""

    name = "tap"
    interface = ""

    def __init__(self, wanted: CaptureSpec) -> None:
        self.why = "it was asked for"
        self._spec = wanted
        self._reports: list[TapReport] = []
        wanted.begin_file("nodes' own taps", "")
        self._folder = tempfile.TemporaryDirectory(prefix="p2pkit-tap-")

    def begin(self, held: SuspendedHosts) -> None:
        """Start the tap of each host, and of any host restarted later."""
        if len(held.call_each(self._tap)) < len(held.hosts):
            reason = "a host process cannot tap its nodes: end the other tap first"
            raise CaptureError(reason)
        self._spec.run.on_host_restart.append(self._tap)

    def stop(self, held: SuspendedHosts) -> None:
        run = self._spec.run
        if self._tap in run.on_host_restart:
            run.on_host_restart.remove(self._tap)
        self._reports += [
            report for report in held.request_all("untap") if report is not None
        ]
        for host in range(run.carrier.hosts):
            if run.carrier.is_up(host) and host not in held.hosts:
                run.carrier.begin(host, "untap")  # executed when it resumes

    def finish(self, names: Names) -> Report:
        """Convert the tap records into packets, and return the report."""
        files = sorted(Path(self._folder.name).glob("*.tap"))
        census, trouble = merge(files, self._spec.path, names)
        self.close()
        unsaved = sum(report.unsaved for report in self._reports)
        problems = [trouble, *(report.trouble for report in self._reports)]
        if len(files) > len(self._reports):
            problems.append(
                f"{len(files) - len(self._reports)} host processes exited or stopped "
                f"responding, so their packets of the last {FLUSH_S:g} s are missing"
            )
        packet_count = census.packets + unsaved
        trouble = next(filter(None, problems), "")
        return Report(
            packet_count, dropped=0, unsaved=unsaved, trouble=trouble, census=census
        )

    def close(self) -> None:
        self._folder.cleanup()

    def _tap(self, host: int) -> Future[Any]:
        run = self._spec.run
        limit_bytes = self._spec.limit_bytes // run.carrier.hosts
        inside = run.addresses.network.rsplit(".", 2)[0] + "."
        inside *= run.addresses.kind == "own"
        folder = self._folder.name
        epoch_s = self._spec.epoch_s
        return run.carrier.begin(host, "tap", folder, limit_bytes, inside, epoch_s)


class RemoteTapSource(TapSource):
    """The taps of hosts on other machines, whose records are stored on arrival."""

    def __init__(self, wanted: CaptureSpec, fleet: Fleet) -> None:
        if fleet.on_tap_records is not None:
            reason = "these nodes are tapped already: end that capture first"
            raise CaptureError(reason)
        super().__init__(wanted)
        self.why = "the nodes are on many machines"
        self._fleet = fleet
        self._error = ""
        fleet.on_tap_records = self._store

    def finish(self, names: Names) -> Report:
        report = super().finish(names)
        return replace(report, trouble=self._error or report.trouble)

    def close(self) -> None:
        self._fleet.on_tap_records = None
        super().close()

    def _tap(self, host: int) -> Future[Any]:
        carrier = self._spec.run.carrier
        limit_bytes = self._spec.limit_bytes // carrier.hosts
        ahead_ns = round(self._fleet.machine_of(host).clock.ahead_s * 1e9)
        return carrier.begin(host, "tap_remotely", limit_bytes, ahead_ns)

    def _store(self, host: int, process: int, notes: bytes) -> None:
        path = Path(self._folder.name, f"{host}.{process}.tap")
        # A tap starts with an empty message; earlier data is from a previous capture.
        if self._error or (notes and not path.exists()):
            return
        try:
            with path.open("ab") as file:
                file.write(notes)
        except OSError as error:
            self._error = f"the taps' notes could not be kept: {error.strerror}"


SOURCES: dict[str, Callable[[CaptureSpec], Source]] = {
    "ring": RingSource,
    "dumpcap": DumpcapSource,
    "tap": TapSource,
}
"""The capture source classes by name, in order of preference."""


def open_source(wanted: CaptureSpec, name: str) -> Source:
    """Open the named source; for ``auto``, the first that is permitted.

    Raises `CaptureError` if the source is unknown or not permitted.
    """
    if wanted.run.fleet is not None:
        expected = "over many machines source is auto or tap"
        validate(name in ("auto", "tap"), expected, name, CaptureError)
        return RemoteTapSource(wanted, wanted.run.fleet)
    if name != "auto":
        expected = f"source is one of auto, {', '.join(SOURCES)}"
        validate(name in SOURCES, expected, name, CaptureError)
        return SOURCES[name](wanted)
    if wanted.run.addresses.kind != "own" and wanted.network != "private":
        tap = TapSource(wanted)
        tap.why = "the nodes share their address with other programs"
        return tap
    refusals = []
    for make in SOURCES.values():
        try:
            source = make(wanted)
        except CaptureError as error:
            refusals.append(str(error))
        else:
            source.why = "; ".join(refusals) or source.why
            return source
    reason = f"no capture method works here: {'; '.join(refusals)}"
    raise CaptureError(reason)


def cluster_filter(run: ClusterRun) -> tuple[str, ring.Program]:
    """Return a filter for the nodes' packets, in libpcap syntax and as BPF.

    Raises `CaptureError` if there is none: ports come and go with nodes and streams.
    """
    addresses = run.addresses
    if addresses.kind != "own":
        reason = (
            "on a shared address, no filter tells the nodes' packets from those of "
            'other programs: use source="tap", or a cluster with addresses="own" or '
            'network="private"'
        )
        raise CaptureError(reason)
    return f"net {addresses.network}", ring.network_filter(addresses.network)
