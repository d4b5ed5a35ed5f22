"""One event loop for the servers and pings of all views, while there are any."""

import asyncio
import threading
from collections.abc import Coroutine
from concurrent.futures import Future
from typing import Any

TIMEOUT_S = 10.0
"""Maximum seconds to wait for the loop's thread to end."""


class BackgroundLoop:
    """Runs coroutines in a shared thread, which ends with the last of them."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._running = 0

    def submit(self, coroutine: Coroutine[Any, Any, None]) -> Future[None]:
        """Start a coroutine; it must end by itself, and not be canceled."""
        with self._lock:
            if not self._running:
                self._loop = asyncio.new_event_loop()
                self._thread = threading.Thread(
                    target=_run, args=[self._loop], name="page", daemon=True
                )
                self._thread.start()
            self._running += 1
            return asyncio.run_coroutine_threadsafe(self._count(coroutine), self._loop)

    def join_if_unused(self) -> None:
        """Wait for the thread to end, unless it still has work."""
        with self._lock:
            if not self._running:
                self._thread.join(TIMEOUT_S)

    async def _count(self, coroutine: Coroutine[Any, Any, None]) -> None:
        try:
            await coroutine
        finally:
            with self._lock:
                self._running -= 1
                if not self._running:
                    self._loop.call_soon(self._loop.stop)


def _run(loop: asyncio.AbstractEventLoop) -> None:
    with asyncio.Runner(loop_factory=lambda: loop):  # cleans up and closes the loop
        loop.run_forever()


BACKGROUND = BackgroundLoop()
