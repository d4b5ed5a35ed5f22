"""Mock neighbors: one node under test, with a lab check acting as all its peers.

Time advances only when the check advances it. The node's outgoing messages are queued,
so that a check can assert the exact reply, and that nothing else was sent.
"""

import heapq
from collections.abc import Callable, Iterable
from itertools import count
from typing import Any, NamedTuple

from p2pkit.core import Address, Contact, Event, RemoteProtocolError
from p2pkit.core.driver import NodeTimer, seeded
from p2pkit.harness.scenarios.message_journal import shown
from p2pkit.harness.scenarios.playback import MAX_MESSAGES, Playback, mark_of
from p2pkit.harness.scenarios.runner import COLLECTORS
from p2pkit.observe.frames import Mark, NodeFrame

OWN_ADDRESS: Address = ("127.1.0.0", 7000)


class Said(NamedTuple):
    """A message that the node sent, with its time and destination."""

    at_s: float
    to: Address
    message: Any


class MockContext:
    """The `Context` that the node under test gets instead of a network.

    `seed` seeds the node's generator; sent messages must be encodable by `codec`.
    """

    def __init__(self, seed: int, codec: Any, node_id: int) -> None:
        self.me = Contact(node_id, OWN_ADDRESS)
        self.rng = seeded(seed, "n0")
        self.codec = codec
        self.said: list[Said] = []
        self.events: list[Event] = []
        self.now_s = 0.0
        self._timers: list[tuple[float, int, NodeTimer]] = []
        self._order = count()

    def now(self) -> float:
        return self.now_s

    def monotonic(self) -> float:
        return self.now_s

    def send(self, to: Address, message: Any) -> None:
        """Queue a message for the check, after a round trip through the codec."""
        data = self.codec.encode(message)
        self.said.append(Said(self.now_s, to, self.codec.decode(data)))

    def after(self, delay_s: float, call: Callable[[], None]) -> NodeTimer:
        """Schedule `call` after `delay_s` of mock time."""
        timer = NodeTimer(call, None)
        due_s = self.now_s + max(0.0, delay_s)
        heapq.heappush(self._timers, (due_s, next(self._order), timer))
        return timer

    def emit(self, event: Event) -> None:
        self.events.append(event)

    def ring_until(self, until_s: float, most: int) -> None:
        """Advance the clock to `until_s`, firing at most `most` timers in order."""
        for _ in range(most):
            if not self._timers or self._timers[0][0] > until_s:
                break
            self.now_s, _, timer = heapq.heappop(self._timers)
            timer.fire()
        self.now_s = until_s


class OneNode:
    """One node of the class under test, among neighbors that the check simulates.

    Parameters
    ----------
    protocol : type
        What `Subject.protocol` returned.
    config : Settings
        The node's settings.
    neighbors : int
        Number of contacts that it gets at the start.
    seed : int
        Seeds the node's generator.
    subnet : int
        Second octet of the neighbors' addresses.
    node_id : int
        The node's id.

    Attributes
    ----------
    neighbors : tuple of Address
        Their addresses.
    """

    MAX_TIMER_CALLS = 10_000

    def __init__(
        self,
        protocol: type[Any],
        config: Any,
        neighbors: int = 8,
        seed: int = 1,
        subnet: int = 1,
        node_id: int = 0,
    ) -> None:
        self.neighbors: tuple[Address, ...] = tuple(
            (f"127.{subnet}.{i >> 8}.{i & 255}", 7000) for i in range(1, neighbors + 1)
        )
        self.codec = protocol.codec
        self.ctx = MockContext(seed, self.codec, node_id)
        self.node = protocol(self.ctx, config)
        self.story: list[str] = []
        self._messages: list[tuple[float, Address, Address, Any]] = []
        for runs in COLLECTORS:
            runs.append(self)
        self.node.bootstrap(self.neighbors)

    def hear(self, sender: Address | int, message: Any) -> list[Said]:
        """Deliver a message to the node through the codec; return what it sends.

        An integer `sender` is the index of a neighbor, from 0.
        """
        who = self.neighbors[sender] if isinstance(sender, int) else sender
        self._tell(f"{self.name_of(who)} -> node: {shown(message)}")
        self._messages.append((self.ctx.now_s, who, OWN_ADDRESS, message))
        try:
            self.node.receive(who, self.codec.decode(self.codec.encode(message)))
        except RemoteProtocolError as error:
            self._tell(f"node refuses it: {error.reason}")
        return self.take()

    def ask(self, verb: str, *args: Any) -> Any:
        """Call a method; the messages that it sends are queued for the check."""
        self._tell(f"you call {verb}()")
        return getattr(self.node, verb)(*args)

    def wait(self, seconds: float) -> list[Said]:
        """Advance the clock; return what the node sends meanwhile."""
        self.ctx.ring_until(self.ctx.now_s + seconds, self.MAX_TIMER_CALLS)
        return self.take()

    def take(self) -> list[Said]:
        """Return and clear the messages that the node has sent."""
        sent, self.ctx.said = self.ctx.said, []
        for at_s, to, message in sent:
            self._messages.append((at_s, OWN_ADDRESS, to, message))
            self._tell(f"node -> {self.name_of(to)}: {shown(message)}", at_s)
        return sent

    def name_of(self, address: Address) -> str:
        """Return the display name of an address."""
        if address in self.neighbors:
            return f"neighbor {self.neighbors.index(address)}"
        return "itself" if address == OWN_ADDRESS else f"stranger {address[0]}"

    def last_events(self, most: int = 10) -> tuple[str, ...]:
        """Return the most recent events, as text."""
        self.take()
        return tuple(self.story[-most:])

    def playback(self) -> Playback:
        """Return the messages so far as a recording for `watch`.

        Simultaneous messages are spaced by a millisecond, which shows their order.
        """
        self.take()
        messages = self._messages[-MAX_MESSAGES:]
        names = {one: self.name_of(one) for one in (OWN_ADDRESS, *self.neighbors)}
        names |= {x: self.name_of(x) for one in messages for x in one[1:3]}
        names[OWN_ADDRESS] = "your node"
        marks: list[Mark] = []
        for at_s, source, target, message in messages:
            shown_s = max(at_s, (marks[-1].at_s if marks else 0.0) + 0.001)
            data = self.codec.encode(message)
            marks.append(mark_of(shown_s, names[source], names[target], message, data))
        nodes = [
            NodeFrame(name, number, address, "alive")
            for number, (address, name) in enumerate(names.items())
        ]
        links = [(names[OWN_ADDRESS], one.name) for one in nodes[1:]]
        return Playback(nodes, marks, links)

    def _tell(self, text: str, at_s: float | None = None) -> None:
        self.story.append(f"T={self.ctx.now_s if at_s is None else at_s:.3f} {text}")


def listed(said: Iterable[Said], node: OneNode) -> str:
    """Summarize the sent messages for a verdict, listing the first four."""
    kept = list(said)
    texts = [f"{shown(one.message)} to {node.name_of(one.to)}" for one in kept[:4]]
    more = f" and {len(kept) - 4} more" if len(kept) > 4 else ""
    return "; ".join(texts) + more if kept else "nothing was sent"
