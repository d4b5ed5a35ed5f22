"""The laptop's end of the connection, which a thread of its own reads and writes."""

import asyncio
import ssl
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from math import inf

from msgspec.structs import replace

from p2pkit.cluster.room import frames, tls
from p2pkit.cluster.room.addresses import why_unforeseen, why_unreachable
from p2pkit.core import Address, ClusterError, P2PError, format_address

CONNECT_TIMEOUT_S = 5.0

SILENCE_S = 10.0
"""How long the room may send nothing; it sends a heartbeat every second."""

RECONNECT_S = 600.0
RETRY_S = 0.5
"""How long a guest tries to connect again after a gap, and its pause between tries."""

BUSY_CHECK_S = 0.25

FAREWELL_S = 2.0
"""How long a guest that has ended waits for the room to confirm that."""

_LOST = (
    "the connection to the room is lost, as after a closed lid or a change of network"
)


class Client:
    """Connects to a room, says hello, and passes on its inputs.

    The callbacks run in the connection's thread. After `on_gap`, which gets the reason,
    it connects again unless it is closed. `on_end` is called once, with the reason why
    the session has ended and whether the student has brought that about.
    `is_stuck` returns whether her class has been handling one input for too long.
    """

    def __init__(
        self,
        address: Address,
        hello: frames.Hello,
        on_input: Callable[[frames.Input], None],
        on_gap: Callable[[str], None],
        on_end: Callable[[ClusterError, bool], None],
        is_stuck: Callable[[], bool],
    ) -> None:
        self._address = address
        self._hello = hello
        self._on_input = on_input
        self._on_gap = on_gap
        self._on_end = on_end
        self._is_stuck = is_stuck
        self._is_closing = False
        self._certificate = b""  # of the room
        self._unanswered = 0  # inputs of this connection
        self._outdated = 0  # inputs of earlier ones, whose answers are left out
        self._deadline_s = inf  # for reconnecting; an input lifts it
        self._tried_s = 0.0  # when the latest attempt to reconnect began
        self._loop = asyncio.SelectorEventLoop()
        self._writer: asyncio.StreamWriter | None = None
        self._is_greeted = False  # nothing may be written ahead of the hello
        self._task = self._loop.create_task(self._run())
        self._thread = threading.Thread(target=self._work, name="p2pkit-client")
        self._thread.daemon = True

    def start(self) -> None:
        """Start connecting."""
        self._call_soon(self._report_if_stuck)
        self._thread.start()

    def send(self, frame: frames.Frame) -> None:
        """Send a frame, from any thread; does nothing while there is no connection."""
        is_answer = isinstance(frame, frames.Answer)
        write = self._write_answer if is_answer else self._write
        self._call_soon(write, frames.pack(frame))

    def close(self, last: frames.Ended | None) -> None:
        """End the connection, from any thread; `last` tells the room why."""
        self._call_soon(self._close, last)

    def wait_closed(self) -> None:
        """Wait for the end of `close`, so that a program may exit after it."""
        if self._thread.is_alive() and self._thread is not threading.current_thread():
            self._thread.join(FAREWELL_S)

    def _close(self, last: frames.Ended | None) -> None:
        self._is_closing = True
        if last is None or not self._is_greeted:
            self._task.cancel()
            return
        # To disconnect at once could reset the connection, and lose this frame.
        self._write(frames.pack(last))
        self._loop.call_later(FAREWELL_S, self._task.cancel)

    def _report_if_stuck(self) -> None:
        if self._is_stuck():
            self._write(frames.pack(frames.Busy()))
        self._loop.call_later(BUSY_CHECK_S, self._report_if_stuck)

    def _call_soon(self, call: Callable[..., object], *args: object) -> None:
        with suppress(RuntimeError):  # the loop is closed
            self._loop.call_soon_threadsafe(call, *args)

    def _write_answer(self, data: bytes) -> None:
        if self._outdated:
            self._outdated -= 1
        else:
            self._unanswered -= 1
            self._write(data)

    def _write(self, data: bytes) -> None:
        if self._is_greeted and self._writer and not self._writer.is_closing():
            self._writer.write(data)

    def _work(self) -> None:
        with suppress(asyncio.CancelledError):
            self._loop.run_until_complete(self._task)
        self._disconnect()
        self._loop.run_until_complete(asyncio.sleep(0))  # which closes the socket
        self._loop.close()

    def _disconnect(self) -> None:
        if self._writer is not None:
            self._writer.transport.abort()
        self._writer = None
        self._is_greeted = False
        self._outdated += self._unanswered
        self._unanswered = 0

    async def _run(self) -> None:
        try:
            dismissed = await self._run_session()
        except ClusterError as error:
            dismissed = frames.Dismissed(str(error))
        except (P2PError, *frames.UNDECODABLE) as error:
            dismissed = frames.Dismissed(f"cannot read the room's data: {error}")
        except Exception as error:  # noqa: BLE001  # or she would wait for her seat
            dismissed = frames.Dismissed(why_unforeseen(error))
        self._on_end(ClusterError(printable(dismissed.reason)), dismissed.is_expected)

    async def _run_session(self) -> frames.Dismissed:
        reader, self._certificate = await self._connect()
        self._require_code()
        hello = replace(self._hello, token=tls.token_for(self._certificate))
        last = await self._converse(reader, hello)
        while isinstance(last, frames.Suspended):
            if self._is_closing:
                return frames.Dismissed(last.reason)
            self._disconnect()
            self._on_gap(printable(last.reason))
            reader = await self._reconnect()
            last = await self._converse(reader, replace(hello, is_back=True))
        return last

    async def _reconnect(self) -> asyncio.StreamReader:
        self._deadline_s = min(self._deadline_s, time.monotonic() + RECONNECT_S)
        while True:
            await asyncio.sleep(RETRY_S)
            # The laptop may have slept past the deadline, so one attempt follows it.
            if self._tried_s > self._deadline_s:
                minutes = RECONNECT_S / 60
                reason = f"{_LOST}, and has not returned in {minutes:g} minutes"
                raise ClusterError(reason)
            self._tried_s = time.monotonic()
            try:
                reader, certificate = await self._connect()
            except ClusterError:  # even a refusal may come from a tunnel that is down
                self._disconnect()
                continue
            if certificate != self._certificate:
                reason = "the lecturer has opened a new room, which has a new code"
                raise ClusterError(reason)
            return reader

    async def _connect(self) -> tuple[asyncio.StreamReader, bytes]:
        """Open a connection, and return its reader and the peer's certificate."""
        where = format_address(self._address)
        try:
            async with asyncio.timeout(CONNECT_TIMEOUT_S):
                reader, writer = await asyncio.open_connection(*self._address)
        except OSError as error:
            raise ClusterError(why_unreachable(self._address, error)) from None
        self._writer = writer
        try:
            async with asyncio.timeout(2 * CONNECT_TIMEOUT_S):
                await writer.start_tls(tls.client_context())
        except OSError, ssl.SSLError:
            reason = (
                f"the program at {where} does not answer as a room: copy the address "
                "and its port from the projector"
            )
            raise ClusterError(reason) from None
        certificate = writer.get_extra_info("ssl_object").getpeercert(binary_form=True)
        return reader, certificate

    def _require_code(self) -> None:
        if not tls.is_certificate_of(self._hello.code, self._certificate):
            where = format_address(self._address)
            reason = (
                f"{tls.format_code(self._hello.code)} is not the code of the room at "
                f"{where}: copy the code and the address from the projector"
            )
            raise ClusterError(reason)

    async def _converse(
        self, reader: asyncio.StreamReader, hello: frames.Hello
    ) -> frames.Dismissed | frames.Suspended:
        """Say hello, and pass on the inputs until the connection ends."""
        self._is_greeted = True
        self._write(frames.pack(hello))
        while True:
            try:
                async with asyncio.timeout(SILENCE_S):
                    frame, _ = await frames.read_frame(reader, frames.decode_from_room)
            except OSError, EOFError:
                return frames.Suspended(_LOST)
            if not isinstance(frame, frames.Input):
                last: frames.Dismissed | frames.Suspended = frame
                return last
            self._deadline_s = inf
            self._unanswered += 1
            self._on_input(frame)


def printable(text: str) -> str:
    """Return the room's text without what could control a terminal."""
    return "".join(char if char.isprintable() else " " for char in text)
