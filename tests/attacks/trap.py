"""Sockets that show whether an attack reached beyond its cluster."""

from contextlib import suppress

from p2pkit.net.node import address_of
from p2pkit.net.streams import dual_sockets


class Trap:
    """Sockets outside the cluster that must receive nothing."""

    def __init__(self, host: str) -> None:
        self.datagrams, self.streams = dual_sockets((host, 0))
        self.address = address_of(self.datagrams)

    def caught(self) -> list[str]:
        """Return descriptions of any datagram and connection that arrived."""
        found = []
        with suppress(BlockingIOError):
            found.append(f"datagram {self.datagrams.recvfrom(2048)}")
        with suppress(BlockingIOError):
            stream, peer = self.streams.accept()
            stream.close()
            found.append(f"stream from {peer}")
        return found

    def close(self) -> None:
        self.datagrams.close()
        self.streams.close()
