"""Links: a servent's connections and their three-step handshake.

The initiator sends ``GNUTELLA CONNECT/0.6`` and its capabilities. The other side
responds 200, or 503 with addresses to try. The initiator confirms with 200, and then
both send messages. The two-line handshake of version 0.4 is also accepted. A crawler
identifies itself, receives our list of peers, and disconnects.

One port serves everything: the first line of an incoming connection shows whether it is
a link, a file request or a file push. Until then it has few resources and a short
timeout.
Source: RFC-Gnutella 0.6, section 2.1. Read next: ``upkeep.py``.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from enum import Enum
from functools import lru_cache
from typing import Any, Protocol

from p2pkit.core import (
    Address,
    BothContext,
    RemoteProtocolError,
    Timer,
    format_address,
)
from p2pkit.protocols.gnutella.config import GnutellaConfig
from p2pkit.protocols.gnutella.host_cache import (
    HostCache,
    read_host,
    read_hosts,
    write_hosts,
)
from p2pkit.protocols.gnutella.messages import MAX_TTL, Bye, new_guid
from p2pkit.protocols.gnutella.wire import Greeting, Text


class Stage(Enum):
    """How far a handshake is; what moves it is in `TURNS`."""

    OPENED = "the stream is there, and whoever opened it is to speak"
    OFFERED = "we have said CONNECT"
    ANSWERED = "we have said 200 to an offer"
    OPEN = "both have said 200"


class Link:
    """A stream, and what its handshake has brought.

    Attributes
    ----------
    stream : Address
        Where the stream comes from, or goes to.
    peer : Address
        Where the peer listens, as far as we know.
    is_listening : bool
        Whether we have dialed it there, or it has said so; else `peer` is only where
        its stream comes from, and nobody else is to try that.
    stage : Stage
        How far the handshake is.
    role : str
        What the picture calls the link.
    degree : int
        Links that the peer has, if it has said so; else 0.
    has_table : bool
        Whether the peer sends and reads query tables.
    greeting : Greeting
        What the peer said last in the handshake.
    """

    __slots__ = (
        "_deadline", "degree", "greeting", "has_table", "is_listening", "offenses",
        "ours", "peer", "pongs_due", "quiet_rounds", "role", "stage", "stream",
    )  # fmt: skip

    def __init__(self, stream: Address, ours: bool) -> None:
        self.stream = self.peer = stream
        self.ours = self.is_listening = ours
        self.stage = Stage.OPENED
        self.role = "stream"
        self.degree = 0
        self.has_table = False
        self.greeting = Greeting("")
        self._deadline: Timer | None = None
        self.offenses = 0
        self.pongs_due = 0
        self.quiet_rounds = 0

    def set_deadline(self, timer: Timer | None) -> None:
        """Have a timer end the link unless it is open by then; None for no timer."""
        if self._deadline is not None:
            self._deadline.cancel()
        self._deadline = timer

    @property
    def is_kin(self) -> bool:
        """Whether the peer is a servent of ours, and knows what only those say."""
        return self.greeting.header("user-agent").startswith(AGENT)

    @property
    def is_open(self) -> bool:
        """Whether messages may cross it."""
        return self.stage is Stage.OPEN


MAX_SILENT = 64
"""Streams of others that may be silent yet, or as many as there may be links."""


REST_S = 60.0
"""How long a stranger is not dialed that wants no link: gtk-gnutella bans for minutes
who opens more than two streams in one."""


class Links:
    """The links of one servent, and those that are about to be."""

    def __init__(
        self,
        ctx: BothContext,
        config: GnutellaConfig,
        streams: Streams,
        speech: Speech,
    ) -> None:
        self.ctx, self.config, self.streams = ctx, config, streams
        self.hosts = speech.hosts
        self.handshake = Handshake(self, speech)
        self.on_up: Callable[[Link], None]  # set by the node, as the three below
        self.on_down: Callable[[Link], None]
        self.on_http: Callable[[Address, Text], None]
        self.by_stream: dict[Address, Link] = {}
        self._by_peer: dict[Address, dict[Address, Link]] = {}  # and by stream
        self._silent: dict[Address, None] = {}  # streams of who has not spoken yet
        self.dialing: dict[Address, None] = {}
        self.resting: dict[Address, None] = {}  # who wants no link for a while
        self.in_use: dict[Address, Link] = {}  # the open ones, by stream

    def open(self) -> Collection[Link]:
        """Return the links that messages may cross, the oldest first."""
        return self.in_use.values()

    def to(self, peer: Address) -> list[Link]:
        """Return the links to a peer, open or about to be."""
        return list(self._by_peer.get(peer, {}).values())

    def count_with(self, link: Link) -> int:
        """Return how many peers there are or are agreed on, that of `link` among them.

        Who has not said anything yet takes nobody's place.
        """
        return len(self._by_peer) - len(self._silent) + (link.stream in self._silent)

    def peers(self) -> set[Address]:
        """Return who is linked, or about to be by our own wish."""
        return self._by_peer.keys() | self.dialing.keys()

    def dial(self, peer: Address) -> None:
        """Open a link; `on_up` or `on_down` follows."""
        is_known = peer in self._by_peer or peer in self.dialing
        if not is_known and self.streams.dial(peer, self):
            self.dialing[peer] = None

    def close(self, link: Link, code: int = 0, reason: str = "") -> None:
        """Close a link, with a word for its peer if it is open, and say so here."""
        if link.stream not in self.by_stream:
            return
        self._forget(link)
        if link.is_open and reason:
            bye = Bye(guid=new_guid(self.ctx.rng), code=code, reason=reason)
            self.streams.send(link.stream, bye)
        self.streams.close(link.stream)
        self._ended(link)

    def leave(self, link: Link) -> None:
        """Close a link that its peer does not want."""
        self._spare(link)
        self.close(link)

    def refuse(self, link: Link, reason: str) -> None:
        """Close a link whose peer broke a rule.

        Raises
        ------
        RemoteProtocolError
            Always, with the reason.
        """
        self.close(link, 400, reason)
        raise RemoteProtocolError(reason)

    def opened(self, link: Link) -> None:
        """Take a link into use, whose handshake has ended well."""
        link.stage = Stage.OPEN
        link.set_deadline(None)
        self.in_use[link.stream] = link
        for other in self.to(link.peer):
            if other is not link:
                self.close(other)
        if link.is_listening:
            self.hosts.confirm(link.peer)
        self.on_up(link)

    def on_open(self, stream: Address, ours: bool) -> None:
        link = self.by_stream[stream] = Link(stream, ours)
        self._by_peer.setdefault(link.peer, {})[stream] = link
        self.dialing.pop(stream, None)
        wait_s = self.config.handshake_s
        link.set_deadline(self.ctx.after(wait_s, lambda: self._on_late(link)))
        if ours:
            self.handshake.offer(link)
            return
        self._silent[stream] = None
        if len(self._silent) > max(MAX_SILENT, self.config.max_links):
            self.refuse(link, "too many handshakes at once")

    def on_close(self, stream: Address) -> None:
        """Hear that a stream is gone, or never came to be."""
        link = self.by_stream.get(stream)
        if link is not None:
            self._spare(link)
            self._forget(link)
        else:
            self.dialing.pop(stream, None)
            self.hosts.forget(stream)
            link = Link(stream, ours=True)
        self._ended(link)

    def on_text(self, stream: Address, text: Text) -> None:
        """Take the next step of a handshake, or see that this is none."""
        link = self.by_stream[stream]
        if isinstance(text, Greeting):
            self.handshake.on_greeting(link, text)
            self._silent.pop(stream, None)
        elif link.stage is not Stage.OPENED:
            self.refuse(link, "out of turn")
        else:
            self._forget(link)
            link.set_deadline(None)
            self.on_http(stream, text)

    def rename(self, link: Link, peer: Address) -> None:
        """Hear where the peer of a link listens."""
        self._unname(link)
        link.peer, link.is_listening = peer, True
        self._by_peer.setdefault(peer, {})[link.stream] = link

    def stop(self) -> None:
        for link in list(self.by_stream.values()):
            self.close(link, 200, "Leaving")

    def rest(self, peer: Address) -> None:
        """Have nobody call a peer for a while, though it was known from the start."""
        self.resting[peer] = None
        self.ctx.after(REST_S, lambda: self.resting.pop(peer, None))

    def _spare(self, link: Link) -> None:
        """Leave a stranger in peace for a while, for it wants no link."""
        if not link.is_kin and self.hosts.forget(link.peer):
            self.rest(link.peer)
            self.ctx.after(REST_S, lambda: self.hosts.add(link.peer))

    def _forget(self, link: Link) -> None:
        del self.by_stream[link.stream]
        self._silent.pop(link.stream, None)
        self._unname(link)

    def _unname(self, link: Link) -> None:
        streams = self._by_peer[link.peer]
        del streams[link.stream]
        if not streams:
            del self._by_peer[link.peer]

    def _ended(self, link: Link) -> None:
        link.set_deadline(None)
        self.in_use.pop(link.stream, None)
        self.on_down(link)

    def _on_late(self, link: Link) -> None:
        if self.by_stream.get(link.stream) is link and not link.is_open:
            self.leave(link)
            raise RemoteProtocolError("handshake too slow")


# Handshake: who may say what, when, and what follows from it.

CONNECT, CONNECT_04 = "GNUTELLA CONNECT/0.6", "GNUTELLA CONNECT/0.4"
OK, OK_04 = "GNUTELLA/0.6 200 OK", "GNUTELLA OK"
BUSY, TWICE = "GNUTELLA/0.6 503 Busy", "GNUTELLA/0.6 503 Already connected"


class Line(Enum):
    """What the first line of a block means."""

    OFFER = "GNUTELLA CONNECT/"
    OFFER_04 = CONNECT_04
    ACCEPT = "GNUTELLA/0.6 200"
    ACCEPT_04 = OK_04
    REFUSE = "GNUTELLA/0.6 "
    NONSENSE = "anything else"


EXACT = {one.value: one for one in (Line.OFFER_04, Line.ACCEPT_04)}
BEGINS = Line.OFFER, Line.ACCEPT, Line.REFUSE

TURNS: dict[tuple[Stage, Line], str] = {
    (Stage.OPENED, Line.OFFER): "_on_offer",
    (Stage.OPENED, Line.OFFER_04): "_on_offer_04",
    (Stage.OFFERED, Line.ACCEPT): "_on_answer",
    (Stage.OFFERED, Line.ACCEPT_04): "_on_agreed",
    (Stage.OFFERED, Line.REFUSE): "_on_refusal",
    (Stage.ANSWERED, Line.ACCEPT): "_on_agreed",
    (Stage.ANSWERED, Line.REFUSE): "_on_refusal",
}
"""Who may say what, when; all else ends the stream."""

TRIES = "x-try", "x-try-ultrapeers"

NAMES = "listen-ip", "node", "x-my-address"
"""Headers that say where a servent listens; which one depends on its vendor."""


class Handshake:
    """Takes the steps."""

    def __init__(self, links: Links, speech: Speech) -> None:
        self.links, self.speech = links, speech

    def offer(self, link: Link) -> None:
        link.stage = Stage.OFFERED
        self.speech.say(link, CONNECT)

    def on_greeting(self, link: Link, greeting: Greeting) -> None:
        """Take the next step.

        Raises `RemoteProtocolError` if the peer says what is not its turn to say.
        """
        headers = *greeting.headers, *link.greeting.headers  # the latest counts
        link.greeting = Greeting(greeting.line, headers)
        for name in TRIES:
            for address in read_hosts(greeting.header(name)):
                self.links.hosts.add(address)
        step = TURNS.get((link.stage, meaning(greeting.line)))
        if step is None:
            self.links.refuse(link, "out of turn")
        else:
            getattr(self, step)(link)

    def _on_offer(self, link: Link) -> None:
        self._hear_name(link)
        if link.greeting.header("crawler"):
            self._end(link, OK)
        elif self._is_crossing(link):
            self._end(link, TWICE)
        elif line := self.speech.objection(link, self.links.count_with(link)):
            self._end(link, line)
        else:
            link.stage = Stage.ANSWERED
            self.speech.say(link, OK)

    def _on_offer_04(self, link: Link) -> None:
        if self.speech.objection(link, self.links.count_with(link)):
            self.links.close(link)  # there was no word for that
        else:
            self.speech.say(link, OK_04)
            self._on_agreed(link)

    def _on_answer(self, link: Link) -> None:
        if line := self.speech.second_thoughts(link):
            self.links.hosts.forget(link.peer)  # until somebody names it again
            self.links.rest(link.peer)
            self._end(link, line)
            return
        self.speech.say(link, OK)
        self._on_agreed(link)

    def _on_agreed(self, link: Link) -> None:
        self.links.opened(link)

    def _on_refusal(self, link: Link) -> None:
        self.links.leave(link)  # no offense

    def _end(self, link: Link, line: str) -> None:
        self.speech.say(link, line)
        self.links.close(link)

    def _hear_name(self, link: Link) -> None:
        """Note where the peer listens; its host is the stream's, whatever it says."""
        for name in NAMES:
            listens = read_host(link.greeting.header(name))
            if listens is not None:
                self.links.rename(link, (link.stream[0], listens[1]))
                return

    def _is_crossing(self, link: Link) -> bool:
        """Whether we are dialing the peer that dials us, and our stream is to stay.

        Both ends keep the stream of the one with the lower address. A link that was
        open before gives way: its peer has started again.
        """
        mine = [one for one in self.links.to(link.peer) if one.ours and not one.is_open]
        is_dialing = bool(mine) or link.peer in self.links.dialing
        return is_dialing and self.links.ctx.me.address < link.peer


@lru_cache(64)
def meaning(line: str) -> Line:
    """Return what a first line means.

    Examples
    --------
    >>> meaning("GNUTELLA/0.6 200 Welcome").name, meaning("GNUTELLA CONNECT/0.7").name
    ('ACCEPT', 'OFFER')
    """
    if line in EXACT:
        return EXACT[line]
    return next((one for one in BEGINS if line.startswith(one.value)), Line.NONSENSE)


AGENT = "p2pkit"
Headers = tuple[tuple[str, str], ...]


def named(name: str, addresses: Iterable[Address]) -> Headers:
    """Return the header that names some servents; none if there are none."""
    text = write_hosts(addresses)
    return ((name, text),) if text else ()


class Speech:
    """Says the lines of a handshake, with the headers that belong to each.

    `ctx`, `config`, `hosts`: the node's driver, its settings, and whom it has heard of.
    `links`: returns the open links, for crawlers.
    """

    def __init__(
        self,
        ctx: BothContext,
        config: GnutellaConfig,
        hosts: HostCache,
        links: Callable[[], Iterable[Link]],
    ) -> None:
        self.ctx, self.config, self.hosts, self.links = ctx, config, hosts, links

    def about(self, link: Link) -> Headers:
        """Return what this servent can do, for a peer that is to decide."""
        hops = str(min(self.config.ttl, MAX_TTL))
        return (
            ("user-agent", AGENT), ("ggep", "0.5"), ("vendor-message", "0.1"),
            ("pong-caching", "0.1"), ("bye-packet", "0.1"), ("x-max-ttl", hops),
            ("x-degree", str(self.degree())),
        )  # fmt: skip

    def degree(self) -> int:
        """Return how many links we claim to have."""
        return self.config.degree

    def objection(self, link: Link, streams: int) -> str:
        """Return the line that turns an offer down; empty to take it.

        `link`: who offers; what it said is in `link.greeting`. `streams`: links there
        are, open or about to be, with this one.
        """
        return BUSY if streams > self.config.max_links else ""

    def second_thoughts(self, link: Link) -> str:
        """Return the line that turns an answer to our offer down; empty to take it."""
        return ""

    def conclusion(self, link: Link) -> Headers:
        """Return what is to be said in the third step, after all."""
        return ()

    def tries(self, link: Link) -> Headers:
        return named("x-try", (x for x in self.hosts.newest() if x != link.peer))

    def crawled(self) -> Headers:
        """Return who our peers are, for a crawler."""
        return named("peers", (x.peer for x in self.links() if x.is_listening))

    def say(self, link: Link, line: str) -> None:
        self.ctx.send_stream(link.stream, Greeting(line, self._headers(link, line)))

    def _headers(self, link: Link, line: str) -> Headers:
        if line == OK_04:
            return ()
        me = format_address(self.ctx.me.address)
        where = ("listen-ip", me), ("remote-ip", link.stream[0])
        if line == CONNECT:
            return *self.about(link), *where
        if link.stage is Stage.OFFERED:  # the third step does not repeat the first
            return self.conclusion(link)
        if link.greeting.header("crawler"):
            return ("user-agent", AGENT), *where, *self.crawled()
        return *self.about(link), *where, *self.tries(link)


# Streams: which part of a servent each stream belongs to, from dial to close.


class User(Protocol):
    """A part of the servent that has streams."""

    def on_open(self, stream: Address, ours: bool) -> None:
        """Hear that a stream is there; `ours` if this part has dialed it."""
        ...

    def on_close(self, stream: Address) -> None:
        """Hear that the other end has closed, or that a dial came to nothing."""
        ...

    def on_text(self, stream: Address, text: Text) -> None:
        """Hear a block of text."""
        ...


class Streams:
    """All streams of one servent.

    `ctx`: the node's driver. `max_per_host`: streams that one other host may have
    opened.
    """

    def __init__(self, ctx: BothContext, max_per_host: int) -> None:
        self.ctx, self.max_per_host = ctx, max_per_host
        self.newcomers: User  # set by the node: who has the streams of others at first
        self._users: dict[Address, User] = {}
        self._dialing: dict[Address, User] = {}
        self._closing: set[Address] = set()  # dialed by us, and not yet gone
        self._guests: set[Address] = set()  # opened by others
        self._by_host: dict[str, int] = {}  # how many of those

    def __contains__(self, to: Address) -> bool:
        """Whether we have, or are to have, a stream to an address."""
        return to in self._users or to in self._dialing

    def dial(self, to: Address, user: User) -> bool:
        """Open a stream; return whether that may be, for there can only be one."""
        if to in self or to == self.ctx.me.address:
            return False
        self._dialing[to] = user
        if to not in self._closing:  # else as soon as that one is gone
            self.ctx.connect(to)
        return True

    def give(self, stream: Address, user: User) -> None:
        """Have a stream belong to another part from now on."""
        self._users[stream] = user

    def send(self, stream: Address, message: Any) -> None:
        self.ctx.send_stream(stream, message)

    def close(self, stream: Address) -> None:
        """Close when what was sent has gone; nobody here is told."""
        if self._users.pop(stream, None) is not None:
            if not self._forget_guest(stream):
                self._closing.add(stream)
            self.ctx.close(stream)

    def on_connected(self, stream: Address) -> None:
        """Give a new stream to whom it belongs.

        Raises `RemoteProtocolError` if its host has too many already.
        """
        user = self._dialing.pop(stream, None)
        self._users[stream] = user or self.newcomers
        if user is not None:
            user.on_open(stream, True)
            return
        self._guests.add(stream)
        self._by_host[stream[0]] = self._by_host.get(stream[0], 0) + 1
        if self._by_host[stream[0]] > self.max_per_host:
            self.close(stream)
            raise RemoteProtocolError("too many streams from one host")
        self.newcomers.on_open(stream, False)

    def on_closed(self, stream: Address) -> None:
        if stream in self._closing:
            self._closing.remove(stream)
            if stream in self._dialing:
                self.ctx.connect(stream)
            return
        self._forget_guest(stream)
        user = self._users.pop(stream, None) or self._dialing.pop(stream, None)
        if user is not None:
            user.on_close(stream)

    def on_text(self, stream: Address, text: Text) -> None:
        user = self._users.get(stream)
        if user is not None:  # else it was on its way when we closed
            user.on_text(stream, text)

    def stop(self) -> None:
        for stream in list(self._users):
            self.close(stream)

    def _forget_guest(self, stream: Address) -> bool:
        if stream not in self._guests:
            return False
        self._guests.remove(stream)
        self._by_host[stream[0]] -= 1
        if not self._by_host[stream[0]]:
            del self._by_host[stream[0]]
        return True
