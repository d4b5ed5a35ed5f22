"""Follows a student's node, and sends what has changed to her tabs and cells."""

import threading
from collections import deque
from collections.abc import Callable, Mapping
from typing import Any

from p2pkit.cluster.room.activity import MAX_MESSAGES, Activity
from p2pkit.cluster.room.frames import CLOSED
from p2pkit.cluster.room.guest import Guest
from p2pkit.cluster.room.values import classes_of
from p2pkit.view.guest import markup
from p2pkit.view.guest.content import Describer, Line
from p2pkit.view.sessions.broadcast import Broadcaster
from p2pkit.view.sessions.messages import encode_json

UPDATE_S = 0.25

MAX_PRINTED_LINES = 20
"""Maximum messages in the text form of a still."""

_HALTED = (
    "The lecturer has crashed or stopped your node. Wait until it is restarted, or run "
    "your Guest cell again and then call watch again."
)
_TO_GO_ON = "To go on, join again if you have not yet, and then call watch again."


class GuestSession(Broadcaster):
    """The content of a student's view; `start` keeps it current until `close`."""

    def __init__(self, guest: Guest) -> None:
        super().__init__()
        self._guest = guest
        self._protocol_class: Any = guest._protocol_class
        self._classes = classes_of(self._protocol_class)
        self._closed = threading.Event()
        self._note = ""  # why the node is dead
        self._state: dict[str, str] = {}
        self._lines = deque[Line](maxlen=MAX_MESSAGES)
        self._parts: dict[str, str] = {}
        self.update()

    @property
    def has_ended(self) -> bool:
        """Whether the view changes no more."""
        return self._closed.is_set()

    def start(self) -> None:
        """Follow the node in a thread, so that the view goes on while a cell runs."""
        threading.Thread(target=self._follow, name="p2pkit-watch", daemon=True).start()

    def close(self) -> None:
        """Show the present, and stop following."""
        with self._lock:
            self.update()
            self._end("This view is closed: call watch again to go on.")

    def update(self) -> None:
        """Read the node, and send the views what has changed."""
        with self._lock:
            if self.has_ended:
                return
            activity = self._guest._read_activity()
            before = self._parts
            lines = self._describe(activity)
            if lines or self._parts != before:
                self._send("update", lines)
            if activity.ending:
                self._end(self._note)

    def hello(self, *, live: bool = True) -> dict[str, Any]:
        """Return the message that gives a view everything so far."""
        with self._lock:
            content = self._content(list(self._lines)) | {"frame": markup.frame({})}
        about = {"live": live and not self.has_ended}
        return {"type": "hello", "about": about, "guest": content}

    def handle_message(
        self, message: Mapping[str, Any], answer: Callable[[str], object]
    ) -> None:
        """Do nothing: this view has no commands."""

    def html(self) -> str:
        """Return the view as it is now, without scripts."""
        with self._lock:
            rows = "".join(map(markup.message, reversed(self._lines)))
            return markup.frame(self._parts | {"messages": rows or "none yet"})

    def text(self) -> str:
        """Return the same as plain text, with only the latest messages."""
        with self._lock:
            latest = list(reversed(self._lines))[:MAX_PRINTED_LINES]
            rows = [self._headline, self._note] if self._note else [self._headline]
            rows.append(f"neighbors: {', '.join(self._links or ())}")
            rows += [f"{line.route}: {line.text}" for line in latest]
            rows += [f"{name} = {text}" for name, text in self._state.items()]
        return "\n".join(rows)

    def _follow(self) -> None:
        try:
            while not self._closed.wait(UPDATE_S):
                self.update()
        finally:
            self._end("This view has failed: call watch again.")

    def _describe(self, activity: Activity) -> list[Line]:
        """Put the node into words and markup; return the new messages."""
        describer = Describer(self._protocol_class.codec, self._classes, activity)
        last = self._lines[-1].number if self._lines else 0
        new = [logged for logged in activity.messages if logged.number > last]
        lines = list(map(describer.line, new))
        self._lines.extend(lines)
        name = self._guest.name
        kind = self._protocol_class.__name__
        self._headline = f"{name}'s {kind} node is {activity.status}"
        self._note = _note_on(activity)
        self._links = describer.neighbors()
        if (state := describer.state()) is not None:
            self._state = state
        self._parts = {
            "title": markup.title(self._headline, self._note),
            "neighbors": markup.neighbors(name, self._links, list(self._lines)),
            "state": markup.state(self._state),
        }
        return lines

    def _end(self, why: str) -> None:
        with self._lock:
            if not self.has_ended:
                self._closed.set()
                self._parts["title"] = markup.title(self._headline, why)
                self._send("ended", [])

    def _send(self, kind: str, lines: list[Line]) -> None:
        self.broadcast_text(encode_json({"type": kind, "guest": self._content(lines)}))

    def _content(self, lines: list[Line]) -> dict[str, Any]:
        rows = [(line.number, line.kind, markup.message(line)) for line in lines]
        return {"parts": self._parts.copy(), "rows": rows, "limit": MAX_MESSAGES}


def _note_on(activity: Activity) -> str:
    """Return why a node is dead and what to do; empty if it is not."""
    if activity.ending == CLOSED:
        return f"This node has ended: {CLOSED}."
    if activity.ending:
        return f"This node has ended: {activity.ending.rstrip('.')}. {_TO_GO_ON}"
    return _HALTED if activity.is_halted else ""
