"""TCP's behavior on a cut link: a stream stalls, and resumes or times out.

Opening a stream across a cut fails at once, whereas TCP would retransmit its SYN if the
packets were dropped silently. So a protocol sees more failed connections here during a
short cut, and learns of a long one sooner.
"""

from collections.abc import Callable

from p2pkit.faults.link import INITIAL_RTO_S

MAX_RETRIES = 7
"""Retransmissions before a stream breaks, after 25.4 s. RFC 1122 asks for 100 s, and
Linux waits 15 minutes; programs shorten that with ``TCP_USER_TIMEOUT``."""


class Retransmitter:
    """One direction of a stream, which holds its data back while the link is cut.

    Parameters
    ----------
    delay_s : callable
        Returns the delay of a number of bytes; None if the link is cut.
    send : callable
        Takes a delay and a message, or None for the end of the stream.
    after : callable
        Schedules a callback after some seconds.
    on_timeout : callable
        Breaks the stream.
    """

    def __init__(
        self,
        delay_s: Callable[[int], float | None],
        send: Callable[[float, bytes | None], None],
        after: Callable[[float, Callable[[], None]], object],
        on_timeout: Callable[[], None],
    ) -> None:
        self._delay_s = delay_s
        self._send = send
        self._after = after
        self._on_timeout = on_timeout
        self.held: list[bytes | None] = []  # an empty deque takes 600 bytes
        self.held_bytes = self._retries = 0

    def put(self, data: bytes | None) -> None:
        """Send a message, or the end of the stream, after all earlier ones."""
        size = len(data or b"")
        if not self.held and (delay_s := self._delay_s(size)) is not None:
            self._retries = 0
            self._send(delay_s, data)
            return
        self.held.append(data)
        self.held_bytes += size
        if len(self.held) == 1:
            self._back_off()

    def _retransmit(self) -> None:
        held = self.held
        self.held = []
        self.held_bytes = 0
        for data in held:
            self.put(data)

    def _back_off(self) -> None:
        """Retry after a timeout that doubles each time (RFC 6298, section 5.5)."""
        self._retries += 1
        if self._retries <= MAX_RETRIES:
            self._after(INITIAL_RTO_S * 2 ** (self._retries - 1), self._retransmit)
        else:  # `held` is never sent, and so nothing that follows it is
            self._on_timeout()
