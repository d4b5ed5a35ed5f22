"""A session: one live view of one cluster, shared by any number of tabs and cells.

A session does nothing by itself. Its owner calls `tick` to advance virtual time, and
`pump` to forward the cluster's frames to every connection. `start` leaves both calls,
and the commands, to the threads of `view.workers`; a browser has no threads.

A session that is shown nowhere can be suspended. It then has no threads and no feed,
and `pump` reads what it has missed from its cluster's backlog.
"""

import threading
from collections.abc import Callable, Mapping
from contextlib import ExitStack, suppress
from math import inf
from typing import Any, NamedTuple
from weakref import WeakSet

from p2pkit.calls import steps
from p2pkit.calls.following import Follower, Report
from p2pkit.calls.path_summary import summary_of_path
from p2pkit.calls.summary import CallSummary
from p2pkit.calls.summary_text import error_text, without_reach
from p2pkit.cluster.telemetry.pacing import Throttle
from p2pkit.core import ClusterError, LocalProtocolError, P2PError
from p2pkit.core.errors import close_on_error
from p2pkit.observe.frames import Frame
from p2pkit.observe.paths import Hop, hops_of
from p2pkit.view.model.layout import Position, default_layout, overlay_of
from p2pkit.view.model.picture import key_of
from p2pkit.view.render.operation.figure import count_members
from p2pkit.view.sessions import commands, messages, panels
from p2pkit.view.sessions.backlog import Bookmark
from p2pkit.view.sessions.broadcast import Broadcaster, ViewConnection
from p2pkit.view.sessions.calls import DrawnCall, DrawnCalls, cleared
from p2pkit.view.sessions.controller import Controller, HistoryLine
from p2pkit.view.sessions.frame_store import FrameStore
from p2pkit.view.sessions.painter import CallPainter
from p2pkit.view.sessions.workers import SessionThreads

MARKS_HZ = 600.0
"""Maximum message and event markers per second requested from the cluster's feed."""

TIMEOUT_S = 5.0
"""Maximum seconds for the first scene to arrive."""

MAX_IN_FLIGHT_SPEED = 0.1
"""Maximum virtual-time speed at which in-flight messages are drawn."""

MAX_NODES_IN_FLIGHT = 2_000
"""Maximum cluster size for drawing in-flight messages, which are slow to list."""

MIN_SHOWN_S = 0.3
"""Wall-clock seconds before another call is drawn, since drawing slows a loop."""

FOLLOW_S = 0.3
"""Seconds of the run between two updates of the action that a view follows."""

ENDED_TEXT = "The cluster is closed; this is its recording."

FAILED_TEXT = "This view has stopped after an error ({}): watch the cluster again."

SUSPENDED_TEXT = "A later cell watches this cluster; this is the recording until then."


class ProtocolMenu(NamedTuple):
    """The protocols that a page can switch to, see `LiveView.offer`."""

    titles: dict[str, str]
    current: str
    switch: Callable[[str, bool], object]
    topics: Mapping[str, str] = {}


class Session(Broadcaster):
    """The state shared by all tabs and cells that show one view.

    `cluster` has `frames`, `now` and nodes. `layout` is as for `still`, and `speed` is
    the ratio of virtual time to wall-clock time. `places` replace the default layout of
    this cluster, but not that of one that is attached later.
    """

    def __init__(
        self,
        cluster: Any,
        layout: str | Mapping[str, Position] | None,
        settings: messages.Settings,
        speed: float = 1.0,
        places: Mapping[str, Position] | None = None,
    ) -> None:
        super().__init__()  # its lock guards the frames too
        self.settings = settings
        self.has_ended = False
        self.ended_text = ENDED_TEXT
        self.menu: ProtocolMenu | None = None
        self.guide: dict[str, Any] | None = None  # each view plays it first
        self.on_end: Callable[[], object] = lambda: None
        self._layout = layout
        self._speed = speed
        self._scene = 0
        self._settled = WeakSet[Follower]()  # drawn to their end, or not of this view
        self._new_calls = Throttle(MIN_SHOWN_S)
        self._dismissed: Follower | None = None
        self._feed_lock = threading.RLock()  # guards feed and controller; taken first
        self._threads: SessionThreads | None = None
        self._open(cluster, places)

    @property
    def cluster(self) -> Any:
        """The cluster being shown."""
        return self.controller.cluster

    @property
    def is_clock_running(self) -> bool:
        """Whether `tick` has anything to do."""
        clock = self.controller.clock
        return clock is not None and clock.is_running

    @property
    def is_suspended(self) -> bool:
        """Whether the session reads frames only when asked, and sends nothing."""
        return isinstance(self._feed, Bookmark)

    @property
    def is_live(self) -> bool:
        """Whether its views get frames and can send commands."""
        return not (self.has_ended or self.is_suspended)

    def _open(self, cluster: Any, places: Mapping[str, Position] | None = None) -> None:
        run = getattr(cluster, "run", None)  # a capture or a stored run has none
        open_feed = run.watching.open_feed if run else cluster.frames
        feed = open_feed(marks_hz=MARKS_HZ)
        with close_on_error(feed):
            desk = Controller(cluster, self._speed)
            first = feed.take(TIMEOUT_S)
            described = desk.director.about() if desk.director else {}
            bits = getattr(getattr(cluster, "config", None), "id_bits", None)
            usual = places or default_layout(cluster, described.get("layout"))
            layout = usual if self._layout is None else self._layout
            colors = described.get("colors", ())
            reel = FrameStore(layout, bits, colors, is_default=self._layout is None)
            reel.append(first, cluster.now())
        with self._lock:
            self.controller = desk
            self.frame_store = reel
            self.opened_s = first[0].at_s
            self._feed: Any = feed
            self._description = described
            self._painter = CallPainter(desk, reel, bits or 160)
            self._rewinds = len(cluster.journal.rewinds) if desk.run else 0
            self._scene += 1
            self._calls = DrawnCalls()
            self._reset_view_state(desk.start_s)

    def _reset_view_state(self, at_s: float) -> None:
        """Forget the calls from a time on, and show the one of that moment."""
        drawn = self._calls.rewind(at_s)
        self._latest = self._painter.numbered(drawn if drawn.alive else cleared(at_s))
        self._calls.put(self._latest)
        self.frame_store.key = self._latest.key
        self.frame_store.make_room(has_figure=bool(self._latest.message.get("route")))
        self._state: dict[str, Any] = self.controller.state()
        self._state |= {"silent": "", "silent_lines": []}
        self._flights_key: Any = None  # when the flights in `_state` were listed
        # The action being followed, when it was last polled, and what was shown
        self._followed: tuple[Any, float, Any] = None, 0.0, None
        self._report: Report | None = None
        self._dismiss()
        self._settled.update(filter(None, [*self._earlier(), self._dismissed]))

    def start(self) -> None:
        """Start threads that call `tick` and `pump`, and run the commands."""
        self._threads = SessionThreads(self)
        self._threads.start()

    def suspend(self) -> None:
        """Stop the threads, the clock and the churn, and tell the views so."""
        if self._threads is not None:
            self._threads.detach()
            self._threads = None
        self.controller.close()
        self.catch_up()
        if self.has_ended:
            return
        bookmark = Bookmark(self.cluster, MARKS_HZ)
        self.broadcast({"type": "ended", "text": SUSPENDED_TEXT})
        self._feed.close()
        self._feed = bookmark

    def resume(self) -> None:
        """Catch up with the cluster, and go on as before `suspend`."""
        self.catch_up()
        if self.has_ended:
            return
        feed = self.controller.run.watching.open_feed(MARKS_HZ)
        with close_on_error(feed):
            self._splice(feed.take(TIMEOUT_S))
        self._feed.close()
        self._feed = feed
        self.start()

    def abandon(self) -> None:
        """End a suspended session that nobody will read again."""
        self.has_ended = True
        self._feed.close()

    def _read_backlog(self) -> None:
        """Store what was missed while suspended; end if the cluster is closed."""
        with self._feed_lock:
            if (missed := self._feed.read()) is None:
                return
            if rewinds := missed.rewinds[self._rewinds :]:
                self._rewinds = len(missed.rewinds)
                self._undo_rewound(rewinds, missed.run)
            if missed.frames:
                self._splice(missed.frames)
            if missed.is_cluster_closed:
                self.end()
            else:
                self.refresh()

    def _undo_rewound(self, rewinds: list[float], run: Any) -> None:
        """Drop what the rewinds to these times have undone during a suspension."""
        self.controller.on_rewind(min(rewinds), run)
        with self._lock:
            self.frame_store.history.drop_from(min(rewinds))
            self._reset_view_state(min(rewinds))
        self.set({"at_s": None, "paused": False})
        for follower in list(self._settled):
            if follower.operation.began_s >= rewinds[-1]:  # it was made after them
                self._settled.discard(follower)
        if self._dismissed not in self._settled:
            self._dismissed = None

    def _splice(self, frames: list[Frame]) -> None:
        """Store frames from another feed, of which the first is a full snapshot."""
        history = self.frame_store.history
        self._store_frames(self._feed, history.switch_feed(frames, frames[0].at_s))

    def tick(self) -> None:
        """Advance virtual time by one tick, if the view's clock is running."""
        if (clock := self.controller.clock) is not None:
            clock.pump()

    def pump(self, wait_s: float = 0.0) -> None:
        """Send the views what has changed; end the session if its cluster is closed.

        It waits up to `wait_s` for a frame. Only one thread may call it.
        """
        if self.is_suspended:
            self._read_backlog()
            return
        feed = self._feed
        try:
            frames = feed.take(wait_s)
        except ClusterError:
            if not self._has_new_feed(feed):
                self.end()
            return
        self._store_frames(feed, frames)
        # A cluster that is closing has yet to send its last frames and end the feed.
        with suppress(ClusterError):
            self.refresh()

    def attach(self, cluster: Any) -> None:
        """Show another cluster instead; a scene in virtual time starts running."""
        with self._feed_lock:
            desk = self.controller
            feed = self._feed
            if cluster is not desk.cluster:
                self._open(cluster)
                self.guide = None
                desk.close()
                feed.close()
                self.set({"selected": None, "kinds": None})
            desk = self.controller
            if desk.clock and desk.director and desk.director.has_workload:
                desk.clock.run()
            self._resend_state()

    def switch(self, name: str, virtual: bool) -> None:
        """Call the menu's callback, which starts another scene and attaches it."""
        menu = self.menu
        assert menu is not None
        if name not in menu.titles:
            titles = ", ".join(menu.titles)
            reason = f"there is no protocol {name!r}; there are {titles}"
            raise LocalProtocolError(reason)
        menu.switch(name, virtual)
        self.offer(menu._replace(current=name))

    def offer(self, menu: ProtocolMenu) -> None:
        """Show a menu of protocols."""
        self.menu = menu
        changes = self._metadata(live=self.is_live)
        self.broadcast({"type": "about", "changes": changes})

    def follow_rewind(self) -> bool:
        """Switch to the new run after a rewind; return whether there was one."""
        with self._feed_lock:
            desk = self.controller
            if desk.run is None or desk.cluster.run is desk.run:
                return False
            rewinds = desk.cluster.journal.rewinds
            at_s = min(rewinds[self._rewinds :])
            self._rewinds = len(rewinds)
            feed = desk.cluster.run.watching.open_feed(MARKS_HZ)
            desk.on_rewind(at_s, desk.cluster.run)
            if scale := self.frame_store.film.scene(at_s).legend.scale:
                _, low, high = scale  # the replay was not watched
                desk.run.frame_builder.widen_scale(low, high)
            with self._lock:
                self._feed = feed
                self.frame_store.rewind(at_s, feed.take(TIMEOUT_S))
                self._reset_view_state(at_s)
            self._resend_state()
            return True

    def _resend_state(self) -> None:
        self.set({"at_s": None, "paused": False})
        self.refresh()
        with self._lock:
            self.broadcast(self.hello())

    def stop(self) -> None:
        """Signal the session's threads to end it, without waiting for them."""
        if self._threads is not None:
            self._threads.stop()

    def close(self) -> None:
        """Stop reading the cluster's frames; open views keep what was recorded."""
        if self._threads is not None:
            self._threads.finish_commands()
        self.controller.close()
        self._feed.close()
        if self._threads is not None:
            self._threads.join()
        self.end()

    def end(self) -> None:
        """Close the feed, and tell the views that no more frames will come."""
        with ExitStack() as stack:  # each step runs, even if an earlier one fails
            stack.callback(self.on_end)
            stack.callback(self._tell_end)
            stack.callback(self._store_last_moments)
            stack.callback(lambda: self._feed.close())
            self._follow_now()
            self._draw_earlier()

    def note_failure(self, error: Exception) -> None:
        """Make an error of the view itself the reason that `end` gives."""
        if self.ended_text == ENDED_TEXT and not self.has_ended:
            self.ended_text = FAILED_TEXT.format(type(error).__name__)

    def _tell_end(self) -> None:
        with self._lock:
            if not self.has_ended:
                self.has_ended = True
                self.broadcast({"type": "ended", "text": self.ended_text})

    def _store_last_moments(self) -> None:
        """Store the frames that the closed feed still holds, and the final time."""
        if self.has_ended:
            return
        if not self.is_suspended:
            with suppress(ClusterError):  # no frame is left
                self._store_frames(self._feed, self._feed.take(0.0))
        if self.controller.clock is not None:
            self._tell({"now_s": self._now_s()})

    def catch_up(self, *, has_earlier_calls: bool = False) -> None:
        """Return when the cluster's state and its latest call have been stored.

        With `has_earlier_calls`, so have the calls that came too fast to be shown.
        """
        if (run := self.controller.run) is not None:
            run.watching.catch_up()
        if self._threads is not None:
            self._threads.wait_for_pump()
        else:
            self.pump()
        self._follow_now()
        if has_earlier_calls:
            self._draw_earlier()

    def join(self, port: ViewConnection) -> None:
        """Send a view connection the full state, and subscribe it to updates."""
        with self._lock:
            super().join(port)
            if not self.is_live:
                text = self.ended_text if self.has_ended else SUSPENDED_TEXT
                port.send(messages.encode_json({"type": "ended", "text": text}))

    def hello(
        self, *, live: bool = True, frames: list[Frame] | None = None
    ) -> dict[str, Any]:
        """Return a view's full initial state, with `frames` or the latest frames."""
        with self._lock:
            frames = frames or self.frame_store.last_frames()
            first_s = frames[0].at_s
            about = self._metadata(live=live and self.is_live)
            latest = self._latest.message
            return {
                "type": "hello",
                "about": about | {"missing_s": first_s - self.opened_s},
                **self.frame_store.initial_state(frames),
                "settings": dict(self.settings),
                "play": latest,
                "calls": [x for x in self._calls.since(first_s) if x is not latest],
                "guide": self.guide,
            }

    def handle_message(
        self, message: Mapping[str, Any], answer: Callable[[str], object]
    ) -> None:
        """Handle a message from a view; a command's reply goes to `answer`."""
        match message:
            case {"type": "set", "changes": dict() as changes}:
                try:
                    self.set(changes, str(message.get("from", "")))
                except LocalProtocolError as error:
                    text = messages.error_message(error)
                    self.broadcast({"type": "lost", "text": text})
            case {"type": "command"} if self.is_live:
                if self._threads is not None:
                    self._threads.workers.submit(message, answer)
                else:
                    answer(self.reply_to(message))
            case {"type": "clear"}:
                self._dismiss()
                self._show(cleared(self._now_s()))
            case _:
                pass  # the port itself answers ``hello``

    def reply_to(self, message: Mapping[str, Any]) -> str:
        """Run the command in a message; return the encoded reply, or its error."""
        try:
            done = self.run_command(str(message.get("name")), message.get("args"))
        except Exception as error:  # noqa: BLE001  # shown in the view that asked
            failure = {"ok": False, "error": messages.error_message(error)}
            return messages.encode_reply(message, failure)
        return messages.encode_reply(message, {"ok": True, **done})

    def run_command(self, name: str, arguments: Any) -> dict[str, Any]:
        """Run a command of `view.commands`, and show its effect on the controls."""
        answer = commands.run_command(self, name, arguments)
        if name not in commands.QUERY_COMMANDS:
            self.refresh()
        return answer

    def set(self, changes: dict[str, Any], sender: str = "") -> None:
        """Change settings in the session and in every view."""
        self.settings.change(changes)
        for listener in self.listeners:
            listener(changes)
        self.broadcast({"type": "set", "from": sender, "changes": changes})

    def play(self, what: Any, speed: float | None, *, step: bool = False) -> int:
        """Play a path in every view; return its number of hops."""
        if not (hops := self._hops(what)):
            reason = "this path has no hops to play: the node sent no request"
            raise LocalProtocolError(reason)
        self._dismiss()
        message = messages.play_message(hops, speed, hops[0].label, step=step)
        changes = steps.changes_of(what, hops, getattr(self.cluster, "trace", ()))
        message["pictures"] = self._painter.draw_steps(hops, changes, steps.MAX_LOOKS)
        message["began_s"] = min(hop.at_s for hop in hops)
        message["ended_s"] = max(hop.at_s + hop.took_s for hop in hops)
        with self._lock:
            graph = overlay_of(self.frame_store.film.scene(), is_bare=True)
        summary = summary_of_path(what, hops, count_members(graph, hops))
        message["has_speed"] = speed is not None
        self._show(DrawnCall(message, what, key_of(what)), summary)
        return len(hops)

    def _hops(self, what: Any) -> list[Hop]:
        trace = getattr(self.cluster, "trace", ())
        return hops_of(what, trace, self.frame_store.node_names())

    def _show(self, drawn: DrawnCall, summary: CallSummary | None = None) -> None:
        """Make a picture the present one, in all current and future views."""
        with self._lock:
            self.frame_store.key = drawn.key
            moved = self.frame_store.make_room(bool(summary and summary.forward))
            if summary is not None:
                drawn = self._painter.with_summary(
                    drawn, summary, self.frame_store.film.scene()
                )
            self._latest = self._painter.numbered(drawn)
            self._calls.put(self._latest)
            self.broadcast(self.frame_store.places_message(moved))
            self.broadcast(self._latest.message)

    def call_at(self, at_s: float | None) -> DrawnCall:
        """Return the picture of the call at a time of the run, or at present."""
        with self._lock:
            is_played = self._latest.alive is None and self._latest.path is not None
            if at_s is None or is_played or at_s >= self._now_s():
                return self._latest
            drawn = self._calls.at(at_s)
        if drawn.is_over_at(at_s):
            return drawn
        if drawn.path is None:
            return cleared(drawn.began_s)
        hops = [hop for hop in self._hops(drawn.path) if hop.at_s + hop.took_s <= at_s]
        pictures = drawn.message["pictures"]
        so_far = [frame for frame in pictures if frame.number <= len(hops)]
        message = {"began_s": drawn.began_s, "pictures": so_far}
        return DrawnCall(message, hops or None, drawn.key)

    def relayout(self, layout: str | None = None) -> None:
        """Recompute the layout for every view, switching to `layout` if given."""
        with self._lock:
            self.broadcast(self.frame_store.relayout(layout))

    def broadcast(self, message: Mapping[str, Any]) -> None:
        if not self.is_suspended:
            self.broadcast_text(messages.encode_json(message))

    def refresh(self) -> None:
        """Send any changes to the controls, the history and in-flight messages."""
        if self._threads is not None and self.is_clock_running:
            self._threads.resume_ticks()
        with self._feed_lock:
            self.follow_rewind()
            desk = self.controller
            self._show_outcomes()
            self._tell(desk.state() | self._in_flight_state())

    def _in_flight_state(self) -> dict[str, Any]:
        desk = self.controller
        if desk.clock is None or len(desk.cluster) > MAX_NODES_IN_FLIGHT:
            return {}
        if desk.clock.is_running and desk.clock.speed > MAX_IN_FLIGHT_SPEED:
            self._flights_key = None
            return {"flights": None}
        moment = desk.run.carrier.state(), desk.cluster.journal.count
        if moment == self._flights_key:
            return {}
        flights = panels.messages_in_flight(desk)
        self._flights_key = moment
        with self._lock:
            self.frame_store.add_colors(flight["label"] for flight in flights)
            return {"flights": flights, "message_colors": self.frame_store.colors}

    def _show_outcomes(self) -> None:
        """Add finished actions to the history, and show the latest one's messages."""
        desk = self.controller
        follower = desk.director.follower if desk.director else None
        for outcome in desk.take_outcomes():
            name_of = desk.run.frame_builder.names.of_address
            text = error_text(without_reach(outcome.text), name_of)
            desk.history.append(HistoryLine(outcome.ended_s, text, outcome.ok))
        if follower is not None:
            self._follow(follower)
        self._tell_silent_call()
        if self._threads and self._undrawn() and self._new_calls.admit():
            self._draw_earlier(most=1)

    def silent_line(self, at_s: float | None = None) -> str:
        """Return the line on the latest call by a time, if that has sent nothing."""
        if at_s is None or at_s >= self._now_s():
            return str(self._state["silent"])
        drawn = self.call_at(at_s)
        began_s = drawn.began_s if drawn.path else -inf
        lines = self._state["silent_lines"]
        return next((x for time_s, x in lines[::-1] if began_s < time_s <= at_s), "")

    def _tell_silent_call(self) -> None:
        if (director := self.controller.director) is not None:
            lines = director.silent_lines()
            self._tell({"silent": director.silent_line(), "silent_lines": lines})

    def _tell(self, state: dict[str, Any]) -> None:
        """Send the views those of some values that have changed."""
        with self._lock:
            changes = {k: x for k, x in state.items() if self._state.get(k) != x}
            self._state |= changes
            if changes:
                self.broadcast({"type": "about", "changes": changes})

    def _follow(self, follower: Follower) -> None:
        """Poll an operation until it is complete, which ends the hosts' logging."""
        desk = self.controller
        before, polled_s, _ = self._followed
        now_s = desk.run.carrier.now()
        is_stepping = desk.clock and not desk.clock.is_running
        if follower is before and now_s <= polled_s + (0 if is_stepping else FOLLOW_S):
            return
        is_new_call = follower is not before and not follower.is_action
        if is_new_call and self._threads and not self._new_calls.admit():
            return  # until a later pump
        self._show_report(follower, follower.report(), now_s)

    def _follow_now(self) -> None:
        """Show the latest operation as it is now, for a still or a last picture."""
        director = self.controller.director
        with self._feed_lock:
            if self.has_ended or director is None:
                return
            if (follower := director.follower) and (report := director.latest_report()):
                self._show_report(follower, report, 0.0)
            self._tell_silent_call()

    def _show_report(self, follower: Follower, report: Report, now_s: float) -> None:
        before, _, shown = self._followed
        if report is self._report and follower is before:
            self._followed = follower, now_s, shown
            return
        self._report = report
        summary = report.summary
        cost = messages.operation_message(follower, report)["cost"]
        state = follower, cost, report.is_complete, summary.sentence
        self._followed = follower, now_s, state
        if state == shown or follower is self._dismissed:
            return
        if report.is_complete:
            self._settled.add(follower)
        self._show(self._painter.draw_operation(follower, report), summary)

    def _earlier(self) -> list[Follower]:
        director = self.controller.director
        return director.earlier_followers() if director else []

    def _undrawn(self) -> list[Follower]:
        """Return the calls that a later one replaced before they were drawn whole."""
        return [call for call in self._earlier() if call not in self._settled]

    def _draw_earlier(self, most: int | None = None) -> None:
        """Draw those calls for their own moments, without showing them."""
        with self._feed_lock:
            for follower in [] if self.has_ended else self._undrawn()[:most]:
                self._settled.add(follower)
                report = follower.report()
                drawn = self._painter.draw_operation(follower, report)
                with self._lock:
                    scene = self.frame_store.film.scene(drawn.message["ended_s"])
                    drawn = self._painter.numbered(
                        self._painter.with_summary(drawn, report.summary, scene)
                    )
                    self._calls.put(drawn)
                    self.broadcast({"type": "earlier", "call": drawn.message})

    def recall_operation(self) -> None:
        """Show the latest operation, although it began before this session."""
        self._dismissed = None
        self._follow_now()

    def _dismiss(self) -> None:
        """Show no more of the latest action."""
        director = self.controller.director
        self._dismissed = director.follower if director else None

    def _metadata(self, *, live: bool) -> dict[str, Any]:
        desk = self.controller
        menu = self.menu if live else None
        return {
            "title": "Overlay",
            "speed": self._speed,
            **self._description,
            **self._state,
            "scene": self._scene,
            "palette": messages.COLORS,
            "live": live,
            "virtual": desk.clock is not None,
            "sockets": desk.clock is None and desk.run is not None,
            "paced": desk.is_paced,
            "can": commands.supported_commands(self) if live else [],
            "menu": menu
            and {"titles": menu.titles, "topics": menu.topics, "current": menu.current},
        }

    def _now_s(self) -> float:
        """Return the time of the run, also of a cluster that has closed."""
        if self.controller.run is None:
            return self.frame_store.film.span()[1]
        return float(self.controller.run.carrier.now())

    def _has_new_feed(self, ended: Any) -> bool:
        """Return whether a rewind or a cluster switch replaced the ended feed."""
        with self._feed_lock:
            try:
                return self._feed is not ended or self.follow_rewind()
            except P2PError:  # the cluster is closed, which `end` reports
                return False

    def _clear_if_renamed(self, frames: list[Frame]) -> None:
        """Clear a call that was cut short, or lost a node, when nodes were renamed."""
        if self._latest.alive is None or self._report is None:
            return
        summary = self._report.summary
        renamed = {name for frame in frames for name in frame.gone}
        renamed = renamed.intersection(self._latest.alive)
        on_route = {summary.origin, *(message.target for message in summary.messages)}
        if renamed & on_route or (renamed and not self._report.is_complete):
            self._show(cleared(frames[-1].at_s))

    def _store_frames(self, feed: Any, frames: list[Frame]) -> None:
        if not frames:
            return
        try:
            now_s = self.cluster.now()
        except ClusterError:  # closed meanwhile; these are its last frames
            now_s = frames[-1].at_s
        with self._lock:
            if feed is self._feed:
                self.broadcast(self.frame_store.append(frames, now_s))
                if any(frame.gone for frame in frames):
                    self._clear_if_renamed(frames)
