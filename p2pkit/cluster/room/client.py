"""The laptop's end of the connection, which a thread of its own reads and writes."""

import asyncio
import ssl
import threading
from collections.abc import Callable
from contextlib import suppress

from msgspec.structs import replace

from p2pkit.cluster.room import frames, tls
from p2pkit.cluster.room.addresses import why_unforeseen, why_unreachable
from p2pkit.core import Address, ClusterError, P2PError, format_address

CONNECT_TIMEOUT_S = 5.0

SILENCE_S = 10.0
"""How long the room may send nothing; it sends a heartbeat every second."""

_LOST = (
    "the connection to the room is lost, as after a closed lid or a change of network"
)


class Client:
    """Connects to a room, says hello, and passes on its inputs.

    `on_end` is called once, in the connection's thread, with the reason why it ended
    and whether the student has brought that about.
    """

    def __init__(
        self,
        address: Address,
        hello: frames.Hello,
        on_input: Callable[[frames.Input], None],
        on_end: Callable[[ClusterError, bool], None],
    ) -> None:
        self._address = address
        self._hello = hello
        self._on_input = on_input
        self._on_end = on_end
        self._loop = asyncio.SelectorEventLoop()
        self._writer: asyncio.StreamWriter | None = None
        self._task = self._loop.create_task(self._run())

    def start(self) -> None:
        """Start connecting."""
        threading.Thread(target=self._work, name="p2pkit-client", daemon=True).start()

    def send(self, frame: frames.Frame) -> None:
        """Send a frame, from any thread; does nothing once the connection has ended."""
        self._call_soon(self._write, frames.pack(frame))

    def close(self) -> None:
        """End the connection, from any thread."""
        self._call_soon(self._task.cancel)

    def _call_soon(self, call: Callable[..., object], *args: object) -> None:
        with suppress(RuntimeError):  # the loop is closed
            self._loop.call_soon_threadsafe(call, *args)

    def _write(self, data: bytes) -> None:
        if self._writer is not None and not self._writer.is_closing():
            self._writer.write(data)

    def _work(self) -> None:
        with suppress(asyncio.CancelledError):
            self._loop.run_until_complete(self._task)
        if self._writer is not None:
            self._writer.transport.abort()
        self._loop.run_until_complete(asyncio.sleep(0))  # which closes the socket
        self._loop.close()

    async def _run(self) -> None:
        try:
            reader = await self._connect()
            dismissed = await self._read(reader)
        except ClusterError as error:
            dismissed = frames.Dismissed(str(error))
        except (OSError, EOFError):
            dismissed = frames.Dismissed(_LOST)
        except (P2PError, *frames.UNDECODABLE) as error:
            dismissed = frames.Dismissed(f"cannot read the room's data: {error}")
        except Exception as error:  # noqa: BLE001  # or she would wait for her seat
            dismissed = frames.Dismissed(why_unforeseen(error))
        self._on_end(ClusterError(printable(dismissed.reason)), dismissed.is_expected)

    async def _connect(self) -> asyncio.StreamReader:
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
        except (OSError, ssl.SSLError):
            reason = (
                f"the program at {where} does not answer as a room: copy the address "
                "and its port from the projector"
            )
            raise ClusterError(reason) from None
        certificate = writer.get_extra_info("ssl_object").getpeercert(binary_form=True)
        if not tls.is_certificate_of(self._hello.code, certificate):
            reason = (
                f"{tls.format_code(self._hello.code)} is not the code of the room at "
                f"{where}: copy the code and the address from the projector"
            )
            raise ClusterError(reason)
        hello = replace(self._hello, token=tls.token_for(certificate))
        writer.write(frames.pack(hello))
        return reader

    async def _read(self, reader: asyncio.StreamReader) -> frames.Dismissed:
        while True:
            async with asyncio.timeout(SILENCE_S):
                frame, _ = await frames.read_frame(reader, frames.decode_from_room)
            if isinstance(frame, frames.Dismissed):
                return frame
            self._on_input(frame)


def printable(text: str) -> str:
    """Return the room's text without what could control a terminal."""
    return "".join(char if char.isprintable() else " " for char in text)
