"""The frame builder: turns the hosts' updates into frames, and feeds them to readers.

It keeps the scene while the cluster is watched, and the active faults always. Updates
come from a control thread or from virtual time, states and faults from any thread that
changes them, and any thread may read a feed, so one lock guards everything.
"""

import threading
import time
from collections import deque
from collections.abc import Callable, Collection, Iterator
from concurrent.futures import Future
from copy import copy
from typing import Any

import msgspec

from p2pkit.cluster.telemetry import reporter as telemetry
from p2pkit.cluster.telemetry.looks import LookTracker
from p2pkit.cluster.telemetry.overlay import Member, Names, OverlayTracker
from p2pkit.cluster.telemetry.pacing import FramePacer
from p2pkit.core import Address, ClusterError, Finished, Record
from p2pkit.core.errors import Closing
from p2pkit.faults.plan import Impairment, Partition
from p2pkit.observe.blocks import BlockTree
from p2pkit.observe.frames import Frame, Mark, Note, Scene, merged
from p2pkit.observe.meters import MEASURED_METHODS, AttackMeters, Meter
from p2pkit.observe.paths import ANSWERED, UNANSWERED
from p2pkit.observe.trees import forwarder
from p2pkit.runtime.waits import wait_in_slices

MAX_MARKS = 4_000
"""Maximum message animations buffered for the next frame; the rest are counted."""


class FrameBuilder:
    """Merges host updates into a scene, and emits frames of what changed.

    `now` returns the seconds since the run began. `feeds` and `windows` are the open
    feeds and message windows. `names` maps ids and addresses to node names. `scene` is
    the state as of the last frame, and `meters` holds the attack meters. The
    description of `protocol_class` says how nodes are drawn; ids have `id_bits`.
    """

    def __init__(
        self,
        now: Callable[[], float],
        protocol_class: type = object,
        id_bits: int = 160,
    ) -> None:
        self._protocol_class = protocol_class
        self.names = Names()
        self.scene = Scene()
        self.meters = AttackMeters()
        self.feeds: list[Feed] = []
        self.windows: list[Callable[[list[Any]], None]] = []
        self.publish_deferred: Callable[[bool], None] = lambda _: None  # the backend's
        self._now = now
        self._graph = OverlayTracker(self.names)
        self._lock = threading.RLock()
        self._is_watched = False
        self._active_notes: dict[object, Note] = {}
        self._number = self._unsampled = 0
        self._marks: list[Mark] = []
        self._notes: list[Note] = []
        self._tree = BlockTree()
        self._looks = LookTracker(id_bits, self.names)
        self._pacer = FramePacer(self.flush, self._lock)
        self._is_paced = False

    def add_node(
        self, name: str, node_id: int, address: Address, is_attacker: bool = False
    ) -> None:
        with self._lock:
            self._graph.add_node(name, node_id, address, is_attacker)
            if is_attacker:
                self.meters.attackers.add(node_id)
                self.meters.is_on = True

    def rename(self, old: str, new: str) -> None:
        """Show a dead node under another name."""
        with self._lock:
            self._end_note(old)
            self._graph.rename(old, new)

    def measure(self, verb: str, args: Any, call: Future[Any]) -> None:
        """Count an honest node's finished call in the attack metrics, if tracked."""

        def ended(_: object) -> None:
            with self._lock:
                result = None if call.exception() else call.result()
                self.meters.record(verb, result, args)
                self.emit_frame()

        if verb in MEASURED_METHODS:
            call.add_done_callback(ended)

    def set_status(self, label: str, text: str) -> None:
        """Show a labeled status line beside the attack metrics in the live view."""
        with self._lock:
            self.meters.status[label] = text
            self.flush()

    def read_meters(self) -> tuple[Meter, ...]:
        """Return the current attack metrics, even if no live view is open."""
        with self._lock:
            return self.meters.read()

    def on_state(self, name: str, state: str) -> None:
        """Record that a node is now alive, paused or dead, and emit a frame at once."""
        with self._lock:
            if self._graph.set_state(name, state):
                self._looks.is_stale = True
                self.flush()

    def begin_note(self, key: object, text: str) -> None:
        """Add a timeline note for an ongoing fault, identified by `key`."""
        with self._lock:
            self._end_note(key)
            self._active_notes[key] = note = self._note(key, text)
            self._notes.append(note)
            self.flush()

    def faults_of_link(self, a: str, b: str) -> list[Any]:
        """Return the installed rules that cut or slow the link between two nodes."""
        ends = sorted([(a,), (b,)])
        with self._lock:
            notes = self._active_notes
            return [key for key, note in notes.items() if sorted(note.groups) == ends]

    def _note(self, key: object, text: str) -> Note:
        """Return a fault's timeline note, with the nodes that it separates."""
        groups: Any = ()
        latency_s = None
        match getattr(key, "rules", ()):
            case [Partition() as rule]:
                groups = rule.groups
            case [Impairment(field="latency", peer=tuple()) as slow]:
                groups = ([slow.node], [slow.peer])
                latency_s = slow.much
        names = tuple(
            tuple(sorted(map(self.names.of_address, group))) for group in groups
        )
        if [len(group) for group in names] == [1, 1]:
            how = "cut" if latency_s is None else f"slowed to {1000 * latency_s:g} ms"
            text = f"link {names[0][0]} to {names[1][0]} {how}"
        # Time and text identify a note, and virtual time may not have advanced.
        now_s = self._now()
        unique = text
        count = 1
        notes = self._active_notes.values()
        while groups and any((x.at_s, x.text) == (now_s, unique) for x in notes):
            count += 1
            unique = f"{text} {count}"
        return Note(now_s, unique, None, names, latency_s)

    def active_notes(self) -> list[Note]:
        """Return the timeline notes of the ongoing faults."""
        with self._lock:
            return list(self._active_notes.values())

    def is_active(self, key: object) -> bool:
        """Return whether the timeline note with this key is still ongoing."""
        return key in self._active_notes

    def end_notes(self, kind: type) -> None:
        """End all ongoing timeline notes whose key has this type."""
        with self._lock:
            for key in [key for key in self._active_notes if isinstance(key, kind)]:
                self._end_note(key)
            self.flush()

    def end_note(self, key: object) -> None:
        """End the timeline note with this key; does nothing if it has ended."""
        with self._lock:
            self._end_note(key)
            self.flush()

    def apply_update(self, news: telemetry.HostUpdate) -> None:
        """Apply an update from a host."""
        with self._lock:
            self._graph.apply_update(news)
            for name, look in news.looks.items():
                self._looks.report(name, look)
            self._unsampled += news.let_go
            for mark in news.marks:
                self._mark_message(mark)
            for window in self.windows:
                window(news.observations)

    def on_record(self, record: Record) -> None:
        """Keep an event for the drawing, and mark the steps of a lookup."""
        with self._lock:
            self._looks.on_record(record)
            wants_steps = self.feeds and any(feed._wants_steps for feed in self.feeds)
            if wants_steps and isinstance(record.event, Finished):
                self._mark_steps(record.node, record.event)

    def copy_looks(
        self, alive: Collection[str]
    ) -> tuple[LookTracker, dict[str, Member], list[Record]]:
        """Return the looks, nodes and recent events, to draw a moment of the past.

        The nodes named in `alive` count as alive, even if they have died since.
        """
        with self._lock:
            members = {
                name: copy(member) for name, member in self._graph.members.items()
            }
            for name in members.keys() & alive:
                members[name].state = "alive"
            return self._looks.copy(), members, self._looks.records

    def on_block(self, record: Record) -> None:
        """Apply a chain event, even if unwatched: the block tree needs its history."""
        with self._lock:
            if (note := self._tree.on_event(record)) and self._is_watched:
                self._notes.append(note)

    def emit_frame(self) -> None:
        """Have the changes sent to all feeds: at once, or soon on busy sockets."""
        with self._lock:
            if self._is_paced and self._is_watched:
                self._pacer.request()
            else:
                self.flush()

    def flush(self) -> None:
        """If anything changed, build a frame now and push it to all feeds."""
        with self._lock:
            self._pacer.cancel()
            if not self._is_watched:
                self._notes.clear()
                return
            frame = self._frame()
            if frame.items > 1 or frame.let_go:
                self._number += 1
                self.scene.apply(frame)
                for feed in list(self.feeds):
                    feed.push(frame)

    def open(self, marks_hz: float, on_close: Callable[[Feed], None]) -> Feed:
        """Return a new feed whose first frame holds the cluster's full state."""
        self.publish_deferred(True)
        with self._lock:
            self.flush()
            self.scene.at_s = self._now()
            feed = Feed(self.scene.frame(), marks_hz, on_close)
            feed._publish_deferred = self.publish_deferred
            self.feeds.append(feed)
            return feed

    def begin_scene(self, *, is_paced: bool = False) -> None:
        """Reset the view's state to what is known locally; host updates follow."""
        with self._lock:
            self._is_watched = True
            self._is_paced = is_paced
            self.scene = Scene()
            self._looks.begin(self._protocol_class, len(self._graph.members))
            self._graph.clear()
            self._marks = []
            self._unsampled = 0
            self._notes = [*self._tree.notes.values(), *self._active_notes.values()]

    def widen_scale(self, low: float, high: float) -> None:
        """Make the color scale cover numbers that only a view has seen."""
        with self._lock:
            self._looks.widen_scale(low, high)
            self.flush()

    def end_scene(self) -> None:
        """Discard the view's state, which would go stale without watchers."""
        with self._lock:
            self._pacer.cancel()
            self._is_watched = False
            self.scene = Scene()
            self._graph.clear()

    def remove_feed(self, feed: Feed) -> None:
        with self._lock:
            if feed in self.feeds:
                self.feeds.remove(feed)

    def catch_up(self) -> None:
        """Build the frame that was put off, if any."""
        self.publish_deferred(True)
        with self._lock:
            if self._pacer.is_waiting:
                self.flush()

    def close(self, why: str) -> None:
        self.catch_up()
        for feed in list(self.feeds):
            feed.close(why)

    def _frame(self) -> Frame:
        tree = self._tree
        scene = self.scene
        meters = self.meters.read()
        frame = Frame(
            number=self._number + 1,
            at_s=self._now(),
            marks=tuple(self._marks),
            notes=tuple(self._notes),
            let_go=self._unsampled,
            blocks={k: x for k, x in tree.blocks.items() if k not in scene.blocks},
            tips={k: x for k, x in tree.tips.items() if scene.tips.get(k) != x},
            meters=None if meters == scene.meters else meters,
            **self._graph.changes(),
            **self._looks.changes(self._graph.members, scene, self._now()),
        )
        self._marks = []
        self._notes = []
        self._unsampled = 0
        return frame

    def _end_note(self, key: object) -> None:
        if (note := self._active_notes.pop(key, None)) is not None:
            self._notes.append(msgspec.structs.replace(note, until_s=self._now()))

    def _mark(self, mark: Mark) -> None:
        if len(self._marks) < MAX_MARKS:
            self._marks.append(mark)
        elif mark.kind == "message":
            self._unsampled += 1

    def _mark_steps(self, name: str, event: Finished) -> None:
        for step in event.steps:
            before = forwarder(step, event.steps)
            source = name if before is None else self.names.of_id(before)
            target = self.names.of_id(step.peer)
            # A request that was no longer needed must not look like a timeout.
            if source and target and step.outcome != UNANSWERED:
                took_s = step.ended_s - step.asked_s
                flight = step.asked_s, took_s, 0, step.outcome == ANSWERED
                self._mark(Mark("step", source, target, event.verb, *flight))

    def _mark_message(self, mark: telemetry.SampledMessage) -> None:
        target = self._graph.name_or_add(mark.to)
        flight = (mark.at_s, mark.took_s, mark.size_bytes, mark.ok)
        content = mark.data, mark.fields, mark.is_stream
        self._mark(Mark("message", mark.source, target, mark.kind, *flight, *content))


# Feeds: a queue of frames per reader, each consumed at the reader's own pace.

MAX_FRAMES = 240
"""Maximum frames queued for a reader; beyond it the older half is merged."""

MAX_MERGED_MARKS = 1_000
"""Maximum message animations kept when frames are merged."""

MAX_MERGED_ITEMS = 2_000
"""Maximum items for merging a new frame into the last one, to keep that cheap."""

MARKS_HZ = 400.0
"""Message animations per second that a view can display."""


class Feed(Closing):
    """A cluster's full scene followed by its changes; created by `Cluster.frames`.

    It is a context manager, and iterates over frames until it or the cluster is closed.
    A slow reader gets fewer, larger frames and never blocks a node.

    `first` is the current scene. `marks_hz` limits the marks per second of the run;
    further messages are only counted. `on_close` is called once with this feed.
    """

    def __init__(
        self, first: Frame, marks_hz: float, on_close: Callable[[Feed], None]
    ) -> None:
        self.marks_hz = marks_hz
        self._wants_steps = False  # views draw none, so they spend no marks on them
        self._publish_deferred: Callable[[bool], None] = lambda _: None
        self._on_close = on_close
        self._frames: deque[Frame] = deque([first])
        self._tail_began_s = first.at_s
        self._is_tail_initial = True  # never merge into the first frame
        self._last_s = first.at_s
        self._mark_budget = marks_hz * telemetry.TICK_S
        self._due_s = float("-inf")  # earliest time of the next `take`
        self._close_reason = ""  # why it was closed; empty while open
        self._changed = threading.Condition()

    @property
    def is_closed(self) -> bool:
        return bool(self._close_reason)

    def _wait_for_frame(self, timeout_s: float) -> object:
        self._publish_deferred(False)  # it takes the backend's lock, so before ours
        with self._changed:
            return self._changed.wait_for(
                lambda: self._frames or self.is_closed, timeout_s
            )

    def _wait_for_close(self, timeout_s: float) -> None:
        with self._changed:
            self._changed.wait_for(lambda: self.is_closed, timeout_s)

    def take(self, timeout_s: float = 1.0) -> list[Frame]:
        """Return the frames since the last call, oldest first.

        Waits up to `timeout_s` seconds for a frame, then returns an empty list.
        Consecutive calls return at most once per `TICK_S`; a frame that follows an idle
        period is returned immediately.

        Raises `ClusterError` if the feed or its cluster is closed and no frame is left.
        """
        deadline_s = time.monotonic() + timeout_s
        with self._changed:
            if (pause_s := min(deadline_s, self._due_s) - time.monotonic()) > 0:
                self._changed.wait_for(lambda: self.is_closed, pause_s)
        wait_in_slices(self._wait_for_frame, deadline_s - time.monotonic())
        with self._changed:
            if self._close_reason and not self._frames:
                raise ClusterError(self._close_reason)
            frames = list(self._frames)
            self._frames.clear()
            if frames:
                self._due_s = telemetry.next_read_s()
        return frames

    def push(self, frame: Frame) -> None:
        """Append a frame without blocking; called by the frame builder."""
        frame = self._downsample(frame)
        with self._changed:
            if self._close_reason:
                return
            if self._can_merge(frame):
                self._frames[-1] = merged(self._frames[-1], frame, MAX_MERGED_MARKS)
            else:
                self._frames.append(frame)
                self._tail_began_s = frame.at_s
                self._is_tail_initial = False
            if len(self._frames) > MAX_FRAMES:
                self._merge_older_half()
            self._changed.notify_all()

    def close(self, why: str = "") -> None:
        """Close the feed; when the last watcher leaves, the hosts stop reporting."""
        self._publish_deferred(True)  # its last frames can still be taken
        with self._changed:
            was_open = not self._close_reason
            default = "this feed is closed: open another with cluster.frames()"
            self._close_reason = self._close_reason or why or default
            self._changed.notify_all()
        if was_open:
            self._on_close(self)

    def __iter__(self) -> Iterator[Frame]:
        while True:
            try:
                yield from self.take()
            except ClusterError:
                return

    def _can_merge(self, frame: Frame) -> bool:
        """Return whether a frame may be merged into the last queued one."""
        return (
            bool(self._frames)
            and not self._is_tail_initial
            and frame.at_s - self._tail_began_s < telemetry.TICK_S
            and self._frames[-1].items + frame.items <= MAX_MERGED_ITEMS
        )

    def _merge_older_half(self) -> None:
        """Merge the older half of the queue into one frame."""
        frame = self._frames.popleft()
        for _ in range(MAX_FRAMES // 2):
            frame = merged(frame, self._frames.popleft(), MAX_MERGED_MARKS)
        self._frames.appendleft(frame)

    def _downsample(self, frame: Frame) -> Frame:
        """Return the frame with its animations evenly thinned to the rate limit."""
        passed_s = max(0.0, frame.at_s - self._last_s)
        self._last_s = frame.at_s
        most = self.marks_hz * max(1.0, passed_s)
        self._mark_budget = min(self._mark_budget + passed_s * self.marks_hz, most)
        allowed = int(self._mark_budget)
        count = len(frame.marks)
        if count <= allowed:
            self._mark_budget -= count
            return frame
        kept = tuple(frame.marks[place * count // allowed] for place in range(allowed))
        dropped = count - allowed
        self._mark_budget -= allowed
        return msgspec.structs.replace(frame, marks=kept, let_go=frame.let_go + dropped)
