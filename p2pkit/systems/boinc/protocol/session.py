"""A driver for a generator that talks to one web server as sequential code.

The generator yields what it waits for: a request, seconds, or an operation. A request
is retried until it is answered, with exponential backoff and jitter, so that a
recovering server is not hit by all its clients at once.
"""

from collections.abc import Generator
from typing import Any, TypeVar

from msgspec.structs import replace

from p2pkit import core
from p2pkit.core import Address, Operation, StreamContext, Timer
from p2pkit.protocols.http import Request, Response

T = TypeVar("T")
Steps = Generator[Request | float | Operation[Any], Any, T]

RESPONSE_TIMEOUT_S = 60.0
FIRST_BACKOFF_S = 0.25
MAX_BACKOFF_S = 60.0

LINGER_S = 0.1
"""The connection stays open during a pause shorter than this."""


class Session:
    """An HTTP client session with the server at `address`, driven by `steps`."""

    def __init__(self, ctx: StreamContext, address: Address, steps: Steps[Any]) -> None:
        self.ctx = ctx
        self.address = address
        self.steps = steps
        self._headers = (("Host", core.format_address(address)),)
        self._request: Request | None = None
        self._timer: Timer = ctx.after(0, self._step)
        self._is_open = False
        self._backoff_s = FIRST_BACKOFF_S

    def on_connected(self) -> None:
        self._is_open = True
        if self._request is not None:
            self._send()

    def on_closed(self) -> None:
        self._is_open = False
        if self._request is not None:
            self._timer.cancel()
            wait_s = self._backoff_s * self.ctx.rng.uniform(0.5, 1.5)
            self._backoff_s = min(2 * self._backoff_s, MAX_BACKOFF_S)
            self._timer = self.ctx.after(wait_s, self._send)

    def on_response(self, response: Response) -> None:
        if self._request is None:
            raise core.RemoteProtocolError("reply out of order")
        self._timer.cancel()
        self._request = None
        self._backoff_s = FIRST_BACKOFF_S
        self._step(response)

    def end(self) -> None:
        self._timer.cancel()
        self._request = None
        self._disconnect()

    def _step(self, value: Any = None) -> None:
        try:
            awaited = self.steps.send(value)
        except StopIteration:
            self.end()
            return
        if isinstance(awaited, Request):
            self._request = replace(awaited, headers=self._headers)
            self._send()
        elif isinstance(awaited, Operation):
            awaited.then(self._step)
        else:
            if awaited > LINGER_S:
                self._disconnect()
            self._timer = self.ctx.after(awaited, self._step)

    def _send(self) -> None:
        self._timer.cancel()
        if self._is_open:
            self._timer = self.ctx.after(RESPONSE_TIMEOUT_S, self._disconnect)
            self.ctx.send(self.address, self._request)
        else:
            self.ctx.connect(self.address)

    def _disconnect(self) -> None:
        self._is_open = False
        self.ctx.close(self.address)
