"""What `watch` returns for a `Guest`."""

from collections.abc import Mapping
from pathlib import Path
from typing import Any, NamedTuple, NoReturn

from p2pkit.cluster.room.guest import Guest
from p2pkit.core import LocalProtocolError
from p2pkit.core.errors import close_on_error
from p2pkit.runtime.files import save_file, user_path
from p2pkit.view.frontends.live_view import CellOutput, LiveView
from p2pkit.view.guest.session import GuestSession
from p2pkit.view.sessions import recording
from p2pkit.view.sessions.messages import Settings


class GuestStill(NamedTuple):
    """A student's view at one moment."""

    html: str
    text: str

    def _repr_html_(self) -> str:
        return self.html

    def __repr__(self) -> str:
        return self.text


class GuestView(LiveView):
    """A student's own node in a room: its neighbors, its messages and its state.

    It can be shown, saved, frozen and closed like any `LiveView`. `others` are the
    arguments of `watch` that do not apply to it.
    """

    def __init__(
        self, guest: Guest, form: str, port: int, others: Mapping[str, Any]
    ) -> None:
        for name, value in others.items():
            if value is not None and value is not False:
                _refuse(f"{name}=")
        super().__init__(guest, None, Settings(), "still", port, 1.0)
        self._own = GuestSession(guest)
        self._cell = CellOutput(self.__repr__, self.still)
        with close_on_error(self):
            self._connect(self._own, form, port)
            if form != "still":
                self._own.start()

    def still(self) -> Any:
        """Return the view as it is now, as HTML without scripts and as text."""
        self._own.update()
        return GuestStill(self._own.html(), self._own.text())

    def save(self, path: str | Path, *, autoplay: bool = False) -> Path:
        """Save the view as it is now, as one HTML page."""
        path = user_path(path)
        if path.suffix != ".html":
            reason = (
                f"{path.name} should end in .html: a guest's view is saved as a page"
            )
            raise LocalProtocolError(reason)
        self._own.update()
        save_file(path, recording.page_of(self._own.hello(live=False)).encode())
        return path

    def play(self, *_: Any, **__: Any) -> NoReturn:
        """Raise `LocalProtocolError`: a laptop does not have the whole overlay."""
        _refuse("play")

    def relayout(self, layout: str | None = None) -> NoReturn:
        """Raise `LocalProtocolError`, as `play` does."""
        _refuse("relayout")

    def attach(self, cluster: Any) -> NoReturn:
        """Raise `LocalProtocolError`, as `play` does."""
        _refuse("attach")

    def to_pyvis(self) -> NoReturn:
        """Raise `LocalProtocolError`, as `play` does."""
        _refuse("to_pyvis")

    def close(self) -> None:
        """Stop following the node, which goes on; the view stays on the screen."""
        self._own.close()
        super().close()

    def __repr__(self) -> str:
        return repr(self.still())


def _refuse(what: str) -> NoReturn:
    reason = (
        f"{what} does not apply to a guest's view, which has only her own node: the "
        "projector shows the whole room"
    )
    raise LocalProtocolError(reason)
