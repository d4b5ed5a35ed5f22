"""Live streaming I/O: read a camera's HLS files, and serve a player over HTTP."""

import asyncio
import os
import re
from collections.abc import Callable
from contextlib import suppress
from datetime import UTC, datetime
from math import inf
from pathlib import Path
from urllib.parse import unquote

from p2pkit.core import LocalProtocolError, brief
from p2pkit.protocols.http import Request, Response
from p2pkit.runtime.files import decode_text, normalize_newlines
from p2pkit.systems.streaming.protocol import Stream, hls
from p2pkit.systems.streaming.protocol import messages as m
from p2pkit.systems.streaming.protocol.buffer import Segment
from p2pkit.systems.web import text

POLL_S = 0.1
"""Interval between polls of the camera's playlist."""

REPEAT_WARNING_S = 60.0
"""A warning is repeated only after its problem has been absent for this long."""

MAX_CLOCK_SKEW_S = 60.0
MAX_PLAYLIST_BYTES = 4 << 20

START_TIMEOUT_S = 30.0
"""How long a player's first request waits for enough segments."""

PAGE = b"""<!doctype html>
<title>p2pkit live</title>
<link rel="icon" href="data:,">
<body style="margin: 0; background: black; color: white; font-family: sans-serif">
<video src="live.m3u8" controls autoplay muted playsinline
       style="display: block; width: 100vw; height: 100vh"></video>
<script>
const video = document.querySelector("video");
video.onerror = () => setTimeout(() => video.load(), 1000);
if (!video.canPlayType("application/vnd.apple.mpegurl"))
  video.replaceWith(`This browser plays no HLS: give ${video.src} to ffplay or VLC.`);
</script>
"""


class SourceError(LocalProtocolError):
    """A problem with a camera's file; `kind` groups problems of the same type."""

    def __init__(self, name: object, kind: str) -> None:
        super().__init__(f"{brief(str(name))} {kind}")
        self.kind = kind


class Camera:
    """Publishes the segments of a playlist on disk, no faster than real time.

    `path`: the playlist or its folder. `warn`: called once per kind of problem.
    """

    def __init__(self, path: Path, node: Stream, warn: Callable[[str], None]) -> None:
        self.path = path
        self.relay = node.spreading
        self._warn = warn
        self.now = node.ctx.now
        self.folder = (path if path.is_dir() else path.parent).resolve()
        self._next: int | None = None  # in the camera's numbering
        self._due_s = -inf
        self._duration_s = 1.0
        self._last_segment_s = self.now()
        self._follows_gap = self._is_live = self._rewound = False
        self._target_s = 0
        self._last_seen_s: dict[str, float] = {}
        self._parsed: dict[Path, tuple[bytes, hls.Playlist]] = {}

    async def run(self) -> None:
        """Follow the playlist until cancelled."""
        while True:
            await self.poll()
            await asyncio.sleep(POLL_S)

    async def poll(self) -> None:
        """Publish the new segments that are due."""
        try:
            file, playlist = await asyncio.to_thread(self._find_playlist)
        except SourceError as problem:
            self._report(problem, "this source waits for a playlist that it can use")
            return
        if not playlist.items:
            return
        self._next = self._next_sequence(playlist)
        for item in playlist.items[self._next - playlist.first :]:
            if self.now() < self._due_s:
                return
            self._next = self._next + 1
            self._last_segment_s = self.now()
            await self._publish(file.parent, playlist, item)
        deadline_s = self._last_segment_s + 5 + 2 * self._duration_s
        if playlist.has_ended and self._is_live:
            self._is_live = False
            self.relay.publish(b"")
        elif self._is_live and self.now() > deadline_s:
            stuck = SourceError(file, "gets no new segment")
            self._report(stuck, "check that the camera runs and makes key frames")

    def _next_sequence(self, playlist: hls.Playlist) -> int:
        """Return the next segment number; a live playlist starts near its end."""
        first = playlist.first
        end = playlist.first + len(playlist.items)
        start = first if playlist.has_ended else max(first, end - m.BACKLOG)
        if self._next is None:
            return start
        # A playlist that is shorter on only one poll may be partly written.
        went_back = self._rewound
        self._rewound = end < self._next
        if went_back and self._rewound:
            problem = SourceError(self.path, "has started anew")
            self._report(problem, "the show follows it")
        elif self._next < first:
            problem = SourceError(self.path, "runs ahead of the clock")
            self._report(problem, "segments are left out; give ffmpeg the option -re")
        else:
            return self._next
        self._follows_gap = True
        return start

    async def _publish(
        self, folder: Path, playlist: hls.Playlist, item: hls.PlaylistItem
    ) -> None:
        try:
            init, data = await asyncio.to_thread(self._load_segment, folder, item)
        except SourceError as problem:
            self._report(problem, "the show goes on without it")
            self._follows_gap = True
            return
        self._check_timing(playlist, item)
        follows_gap = self._follows_gap or item.follows_gap
        duration_s = self._duration_s
        if not self._is_live:  # a wrong target duration must not delay players
            stated_s = playlist.target_s if playlist.target_s > 0 else 0
            longest_s = max(listed.duration_s for listed in playlist.items)
            stated_s = min(m.MAX_SEGMENT_S, stated_s, 2 * max(duration_s, longest_s))
            self._target_s = max(1, int(max(stated_s, duration_s) + 0.5))
        elif int(duration_s + 0.5) > self._target_s:
            late = SourceError(item.media.uri, "is longer than the target duration")
            self._report(late, "players may stall; make key frames at a fixed interval")
        segment = init + data
        self.relay.publish(segment, duration_s, len(init), follows_gap, self._target_s)
        self._follows_gap = False
        self._is_live = True
        self._due_s = max(self._due_s, self.now() - m.BACKLOG * duration_s) + duration_s

    def _check_timing(self, playlist: hls.Playlist, item: hls.PlaylistItem) -> None:
        """Accept a segment's duration if plausible; warn if its date is off."""
        longest_s = 2 * playlist.target_s if playlist.target_s > 0 else inf
        if 0.01 <= item.duration_s <= min(longest_s, m.MAX_SEGMENT_S):
            self._duration_s = item.duration_s
        else:
            problem = SourceError(item.media.uri, "has a duration that cannot be right")
            self._report(problem, f"it is taken to last {self._duration_s:g} s")
        with suppress(ValueError, OverflowError):
            off = datetime.fromisoformat(item.date).astimezone(UTC) - datetime.now(UTC)
            if abs(off.total_seconds()) > MAX_CLOCK_SKEW_S and not playlist.has_ended:
                problem = SourceError(item.media.uri, "is dated by a clock that is off")
                self._report(problem, "viewers go by the order of segments alone")

    def _find_playlist(self) -> tuple[Path, hls.Playlist]:
        """Return the playlist, or a master playlist's first variant with video."""
        file = self.path
        if file.is_dir():
            if not (playlists := sorted(file.glob("*.[mM]3[uU]8"))):
                raise SourceError(file, "has no .m3u8 file")
            if len(playlists) > 1:
                playlists = [
                    path for path in playlists[:20] if self._is_master(path)
                ] or playlists
            if len(playlists) > 1:
                then = f"{playlists[0].name} is sent unless you name another"
                self._report(SourceError(file, "has several playlists"), then)
            file = playlists[0]
        playlist = self._read_playlist(file)
        if playlist.variants:
            chosen = playlist.variants[0]
            others = {kind for uri, kind in playlist.separate.items() if uri != chosen}
            if others:
                kinds = " and ".join(sorted(others))
                problem = SourceError(file, f"has separate {kinds}")
                self._report(problem, f"only {chosen} is sent; mux all tracks into it")
            file = self._resolve_uri(file.parent, chosen)
            playlist = self._read_playlist(file)
        return file, playlist

    def _is_master(self, file: Path) -> bool:
        try:
            return bool(self._read_playlist(file).variants)
        except SourceError:  # reported later if this file is chosen
            return False

    def _read_playlist(self, file: Path) -> hls.Playlist:
        data = _read_range(file, hls.MediaRange(str(file)), MAX_PLAYLIST_BYTES)
        if file not in self._parsed or self._parsed[file][0] != data:
            if len(self._parsed) > 24:  # enough for one folder's playlists
                self._parsed.clear()
            try:
                text = normalize_newlines(decode_text(data))
                self._parsed[file] = data, hls.parse(text)
            except UnicodeDecodeError as error:
                reason = "it is not a playlist in UTF-8: save it as UTF-8"
                raise SourceError(file, reason) from error
            except LocalProtocolError as error:
                raise SourceError(file, str(error)) from error
        return self._parsed[file][1]

    def _load_segment(
        self, folder: Path, item: hls.PlaylistItem
    ) -> tuple[bytes, bytes]:
        def read(part: hls.MediaRange, max_bytes: int) -> bytes:
            return _read_range(self._resolve_uri(folder, part.uri), part, max_bytes)

        init = read(item.init, m.MAX_SEGMENT_BYTES) if item.init else b""
        return init, read(item.media, m.MAX_SEGMENT_BYTES - len(init))

    def _resolve_uri(self, folder: Path, uri: str) -> Path:
        """Resolve a playlist URI to a file, which must be in the source folder."""
        if not re.match(r"[A-Za-z][A-Za-z0-9+.-]*://|//", uri):
            is_plain = os.path.exists(folder / uri)  # ffmpeg does not quote names
            name = uri if is_plain else unquote(uri.partition("?")[0])
            with suppress(ValueError):
                file = Path(os.path.realpath(folder / name))
                if file.is_relative_to(self.folder):
                    return file
        raise SourceError(uri, "is outside the source's folder, and is not fetched")

    def _report(self, problem: SourceError, then: str) -> None:
        if self.now() > self._last_seen_s.get(problem.kind, -inf) + REPEAT_WARNING_S:
            self._warn(f"{problem}: {then}")
        self._last_seen_s[problem.kind] = self.now()


def _read_range(file: Path, part: hls.MediaRange, max_bytes: int) -> bytes:
    if not os.path.isfile(file):  # a pipe or a device may never end
        raise SourceError(part.uri, "is missing, or is no regular file")
    try:
        with file.open("rb") as opened:
            opened.seek(part.offset)
            data = opened.read(min(part.length or file.stat().st_size, max_bytes + 1))
    except OSError as error:
        raise SourceError(part.uri, f"cannot be read ({error.strerror})") from error
    if not 0 < len(data) <= max_bytes:
        why = f"is over {max_bytes / 2**20:.0f} MiB" if data else "is empty"
        raise SourceError(part.uri, why)
    return data


class PlayerServer:
    """Serves a player: the HTML page, the playlist and the segments."""

    def __init__(self, node: Stream) -> None:
        self.playlist = hls.LivePlaylist()
        self._is_ready = asyncio.Event()
        node.spreading.playback.on_segment = self._on_segment

    def _on_segment(self, segment: Segment) -> None:
        self.playlist.add(segment, segment.header.target_s)
        if len(self.playlist.slots) >= (1 if self.playlist.has_ended else m.BACKLOG):
            self._is_ready.set()
        else:
            self._is_ready.clear()

    async def answer(self, request: Request) -> Response:
        """Respond to a player's HTTP request."""
        name = request.path.lstrip("/")
        if name in ("", "index.html"):
            return _no_store_response(PAGE, "text/html; charset=utf-8")
        if name == "live.m3u8":
            try:
                await asyncio.wait_for(self._is_ready.wait(), START_TIMEOUT_S)
            except TimeoutError:
                return text(503, "no show has come yet: check that its source runs")
            body = self.playlist.playlist().encode()
            return _no_store_response(body, "application/vnd.apple.mpegurl")
        if data := self.playlist.file(name):
            kind = "video/mp2t" if name.endswith(".ts") else "video/mp4"
            return _no_store_response(data, kind)
        return text(404, "there is no such segment, or no longer: see /live.m3u8")


def _no_store_response(body: bytes, kind: str) -> Response:
    return Response(200, body, (("Content-Type", kind), ("Cache-Control", "no-store")))
