"""The index server: it assigns ids, answers searches, and relays callback requests.

It stores no content. Its index is built from the offers of logged-in clients, which are
dropped with their connections.
"""

import operator
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from functools import partial
from itertools import islice
from typing import Any, ClassVar

from p2pkit import core
from p2pkit.core import Address, Edge, Event, Operation, Protocol, StreamContext, Timer
from p2pkit.protocols.keywords import words
from p2pkit.systems.edonkey.protocol import messages as m
from p2pkit.systems.edonkey.protocol import wire
from p2pkit.systems.edonkey.protocol.config import EdonkeyConfig
from p2pkit.systems.edonkey.protocol.files import MAX_FILE_BYTES

MAX_HITS = 200
MAX_SOURCES = 50
MAX_TEXT_BYTES = 800  # of an offer's name and type, so that all hits fit one frame
UTF8_FLAG = 0x10

COMPARISONS = (
    operator.eq, operator.gt, operator.lt, operator.ge, operator.le, operator.ne,
)  # fmt: skip


class ClientLoggedIn(Event, frozen=True):
    """The server has assigned a client id."""

    address: Address
    client_id: int
    is_low: bool


@dataclass
class Client:
    """A connection to the server."""

    stream: Address
    timer: Timer  # for its login, then for the test connection
    user: bytes = b""
    address: Address | None = None  # where it claims to listen
    endpoint: m.Endpoint = m.NO_ENDPOINT  # until it is logged in
    offers: dict[bytes, tuple[m.FileInfo, frozenset[str]]] = field(default_factory=dict)


def matches(query: m.Query, file: m.FileInfo, keywords: frozenset[str]) -> bool:
    """Return whether a file with these keywords satisfies a search tree."""
    if isinstance(query, str):
        wanted = words(query)
        return bool(wanted) and wanted <= keywords
    if isinstance(query, m.Operator):
        left, right = (matches(operand, file, keywords) for operand in query[1:])
        return (left and right, left or right, left and not right)[query.code]
    if isinstance(query.value, str):
        texts = {wire.KIND: file.kind, wire.EXTENSION: file.name.rpartition(".")[2]}
        return texts.get(query.tag, "").lower() == query.value.lower().lstrip(".")
    number = {wire.SIZE: file.size_bytes, wire.SOURCES: file.sources}.get(query.tag)
    return number is not None and COMPARISONS[query.comparison](number, query.value)


class Ed2kServer(Protocol):
    """An eDonkey index server; its contacts are the other servers that it lists."""

    codec: ClassVar[wire.EdonkeyCodec] = wire.EdonkeyCodec()
    framing: ClassVar[wire.EdonkeyFraming] = wire.EdonkeyFraming()
    carrier: ClassVar[str] = "stream"
    Config: ClassVar[type[EdonkeyConfig]] = EdonkeyConfig
    ctx: StreamContext
    config: EdonkeyConfig

    def __init__(self, ctx: StreamContext, config: EdonkeyConfig | None = None) -> None:
        super().__init__(ctx, self.Config.of(config))
        self.clients: dict[Address, Client] = {}
        self.index: dict[bytes, dict[Address, Client]] = {}  # the sources of each file
        self._probes: set[Address] = set()  # test connections, until they are closed
        self._endpoint = m.Endpoint.at(ctx.me.address)
        self._offers = self._last_low_id = 0

    def bootstrap(self, contacts: Sequence[Address]) -> Operation[Any]:
        """Start serving, and list `contacts` as other servers."""
        return super().bootstrap(
            [m.Endpoint.at(contact).address for contact in contacts[:255]]
        )

    def on_connected(self, stream: Address) -> None:
        if stream in self._probes:
            self.ctx.send(stream, m.Hello(m.user_hash(self.ctx.me.id), self._endpoint))
        else:
            close = partial(self.ctx.close, stream)
            timer = self.ctx.after(self.config.timeout_s, close)
            self.clients[stream] = Client(stream, timer)

    def on_closed(self, stream: Address) -> None:
        if stream in self._probes:
            self._probes.remove(stream)
            self._end_probe(stream, None)
        elif client := self.clients.pop(stream, None):
            client.timer.cancel()
            self._offers -= len(client.offers)
            for file_hash in client.offers:
                del self.index[file_hash][stream]
                if not self.index[file_hash]:
                    del self.index[file_hash]

    def receive(self, stream: Address, message: Any) -> None:
        if (client := self.clients.get(stream)) is None:
            if isinstance(message, m.HelloAnswer):
                self._end_probe(stream, message.user)
            return
        match message:
            case m.Unsupported():
                pass
            case m.Login() if client.address is None:
                self._probe(client, message)
            case _ if client.address is None:
                raise core.RemoteProtocolError("not logged in")
            case m.OfferFiles():
                self._add(client, message.files)
            case m.Search():
                hits = islice(self._search(message.query), MAX_HITS)
                self.ctx.send(stream, m.SearchResult(tuple(hits)))
            case m.GetSources():
                holders = self.index.get(message.hash, {}).values()
                peers = (holder.endpoint for holder in holders if holder is not client)
                sources = [peer for peer in peers if peer.id]
                some = self.ctx.rng.sample(sources, min(len(sources), MAX_SOURCES))
                self.ctx.send(stream, m.FoundSources(message.hash, tuple(some)))
            case m.CallbackRequest():
                self._relay(client, message.id)
            case m.GetServerList():
                others = tuple(map(m.Endpoint.at, self.contacts))
                self.ctx.send(stream, m.ServerList(others))
            case _:
                raise core.RemoteProtocolError("unexpected message")

    def _probe(self, client: Client, login: m.Login) -> None:
        """Connect back to a new client; it gets a high id only if it responds."""
        address = client.address = client.stream[0], login.endpoint.port
        client.user = login.user
        client.timer.cancel()
        give_up = partial(self._end_probe, address, None)
        client.timer = self.ctx.after(self.config.probe_s, give_up)
        if not address[1] or address in self.clients or address == self.ctx.me.address:
            self._admit(client, address, is_reachable=False)
        elif address not in self._probes:
            self._probes.add(address)
            self.ctx.connect(address)

    def _end_probe(self, address: Address, user: bytes | None) -> None:
        for client in self.clients.values():
            if client.address == address and not client.endpoint.id:
                self._admit(client, address, is_reachable=client.user == user)
        if address in self._probes:
            self.ctx.close(address)

    def _admit(self, client: Client, address: Address, *, is_reachable: bool) -> None:
        client.timer.cancel()
        endpoint = m.Endpoint.at(address)
        if not is_reachable or endpoint.is_low:  # an address that ends in .0 looks low
            self._last_low_id = self._last_low_id % (m.LOW_ID_LIMIT - 1) + 1
            endpoint = endpoint._replace(id=self._last_low_id)
        client.endpoint = endpoint
        self.ctx.send(client.stream, m.IdChange(endpoint.id, UTF8_FLAG))
        self.ctx.send(client.stream, m.ServerStatus(len(self.clients), len(self.index)))
        self.ctx.emit(ClientLoggedIn(address, endpoint.id, endpoint.is_low))

    def _add(self, client: Client, files: Sequence[m.FileInfo]) -> None:
        refused = 0
        for file in files:
            is_new = file.hash not in client.offers
            is_full = len(client.offers) >= self.config.max_files
            is_full |= self._offers >= self.config.max_indexed
            is_valid = 0 < len((file.name + file.kind).encode()) <= MAX_TEXT_BYTES
            if (is_new and is_full) or not is_valid or file.size_bytes > MAX_FILE_BYTES:
                refused += 1
                continue
            self._offers += is_new
            client.offers[file.hash] = file, words(file.name)
            self.index.setdefault(file.hash, {})[client.stream] = client
        if refused:
            text = f"{refused} files were not indexed: invalid, or over the limit"
            self.ctx.send(client.stream, m.ServerMessage(text))

    def _search(self, query: m.Query) -> Iterator[m.FileInfo]:
        for file_hash, holders in self.index.items():
            for client in holders.values():  # each may use another name
                offer, keywords = client.offers[file_hash]
                file = offer._replace(owner=client.endpoint, sources=len(holders))
                if matches(query, file, keywords):
                    yield file
                    break

    def _relay(self, caller: Client, low_id: int) -> None:
        """Ask a low-id client to connect to the caller, which must be reachable."""
        clients = self.clients.values()
        called = next((x for x in clients if x.endpoint.id == low_id), None)
        if called is None or caller.endpoint.is_low or not 0 < low_id < m.LOW_ID_LIMIT:
            self.ctx.send(caller.stream, m.CallbackFailed())
        else:
            self.ctx.send(called.stream, m.CallbackRequested(caller.endpoint))

    def neighbors(self) -> Iterator[Edge]:
        """Yield the other servers, and the clients labeled high id or low id."""
        yield from super().neighbors()
        for client in self.clients.values():
            if client.address and client.endpoint.id:
                kind = "low id" if client.endpoint.is_low else "high id"
                yield edge(self.ctx, kind, client.address)

    def inspect(self) -> dict[str, Any]:
        """Return the numbers of clients and indexed files."""
        clients = len(self.clients)
        files = len(self.index)
        return {"role": "server", "clients": clients, "files": files}


def edge(ctx: StreamContext, kind: str, address: Address) -> Edge:
    """Return an edge to the node that listens at an address."""
    return Edge(kind, core.Contact(Protocol.choose_id(ctx.rng, address, None), address))
