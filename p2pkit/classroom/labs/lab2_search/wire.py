"""Messages, settings and the base class of the libraries of lab 2."""

from collections import deque
from functools import partial
from typing import Annotated, Any

from msgspec import Meta

from p2pkit.classroom.labs._protocol import LabProtocol, TracingContext
from p2pkit.core import (
    Address,
    Contact,
    Context,
    Event,
    Heard,
    Message,
    MsgpackCodec,
    Operation,
    Protocol,
    Rng,
    Settings,
    topologies,
)
from p2pkit.harness import ProtocolSpec

ID_BYTES = 8
MAX_TEXT = 100
MAX_TRACED_QUERIES = 256

QueryId = Annotated[bytes, Meta(min_length=ID_BYTES, max_length=ID_BYTES)]
Text = Annotated[str, Meta(max_length=MAX_TEXT)]
Count = Annotated[int, Meta(ge=0, le=65_535)]


class Query(Message, frozen=True):
    """A flooded query: its origin, its title, and its remaining TTL."""

    id: QueryId  # drawn at random by the asker
    text: Text  # the title searched for
    asker: Address  # where hits go
    ttl: Count  # remaining hops, including the current one
    hops: Count = 0  # hops taken before the current one


class Walk(Message, frozen=True):
    """A random walker: as `Query`, with steps in place of the TTL, and no id."""

    text: Text
    asker: Address
    steps: Count
    hops: Count = 0


class Hit(Message, frozen=True):
    """A reply to the origin: the sender has the title and is `hops` hops away."""

    text: Text
    hops: Count


class Found(Event, frozen=True):
    """The origin of a search received a hit."""

    text: str
    hops: int


class Matched(Event, frozen=True):
    """For pictures: this node has the title of the search with this id."""

    id: bytes


class Config(Settings, frozen=True, kw_only=True):
    """Settings of a library."""

    ttl: Annotated[int, Meta(ge=1, le=255)] = 7  # the TTL of `Flood`
    ttls: tuple[int, ...] = (1, 2, 3, 5)  # the successive TTLs of `Ring`
    # Seconds that `Ring` waits for a hit before it tries the next TTL
    patience_s: Annotated[float, Meta(gt=0.0)] = 1.0
    # Number of walkers that `Walkers` sends, and maximum hops of each
    walkers: Annotated[int, Meta(ge=1, le=64)] = 4
    steps: Annotated[int, Meta(ge=1, le=10_000)] = 10


class _SearchTracing(TracingContext):
    """Reports where each query or walker starts, arrives, and is answered."""

    def __init__(self, inner: Context) -> None:
        super().__init__(inner)
        self.library: SearchProtocol | None = None  # the node of this context
        self.query_ids: deque[bytes] = deque(maxlen=MAX_TRACED_QUERIES)
        self.open_searches: dict[int, tuple[str, list[Hit]]] = {}  # title and hits

    def send(self, to: Address | Contact, message: Any) -> None:
        if (
            self.sender is None
            and isinstance(message, Query | Walk)
            and not message.hops
        ):
            self._report(message, 0)
        self.inner.send(to, message)

    def on_receipt(self, message: Any) -> None:
        if isinstance(message, Query | Walk):
            self._report(message, message.hops + 1)
            return
        for text, hits in self.open_searches.values():
            if text == message.text:
                hits.append(message)

    def search(
        self, node: SearchProtocol, text: str, *args: Any, **options: Any
    ) -> Any:
        """Call the student's `search`, and return its hits as the lecture's does.

        They are collected until that method ends, and at least for `Config.patience_s`.
        """
        start = partial(type(node).search, node, text, *args, **options)  # type: ignore[misc]
        if self.sender is not None or node._async_tasks.current is not None:
            return start()  # the class calls it itself

        async def search() -> Any:
            hits: list[Hit] = []
            self.open_searches[id(hits)] = text, hits
            end_s = self.inner.now() + node.config.patience_s
            earlier = node.hits.pop(text, 0)  # or a ring would stop at once
            try:
                if isinstance(result := start(), Operation):
                    result = await result
                await Protocol.sleep(node, max(0.0, end_s - self.inner.now()))
            finally:
                del self.open_searches[id(hits)]
                if earlier:
                    node.hits[text] = node.hits.get(text, 0) + earlier
            return hits if result is None else result

        return node._async_tasks.start(search(), target=0)

    def _report(self, message: Query | Walk, hops: int) -> None:
        walkers_id = f"{message.asker} {message.text}".encode()
        search_id = message.id if isinstance(message, Query) else walkers_id
        if isinstance(message, Query):  # of which only the first copy is news
            if message.id in self.query_ids:
                return
            self.query_ids.append(message.id)
        self.inner.emit(Heard(search_id, self.sender, hops))
        if hops and self.library is not None and message.text in self.library.shelf:
            self.inner.emit(Matched(search_id))


class SearchProtocol(LabProtocol):
    """A `Protocol` that shares titles, and counts the hits of its searches.

    Attributes
    ----------
    ctx : Context
        ``ctx.send(peer, message)``, ``ctx.after(delay_s, call)``, ``ctx.emit(event)``,
        ``ctx.me.address``, and ``ctx.rng``, your only source of randomness.
    config : Config
        Settings.
    contacts : tuple of Address
        The neighbors; queries go only to them. Hits go straight to the asker.
    shelf : dict
        The titles that this library shares.
    hits : dict
        The number of hits received, by title.
    """

    codec = MsgpackCodec(Query, Walk, Hit)
    Config = Config
    description = "p2pkit.classroom._lab_descriptions:SEARCH"
    _unread_results = ("search",)  # the lecture's returns its hits
    _tracing = _SearchTracing  # for pictures

    def __init__(self, ctx: Context, config: Any) -> None:
        super().__init__(ctx, config)
        self.shelf: dict[str, bool] = {}
        self.hits: dict[str, int] = {}
        if isinstance(self.ctx, _SearchTracing):
            self.ctx.library = self
        # In a `Cluster`, a call of your `search` waits for its hits, and returns them.
        if isinstance(self.ctx, _SearchTracing) and hasattr(type(self), "search"):
            self.search = partial(self.ctx.search, self)

    def share(self, text: str) -> None:
        """Add a title to those that this node offers to searches."""
        self.shelf[text] = True

    def found(self, text: str) -> int:
        """Return how many hits for a title have arrived."""
        return self.hits.get(text, 0)

    def new_id(self) -> bytes:
        """Return an id for a new query."""
        return self.ctx.rng.randbytes(ID_BYTES)

    def receive(self, sender: Address, message: Query | Walk | Hit) -> None:
        """Dispatch a message; you implement `on_query` and `on_walk`."""
        if isinstance(message, Hit):
            self.hits[message.text] = self.hits.get(message.text, 0) + 1
            self.ctx.emit(Found(message.text, message.hops))
        elif isinstance(message, Query):
            self.on_query(sender, message)
        else:
            self.on_walk(sender, message)

    def on_query(self, sender: Address, query: Query) -> None:
        """Handle a flooded query; does nothing by default."""

    def on_walk(self, sender: Address, walk: Walk) -> None:
        """Handle a random walker; does nothing by default."""


Library = SearchProtocol  # its name in earlier handouts


class Parameters(Settings, frozen=True, kw_only=True):
    """The parameters that differ per student."""

    # Libraries in your network, and neighbors of each
    nodes: int
    degree: int
    # As in `Config`
    walkers: int
    steps: int
    asker: int  # origin of the search in your own run
    seed: int  # of your network, and of your own run


def draw(rng: Rng) -> Parameters:
    """Draw the parameters of one student."""
    return Parameters(
        nodes=2 * rng.randint(20, 30),
        degree=rng.choice((4, 5)),
        walkers=rng.choice((3, 4, 5)),
        steps=rng.randint(8, 12),
        asker=rng.randrange(40),
        seed=rng.randrange(1_000_000),
    )


SPEC = ProtocolSpec(
    codec=SearchProtocol.codec,
    config=Config,
    verbs=("search", "share", "found"),
    events=(Found,),
    messages=(Query, Walk, Hit),
)

UNLIMITED_TTL = 100
"""A TTL that is effectively unlimited in networks of about 100 nodes."""


def config_of(case: Any, **changes: Any) -> Config:
    """Return the node settings for a test case."""
    return Config.of(Config(walkers=case["walkers"], steps=case["steps"]), **changes)


def network_of(case: Any, seed: int) -> topologies.Links:
    """Return a random regular graph: all nodes have the same degree."""
    return topologies.regular(case["nodes"], case["degree"], seed)
