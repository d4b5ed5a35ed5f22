"""`p2pkit capture`: record packets of a new cluster or of running programs."""

import json
import signal
import threading
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

from p2pkit.cli._arguments import arguments
from p2pkit.cli.guard import say
from p2pkit.cli.node import find_method, to_json
from p2pkit.cluster import Cluster
from p2pkit.cluster.packets.capture import DEFAULT_LIMIT_BYTES
from p2pkit.core import LocalProtocolError
from p2pkit.observe.capture.live import capture_ports
from p2pkit.observe.capture.packets import Packets, metadata_path, require_free_path
from p2pkit.protocols.registry import find
from p2pkit.runtime.waits import wait_in_slices


def capture_cluster(
    protocol: str,
    verb: str | None,
    texts: Sequence[str],
    seconds: float | None,
    out: Path | None,
    *,
    nodes: int,
    processes: int,
    network: str,
    source: str,
    seed: int,
    strict: bool,
    overwrite: bool,
) -> None:
    """Start a cluster and capture its nodes joining, and an optional method call.

    Stops after `seconds` if given; otherwise after the call, or on Ctrl-C.
    """
    name, kind = find(protocol)
    args: tuple[Any, ...] = ()
    if verb is not None:
        find_method(name, kind, verb)  # a typo fails before any node starts
        args = arguments(kind, verb, texts).values
    path = out or Path(f"{name}.pcapng")
    require_free_path(path, overwrite=overwrite)  # before all nodes are started
    # Start some nodes first, so that the capture shows the others joining. A fixed
    # topology cannot grow, so all of its nodes start first.
    grows = getattr(kind, "topology", None) is None
    processes = min(processes, nodes)
    first = processes if grows else nodes
    with (
        Cluster(kind, first, processes, seed=seed, network=network) as cluster,
        cluster.capture(path, source, strict=strict, overwrite=overwrite) as packets,
    ):
        say(f"capturing {nodes} {name} nodes to {path}; Ctrl-C ends it")
        if nodes > first:
            cluster.add(nodes - first)
        cluster.wait_ready()
        if verb is not None:
            result = cluster.call(nodes // 2, verb, args)
            say(json.dumps(to_json(result)))
        if verb is None or seconds is not None:
            _wait(seconds)
    _print_summary(packets)


def capture_running(
    ports: Sequence[int],
    source: str,
    seconds: float | None,
    out: Path | None,
    *,
    overwrite: bool,
) -> None:
    """Capture the traffic to and from the given ports on the loopback interface.

    Raises `LocalProtocolError` for any source but the packet ring: the other sources
    require a cluster.
    """
    if source not in ("auto", "ring"):
        reason = (
            f"--source {source} is for clusters: what runs already has no tap, and its "
            "ports are captured by the ring. Leave --source out, or name a protocol"
        )
        raise LocalProtocolError(reason)
    path = out or Path("capture.pcapng")
    with capture_ports(
        path, ports, limit_bytes=DEFAULT_LIMIT_BYTES, overwrite=overwrite
    ) as packets:
        say(f"capturing to {path}; Ctrl-C ends it")
        _wait(seconds)
    _print_summary(packets)


def _wait(seconds: float | None) -> None:
    """Wait for `seconds` or until a signal arrives, which is the usual case."""
    ended = threading.Event()
    before = signal.signal(signal.SIGTERM, lambda *_: ended.set())
    try:
        with suppress(KeyboardInterrupt):
            wait_in_slices(ended.wait, seconds)
    finally:
        signal.signal(signal.SIGTERM, before)


def _print_summary(packets: Packets) -> None:
    path = packets.path
    note = metadata_path(packets.path)
    say(f"{len(packets):,} packets in {path}, their balance in {note}")
    quoted = f'"{path}"' if " " in str(path) else path  # for any system's shell
    say(f"wireshark {quoted} opens it; and in Python:")
    say(f"from p2pkit.observe.capture import Packets; Packets.open({str(path)!r})")
