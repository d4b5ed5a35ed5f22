"""Search rules: interchangeable strategies on one overlay.

A rule has two halves. At the originator, a `Rule` sends the query and controls the
search. At every other node, a `Course` forwards it. Most courses travel in the query,
in our own GGEP extension, which other servents ignore. So one overlay serves all rules
at once, and a third-party servent simply floods within the TTL.

To add a rule, subclass both and pass the course to your servent as `courses`.
Read next: ``flooding.py``, ``expanding_ring.py``, ``random_walk.py``.
"""

import struct
from collections.abc import Callable
from typing import TYPE_CHECKING, Union

import msgspec

from p2pkit.core import (
    NO_TIMER,
    Address,
    BothContext,
    Recent,
    RemoteProtocolError,
    Settings,
)
from p2pkit.protocols.gnutella import messages

if TYPE_CHECKING:
    from p2pkit.protocols.gnutella.config import GnutellaConfig
    from p2pkit.protocols.gnutella.links import Link
    from p2pkit.protocols.gnutella.messages import Query
    from p2pkit.protocols.gnutella.random_walk import Walker
    from p2pkit.protocols.gnutella.router import Router, Search


EXTENSION = "P2PK"
"""The name of the GGEP extension that carries a `Course` in a query."""


class Rule(Settings, frozen=True, kw_only=True):
    """The originator's side of a search strategy; its fields are its settings."""

    def begin(self, router: "Router", search: "Search") -> None:
        """Send the first query; timers may send more until `search.done`."""
        raise NotImplementedError

    def lasts_s(self, config: "GnutellaConfig") -> float:
        """Return how long a search waits for hits, in seconds."""
        return config.search_s


class Course(msgspec.Struct, frozen=True, array_like=True, tag=True, gc=False):
    """The forwarding rule of a query; its fields travel in the query."""

    def relay(
        self, router: "Router", link: "Link", query: "Query", is_news: bool
    ) -> None:
        """Forward a query that arrived on `link` and has been answered locally.

        Parameters
        ----------
        router : Router
            Provides the candidate links and sends the query.
        link : Link
            The incoming link.
        query : Query
            The query as received.
        is_news : bool
            Whether this servent sees it for the first time.
        """
        raise NotImplementedError

    def crossed(self, query: "Query") -> int:
        """Return the number of links that a received query has crossed."""
        return query.hops + 1

    @property
    def is_far(self) -> bool:
        """Whether the query, and so its hits, may travel beyond the TTL limit."""
        return False


class Courses:
    """The codec for the forwarding rules that a servent class supports.

    Parameters
    ----------
    plain : Course
        The default for a query that carries no rule.
    *kinds : type
        The `Course` types that a query may carry.
    """

    def __init__(self, plain: Course, *kinds: type[Course]) -> None:
        self.plain = plain
        self._encode = msgspec.msgpack.Encoder().encode
        self._decode = msgspec.msgpack.Decoder(Union[kinds]).decode  # noqa: UP007

    def write(self, course: Course) -> bytes:
        """Encode a forwarding rule as a GGEP extension."""
        if course == self.plain:
            return b""
        return messages.write_ggep({EXTENSION: self._encode(course)})

    def read(self, query: "Query") -> Course:
        """Return the forwarding rule of a query.

        Raises
        ------
        RemoteProtocolError
            If the extension is malformed.
        """
        start = query.ext.find(messages.GGEP_MAGIC)
        if start < 0:
            return self.plain
        data = messages.read_ggep(query.ext[start:])[0].get(EXTENSION)
        if data is None:
            return self.plain
        try:
            course: Course = self._decode(data)
        except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
            raise RemoteProtocolError("malformed forwarding rule") from error
        return course

    def bare(self, query: "Query") -> "Query":
        """Strip a query's extensions if they carry one of our forwarding rules."""
        if self.read(query) == self.plain:
            return query
        return msgspec.structs.replace(query, ext=b"")


# Checking: walkers ask the originator whether the search is still running.
#
# Request and reply are direct datagrams. A walker that gets no reply stops. A servent
# that is asked about an unknown search says no, so naming another node as the
# originator gains an attacker nothing. Read first: ``random_walk.py``.

CHECK_REQUEST = 1
CHECK_REPLY = 2

REQUEST_FORMAT = struct.Struct("<H")
REPLY_FORMAT = struct.Struct("<H?")

MAX_PENDING_CHECKS = 4096
"""Maximum walkers awaiting a reply; beyond it the oldest is dropped."""

MAX_TRIES = 2
"""Maximum times a walker asks its originator whether to continue; UDP is lossy."""


class WalkerCheck:
    """A pending request that asks the originator whether a walker may continue."""

    def __init__(self, home: Address, go_on: Callable[[], None]) -> None:
        self.origin = home
        self.resume = go_on
        self.tries = 0
        self.timer = NO_TIMER


class WalkerChecks:
    """The pending walker checks at one servent.

    `ctx` is the node's driver and `check_s` the timeout of a check. `asked` maps the
    GUID of each of our own queries to its search.
    """

    def __init__(
        self, ctx: BothContext, check_s: float, asked: dict[bytes, Search]
    ) -> None:
        self.ctx = ctx
        self.check_s = check_s
        self.searches = asked
        self._waiting = Recent[tuple[bytes, int], WalkerCheck](MAX_PENDING_CHECKS)

    def ask(self, guid: bytes, walker: Walker, go_on: Callable[[], None]) -> None:
        """Check with a walker's originator, and call `go_on` if it may continue."""
        if walker.home == self.ctx.me.address:
            if self._is_wanted(guid):
                go_on()
            return
        key = (guid, walker.number)
        if key not in self._waiting:
            self._waiting.put(key, WalkerCheck(walker.home, go_on))
            self._send_check(key)

    def on_vendor(self, sender: Address, message: messages.Vendor) -> None:
        """Handle a walker's check request, or the reply to one of ours.

        Raises `RemoteProtocolError` if it is malformed or unsolicited.
        """
        try:
            if message.selector == CHECK_REQUEST:
                (number,) = REQUEST_FORMAT.unpack(message.data)
                data = REPLY_FORMAT.pack(number, self._is_wanted(message.guid))
                reply = messages.vendor_message(message.guid, CHECK_REPLY, data)
                self.ctx.send(sender, reply)
            elif message.selector == CHECK_REPLY:
                number, goes_on = REPLY_FORMAT.unpack(message.data)
                self._on_answer(sender, message.guid, number, goes_on)
        except struct.error as error:
            raise RemoteProtocolError("malformed payload") from error

    def stop(self) -> None:
        for check in self._waiting.values():
            check.timer.cancel()
        self._waiting.clear()

    def _on_answer(
        self, sender: Address, guid: bytes, number: int, goes_on: bool
    ) -> None:
        check = self._waiting.get((guid, number))
        if check is None or check.origin != sender:
            raise RemoteProtocolError("check reply for an unknown walker")
        del self._waiting[guid, number]
        check.timer.cancel()
        if goes_on:
            check.resume()

    def _send_check(self, key: tuple[bytes, int]) -> None:
        check = self._waiting.get(key)
        if check is None:
            return
        if check.tries == MAX_TRIES:
            del self._waiting[key]
            return
        check.tries += 1
        check.timer = self.ctx.after(self.check_s, lambda: self._send_check(key))
        data = REQUEST_FORMAT.pack(key[1])
        request = messages.vendor_message(key[0], CHECK_REQUEST, data)
        self.ctx.send(check.origin, request)

    def _is_wanted(self, guid: bytes) -> bool:
        search = self.searches.get(guid)
        return search is not None and not search.done
