"""The connections of a view to its tabs and cells."""

import threading
from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import Any, Protocol

from p2pkit.view.sessions.messages import Settings, encode_json


class ViewConnection(Protocol):
    """A connection to a view."""

    def send(self, text: str) -> None:
        """Send a message without blocking."""
        ...


class Broadcaster(ABC):
    """What a widget or a page needs of a session to receive its messages."""

    def __init__(self) -> None:
        self.settings = Settings()  # of the widget; only an overlay's view uses them
        self.listeners: list[Callable[[dict[str, Any]], object]] = []
        self._ports: list[ViewConnection] = []
        self._lock = threading.RLock()

    @abstractmethod
    def hello(self, *, live: bool = True) -> dict[str, Any]:
        """Return the message that gives a view everything so far."""

    def hello_text(self) -> str:
        """Return that message, encoded."""
        with self._lock:
            return encode_json(self.hello())

    def join(self, port: ViewConnection) -> None:
        """Send a view everything so far, and the later messages."""
        with self._lock:
            port.send(self.hello_text())
            self.subscribe(port)

    def subscribe(self, port: ViewConnection) -> None:
        """Send a view the later messages."""
        with self._lock:
            if port not in self._ports:
                self._ports.append(port)

    def unsubscribe(self, port: ViewConnection) -> None:
        """Send a view nothing more."""
        with self._lock:
            if port in self._ports:
                self._ports.remove(port)

    def broadcast_text(self, text: str) -> None:
        """Send an encoded message to every view."""
        with self._lock:
            for port in self._ports:
                port.send(text)

    def set(self, changes: dict[str, Any]) -> None:
        """Keep the settings of the widget."""
        self.settings.change(changes)
