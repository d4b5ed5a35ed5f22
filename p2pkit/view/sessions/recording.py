"""Recordings: a view saved as one HTML page that needs no server."""

import atexit
import html
import secrets
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from p2pkit.observe.frames import Frame
from p2pkit.runtime.files import replace_file
from p2pkit.view.browser import csp_header, page
from p2pkit.view.sessions import panels
from p2pkit.view.sessions.frame_store import MAX_INITIAL_ITEMS
from p2pkit.view.sessions.messages import encode_json

if TYPE_CHECKING:
    from p2pkit.view.sessions.session import Session

FOLDER = "P2PKIT_RECORDINGS"
"""The environment variable that names a folder for recordings in place of stills."""

MAX_CONTENT_BYTES = 400_000
"""Maximum size of the fields and bytes of all messages in a page."""

MAX_NODES = 100
"""Maximum cluster size for which a page holds every node's tables."""

_NOT_LIVE = {"flights": None, "ticker": None}


def as_page(session: Session, *, autoplay: bool, guide: object = None) -> str:
    """Return a session's most recent frames as an HTML page; see `LiveView.save`."""
    hello = hello_of(session, autoplay=autoplay, guide=guide)
    return _without_secret(page_of(hello), session)


def _without_secret(text: str, session: Session) -> str:
    """Hide a room's code, which would admit the reader of a page to the room."""
    run = session.controller.run
    secret = run.frame_builder.meters.secret if run else ""
    return text.replace(secret, "hidden") if secret else text


def hello_of(session: Session, *, autoplay: bool, guide: object) -> dict[str, Any]:
    """Return the message from which a view plays those frames without a session."""
    frames = session.frame_store.last_frames()
    hello: dict[str, Any] = session.hello(live=False, frames=frames) | {"guide": guide}
    hello["about"] |= {"autoplay": autoplay, **_NOT_LIVE}
    nearest_first = frames if autoplay else frames[::-1]
    return hello | _node_tables(session) | _message_contents(session, nearest_first)


def page_of(hello: dict[str, Any]) -> str:
    """Return a page that shows a view's ``hello`` message."""
    hello["about"] = hello["about"] | _NOT_LIVE
    rules = csp_header("p2pkit", connect="'none'")
    start = "mount(document.body, filePort(opening))"
    return page(start, rules, "p2pkit", encode_json(hello))


def embedded(path: Path, classes: str, title: str) -> str:
    """Return HTML that embeds a page from a folder ``recordings`` next to it."""
    source = f"recordings/{path.name}"
    title = html.escape(f"Recording: {title}")
    attributes = f'class="{classes}" loading="lazy" src="{source}" title="{title}"'
    return f"<iframe {attributes}></iframe>"


def _node_tables(session: Session) -> dict[str, Any]:
    desk = session.controller
    if session.has_ended or desk.director is None or len(desk.cluster) > MAX_NODES:
        return {}
    if desk.run.watching.is_closed:
        return {}
    nodes = {node.name: desk.director.tables(node.name) for node in desk.cluster}
    return {"tables": {"at_s": desk.cluster.now(), "nodes": nodes}}


def _message_contents(session: Session, frames: Sequence[Frame]) -> dict[str, Any]:
    """Return the content of as many messages as fit, by frame number and index."""
    contents = {}
    left_bytes = MAX_CONTENT_BYTES
    for frame in frames:
        for index, mark in enumerate(frame.marks):
            if mark.kind == "message" and left_bytes > 0:
                content = panels.mark_content(session.controller, mark)
                contents[f"{frame.number} {index}"] = content
                left_bytes -= len(encode_json(content))
    return {"contents": contents}


class Recorder:
    """A recorder that saves a session to a page, which opens at its last call.

    The page is written immediately, and again when the recording ends: when the session
    closes, the process exits, or the page is full.
    """

    def __init__(self, session: Session, folder: Path) -> None:
        folder.mkdir(parents=True, exist_ok=True)
        self.path = folder / f"{secrets.token_hex(6)}.html"
        self.session = session
        self._initial = session.hello(live=False) | _node_tables(session)
        self._write(self._initial)
        session.subscribe(self)
        session.start()
        atexit.register(self.close)

    @property
    def frame(self) -> str:
        """HTML that embeds the page from a folder ``recordings`` next to it."""
        title = self._initial["about"]["title"]
        classes = "recording guide" if self._initial["guide"] else "recording"
        return embedded(self.path, classes, title)

    def send(self, text: str) -> None:
        """Handle a session message; finish the recording when it ends or is full."""
        if text.startswith('{"type":"ended"'):
            self._finish()
        elif self.session.frame_store.film.items > MAX_INITIAL_ITEMS:
            self.session.stop()

    def close(self) -> None:
        """End the recording, and write the page."""
        self.session.catch_up()
        self.session.close()

    def _finish(self) -> None:
        atexit.unregister(self.close)
        frames = self.session.frame_store.first_frames()
        last = self.session.hello(live=False, frames=frames)
        hello = self._initial | {name: last[name] for name in ("film", "colors")}
        hello["places"] = last["places"] | self._initial["places"]
        hello["calls"] = last["calls"]
        if not hello["play"]["hops"] and last["play"].get("figure"):
            hello["play"] = last["play"]  # it opens at its end, with this call
        elif len(frames) > 1:
            hello["settings"] = hello["settings"] | {"at_s": frames[0].at_s}
        hello |= _message_contents(self.session, frames)
        self._write(hello)

    def _write(self, hello: dict[str, Any]) -> None:
        replace_file(self.path, _without_secret(page_of(hello), self.session).encode())
