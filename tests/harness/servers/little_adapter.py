"""The adapter for `little_server`; a separate module, so hosts import it quickly."""

import socket
import sys
from typing import Any

from p2pkit.harness import Server
from tests.harness.servers import little_server
from tests.harness.servers.little_server import PORT, ask

PROGRAM = f"{sys.executable} -S {little_server.__file__}"


class Little(Server):
    """An adapter whose server is a daemon: the grandchild of a script that exited."""

    call_timeout_s = 30.0

    def command(self) -> list[str]:
        return ["sh", "-c", f"(setsid {PROGRAM} {self.hosts[0]} &)"]

    def ready(self) -> bool:
        return bool(ask(self.host, "get"))

    def status(self) -> dict[str, Any]:
        return {"value": self.read()}

    def read(self) -> str:
        return ask("127.0.0.1", "get")

    def write(self, value: Any) -> None:
        ask("127.0.0.1", f"set {value}")

    def say(self, line: str, through: int | None = None) -> str:
        return ask(
            self.host, line if through is None else f"{self.hosts[through]} {line}"
        )

    def shout(self, host: str) -> None:
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
            sock.sendto(b"hello", (host, PORT))

    def throw(self, error: Exception) -> None:
        raise error
