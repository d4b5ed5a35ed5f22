"""The live view in a notebook: an anywidget with the page's module and settings.

Its settings are synced traits, so ``jslink``, ``observe`` and Python can drive it.
Everything else travels as custom messages, which reach the page while a cell runs.
"""

import asyncio
import secrets
import threading
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any
from weakref import WeakMethod

import anywidget
import traitlets

from p2pkit.runtime.notebooks import notebook_shell
from p2pkit.view.browser import STATIC, module, style
from p2pkit.view.frontends.background import BACKGROUND
from p2pkit.view.frontends.comms import skip_cell_hooks
from p2pkit.view.sessions.messages import DEFAULTS, QUANTITIES, encode_json
from p2pkit.view.sessions.session import Session

RESEND_AT_COUNTS = frozenset({20, 60, 160, 400})
"""Message counts at which the full state is resent to a view that has not sent hello.

While a cell blocks, the hello is queued in the kernel, and messages sent before the
module loaded are lost. A synced trait is not lost.
"""

PING_S = 2.0
"""Seconds between two pings, which a page acknowledges."""

MAX_MISSED_PINGS = 3
"""Unacknowledged pings after which nothing is sent until a page returns."""

MAX_UNACKNOWLEDGED_BYTES = 50_000_000
"""The limit while a cell blocks, when no acknowledgment can reach the kernel."""


class AcknowledgedConnection:
    """A `ViewConnection` that sends only while a page acknowledges its pings.

    Without a page, the Jupyter server keeps all of a kernel's messages in memory.
    `call_soon` runs a function once the kernel is free to handle messages.
    """

    def __init__(
        self,
        send: Callable[[str], object],
        call_soon: Callable[[Callable[[], None]], object],
    ) -> None:
        self._send = send
        self._call_soon = call_soon
        self._missed = self._bytes = 0
        self._is_kernel_free = True
        self.is_suspended = False

    def send(self, text: str) -> None:
        """Send a message, or drop it if no page has answered lately."""
        if not self.is_suspended:
            self._send(text)
            self._bytes += len(text)
            if self._bytes > MAX_UNACKNOWLEDGED_BYTES:
                self.is_suspended = True

    def ping(self) -> None:
        """Ask for an acknowledgment; a ping counts as missed only in a free kernel."""
        if self._is_kernel_free:
            self._missed += 1
            if self._missed > MAX_MISSED_PINGS:
                self.is_suspended = True
            self._is_kernel_free = False
            self._call_soon(self._on_kernel_free)
        self.send('{"type":"ping"}')

    def _on_kernel_free(self) -> None:
        self._is_kernel_free = True

    def acknowledge(self) -> bool:
        """Go on sending; return whether the page has missed messages."""
        self._missed = self._bytes = 0
        if not self.is_suspended:
            return False
        self.is_suspended = False
        return True


def _call_in_kernel(call: Callable[[], None]) -> None:
    kernel = getattr(notebook_shell(), "kernel", None)
    if (loop := getattr(kernel, "io_loop", None)) is not None:
        loop.add_callback(call)
    else:
        call()


async def _keep_pinging(ping: WeakMethod[Any], end: Future[None]) -> None:
    # All views share the loop. A strong reference would lead from each to the clusters
    # of the others, which then stay open when their cells run again.
    ended = asyncio.wrap_future(end)
    while True:
        await asyncio.wait([ended], timeout=PING_S)
        if ended.done() or (send := ping()) is None:
            return
        send()
        del send


class OverlayWidget(anywidget.AnyWidget):
    """The widget that shows a live overlay in a cell; created by `watch`.

    `color_by`, `size_by`: the quantities for node color and size, see `watch`; equal
    sizes if None. `kinds`: the edge kinds drawn; all if None. `paused`: whether the
    picture is frozen. `at_s`: the run time shown; the present if None. `selected`: the
    selected node's name, or two space-separated names for an edge. `show_dead`: whether
    dead nodes are drawn, in gray.
    """

    _esm = traitlets.Unicode().tag(sync=True)
    _css = traitlets.Unicode().tag(sync=True)
    script = traitlets.Unicode().tag(sync=True)
    opening = traitlets.Unicode().tag(sync=True)
    view_id = traitlets.Unicode().tag(sync=True)
    color_by = traitlets.Enum(QUANTITIES, "state").tag(sync=True)
    size_by = traitlets.Enum(QUANTITIES[1:], None, allow_none=True).tag(sync=True)
    kinds = traitlets.List(traitlets.Unicode(), None, allow_none=True).tag(sync=True)
    paused = traitlets.Bool(False).tag(sync=True)
    at_s = traitlets.Float(None, allow_none=True).tag(sync=True)
    selected = traitlets.Unicode(None, allow_none=True).tag(sync=True)
    show_dead = traitlets.Bool(True).tag(sync=True)

    def __init__(self, session: Session) -> None:
        self._session = session
        self._sent = 0
        self._got_hello = False
        opening = session.hello_text()  # `join` later resends anything missed
        view_id = secrets.token_hex(8)
        super().__init__(
            _esm=(STATIC / "modules" / "widget.js").read_text("utf-8"),
            _css=style(),
            script=module(),
            opening=opening,
            view_id=view_id,
            **session.settings,
        )
        skip_cell_hooks(self)
        self.on_msg(self._on_message)
        self.observe(self._on_trait, list(DEFAULTS))
        session.listeners.append(self._on_settings)
        self._port = AcknowledgedConnection(self.send_text, _call_in_kernel)
        session.subscribe(self._port)
        self._start_pings()

    def _start_pings(self) -> None:
        self._ended = Future[None]()
        BACKGROUND.submit(_keep_pinging(WeakMethod(self._ping), self._ended))

    def _ping(self) -> None:
        if self._session.has_ended:
            self._ended.cancel()
        else:
            self._port.ping()

    def _on_message(self, _: Any, content: Any, __: Any) -> None:
        if not isinstance(content, dict):
            return
        has_missed = self._port.acknowledge()
        if has_missed or content.get("type") == "hello":
            self._got_hello = True
            self._session.join(self._port)
        self._session.handle_message(content, self.send_text)

    def _on_trait(self, change: Any) -> None:
        name = change["name"]
        value = change["new"]
        if self._session.settings[name] != value:
            self._session.set({name: value})

    def _on_settings(self, changes: dict[str, Any]) -> None:
        for name, value in changes.items():
            if getattr(self, name) != value:
                setattr(self, name, value)

    def get_state(self, key: Any = None, drop_defaults: bool = False) -> Any:
        """Return the traits for a page; one that reloads learns of a closed cluster."""
        state = super().get_state(key, drop_defaults)
        if key is None and self._session.has_ended:
            # Setting the trait instead would reset the views that are open.
            state["opening"] = self._session.hello_text()
        return state

    def send_text(self, text: str) -> None:
        """Send a message to every view of this widget."""
        self._sent += 1
        if not self._got_hello and self._sent in RESEND_AT_COUNTS:
            self.opening = self._session.hello_text()
        self.send({"text": text})

    def end(self) -> None:
        """Keep the last state, for views that open later."""
        self._ended.cancel()
        # At exit no view opens any more, and zmq would tear a message of over 64 kB.
        if threading.main_thread().is_alive():
            self.opening = encode_json(self._session.hello(live=False))

    def resume(self) -> None:
        """Undo `end`, for a session that has resumed."""
        self._sent = 0
        self._got_hello = False
        self._port.acknowledge()
        self.opening = self._session.hello_text()
        self._start_pings()

    def __repr__(self) -> str:
        return "<OverlayWidget>"
