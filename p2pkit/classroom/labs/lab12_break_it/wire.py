"""Messages, settings and the quorum store of lab 12."""

from collections.abc import Callable, Sequence
from typing import Any

from p2pkit.classroom.labs._protocol import LabProtocol
from p2pkit.core import (
    Address,
    Context,
    Event,
    Message,
    MsgpackCodec,
    Operation,
    Settings,
)

NODES = 5
RETRY_S = 0.25
Version = tuple[int, int]  # a counter, and the value, which breaks ties
Callback = Callable[[list[Version]], None]


class Request(Message, frozen=True):
    """Asks a replica to store `version` if that is newer, and to report its own."""

    number: int
    version: Version | None


class Reply(Message, frozen=True):
    """A replica's version, in reply to the request with this number."""

    number: int
    version: Version


class Finished(Event, frozen=True):
    """A read or write returned its value, or a broadcast was delivered here."""

    call: int
    value: int


class Config(Settings, frozen=True, kw_only=True):
    """Settings of all systems."""

    quorum: int = 3
    bug: str = ""  # the planted bug, if any
    limit: int = 6  # its threshold, in seconds or in values


class Store(LabProtocol):
    """One of five replicas of a register; it also serves clients' calls."""

    codec = MsgpackCodec(Request, Reply)
    Config = Config
    _hooks = ("ask", "restart")  # a cluster has its own `restart`
    _returning = ("read",)

    def __init__(self, ctx: Context, config: Any) -> None:
        super().__init__(ctx, config)
        self.version = (0, 0)  # on disk
        self.requests = 0  # on disk
        self.pending: dict[int, tuple[dict[Address, Version], Callback]] = {}

    def bootstrap(self, contacts: Sequence[Address]) -> None:
        """Store the addresses of all replicas, including this one."""
        super().bootstrap(contacts)
        self.replicas = [self.ctx.me.address, *contacts]

    async def read(self, call: int) -> Any:
        """Return the newest value that a quorum reports."""
        _, value = max(await self.ask_quorum())
        self.finish(call, value)  # for the history; yours need only return it
        return value

    async def write(self, call: int, value: int) -> None:
        """Store a value on a quorum, with a higher counter than a quorum reports."""
        counter, _ = max(await self.ask_quorum())
        await self.ask_quorum((counter + 1, value))
        self.finish(call, value)

    def ask_quorum(self, version: Version | None = None) -> Operation[list[Version]]:
        """Offer a version to all, if given; the result is a quorum's versions."""
        call = self._new_call("ask_quorum")
        self.request(version, call.finish)
        return call

    def request(self, version: Version | None, then: Callback) -> None:
        """Send a `Request` to all; call `then` with the first quorum's versions."""
        self.requests += 1
        self.pending[self.requests] = {}, then
        self._send(Request(self.requests, version), 0)

    def finish(self, call: int, value: int) -> None:
        """Return from a call."""
        self.ctx.emit(Finished(call, value))

    def restart(self) -> None:
        """Crash and restart at once: the calls in progress never return."""
        self.pending.clear()

    def receive(self, sender: Address, message: Any) -> None:
        """Answer a request, or count a reply."""
        if isinstance(message, Request):
            self.version = max(self.version, message.version or self.version)
            self.ctx.send(sender, Reply(message.number, self.version))
        elif message.number in self.pending:
            replies, then = self.pending[message.number]
            replies[sender] = message.version
            if len(replies) >= self.config.quorum:
                del self.pending[message.number]
                then(list(replies.values()))

    def _event_of_result(
        self, value: Any, emitted: Sequence[Finished], call: int
    ) -> Finished | None:
        """Return the event for a call that has returned its value without `finish`."""
        is_reported = any(event.call == call for event in emitted)
        return None if is_reported or value is None else Finished(call, value)

    def _send(self, request: Request, retries: int) -> None:
        if request.number in self.pending:
            for replica in self.replicas:
                if replica not in self.pending[request.number][0]:
                    self.ctx.send(replica, request)
            self.ctx.after(RETRY_S, lambda: self._send(request, retries + 1))
