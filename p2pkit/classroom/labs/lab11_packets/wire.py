"""Messages, parameters and the node of lab 11, a peer exchange protocol (PEX)."""

from collections.abc import Sequence
from pkgutil import resolve_name
from typing import Any, ClassVar

from p2pkit.classroom.labs._protocol import LabProtocol
from p2pkit.core import Address, Context, Message, Rng, Settings

TXIDS = 1 << 16
NO_COOKIE = bytes(8)
AGENTS = b"otter/1.4", b"heron/0.12.3", b"kelp/2"


class Query(Message, frozen=True):
    """A request for `count` peers, from a program that calls itself `agent`."""

    txid: int
    count: int
    cookie: bytes = NO_COOKIE
    agent: bytes = b""


class Peers(Message, frozen=True):
    """The response to a query. The addresses are data: no node contacts them."""

    txid: int
    peers: tuple[Address, ...]


class Retry(Message, frozen=True):
    """A request to repeat the query `txid` with a cookie of eight bytes."""

    txid: int
    cookie: bytes


class _LazyCodec:
    """Imports the codec on use: it solves the lab, so the sandbox must not hold it."""

    def __get__(self, node: object, owner: type) -> Any:
        return resolve_name(f"{__package__}.codec:CODEC")


class PexProtocol(LabProtocol):
    """A node that answers queries, and polls its first contact about once a second."""

    codec: ClassVar[Any] = _LazyCodec()

    def __init__(self, ctx: Context, config: Settings) -> None:
        super().__init__(ctx, config)
        self.period_s = 1.0
        self._txid = ctx.rng.randrange(TXIDS)
        self._cookie = NO_COOKIE
        self._count = ctx.rng.randint(2, 6)
        self._agent = ctx.rng.choice(AGENTS)

    def bootstrap(self, contacts: Sequence[Address]) -> None:
        """Start polling, unless this is the first node."""
        super().bootstrap(contacts)
        if contacts:
            self._server = contacts[0]
            self.ctx.after(self.ctx.rng.random(), self._poll)

    def receive(self, sender: Address, message: Any) -> None:
        """Handle a query, or a request to repeat the latest one."""
        if isinstance(message, Query):
            self.on_query(sender, message)
        elif isinstance(message, Retry) and message.txid == self._txid:
            self._cookie = message.cookie  # also used for all later queries
            self._send_query()

    def on_query(self, sender: Address, query: Query) -> None:
        """Decide what to do about a query; this node answers every one."""
        self.answer(sender, query)

    def answer(self, to: Address, query: Query) -> None:
        """Send as many peers as a query asks for, from a documentation network."""
        hosts = self.ctx.rng.sample(range(1, 255), query.count)
        peers = tuple((f"203.0.113.{host}", 6881 + host % 9) for host in hosts)
        self.ctx.send(to, Peers(query.txid, peers))

    def _poll(self) -> None:
        self._txid = (self._txid + 1) % TXIDS
        self._send_query()
        self.ctx.after(self.period_s * self.ctx.rng.uniform(0.5, 1.5), self._poll)

    def _send_query(self) -> None:
        query = Query(self._txid, self._count, self._cookie, self._agent)
        self.ctx.send(self._server, query)


Node = PexProtocol  # its name in earlier handouts


class Parameters(Settings, frozen=True, kw_only=True):
    """The parameters that differ per student."""

    clients: int
    seed: int  # of the student's own capture and run


def draw(rng: Rng) -> Parameters:
    """Draw the parameters of one student."""
    return Parameters(clients=rng.randint(7, 9), seed=rng.randrange(1_000_000))
