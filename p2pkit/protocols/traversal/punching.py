"""Hole punching: two nodes send to each other at once, and each opens its own NAT.

What it shows: the first punch is dropped by the peer's NAT, but creates a mapping in
ours that admits the peer's punch. That may fail if a NAT changes ports; then the caller
immediately allocates a relayed address, and has the peer punch that too. Otherwise
punching almost always works, so a relay is used only after some failures.
Source: Ford, Srisuresh, Kegel, USENIX 2005, sections 3.2 to 3.4; ICE (RFC 8445) tries
the same three kinds of address.
Read next: ``paths.py``.
"""

from functools import partial

from p2pkit.core import Address, Operation
from p2pkit.protocols.traversal.messages import (
    Introduce,
    Introduction,
    Punch,
    is_private,
)
from p2pkit.protocols.traversal.paths import Paths, Route
from p2pkit.protocols.traversal.rendezvous import REGISTRATIONS, rendezvous_servers

BACKOFF = 1.3


class PathSearch(Operation[bool]):
    """One attempt to reach a peer; resolves to whether a path was found."""

    tries = 0
    introductions = 0
    silent = 0  # tries since the last introduction
    # Progress so far, so that a lost packet does not undo earlier steps
    offer: tuple[Address, Introduce] | None = None  # rendezvous node, and relay offer
    candidate: Route | None = None  # the route on which the peer's punch arrived


class Punching:
    """One node's path searches, by hole punching with a relay as the fallback."""

    def __init__(self, paths: Paths) -> None:
        self.ctx = paths.ctx
        self.config = paths.config
        self.paths = paths
        self.searches: dict[Address, PathSearch] = {}

    def find(self, peer: Address) -> PathSearch:
        """Search for a path to `peer`, or revalidate the current one."""
        if peer not in self.searches:
            search = PathSearch("find", began_s=self.ctx.now())
            self.searches[peer] = self.paths.path_to(peer).search = search
            search.then(lambda _: self._forget(peer))
            self._attempt(peer, search)
        return self.searches[peer]

    def on_introduction(self, place: Address, message: Introduction) -> None:
        """Send hole-punching packets to the introduced peer, which does the same."""
        self.paths.path_to(message.peer).outside = message.outside
        self.paths.punch(Route(message.outside))
        if message.relayed is not None:
            self.paths.punch(Route(message.relayed))
        if search := self.searches.get(message.peer):
            search.introductions = search.introductions + 1
            search.silent = 0
            if message.changes_ports or search.introductions >= self.config.punches:
                self._offer_relay(place, message, search)

    def on_punch(self, route: Route, punch: Punch) -> None:
        self.paths.on_punch(route, punch)
        if search := self.searches.get(punch.name):
            search.candidate = route

    def _attempt(self, peer: Address, search: PathSearch) -> None:
        if search.done:
            return
        # At first the route is the peer's name, which works if public or on our LAN.
        path = self.paths.path_to(peer)
        self.paths.punch(path.route)
        if search.tries and path.route.address != peer:
            self.paths.punch(Route(peer))
        if search.candidate:
            self.paths.punch(search.candidate)
        if search.offer:
            self.ctx.send(*search.offer)
        unanswered = max(0, search.tries - search.introductions)
        if is_private(peer[0]) and (search.tries or self.paths.idle_periods(path) > 2):
            self._request_intro(peer, unanswered)
        # Back off: silence may mean overload, which fast retries would worsen.
        wait_s = self.config.resend_s * BACKOFF**search.silent
        search.tries = search.tries + 1
        search.silent = search.silent + 1
        left_s = search.began_s + self.config.timeout_s - self.ctx.now()
        if wait_s < left_s:
            self.ctx.after(wait_s, partial(self._attempt, peer, search))
        else:
            self.ctx.after(left_s, partial(search.finish, False))

    def _request_intro(self, peer: Address, unanswered: int) -> None:
        places = rendezvous_servers(peer, self.config)
        choices = {unanswered % REGISTRATIONS % len(places), unanswered % len(places)}
        for i in sorted(choices):
            self.ctx.send(places[i], Introduce(self.ctx.me.address, peer))

    def _offer_relay(
        self, place: Address, met: Introduction, search: PathSearch
    ) -> None:
        def offer(relayed: Address) -> None:
            if not search.done:
                search.offer = place, Introduce(self.ctx.me.address, met.peer, relayed)
                self.ctx.send(*search.offer)

        if self.config.relays and met.relays:
            # A dead relay costs half the timeout; the rendezvous node just replied.
            is_late = self.ctx.now() - search.began_s > self.config.timeout_s / 2
            relays = (place, *met.relays) if is_late else met.relays
            self.paths.relay.permit_peer(met.outside, relays, offer)

    def _forget(self, peer: Address) -> None:
        del self.searches[peer]
        self.paths.path_to(peer).search = None
