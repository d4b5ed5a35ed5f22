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
from p2pkit.cluster.control.members import IS_AWAY, NodeRecord
from p2pkit.cluster.control.run import ClusterRun
from p2pkit.cluster.room.admission import look_alike
from p2pkit.cluster.room.news import Arrived, Back, Left, News, Requested, Resigned
from p2pkit.cluster.room.ring_repair import is_ring, repair_ring
from p2pkit.cluster.room.server import LOCKED, RoomServer
from p2pkit.cluster.room.values import classes_of
from p2pkit.core import (
    Address,
    ClusterError,
    Contact,
    ControlLost,
    brief,
    format_address,
)
from p2pkit.core._waits import wait_for_all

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
        self._all_back = threading.Event()
        run.is_confined = True  # or a guest could have nodes send to local services
        classes = classes_of(run.task.protocol_class)
        run.hosts.request(HOST, "extend", RoomServer, listen, classes)
        address, self.code = self._command("describe")
        self.address = format_address(address)
        self.publish()
        run.on_move.append(self.publish)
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
        if name in self.former_names and not self._command("is_connected", name):
            reason = (
                f"the laptop of {name} is not connected: wait for it, let her join "
                "again, or remove her to free the seat"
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
            run.frame_builder.set_status("Students", _list_latest([*self.former_names]))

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
                    if node.state != "dead" and self._command("is_vacant", name):
                        self._suspend(node)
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

    def _suspend(self, node: NodeRecord) -> None:
        """Show a node as down, while its laptop keeps its state."""
        state = node.state
        self._run.kill(node, "disconnected", IS_AWAY)
        node.mark_dead(f"The laptop of {node.name} is not connected")
        node.away_state = state

    def _resume(self, node: NodeRecord) -> None:
        """Go on with a node whose laptop is back, unless the lecturer has ended it."""
        run = self._run
        if node.state != "dead":  # the laptop has noticed the gap first
            self._suspend(node)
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
        if node.state == "alive":
            run.stop(node)
        elif node.state == "paused":
            run.kill(node)
        if is_new:
            self.former_names[name] = former_name
            run.rename(node, name)
        self._restart(node)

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
        self._restart(node)

    def _vacate(self, node: NodeRecord, reason: str) -> str:
        """Dismiss a node's student and kill it; return the name that it had before."""
        former_name = self.former_names.pop(node.name)
        self._command("release", node.name, reason, former_name, reason == _REPLACED)
        if node.state != "dead":
            self._run.kill(node, "removed")
        return former_name

    def _restart(self, node: NodeRecord) -> None:
        run = self._run
        run.set_joined(node, False)
        self.publish()
        run.restart(node, keep_state=False)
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


def _list_latest(names: list[str]) -> str:
    latest = ", ".join(reversed(names[-MAX_LISTED:])) or "none yet"
    earlier = len(names) - MAX_LISTED
    return f"{latest} and {earlier} more" if earlier > 0 else latest
