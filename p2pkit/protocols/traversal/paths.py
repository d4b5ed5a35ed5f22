"""Paths: the route to each peer, and the handshake that validates it.

What it shows: a punch that arrives proves only one direction. So it carries a
challenge, and a route is valid once our own challenge is echoed along it: three packets
validate it for both ends. A punch is answered at its *source address*, which behind a
symmetric NAT differs from the one that the rendezvous node saw. A direct route replaces
a relayed one, so both ends of a relayed path keep punching.
Source: the connectivity checks of ICE, RFC 8445, sections 2.2 and 7.
Read next: ``turn.py``.
"""

from dataclasses import dataclass
from functools import partial
from hashlib import blake2s
from math import inf
from typing import Any, NamedTuple

from p2pkit.core import Address, Context, Operation, Recent, RemoteProtocolError, Timer
from p2pkit.protocols.traversal.messages import PathFound, Punch, TraversalConfig
from p2pkit.protocols.traversal.relayed import TurnClient


class Route(NamedTuple):
    """The address to send a peer's packets to, and whether through our own relay."""

    address: Address
    by_our_relay: bool = False


@dataclass(slots=True)
class Path:
    """The current route to one peer, and its liveness."""

    route: Route
    is_relayed: bool = False  # by our relay, or by the peer's
    heard_s: float = -inf
    sent_s: float = inf  # of the first message since then
    outside: Address | None = None  # where a rendezvous node saw the peer
    search: Operation[bool] | None = None
    timer: Timer | None = None  # for the next attempt at a direct route


class Paths:
    """One node's direct or relayed path to each peer, and their validation."""

    def __init__(
        self, ctx: Context, config: TraversalConfig, relay: TurnClient
    ) -> None:
        self.ctx = ctx
        self.config = config
        self.name = ctx.me.address
        self.relay = relay
        self.secret = ctx.rng.randbytes(16)
        self.by_peer = Recent[Address, Path](config.max_paths)
        self.names = Recent[Route, Address](config.max_paths)

    def path_to(self, peer: Address) -> Path:
        if peer not in self.by_peer:
            self.by_peer.put(peer, Path(Route(peer)))
        return self.by_peer[peer]

    def idle_periods(self, path: Path) -> float:
        """Return how long a path has been silent, in keep-alive periods."""
        return (self.ctx.now() - path.heard_s) / self.config.keep_alive_s

    def sender(self, route: Route) -> Address | None:
        """Return the peer behind an incoming route, and mark its path as alive."""
        name = self.names.get(route)
        if name is not None and (path := self.path_to(name)).route == route:
            path.heard_s = self.ctx.now()
            path.sent_s = inf
        return name

    def send(self, route: Route, message: Any) -> None:
        (self.relay if route.by_our_relay else self.ctx).send(route.address, message)

    def punch(self, route: Route) -> None:
        self.send(route, Punch(self.name, route.by_our_relay, self._challenge(route)))

    def on_punch(self, route: Route, punch: Punch) -> None:
        """Echo the peer's challenge; accept its name once it has echoed ours."""
        cookie = self._challenge(route)
        if punch.echo not in (b"", cookie):
            raise RemoteProtocolError("response to no pending request")
        if punch.challenge:
            asked = b"" if punch.echo else cookie
            answer = Punch(self.name, route.by_our_relay, asked, punch.challenge)
            self.send(route, answer)
        if punch.echo:
            self.names.put(route, punch.name)
            self._use_route(punch.name, route, route.by_our_relay or punch.is_relayed)

    def _use_route(self, peer: Address, route: Route, is_relayed: bool) -> None:
        """Use a validated route, unless it is relayed and a direct one works."""
        path = self.path_to(peer)
        in_doubt = path.search is not None or self.idle_periods(path) > 1
        if is_relayed and not path.is_relayed and not in_doubt:
            return
        if is_new := route != path.route:
            self.ctx.emit(PathFound(peer, route.address, is_relayed))
        path.route = route
        path.is_relayed = is_relayed
        path.heard_s = self.ctx.now()
        path.sent_s = inf
        if is_new or path.timer is None:
            self._bypass_relay(path, self.config.punches if is_new else 1)
        if path.search is not None:
            path.search.finish(True)

    def _bypass_relay(self, path: Path, punches: int) -> None:
        """Retry hole punching on a relayed path: quickly, then once per keep-alive."""
        if path.timer is not None:
            path.timer.cancel()
            path.timer = None
        if path.is_relayed and path.outside and self.idle_periods(path) <= 1:
            self.punch(Route(path.outside))
            wait_s = self.config.resend_s if punches > 1 else self.config.keep_alive_s
            again = partial(self._bypass_relay, path, punches - 1)
            path.timer = self.ctx.after(wait_s, again)

    def _challenge(self, route: Route) -> bytes:
        """Return a stateless challenge, like a SYN cookie, valid only on `route`."""
        return blake2s(repr(route).encode(), key=self.secret, digest_size=8).digest()
