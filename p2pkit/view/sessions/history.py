"""One film of the frames of several feeds, such as those before and after a rewind."""

from collections.abc import Sequence

from msgspec.structs import replace

from p2pkit.observe.frames import Film, Frame

MAX_HISTORY_ITEMS = 150_000
"""Maximum history that a view keeps for scrubbing, in `Frame.items`."""


class History:
    """A `film` whose frame numbers rise across feeds; `number` is the last of them."""

    def __init__(self) -> None:
        self.film = Film(MAX_HISTORY_ITEMS)
        self.number = 0
        self._offset = 0  # from the feed's numbers to ours

    def frames(self) -> list[Frame]:
        """Return a full snapshot, and all frames since."""
        return [self.film.scene(-1.0).frame(), *self.film.between(-1.0, float("inf"))]

    def append(self, frames: Sequence[Frame]) -> Sequence[Frame]:
        """Add frames of the current feed; return them with their new numbers."""
        if self._offset:
            frames = [
                replace(frame, number=frame.number + self._offset) for frame in frames
            ]
        for frame in frames:
            self.film.append(frame)
            self.number = frame.number
        return frames

    def drop_from(self, at_s: float) -> None:
        """Drop the frames from `at_s` on."""
        kept = [frame for frame in self.frames() if frame.at_s < at_s]
        self.film = Film(MAX_HISTORY_ITEMS)
        for frame in kept:
            self.film.append(frame)

    def switch_feed(self, frames: Sequence[Frame], at_s: float) -> list[Frame]:
        """Return a new feed's first frames in the form that `append` takes.

        Its full snapshot becomes the change from the film's last scene. Faults that the
        snapshot lacks end at `at_s`.
        """
        self._offset = self.number
        old = self.film.scene()
        whole = frames[0]
        names = {node.name for node in whole.nodes}
        edges = set(whole.linked)
        holding = {(note.at_s, note.text) for note in whole.notes}
        ended = [
            replace(note, until_s=at_s)
            for key, note in old.notes.items()
            if note.until_s is None and key not in holding
        ]
        change = replace(
            whole,
            at_s=max(whole.at_s, old.at_s),
            gone=tuple(name for name in old.nodes if name not in names),
            linked=tuple(edge for edge in whole.linked if edge not in old.edges),
            unlinked=tuple(edge for edge in old.edges if edge not in edges),
            notes=(*ended, *whole.notes),
        )
        return [change, *frames[1:]]
