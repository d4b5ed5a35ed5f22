"""Assigns a room's seats, and makes the students' calls, in the lecturer's process."""

import logging
import queue
import threading
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import Future
from contextlib import contextmanager, suppress
from functools import partial
from typing import Any

from p2pkit.cluster.control.calls import READ_ONLY_METHODS
from p2pkit.cluster.control.members import ABSENCES, NodeRecord
from p2pkit.cluster.control.run import ClusterRun
from p2pkit.cluster.room.admission import look_alike
from p2pkit.cluster.room.handover import MAX_HANDOVER_BYTES, Handover, take_over
from p2pkit.cluster.room.news import Arrived, Back, Left, News, Requested, Resigned
from p2pkit.cluster.room.ring_repair import is_ring, repair_ring
from p2pkit.cluster.room.server import LOCKED, RoomServer
from p2pkit.cluster.room.values import classes_of, dump_exactly
from p2pkit.core import (
    Address,
    ClusterError,
    Contact,
    ControlLost,
    brief,
    format_address,
)
from p2pkit.runtime.waits import wait_for_all
from p2pkit.untrusted.values import NotSerializable

MAX_LISTED = 8
"""Maximum names above the overlay, which has them all."""

JOIN_PATIENCE_S = 0.5
"""How long a bootstrap holds up the next. Each take-over restarts a node, and nodes of
a ring that restart together mislead each other."""

RETURN_WAIT_S = 2.0
"""How long the repair of a ring waits for the others, once a student is back."""

HOST = 0
"""The one host process, which has the server and all nodes."""

_REPLACED = "your cell has run again, so this is no longer your node"

_log = logging.getLogger("p2pkit")


class Seating:
    """Opens the server of a running cluster, and acts on its news in a thread.

    `address` and `code` are what a guest needs. `former_names` has the name that each
    student's node had before, by her name.
    """

    def __init__(self, run: ClusterRun, listen: Address) -> None:
        self._run = run
        self._lock = run.carrier.lock  # as for every other change of the nodes
        self.is_locked = False
        self._is_closed = False
        self._arrivals = queue.SimpleQueue[Arrived | None]()
        self._joining: Future[Any] | None = None  # the latest bootstrap
        self.former_names: dict[str, str] = {}
        self._handovers: dict[int, Handover | None] = {}  # by a taken seat's index
        self._status_lock = threading.RLock()  # any thread may change a node's state
        self._all_back = threading.Event()
        run.is_confined = True  # or a guest could have nodes send to local services
        classes = classes_of(run.task.protocol_class)
        run.hosts.request(HOST, "extend", RoomServer, listen, classes)
        address, self.code = self._command("describe")
        self.address = format_address(address)
        self.publish()
        run.on_move.append(self.publish)
        run.on_state_change.append(self._on_state_change)
        _start_thread(self._read_news)
        _start_thread(self._seat_arrivals)

    def students(self) -> list[int]:
        """Return the indices of the students' nodes, in the order of their arrival."""
        with self._lock:
            return [self._run.by_name[name].index for name in self.former_names]

    def remove(self, name: str) -> None:
        """Dismiss a student, and start the room's own class at her seat."""
        with self._lock:
            reason = "the lecturer has removed you from the room"
            self._give_back(self._node_of(name).name, reason)

    @contextmanager
    def ending(self, nodes: Iterable[NodeRecord]) -> Iterator[None]:
        """Keep nodes that the lecturer ends in this block from going on after a gap."""
        with self._lock:
            for node in nodes:
                if node.away_state:
                    self._run.kill(node)
            yield

    def refresh(self, name: str | None = None) -> None:
        """Bring the room's copy of one student's state up to date, or of all."""
        if self.former_names and self._run.carrier.is_up(HOST):
            self._command("refresh", name)

    def lock(self, is_locked: bool) -> None:
        """Refuse newcomers, or admit them again."""
        with self._lock:
            self.is_locked = is_locked
            self._command("lock", is_locked)
            self.publish()

    def require_connected(self, name: str) -> None:
        """Raise `ClusterError` if this is a student whose laptop is gone."""
        absence = self._command("absence", name) if name in self.former_names else ""
        if absence == "away":
            reason = (
                f"the laptop of {name} is not connected: wait for it, let her join "
                "again, or remove her to free the seat"
            )
            raise ClusterError(reason)
        if absence:
            reason = (
                f"{name} {ABSENCES[absence]}. Let her join again, or remove her to "
                "free the seat"
            )
            raise ClusterError(reason)

    def close(self) -> None:
        """Tell the guests that the room closes."""
        with self._lock:
            if not self._is_closed and self._run.carrier.is_up(HOST):
                self._is_closed = True
                self._command("dismiss_all")

    def publish(self) -> None:
        """Let the hosts, the guests and the view know the present nodes."""
        run = self._run
        with self._lock:
            nodes = list(run.records)
            run.external_peers = [node.address for node in nodes]  # also once dead
            run.update_targets()
            roster = {
                node.index: (node.name, Contact(node.id, node.address))
                for node in nodes
            }
            self._command("announce", roster)
            entry = "closed to newcomers" if self.is_locked else f"code {self.code}"
            run.frame_builder.meters.secret = self.code
            run.frame_builder.set_status("Room", f"{self.address}, {entry}")
            self._show_students()

    def _on_state_change(self, node: NodeRecord) -> None:
        if node.name in self.former_names:
            self._show_students()

    def _show_students(self) -> None:
        with self._status_lock:
            nodes = map(self._run.by_name.get, list(self.former_names))
            students = _list_latest(list(filter(None, nodes)))
            self._run.frame_builder.set_status("Students", students)

    def _node_of(self, name: str) -> NodeRecord:
        for student in self.former_names:
            if student.casefold() == str(name).casefold():
                return self._run.by_name[student]
        students = ", ".join(self.former_names) or "none"
        reason = f"no student is called {brief(name)}: the room has {students}"
        raise ClusterError(reason)

    def _command(self, method: str, *args: Any) -> Any:
        return self._run.hosts.request(HOST, "extension", method, *args)

    def _read_news(self) -> None:
        with suppress(ClusterError):  # it is closed, or itself reports its lost host
            while True:
                for news in self._take_news():
                    if isinstance(news, Arrived):
                        self._arrivals.put(news)
                    else:
                        self._handle(news)
        self._arrivals.put(None)

    def _take_news(self) -> list[News]:
        reply = self._run.carrier.begin(HOST, "extension", "take_news")
        error = reply.exception()
        if error is None or isinstance(error, ControlLost):
            return list(reply.result())
        _log.warning("the room has missed a student's request: %s", error)
        return []

    def _seat_arrivals(self) -> None:
        while (news := self._arrivals.get()) is not None:
            wait_for_all([self._joining] if self._joining else [], JOIN_PATIENCE_S)
            self._handle(news)

    def _handle(self, news: News) -> None:
        with self._lock:
            if not self._is_closed:
                self._act_on(news)

    def _act_on(self, news: News) -> None:
        try:
            match news:
                case Arrived():
                    self._seat(news)
                case Left(name) if name in self.former_names:
                    node = self._run.by_name[name]
                    absence = self._command("why_vacant", name)
                    if absence and node.state != "dead":
                        self._mark_absent(node, absence)
                case Back(name) if self._command("needs_seat", news):
                    self._resume(self._run.by_name[name])
                case Resigned(name) if name in self.former_names:
                    if self._command("is_latest", *news):
                        self._give_back(name)
                case Left():
                    self._command("abandon", news)
                case Requested():
                    self._call(news)
        except Exception as error:  # noqa: BLE001  # the others must still be served
            if self._run.carrier.is_up(HOST):
                _log.warning("the room failed to serve %s: %s", news.name, error)

    def _mark_absent(self, node: NodeRecord, absence: str) -> None:
        """Show a node as down; if it is only away, its laptop keeps its state."""
        state = node.state
        if absence == "away":
            self._run.kill(node, "disconnected", ABSENCES[absence])
            node.mark_dead(f"The laptop of {node.name} is not connected")
            node.away_state = state
        else:
            self._run.kill(node, absence, ABSENCES[absence])
        node.absence = absence
        self._show_students()

    def _resume(self, node: NodeRecord) -> None:
        """Go on with a node whose laptop is back, unless the lecturer has ended it."""
        run = self._run
        if node.state != "dead":  # the laptop has noticed the gap first
            self._mark_absent(node, "away")
        state = node.away_state
        if not state:
            self._command("halt", node.name)
            return
        is_first = all(run.by_name[name].state == "dead" for name in self.former_names)
        self._command("prepare_resume", node.name)
        run.restart(node)
        if is_first and is_ring(run):
            self._all_back.clear()
            _start_thread(self._repair_ring)
        if not any(other.away_state for other in run.records):
            self._all_back.set()
        if not node.joined:
            run.begin_join(node, run.rng)
        if state == "paused":
            run.pause(node)

    def _repair_ring(self) -> None:
        self._all_back.wait(RETURN_WAIT_S)
        with suppress(ClusterError):  # it is closed, or itself reports its lost host
            repair_ring(self._run, list(self.former_names))

    def _seat(self, news: Arrived) -> None:
        run = self._run
        name = news.name
        is_new = name not in self.former_names
        node = self._seat_for(news) if is_new else run.by_name[name]
        if node is None or not self._command("prepare", name, news.connection):
            return
        former_name = node.name
        if news.replaces in self.former_names:
            if is_new:
                former_name = self._vacate(node, _REPLACED)
            else:
                self._give_back(news.replaces)
        is_running = node.state != "dead"
        if node.state == "alive":
            run.stop(node)
        elif node.state == "paused":
            run.kill(node)
        if is_running and node.index not in self._handovers:
            handover = self._command("read_handover", node.name, node.disk)
            self._handovers[node.index] = handover
        if is_new:
            self.former_names[name] = former_name
            run.rename(node, name)
        self._hand_over(node)
        self._restart(node)

    def _hand_over(self, node: NodeRecord) -> None:
        """Give a student's next node what the room's class had stored at her seat."""
        handover = self._handovers.setdefault(node.index, None)
        if handover is None:
            return
        try:
            data = dump_exactly(tuple(handover), MAX_HANDOVER_BYTES)
        except NotSerializable as error:
            _log.warning("%s does not get what her seat stored: %s", node.name, error)
        else:
            self._command("hand_over", node.name, data)

    def _seat_for(self, news: Arrived) -> NodeRecord | None:
        """Return the node for a new name, if possible a live one; else refuse her."""
        name = news.name
        nodes = [node for node in self._run.records if not node.is_attacker]
        free = [node for node in nodes if node.name not in self.former_names]
        if any(look_alike(node.name, name) for node in free):
            reason = f"the name {name} is taken by a node of the room: choose another"
        elif name in self.former_names.values():
            reason = f"the name {name} is taken by a seat of the room: choose another"
        elif news.replaces in self.former_names:
            return self._run.by_name[news.replaces]
        elif news.replaces and self.is_locked:  # that seat is no longer hers
            reason = LOCKED
        elif not free:
            reason = f"all {len(nodes)} seats are taken: tell the lecturer"
        else:
            return min(free, key=lambda node: node.state != "alive")
        self._command("release", name, reason)
        return None

    def _give_back(self, name: str, reason: str = _REPLACED) -> None:
        """Dismiss a student, and start the room's own class at her seat."""
        node = self._run.by_name[name]
        self._run.rename(node, self._vacate(node, reason))
        self._restart(node, self._handovers.pop(node.index, None))

    def _vacate(self, node: NodeRecord, reason: str) -> str:
        """Dismiss a node's student and kill it; return the name that it had before."""
        former_name = self.former_names.pop(node.name)
        self._command("release", node.name, reason, former_name, reason == _REPLACED)
        if node.state != "dead":
            self._run.kill(node, "removed")
        return former_name

    def _restart(self, node: NodeRecord, handover: Handover | None = None) -> None:
        run = self._run
        run.set_joined(node, False)
        self.publish()
        run.restart(node, keep_state=False)
        if handover is not None:
            run.hosts.request(HOST, "apply", node.name, take_over, (handover,))
        self._joining = run.begin_join(node, run.rng)

    def _call(self, news: Requested) -> None:
        """Call a student's node for her, as `ClusterRun.call_for_user` would."""
        run = self._run
        node = run.by_name[news.name] if news.name in self.former_names else None
        if node is None or node.state != "alive":
            state = "dead" if node is None else node.state
            self._command("end_request", news, f"your node is {state}")
            return

        if news.has_omissions and not run.history.incomplete:
            run.history.incomplete = f"the calls of {news.name} have too many values"

        def start(cause: int) -> Future[Any]:
            began_s = run.carrier.now()
            command: tuple[Any, ...] = (
                node.name,
                "_grant",
                (news.request, news.verb),
                {},
                (),
                cause,
            )
            reply = run.carrier.begin(HOST, "call", *command)
            if news.verb not in READ_ONLY_METHODS:
                run.history.begin(node.index, news.verb, news.args, reply, began_s)
            return reply

        reply = run.start_for_user(start, node.index, news.verb, arguments=news.args)
        reply.add_done_callback(partial(self._on_call_end, news))

    def _on_call_end(self, news: Requested, _: Future[Any]) -> None:
        if not self._is_closed and self._run.carrier.is_up(HOST):
            self._run.carrier.begin(HOST, "extension", "end_request", news)


def _start_thread(work: Callable[[], None]) -> None:
    threading.Thread(target=work, name="p2pkit-room", daemon=True).start()


def _list_latest(nodes: list[NodeRecord]) -> str:
    """Name the nodes that are down or away, and then the latest to join."""
    latest_first = nodes[::-1]
    ranked = sorted(latest_first, key=lambda node: node.state == "alive")
    text = ", ".join(map(_marked_name, ranked[:MAX_LISTED])) or "none yet"
    if others := ranked[MAX_LISTED:]:
        text += f" and {len(others)} more"
    if down := sum(node.state == "dead" for node in others):
        text += f" ({down} down)"
    return text


def _marked_name(node: NodeRecord) -> str:
    if node.state == "alive":
        return node.name
    return f"{node.name} ({node.absence or node.state})"
