"""Network: nodes on real sockets in the event loop that runs here."""

from __future__ import annotations

import asyncio
import gc
import selectors
import socket
import sys
import time
from collections.abc import Callable, Coroutine
from contextlib import AbstractContextManager, nullcontext
from typing import Any, Self, TypeVar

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
from p2pkit.core.addresses import NO_NODE_OF_OURS, require_confined
from p2pkit.core.driver import OnRecord, framing_of, seeded
from p2pkit.faults import Plan
from p2pkit.net.datagrams import DatagramContext, DatagramNode
from p2pkit.net.node import (
    NetContext,
    NetNode,
    Wheel,
    WireCount,
    WireTap,
    address_of,
    datagram_socket,
    is_numeric,
    stream_socket,
)
from p2pkit.net.streams import (
    BothContext,
    BothNode,
    NetStream,
    StreamContext,
    StreamNode,
    both_sockets,
)

T = TypeVar("T")

MOST_SELECTED = 500 if sys.platform == "win32" else 1000
"""Sockets that `select` waits for, 512 or 1,024, less those of the process itself."""

MOST_REPLACED = 64
"""Former lives of nodes that may stay in memory; in a larger network one a node."""

CHECK_S = 0.001
"""How often a condition is asked for: nothing on a socket tells when one changes."""


class Network:
    """Nodes on real sockets; an async context manager that leaves nothing behind.

    Parameters
    ----------
    seed : int
        Starts the generator of every node and of the faults; timing is real, so two
        runs are not the same.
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
        Every node by name; a dead one until its name is used again.
    lingering : dict of Address to DatagramNode
        Dead nodes of which a fault plan still holds datagrams back, by address.
    tap : Tap or None
        Receives every message; may be set or removed at any time.
    gate : Gate
        Decides where nodes may send.
    namespaces : dict of str to callable
        By host: what enters the network namespace that its sockets are made in.
    """

    def __init__(
        self,
        *,
        seed: int,
        faults: Plan | None = None,
        on_record: OnRecord | None = None,
        epoch_s: float | None = None,
        outside: bool = False,
    ) -> None:
        self.seed, self.on_record, self.outside = seed, on_record, outside
        self.faults = Plan() if faults is None else faults
        self.nodes: dict[str, NetNode] = {}
        self.tap: Tap | None = None
        self.gate = Gate(outside=outside)
        age_s = 0.0 if epoch_s is None else time.time() - epoch_s
        self._began_s = time.monotonic() - age_s
        self.loop = asyncio.get_running_loop()
        selector = getattr(self.loop, "_selector", None)  # uvloop has none
        self._selects = isinstance(selector, selectors.SelectSelector)
        self._was_full = False
        self.wheel = Wheel(self.loop)
        self.streams: set[NetStream] = set()
        self.ends: dict[Address, str] = {}
        self.captures = 0  # that run now, and will ask for `ends` of closed streams
        self.namespaces: dict[str, Callable[[], AbstractContextManager[None]]] = {}
        self.wire_tap: WireTap | None = None
        self._earlier: dict[str, WireCount] = {}  # of nodes that were started anew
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
            lingerer.let_go()
        for stream in ending:
            await stream.gone.wait()
        if kind is not asyncio.CancelledError:
            # What the body raised goes on as it is, not inside a group.
            kind = error = trace = None
        await self._tasks.__aexit__(kind, error, trace)

    def now(self) -> float:
        return time.monotonic() - self._began_s

    def add(
        self,
        name: str,
        protocol_class: Any,
        listen: Address,
        *,
        config: Any = None,
        node_id: int | None = None,
        saved: bytes | None = None,
    ) -> NetNode:
        """Add a node; port 0 stands for one that is free.

        A dead node's name may be used again. Without a `node_id` the protocol chooses;
        `saved` is what its `save` returned before a restart. Raises `TransportError` if
        the address is taken, is not this machine's, or lies outside, `ForbiddenTarget`
        if the class attacks, and this network is not confined.
        """
        require_confined(protocol_class, self.confined)
        _require_free(self, name, listen)
        if not self.has_room():
            reason = f"no socket is left for {name}: {self._most_sockets()}"
            raise TransportError(reason)
        config = protocol_class.Config() if config is None else config
        carrier = protocol_class.carrier
        if carrier != "stream" and listen in self.lingering:
            self.lingering[listen].let_go()
        with self.namespaces.get(listen[0], nullcontext)():
            socks = _sockets(carrier, listen)
        try:
            address = address_of(socks[0])
            if node_id is None:
                rng = seeded(self.seed, name, "id")
                node_id = protocol_class.choose_id(rng, address, config)
            me = Contact(node_id, address)
            node, context = _make(self, name, protocol_class, me, socks)
            node.protocol = protocol_class(context, config)
            if saved is not None:
                node.protocol.restore(saved)
        except BaseException:
            for sock in socks:
                sock.close()
            raise
        node.open()
        self.replace(name, node)
        return node

    async def run_until(self, condition: Callable[[], bool], limit_s: float) -> bool:
        """Wait until `condition` holds, asking every millisecond.

        Cancelling it changes nothing.

        Returns whether it held within `limit_s` seconds.
        """
        deadline_s = time.monotonic() + limit_s
        while not condition():
            if time.monotonic() > deadline_s:
                return False
            await asyncio.sleep(CHECK_S)
        return True

    async def run(self, operation: Operation[T], limit_s: float) -> T:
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
        """Let nodes here send to these addresses alone, from now on; see `Gate`."""
        self.gate.confine(targets)
        for stream in [s for s in self.streams if not self.gate.welcomes(s.peer[0])]:
            stream.abort()

    @property
    def confined(self) -> Targets | None:
        """Where alone nodes may send, once `confine` was called."""
        return self.gate.confined

    def soon(self, call: Callable[..., None], *arguments: Any) -> None:
        """Call it when what runs now has returned."""
        self.loop.call_soon(call, *arguments)

    def start(self, work: Coroutine[Any, Any, None], name: str) -> asyncio.Task[None]:
        """Run a coroutine as a task that ends with this network at the latest."""
        task = self._tasks.create_task(work, name=name)
        self._running.add(task)
        task.add_done_callback(self._running.discard)
        return task

    def tap_wire(self, tap: WireTap | None) -> None:
        """Have nodes exchange bytes with the kernel by way of a tap, or directly."""
        self.wire_tap = tap
        for node in (*self.nodes.values(), *self.lingering.values()):
            node.heed_wire_tap()

    def wire_count(self, name: str) -> WireCount:
        """Return what a node gave to the kernel and took from it, in all its lives."""
        count = self.nodes[name].wire_count()
        earlier = self._earlier.get(name)
        return count if earlier is None else earlier + count

    def has_room(self) -> bool:
        """Whether the loop can wait for one more socket: `select` takes only some."""
        if not self._selects:
            return True
        alive = (one for one in self.nodes.values() if one.state is not NodeState.DEAD)
        listening = sum(1 + isinstance(one, BothNode) for one in alive)
        return listening + len(self.streams) + len(self._running) < MOST_SELECTED

    def lack_socket(self, node: NetNode) -> None:
        """Count a stream refused for lack of a socket; report the first one."""
        node.counters.drop("no socket left")
        if not self._was_full:
            self._was_full = True
            node.emit(NoSocketLeft(self._most_sockets()))

    def _most_sockets(self) -> str:
        more = "give the cluster more processes="
        if self._selects:
            return f"this system waits for {MOST_SELECTED} in one process: {more}"
        import resource  # not there on Windows, where all loops select

        most = resource.getrlimit(resource.RLIMIT_NOFILE)[0]
        return (
            f"this system lets a process open {most:,} files and sockets: {more}, or "
            "raise the limit before you start Python (ulimit -n 10240)"
        )

    def note_end(self, at: Address, name: str) -> None:
        """Remember from where a node opened a stream."""
        if len(self.ends) >= MAX_ENDS:
            del self.ends[next(iter(self.ends))]
        self.ends[at] = name

    def replace(self, name: str, node: NetNode) -> None:
        """Take a node up, and keep what one of its name has counted before."""
        if name in self.nodes:
            self._earlier[name] = self.wire_count(name)
            self._replaced += 1
        self.nodes[name] = node
        # A sweep walks over all nodes, so it waits until as many have been replaced.
        if self._replaced >= max(MOST_REPLACED, len(self.nodes)):
            self._replaced = 0
            self._sweep()

    def _sweep(self) -> None:
        """Let go of what former lives of nodes have left."""
        self.wheel.sweep()
        if not self.captures and self.wire_tap is None:
            used = {one.local for one in self.streams}
            self.ends = {at: name for at, name in self.ends.items() if at in used}
        gc.collect()  # a node and its protocol hold each other


def _sockets(carrier: str, listen: Address) -> tuple[socket.socket, ...]:
    if carrier == "both":
        return both_sockets(listen)
    return ((stream_socket if carrier == "stream" else datagram_socket)(listen),)


def _make(
    network: Network,
    name: str,
    kind: Any,
    me: Contact,
    socks: tuple[socket.socket, ...],
) -> tuple[NetNode, NetContext]:
    codec, framing = kind.codec, framing_of(kind)
    if kind.carrier == "both":
        both = BothNode(network, name, me, (socks[0], socks[1]), codec, framing)
        return both, BothContext(both, codec)
    if kind.carrier == "stream":
        stream_node = StreamNode(network, name, me, socks[0], codec, framing)
        return stream_node, StreamContext(stream_node, codec)
    node = DatagramNode(network, name, me, socks[0], codec)
    return node, DatagramContext(node, codec)


def _require_free(network: Network, name: str, listen: Address) -> None:
    known = network.nodes.get(name)
    if known is not None and known.state is not NodeState.DEAD:
        reason = f"{name} is already there: stop it first, or use another name"
        raise TransportError(reason)
    if not is_numeric(listen[0], outside=network.outside):
        reason = (
            f"{format_address(listen)} lies outside this machine's loopback: "
            "listen at 127.0.0.1, or say that you mean it with outside=True"
        )
        raise TransportError(reason)


# The gate: which addresses nodes of one network may send to.

MAX_SEEN = 65_536
"""Addresses remembered as fit to send to; then they are looked at again."""


class Gate:
    """Lets messages out to the loopback, or to the nodes of one cluster alone.

    `outside`: whether addresses beyond the loopback are fine as well. `seen`: those
    that were found fit; a driver asks for others alone. Empty while confined.
    `confined`: where alone nodes may send, once `confine` was called.
    """

    def __init__(self, *, outside: bool) -> None:
        self.outside = outside
        self.seen: set[Address] = set()
        self.confined: Targets | None = None

    def confine(self, targets: Targets) -> None:
        """Let out what goes to these addresses, and nothing else, from now on.

        Called anew when they change; there is no way back. Attackers run only where
        this was called. It holds for every node: an attacker must not have honest
        ones send where it may not, by naming a stranger or in a stranger's name.
        """
        self.confined = targets
        self.seen.clear()

    def admit(self, to: Address) -> Address | None:
        """Return the address if it may be sent to, and remember it; None if not.

        A host name is refused here: a peer that names one must not make us ask a
        name server.
        """
        if self.confined is not None:
            return self.confined.find(to)
        host, port = to
        if not (0 < port < 65_536 and is_numeric(host, outside=self.outside)):
            return None
        if len(self.seen) >= MAX_SEEN:
            self.seen.clear()
        self.seen.add(to)
        return to

    def holds_back(self, to: Address) -> bool:
        """Tell whether an address that was fit is so no more: its node has ended."""
        return self.confined is not None and to not in self.confined

    def welcomes(self, host: str) -> bool:
        """Tell whether a stream that somebody at `host` opened may stay."""
        return self.confined is None or self.confined.has_host(host)

    @property
    def refusal(self) -> str:
        """What a message is counted under that is not let out."""
        return "no address of ours" if self.confined is None else NO_NODE_OF_OURS


# What nodes exchange with the kernel: always counted, and tapped where wanted.

MAX_ENDS = 65_536
"""Ports of opened streams that are remembered; there are no more of one address."""
