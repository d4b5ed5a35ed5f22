"""A session with one web server, for sequential code in an ``async`` function.

A request is retried until it is answered, with exponential backoff and jitter, so that
a recovering server is not hit by all its clients at once.
"""

from collections.abc import Awaitable, Callable
from functools import partial

from msgspec.structs import replace

from p2pkit import core
from p2pkit.core import NO_TIMER, Address, Operation, StreamContext, Timer
from p2pkit.core.tasks import AsyncTask, Tasks
from p2pkit.protocols.http import Request, Response

RESPONSE_TIMEOUT_S = 60.0
FIRST_BACKOFF_S = 0.25
MAX_BACKOFF_S = 60.0

LINGER_S = 0.1
"""The connection stays open during a pause shorter than this."""


class Session:
    """An HTTP client session with the server at `address`."""

    def __init__(self, ctx: StreamContext, tasks: Tasks, address: Address) -> None:
        self.ctx = ctx
        self.address = address
        self._tasks = tasks
        self._headers = (("Host", core.format_address(address)),)
        self._request: Request | None = None
        self._response: Operation[Response] = Operation("request")
        self._timer: Timer = NO_TIMER
        self._task: AsyncTask[None] | None = None
        self._is_open = False
        self._backoff_s = FIRST_BACKOFF_S

    def run(self, work: Callable[[], Awaitable[None]]) -> None:
        """Start the function that uses this session, which ends with it."""

        async def whole() -> None:
            await work()
            self.end()

        def start() -> None:
            self._task = self._tasks.start(whole())

        self._timer = self.ctx.after(0, start)

    def request(self, request: Request) -> Operation[Response]:
        """Send a request, until it is answered."""
        self._request = replace(request, headers=self._headers)
        self._response = Operation("request")
        self._send()
        return self._response

    def pause(self, delay_s: float) -> Operation[None]:
        """Wait for a number of seconds."""
        if delay_s > LINGER_S:
            self._disconnect()
        over: Operation[None] = Operation("pause")
        self._timer = self.ctx.after(delay_s, partial(over.finish, None))
        return over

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
        self._response.finish(response)

    def end(self) -> None:
        self._timer.cancel()
        self._request = None
        self._disconnect()
        if self._task is not None:
            self._task.cancel()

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
