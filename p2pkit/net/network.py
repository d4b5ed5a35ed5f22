"""A network of nodes on real sockets, in the current event loop."""

import asyncio
import gc
import selectors
import socket
import sys
import time
from collections import deque
from collections.abc import Callable, Coroutine, Iterator, Sequence
from contextlib import AbstractContextManager, nullcontext
from typing import Any, Self

from p2pkit.core import (
    Address,
    Contact,
    NodeState,
    NoSocketLeft,
    Operation,
    RequestTimeout,
    Tap,
    Targets,
    TransportError,
    format_address,
)
from p2pkit.core.addresses import OUTSIDE_CLUSTER, require_confined
from p2pkit.core.driver import USE_ADDRESS, NodeTimer, OnRecord, seeded
from p2pkit.core.errors import brief
from p2pkit.core.field_errors import encoder_of
from p2pkit.faults import Plan
from p2pkit.introspection.attributes import note_initial_attributes
from p2pkit.introspection.own_settings import DriverSettings
from p2pkit.net import streams
from p2pkit.net.clocks import Epoch, wall_offset_s
from p2pkit.net.datagrams import DatagramContext, DatagramNode
from p2pkit.net.node import (
    NetContext,
    NetNode,
    TimerWheel,
    WireCount,
    WireTap,
    address_of,
    datagram_socket,
    is_allowed_ip,
    stream_socket,
)

MAX_SELECT_SOCKETS = 500 if sys.platform == "win32" else 1000
"""Maximum sockets under `select`: 512 or 1,024, minus the process's own."""

RESTARTS_PER_SWEEP = 64
"""Restarts between two cleanups of dead nodes; the node count if that is larger."""

MAX_ENDPOINTS = 65_536
"""Maximum remembered local addresses of outgoing streams: all ports of one host."""

POLL_S = 0.001
"""Polling interval of `run_until`: no event signals that a condition changed."""

_MAX_WAIT_S = 0.02 if sys.platform == "win32" else 2 * POLL_S  # Windows sleeps 16 ms


class StallFreeClock:
    """Real time, without the stalls that would expire a correct protocol's timeouts.

    Between two calls of `poll` it counts our processor time and one short wait.
    """

    def __init__(self) -> None:
        self._last_poll = time.perf_counter(), time.perf_counter(), time.process_time()

    def __call__(self) -> float:
        at_s, real_s, cpu_s = self._last_poll
        limit_s = time.process_time() - cpu_s + _MAX_WAIT_S
        return at_s + min(time.perf_counter() - real_s, limit_s)

    def poll(self) -> None:
        self._last_poll = self(), time.perf_counter(), time.process_time()


class Network:
    """Nodes on real sockets; an async context manager that closes them on exit.

    Parameters
    ----------
    seed : int
        Seeds the generators of the nodes and the faults; timing is real, so two
        runs still differ.
    faults : Plan, optional
        The fault rules, which the sender applies to each packet.
    on_record : callable, optional
        Called with the `Record` of each event, in this loop's thread.
    epoch_s : float, optional
        When the run began, by `time.time`, so that several processes agree; now if not
        given.
    outside : bool
        Whether nodes may listen at, and send to, addresses beyond the loopback.

    Attributes
    ----------
    nodes : dict of str to NetNode
        All nodes by name; a dead node stays until its name is reused.
    lingering : dict of Address to DatagramNode
        Dead nodes that still have delayed datagrams to send, by address.
    tap : Tap or None
        Receives every message; may be set or removed at any time.
    gate : TrafficFilter
        Decides where nodes may send.
    namespaces : dict of str to callable
        By host: a context manager that enters the network namespace of its sockets.
    """

    def __init__(
        self,
        *,
        seed: int,
        faults: Plan | None = None,
        on_record: OnRecord | None = None,
        epoch_s: float | None = None,
        outside: bool = False,
        _began_s: float | None = None,  # by `time.perf_counter`, on the same machine
    ) -> None:
        self.seed = seed
        self.on_record = on_record
        self._settings = DriverSettings()
        self._on_lost_answer: Callable[..., None] | None = None  # set by a cluster
        self.outside = outside
        self.faults = Plan() if faults is None else faults
        self.nodes: dict[str, NetNode] = {}
        self.tap: Tap | None = None
        self.gate = TrafficFilter(outside=outside)
        self._began_s = time.perf_counter() if _began_s is None else _began_s
        if epoch_s is not None:
            self._began_s = epoch_s - wall_offset_s(time.perf_counter)
        self._epoch = Epoch(self.now)
        self.loop = asyncio.get_running_loop()
        selector = getattr(self.loop, "_selector", None)  # uvloop has none
        self._uses_select = isinstance(selector, selectors.SelectSelector)
        self._was_full = False
        self.wheel = TimerWheel(self.loop)
        self._due_timers: deque[NodeTimer] = deque()  # for the next iteration
        self.streams: set[streams.NetStream] = set()
        self.ends: dict[Address, str] = {}
        self.captures = 0  # running captures; they need `ends` of closed streams
        self.namespaces: dict[str, Callable[[], AbstractContextManager[None]]] = {}
        self.wire_tap: WireTap | None = None
        self._earlier_counts: dict[str, WireCount] = {}  # counts from before a restart
        self._replaced = 0  # since the last sweep
        self.lingering: dict[Address, DatagramNode] = {}
        self._tasks = asyncio.TaskGroup()
        self._running: set[asyncio.Task[None]] = set()

    async def __aenter__(self) -> Self:
        await self._tasks.__aenter__()
        return self

    async def __aexit__(self, kind: Any, error: Any, trace: Any) -> None:
        for node in self.nodes.values():
            node.kill()
        for task in self._running:
            task.cancel()
        ending = list(self.streams)
        for stream in ending:
            stream.abort()
        self.wheel.close()
        for lingerer in list(self.lingering.values()):
            lingerer.close_socket()
        for stream in ending:
            await stream.closed.wait()
        if kind is not asyncio.CancelledError:
            # Let the body's exception propagate as is, not in an ExceptionGroup.
            kind = error = trace = None
        await self._tasks.__aexit__(kind, error, trace)

    def now(self) -> float:
        return self.wheel.clock() - self._began_s

    def add(
        self,
        name: str,
        protocol_class: Any,
        listen: Address,
        *,
        config: Any = None,
        node_id: int | None = None,
        saved: bytes | None = None,
        _identity: str = "",  # seeds its id and keys in place of the name
        _is_own: bool = False,  # whether `config` is this node's copy already
    ) -> NetNode:
        """Add a node; port 0 picks a free port.

        A dead node's name may be reused. Without a `node_id` the protocol chooses one.
        `saved` is the state that its `save` returned before a restart. Raises
        `TransportError` if the address is in use, not local, or beyond the loopback
        without `outside`, and `ForbiddenTarget` for an attacker in an unconfined
        network.
        """
        require_confined(protocol_class, self.confined)
        _require_free(self, name, listen)
        if not self.can_open_socket():
            reason = f"no socket is left for {name}: {self._socket_limit_hint()}"
            raise TransportError(reason)
        config = protocol_class.Config() if config is None else config
        carrier = protocol_class.carrier
        previous = None if carrier == "stream" else self.lingering.get(listen)
        if previous is not None:
            previous.close_socket()
        with self.namespaces.get(listen[0], nullcontext)():
            socks = _sockets(carrier, listen)
        try:
            address = address_of(socks[0])
            if node_id is None:
                rng = seeded(self.seed, _identity or name, "id")
                node_id = protocol_class.choose_id(rng, address, config)
            me = Contact(node_id, address)
            node, context = _make_node(self, name, protocol_class, me, socks)
            if _identity:
                node.rng.seed(f"{self.seed}/{_identity}")
            if not _is_own:
                nodes = len(self.nodes) + 1
                config = self._settings.for_node(name, protocol_class, config, nodes)
            node.protocol = protocol_class(context, config)
            note_initial_attributes(node.protocol)
            if saved is not None:
                node.protocol.restore(saved)
        except BaseException:
            for sock in socks:
                sock.close()
            raise
        if previous is not None and isinstance(node, DatagramNode):
            previous._successor = node  # which sends its delayed datagrams
            node._delayed += previous._delayed
        node.open()
        self.replace(name, node)
        return node

    async def run_until(self, condition: Callable[[], bool], limit_s: float) -> bool:
        """Wait until `condition` holds, polling it every millisecond.

        Returns whether it held within `limit_s` seconds. Safe to cancel.
        """
        deadline_s = self.now() + limit_s
        while not condition():
            if self.now() > deadline_s:
                return False
            await asyncio.sleep(POLL_S)
        return True

    async def run[T](self, operation: Operation[T], limit_s: float) -> T:
        """Wait until an operation has ended, and return its result.

        Cancelling it ends the wait, not the operation.

        Raises
        ------
        RequestTimeout
            If it has not ended after `limit_s` seconds.
        """
        ended = asyncio.Event()
        operation.then(lambda _: ended.set())
        try:
            async with asyncio.timeout(limit_s):
                await ended.wait()
        except TimeoutError as error:
            reason = (
                f"{operation.verb} has not ended after {limit_s:g} s: allow "
                "more time, or check the trace for the peer it is waiting for"
            )
            raise RequestTimeout(reason) from error
        return operation.result

    def confine(self, targets: Targets) -> None:
        """Restrict all further traffic to these addresses; see `TrafficFilter`."""
        self.gate.confine(targets)
        for stream in list(self.streams):
            if not self.gate.accepts_host(stream.peer[0]):
                stream.abort()

    @property
    def confined(self) -> Targets | None:
        """The only allowed destinations; None until `confine` is called."""
        return self.gate.confined

    def _fire_soon(self, timer: NodeTimer) -> None:
        self._due_timers.append(timer)
        self.loop.call_soon(self._fire_next)

    def _fire_next(self) -> None:
        self._due_timers.popleft().fire()

    def _timers(self) -> Iterator[tuple[float, NodeTimer]]:
        """Yield each timer that is set, with the time at which it is due."""
        now_s = self.now()
        for timer in self._due_timers:
            yield now_s, timer
        for left_s, timer in self.wheel._timers():
            yield now_s + left_s, timer

    def start(self, work: Coroutine[Any, Any, None], name: str) -> asyncio.Task[None]:
        """Run a coroutine as a task that is canceled when the network closes."""
        task = self._tasks.create_task(work, name=name)
        self._running.add(task)
        task.add_done_callback(self._running.discard)
        return task

    def tap_wire(self, tap: WireTap | None) -> None:
        """Install a wire tap on all nodes, or remove it with None."""
        self.wire_tap = tap
        for node in (*self.nodes.values(), *self.lingering.values()):
            node.apply_wire_tap()

    def wire_count(self, name: str) -> WireCount:
        """Return counts of a node's socket traffic, summed over its restarts."""
        count = self.nodes[name].wire_count()
        earlier = self._earlier_counts.get(name)
        return count if earlier is None else earlier + count

    def can_open_socket(self) -> bool:
        """Return whether the loop can watch one more socket; `select` has a limit."""
        if not self._uses_select:
            return True
        alive = (
            node for node in self.nodes.values() if node.state is not NodeState.DEAD
        )
        listening = sum(1 + isinstance(node, streams.DualNode) for node in alive)
        return listening + len(self.streams) + len(self._running) < MAX_SELECT_SOCKETS

    def report_no_socket(self, node: NetNode) -> None:
        """Count a stream refused for lack of a socket; report the first one."""
        node.counters.drop("no socket left")
        if not self._was_full:
            self._was_full = True
            node.emit(NoSocketLeft(self._socket_limit_hint()))

    def _socket_limit_hint(self) -> str:
        more = "give the cluster more processes="
        if self._uses_select:
            return f"this system waits for {MAX_SELECT_SOCKETS} in one process: {more}"
        import resource  # missing on Windows, where all loops select

        most = resource.getrlimit(resource.RLIMIT_NOFILE)[0]
        return (
            f"this system lets a process open {most:,} files and sockets: {more}, or "
            "raise the limit before you start Python (ulimit -n 10240)"
        )

    def record_endpoint(self, local: Address, name: str) -> None:
        """Record which node opened a stream from this local address."""
        if len(self.ends) >= MAX_ENDPOINTS:
            del self.ends[next(iter(self.ends))]
        self.ends[local] = name

    def replace(self, name: str, node: NetNode) -> None:
        """Register a node, keeping the wire counts of its previous incarnation."""
        if name in self.nodes:
            self._earlier_counts[name] = self.wire_count(name)
            self._replaced += 1
        self.nodes[name] = node
        # A sweep visits every node, so amortize it over as many restarts.
        if self._replaced >= max(RESTARTS_PER_SWEEP, len(self.nodes)):
            self._replaced = 0
            self._sweep()

    def _sweep(self) -> None:
        """Free the timers, stream addresses and objects of dead incarnations."""
        self.wheel.sweep()
        if not self.captures and self.wire_tap is None:
            used = {stream.local for stream in self.streams}
            self.ends = {
                address: name for address, name in self.ends.items() if address in used
            }
        gc.collect()  # a node and its protocol form a reference cycle


def _sockets(carrier: str, listen: Address) -> tuple[socket.socket, ...]:
    if carrier == "both":
        return streams.dual_sockets(listen)
    return ((stream_socket if carrier == "stream" else datagram_socket)(listen),)


def _make_node(
    network: Network, name: str, kind: Any, me: Contact, socks: Sequence[socket.socket]
) -> tuple[NetNode, NetContext]:
    encode = encoder_of(kind)
    if kind.carrier == "both":
        both = streams.DualNode(network, name, me, (socks[0], socks[1]), kind)
        return both, streams.DualContext(both, encode)
    if kind.carrier == "stream":
        stream_node = streams.StreamNode(network, name, me, socks[0], kind)
        return stream_node, streams.StreamContext(stream_node, encode)
    node = DatagramNode(network, name, me, socks[0], kind.codec)
    return node, DatagramContext(node, encode)


def _require_free(network: Network, name: str, listen: Address) -> None:
    known = network.nodes.get(name)
    if known is not None and known.state is not NodeState.DEAD:
        reason = f"{name} is already there: stop it first, or use another name"
        raise TransportError(reason)
    if not is_allowed_ip(listen[0], outside=network.outside):
        reason = (
            f"{format_address(listen)} lies outside this machine's loopback: "
            "listen at 127.0.0.1, or say that you mean it with outside=True"
        )
        raise TransportError(reason)


# The gate: an egress filter for the nodes of one network.

MAX_SEEN = 65_536
"""Maximum cached allowed addresses; the cache is cleared when full."""


class TrafficFilter:
    """Allows traffic only to the loopback or, once confined, to one cluster's nodes.

    `outside` also allows addresses beyond the loopback. `admitted` caches allowed
    addresses, for which a driver skips `admit`; it stays empty while confined.
    `confined` holds the only allowed destinations after `confine`.
    """

    def __init__(self, *, outside: bool) -> None:
        self.outside = outside
        self.admitted: set[Address] = set()
        self.confined: Targets | None = None

    def confine(self, targets: Targets) -> None:
        """Allow only traffic to these addresses from now on.

        Called again when they change; it cannot be undone. Attackers run only behind a
        confined gate. It applies to all nodes, so that an attacker cannot make honest
        nodes contact an outside address by advertising or spoofing it.
        """
        self.confined = targets
        self.admitted.clear()

    def admit(self, to: Address) -> Address | None:
        """Return the address if it is allowed, and cache it; None otherwise.

        Host names are rejected, so that a peer cannot trigger a DNS query.
        """
        if self.confined is not None:
            return self.confined.find(to)
        try:
            host, port = to
            is_port = 0 < port < 65_536
        except (TypeError, ValueError) as error:
            reason = f"{brief(to)} is not an address: {USE_ADDRESS}"
            raise type(error)(reason) from None
        if not (is_port and is_allowed_ip(host, outside=self.outside)):
            return None
        if len(self.admitted) >= MAX_SEEN:
            self.admitted.clear()
        self.admitted.add(to)
        return to

    def is_blocked(self, to: Address) -> bool:
        """Return whether an admitted address is now blocked because its node died."""
        return self.confined is not None and to not in self.confined

    def accepts_host(self, host: str) -> bool:
        """Return whether an incoming stream from `host` is allowed."""
        return self.confined is None or self.confined.has_host(host)

    @property
    def drop_reason(self) -> str:
        """The drop reason under which a blocked message is counted."""
        return "destination not allowed" if self.confined is None else OUTSIDE_CLUSTER
