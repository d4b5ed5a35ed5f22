"""The relay directory: the public key of every relay, fetched in advance.

Asking a relay for its key just before using it would tell that relay who the sender is.
Simplified: keys are taken on trust, whereas Tor's directory is signed by authorities.
Read first: ``onion.py``.
"""

from collections.abc import Sequence
from typing import Annotated

from msgspec import Meta

from p2pkit import core
from p2pkit.core import NO_TIMER, Address, Context, Message, Operation, brief
from p2pkit.systems.privacy.protocol.layers import KEY_BYTES

RESEND_S = 1.0
"""Seconds between two requests for the keys that are still missing."""

MAX_WAIT_S = 3.0
"""Maximum seconds that `Directory.fetch` waits for relays that do not respond."""

PublicKey = Annotated[bytes, Meta(min_length=KEY_BYTES, max_length=KEY_BYTES)]


class Key(Message, frozen=True, gc=False):
    """The sender's public key, and whether it asks for the receiver's."""

    public: PublicKey
    wants_reply: bool


class Directory:
    """The relays that a node was given, and the keys of those that have responded."""

    def __init__(self, ctx: Context, public: bytes) -> None:
        self.ctx = ctx
        self.public = public
        self.keys: dict[Address, bytes] = {}
        self._missing: dict[Address, None] = {}
        self._fetching: Operation[None] = Operation("add_relays")
        self._timer = NO_TIMER

    def fetch(self, relays: Sequence[Address]) -> Operation[None]:
        """Request the keys of `relays`, retrying until each has responded."""
        if not all(isinstance(relay, tuple) for relay in relays):
            reason = (
                f"cannot add the relays {brief(relays)}: pass a list of (host, port) "
                "tuples, such as cluster.addresses"
            )
            raise core.LocalProtocolError(reason)
        for relay in relays:
            if relay != self.ctx.me.address and relay not in self.keys:
                self._missing[relay] = None
        if self._fetching.done:
            self._fetching = Operation("add_relays")
        fetching = self._fetching
        self.ctx.after(MAX_WAIT_S, lambda: fetching.finish(None))
        self._request_keys()
        return fetching

    def on_key(self, sender: Address, message: Key) -> None:
        """Reply to any node, but store the keys of configured relays only."""
        if message.wants_reply:
            self.ctx.send(sender, Key(self.public, wants_reply=False))
        if sender in self._missing or sender in self.keys:
            self.keys[sender] = message.public
        if not message.wants_reply:
            self._missing.pop(sender, None)
            if not self._missing:
                self._fetching.finish(None)

    def address_of(self, public: bytes) -> Address:
        """Return the address of the relay with this public key; raise if unknown."""
        for address, key in self.keys.items():
            if key == public:
                return address
        raise core.RemoteProtocolError("next hop is not in the directory")

    def _request_keys(self) -> None:
        self._timer.cancel()
        for relay in self._missing:
            self.ctx.send(relay, Key(self.public, wants_reply=True))
        if self._missing:
            self._timer = self.ctx.after(RESEND_S, self._request_keys)
        else:
            self._fetching.finish(None)
