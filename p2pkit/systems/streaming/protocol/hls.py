"""HLS playlists: parsing the camera's, and generating the player's.

What it shows: live video on the web is a text file that lists the last few segments and
is polled. No line of the camera's playlist reaches a viewer: each node generates its
own, so no peer can redirect a player to another host or give it a wrong time.
Source: RFC 8216 (HTTP Live Streaming), sections 4 and 6.2.2.
"""

import re
from collections import deque
from contextlib import suppress

from msgspec import Struct

from p2pkit.core import LocalProtocolError
from p2pkit.systems.streaming.protocol.buffer import Segment, digest
from p2pkit.systems.streaming.protocol.messages import WINDOW

MIN_ENTRIES = 6
"""Minimum segments in a player's playlist; some older ones can still be fetched."""

MAX_SLOTS = 128

AUDIO_CODECS = ("mp4a", "ac-3", "ec-3", "opus", "flac", "alac")


class MediaRange(Struct, frozen=True):
    """A file, or `length` bytes of it."""

    uri: str
    length: int | None = None
    offset: int = 0


class PlaylistItem(Struct):
    """One segment entry in a camera's playlist."""

    media: MediaRange = MediaRange("")
    init: MediaRange | None = None
    duration_s: float = 0.0
    date: str = ""
    follows_gap: bool = False


class Playlist(Struct):
    """A parsed camera playlist; a master playlist has only `variants`.

    Variants with video come first. `separate` has the types of renditions, such as
    ``audio``, that have their own playlists.
    """

    first: int = 0
    items: list[PlaylistItem] = []
    variants: list[str] = []
    separate: dict[str, str] = {}  # by URI
    target_s: float = 0.0
    has_ended: bool = False


def parse(text: str) -> Playlist:
    r"""Parse a playlist, or raise `LocalProtocolError`.

    Examples
    --------
    >>> parse("#EXTM3U\n#EXTINF:1.5,\na.ts").items[0].duration_s
    1.5
    """
    if not text.lstrip().startswith("#EXTM3U"):
        raise LocalProtocolError("is no HLS playlist, which begins with #EXTM3U")
    playlist = Playlist()
    item = PlaylistItem()  # tags describe the next URI
    byte_range = ""
    previous_end = 0  # where a byte range without an offset starts
    is_master = is_audio = False
    audio_variants: list[str] = []
    for line in filter(None, map(str.strip, text.splitlines())):
        tag, _, value = line.partition(":")
        is_uri = not line.startswith("#")
        match tag:
            case "#EXTINF":
                item.duration_s = _seconds(value.partition(",")[0])
            case "#EXT-X-TARGETDURATION":
                playlist.target_s = _seconds(value)
            case "#EXT-X-MEDIA-SEQUENCE" if re.fullmatch(r" *[0-9]{1,20}", value):
                playlist.first = int(value)
            case "#EXT-X-BYTERANGE":
                byte_range = value
            case "#EXT-X-MAP":
                item.init = _init_section(value)
            case "#EXT-X-DISCONTINUITY":
                item.follows_gap = True
            case "#EXT-X-PROGRAM-DATE-TIME":
                item.date = value
            case "#EXT-X-KEY" if "METHOD=NONE" not in value:
                raise LocalProtocolError("is encrypted, and keys are not fetched")
            case "#EXT-X-STREAM-INF":
                is_master = True
                is_audio = _is_audio_only(value)
            case "#EXT-X-MEDIA":
                playlist.separate |= _rendition_type_by_uri(value)
            case "#EXT-X-ENDLIST":
                playlist.has_ended = True
            case _ if is_uri and is_master:
                variants = audio_variants if is_audio else playlist.variants
                variants.append(line)
            case _ if is_uri:
                item.media = _media_range(line, byte_range, previous_end)
                playlist.items.append(item)
                previous_end = item.media.offset + (item.media.length or 0)
                item = PlaylistItem(init=item.init)
                byte_range = ""
    playlist.variants += audio_variants
    playlist.variants.sort(key=lambda uri: uri in playlist.separate)
    return playlist


def _init_section(attributes: str) -> MediaRange:
    """Return the initialization section that an ``EXT-X-MAP`` tag names."""
    values = dict(re.findall(r'(URI|BYTERANGE)="([^"]*)"', attributes))
    return _media_range(values.get("URI", ""), values.get("BYTERANGE", ""), 0)


def _is_audio_only(attributes: str) -> bool:
    """Return whether an ``EXT-X-STREAM-INF`` tag lists codecs, and all are audio."""
    listed = re.search(r'CODECS="([^"]*)"', attributes.replace(" ", ""))
    if not listed:
        return False
    return all(codec.startswith(AUDIO_CODECS) for codec in listed[1].lower().split(","))


def _rendition_type_by_uri(attributes: str) -> dict[str, str]:
    """Return the entry for an ``EXT-X-MEDIA`` tag, if it has a playlist of its own."""
    kind = re.search(r"TYPE=(\w+)", attributes)
    uri = re.search('URI="(.*?)"', attributes)
    return {uri[1]: kind[1].lower()} if kind and uri else {}


def _seconds(text: str) -> float:
    with suppress(ValueError):
        return float(text)
    return 0.0


def _media_range(uri: str, span: str, after: int) -> MediaRange:
    if match := re.fullmatch(r"([0-9]{1,18})(?:@([0-9]{1,18}))?", span):
        return MediaRange(uri, int(match[1]), int(match[2] or after))
    return MediaRange(uri)


class PlaylistSlot(Struct, frozen=True):
    """A segment in a player's playlist, where sequence numbers are consecutive."""

    sequence: int
    gaps: int  # discontinuities before it
    name: str
    init_name: str
    segment: Segment


class LivePlaylist:
    """The sliding window of segments that a node serves to its player.

    The target duration must not change, and a playlist must last three times as long
    (RFC 8216, 6.2.1 and 6.2.2). It is fixed when a stream's first playlist is written.
    """

    def __init__(self) -> None:
        self.slots: deque[PlaylistSlot] = deque(maxlen=MAX_SLOTS)
        self.has_ended = False
        self._target_s = 1
        self._target_frozen = False

    def add(self, segment: Segment, target_s: int = 0) -> None:
        """Append a segment; `target_s` is the camera's target duration, if known."""
        header = segment.header
        sequence = 0
        gaps = 0
        if self.slots:
            last = self.slots[-1]
            follows = segment.stream_id, segment.number - 1
            is_next = follows == (last.segment.stream_id, last.segment.number)
            sequence = last.sequence + 1
            gaps = last.gaps + (header.follows_gap or not is_next)
            self._target_frozen &= segment.stream_id == last.segment.stream_id
        if header.size:
            if self.has_ended:
                self.slots.clear()
                self._target_s = 1
                self._target_frozen = False
            if not self._target_frozen:
                rounded_s = int(header.duration_s + 0.5)
                self._target_s = max(self._target_s, target_s, rounded_s)
            names = f"{sequence}.ts", ""
            if header.init_bytes:
                init = b"".join(segment.chunks)[: header.init_bytes]
                names = f"{sequence}.m4s", f"{digest(init).hex()}.mp4"
            self.slots.append(PlaylistSlot(sequence, gaps, *names, segment))
            while len(self.slots) > max(WINDOW, 2 * len(self._playlist_entries())):
                self.slots.popleft()
        self.has_ended = not header.size

    def _playlist_entries(self) -> list[PlaylistSlot]:
        listed = list[PlaylistSlot]()
        lasts_s = 0.0
        for slot in reversed(self.slots):
            if len(listed) >= MIN_ENTRIES and lasts_s >= 3 * self._target_s:
                break
            listed.append(slot)
            lasts_s += slot.segment.header.duration_s
        return listed[::-1]

    def playlist(self) -> str:
        """Return the playlist text; requires at least one segment."""
        slots = self._playlist_entries()
        self._target_frozen = True
        gaps = slots[0].gaps
        init_name = ""
        lines = [
            "#EXTM3U",
            "#EXT-X-VERSION:6",
            f"#EXT-X-TARGETDURATION:{self._target_s}",
            f"#EXT-X-MEDIA-SEQUENCE:{slots[0].sequence}",
            f"#EXT-X-DISCONTINUITY-SEQUENCE:{gaps}",
        ]
        for slot in slots:
            if slot.gaps != gaps:
                lines.append("#EXT-X-DISCONTINUITY")
            if slot.init_name not in ("", init_name):
                lines.append(f'#EXT-X-MAP:URI="{slot.init_name}"')
            lines += f"#EXTINF:{slot.segment.header.duration_s:.6f},", slot.name
            gaps = slot.gaps
            init_name = slot.init_name
        return "\n".join([*lines, "#EXT-X-ENDLIST\n" if self.has_ended else ""])

    def file(self, name: str) -> bytes | None:
        for slot in self.slots:
            if name in (slot.name, slot.init_name):
                data = b"".join(slot.segment.chunks)
                init_bytes = slot.segment.header.init_bytes
                return data[init_bytes:] if name == slot.name else data[:init_bytes]
        return None
