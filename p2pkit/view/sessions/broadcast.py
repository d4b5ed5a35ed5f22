"""The connections of a view that is not an overlay's, to its tabs and cells."""

import threading
from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import Any

from p2pkit.view.sessions.messages import Settings, encode_json
from p2pkit.view.sessions.session import ViewConnection


class Broadcaster(ABC):
    """What a widget or a page needs of a `Session` to receive its messages."""

    def __init__(self) -> None:
        self.settings = Settings()  # of the overlay's widget; this view has none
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
        """Keep the settings of the widget, which do not concern this view."""
        self.settings.change(changes)
