"""A small loopback HTTP server that shows a view in any browser.

It listens only on 127.0.0.1 and requires the random token from its URL. It also checks
Host and Origin, so that other pages in the same browser cannot reach it, directly or by
DNS rebinding. Loopback host names are accepted with any port, because ssh and editors
forward to a different one. Frames are sent as server-sent events; user actions arrive
as POST requests.
"""

import asyncio
import json
import logging
import os
import secrets
import socket
import threading
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable
from concurrent.futures import Future, InvalidStateError, wait
from contextlib import suppress
from ipaddress import ip_address
from typing import TYPE_CHECKING, Any, Self
from urllib.parse import urlsplit

from p2pkit.core import TransportError
from p2pkit.core.errors import Closing
from p2pkit.view.browser import csp_header, page
from p2pkit.view.frontends.background import BACKGROUND
from p2pkit.view.sessions.session import Session

if TYPE_CHECKING:
    from starlette.applications import Starlette
    from starlette.requests import Request
    from starlette.responses import Response

    _Handler = Callable[[Request], Awaitable[Response]]

HOST = "127.0.0.1"
THREAD_TIMEOUT_S = 10.0
"""Timeout for the server's thread to start listening, or to stop."""

MAX_QUEUED_MESSAGES = 100
"""Maximum messages queued for a slow tab (five seconds); beyond it, the tab resyncs."""

MAX_MESSAGE_BYTES = 64 * 1024
"""Maximum size of a message from a view."""

KEEPALIVE_S = 15.0
"""Idle seconds after which an empty comment is sent to detect a closed tab."""

HEADERS = {
    "Cache-Control": "no-store",
    "Referrer-Policy": "no-referrer",
    "X-Content-Type-Options": "nosniff",
    "X-Frame-Options": "DENY",
    "Cross-Origin-Resource-Policy": "same-origin",
}


class Tab:
    """One open page: a bounded queue from any thread to the server's loop."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._wakeup = asyncio.Event()
        self._waiting: deque[str] = deque()
        self.is_behind = self.is_ended = False

    def send(self, text: str) -> None:
        """Queue a message; on overflow, mark the tab as needing to reconnect."""
        if len(self._waiting) >= MAX_QUEUED_MESSAGES:
            self._waiting.clear()
            self.is_behind = True
        if not self.is_behind:
            self._waiting.append(text)
        self._wake()

    def end(self) -> None:
        self.is_ended = True
        self._wake()

    def _wake(self) -> None:
        if not self._loop.is_closed():
            self._loop.call_soon_threadsafe(self._wakeup.set)

    async def next(self) -> str | None:
        """Return the next message, or None if none arrives within `KEEPALIVE_S`."""
        while not self._waiting and not self.is_behind and not self.is_ended:
            self._wakeup.clear()
            try:
                async with asyncio.timeout(KEEPALIVE_S):
                    await self._wakeup.wait()
            except TimeoutError:
                return None
        return self._waiting.popleft() if self._waiting else None


class Page(Closing):
    """An HTTP server that shows `session`; a context manager.

    It listens on `port`, or on a free port if that is 0. Entering raises
    `TransportError` if the port is in use.
    """

    def __init__(self, session: Session, port: int = 0) -> None:
        self.session = session
        self.port = port
        self.token = secrets.token_urlsafe(24)
        self._tabs: list[Tab] = []
        self._server: Any = None
        self._serving: Future[None] | None = None

    @property
    def url(self) -> str:
        """The page's URL, including the token that grants viewing and control."""
        return f"http://{HOST}:{self.port}/?token={self.token}"

    def __enter__(self) -> Self:
        listener = socket.socket(socket.AF_INET, socket.SOCK_STREAM)
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            listener.bind((HOST, self.port))
        except OSError as error:
            listener.close()
            reason = (
                f"cannot serve the live view on {HOST}:{self.port}: {error.strerror}; "
                "pass port=0 to pick a free port"
            )
            raise TransportError(reason) from error
        self.port = listener.getsockname()[1]
        started = threading.Event()
        self._server = _make_server(self._application(), started)
        self._serving = BACKGROUND.submit(self._server.serve([listener]))
        if not started.wait(THREAD_TIMEOUT_S):
            self.close()
            reason = f"the page's server did not start within {THREAD_TIMEOUT_S:g} s"
            raise TransportError(reason)
        if is_on_hub():
            reason = (
                "JupyterHub does not forward this page: call watch(cluster) in a "
                f"notebook, or forward it with ssh -L {self.port}:{HOST}:{self.port}"
            )
            logging.getLogger("p2pkit").warning(reason)
        return self

    def close(self) -> None:
        """Stop the server; open pages then report that it does not respond."""
        if (serving := self._serving) is not None:
            self._serving = None
            self._stop()
            if wait([serving], THREAD_TIMEOUT_S).done:
                BACKGROUND.join_if_unused()
                serving.result()

    def stop_with_session(self) -> None:
        """Free the port once the session has ended; any thread may call this."""
        self.session.on_end = self._stop
        if self.session.has_ended:
            self._stop()

    def _stop(self) -> None:
        self._server.stop()
        for tab in list(self._tabs):
            tab.end()

    def _application(self) -> Any:
        from starlette import applications, routing

        routes = [
            routing.Route("/", self._with_auth(self._on_page), methods=["GET"]),
            routing.Route("/events", self._with_auth(self._on_events), methods=["GET"]),
            routing.Route("/say", self._with_auth(self._on_post), methods=["POST"]),
        ]
        return applications.Starlette(routes=routes)

    def _with_auth(self, handle: _Handler) -> _Handler:
        from starlette.responses import PlainTextResponse

        async def guarded(request: Request) -> Response:
            if why := self._rejection_reason(request):
                return PlainTextResponse(f"{why}\n", status_code=403, headers=HEADERS)
            return await handle(request)

        return guarded

    async def _on_page(self, request: Request) -> Response:
        from starlette.responses import HTMLResponse

        nonce = secrets.token_urlsafe(16)
        rules = csp_header(nonce, connect="'self'")
        start = f"mount(document.body, pagePort({json.dumps(self.token)}))"
        return HTMLResponse(page(start, rules, nonce), headers=HEADERS)

    async def _on_events(self, request: Request) -> Response:
        from starlette.responses import StreamingResponse

        kind = "text/event-stream"
        return StreamingResponse(self._events(), media_type=kind, headers=HEADERS)

    async def _events(self) -> AsyncIterator[str]:
        loop = asyncio.get_running_loop()
        tab = Tab(loop)
        self._tabs.append(tab)
        try:
            # Build the initial state in a thread, so that other tabs keep getting
            # frames.
            await loop.run_in_executor(None, self.session.join, tab)
            if self._server.should_exit:
                tab.end()
            while True:
                text = await tab.next()
                if text is None and tab.is_ended:
                    return
                yield f"data: {text}\n\n" if text is not None else ":\n\n"
                if tab.is_behind:
                    return  # the browser reconnects and gets the full state
        finally:
            self._tabs.remove(tab)
            self.session.unsubscribe(tab)

    async def _on_post(self, request: Request) -> Response:
        from starlette.responses import Response as Empty

        if (message := await _read_message(request)) is None:
            return Empty(status_code=400, headers=HEADERS)
        # Broadcast the reply; only the tab that sent the request accepts it.
        self.session.handle_message(message, self.session.broadcast_text)
        return Empty(status_code=204, headers=HEADERS)

    def _rejection_reason(self, request: Request) -> str:
        """Return the reason for rejecting a request, or "" to accept it."""
        token = request.query_params.get("token", "")
        if not secrets.compare_digest(token.encode(), self.token.encode()):
            return "This page needs its whole address, including the token."
        host = request.headers.get("host", "")
        if not is_loopback(host):
            port = self.port
            return (
                "This page is served only under a loopback name such as localhost, "
                f"not under {host[:80]}. Forward its port, as with ssh "
                f"-L {port}:{HOST}:{port}, and open http://localhost:{port}/ with the "
                "same token; or watch the cluster in a notebook's cell."
            )
        origin = request.headers.get("origin")
        # Behind a forwarder that renames the host, rely on the browser's own header.
        is_own = request.headers.get("sec-fetch-site") == "same-origin"
        if origin in (None, f"http://{host}", f"https://{host}") or is_own:
            return ""
        return "This page accepts no requests from other pages."


async def _read_message(request: Request) -> dict[str, Any] | None:
    """Return the request's JSON object; None if it is too long or malformed."""
    body = b""
    async for part in request.stream():
        body += part
        if len(body) > MAX_MESSAGE_BYTES:
            return None
    try:
        message = json.loads(body)
    except ValueError:
        return None
    return message if isinstance(message, dict) else None


def is_on_hub() -> bool:
    """Return whether this process descends from a server that JupyterHub started."""
    return "JUPYTERHUB_SERVICE_PREFIX" in os.environ


def is_loopback(host: str) -> bool:
    """Return whether a Host header, with or without a port, names a loopback host.

    Examples
    --------
    >>> is_loopback("localhost:8889"), is_loopback("[::1]:80"), is_loopback("127.io")
    (True, True, False)
    """
    try:
        name = urlsplit(f"//{host}").hostname or ""
        return name == "localhost" or ip_address(name).is_loopback
    except ValueError:
        return False


def _make_server(application: Starlette, started: threading.Event) -> Any:
    import uvicorn

    stopped = Future[None]()

    class Server(uvicorn.Server):
        async def main_loop(self) -> None:
            started.set()
            await asyncio.wrap_future(stopped)  # uvicorn would poll ten times a second

        def stop(self) -> None:
            self.should_exit = True
            with suppress(InvalidStateError):  # it has been stopped before
                stopped.set_result(None)

    config = uvicorn.Config(
        application,
        log_config=None,
        access_log=False,
        lifespan="off",
        server_header=False,
        timeout_graceful_shutdown=1,
    )
    return Server(config)
