"""The controller behind a view's commands: the cluster, its clock and its history."""

import threading
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext
from itertools import takewhile
from typing import Any, NamedTuple

from p2pkit import faults
from p2pkit.cluster.control.journal import decimal_steps, fingerprint_of
from p2pkit.core import ClusterError, LocalProtocolError, format_address
from p2pkit.scenes.director import Director, Outcome, director
from p2pkit.view.sessions.messages import error_message

MAX_HISTORY = 100
"""Maximum lines of history kept."""


class HistoryLine(NamedTuple):
    """One line of the history: a user's action, or its outcome."""

    at_s: float
    text: str
    ok: bool = True
    keep: int | None = None  # calls in the journal before it; None for an outcome


class Controller:
    """The cluster, clock and history that a view's commands operate on.

    `cluster` is a `Cluster`, or any object with `frames`, `now` and nodes, such as a
    replayed capture. `speed` is the ratio of virtual time to wall-clock time.
    """

    def __init__(self, cluster: Any, speed: float = 1.0) -> None:
        self.cluster = cluster
        self.run: Any = getattr(cluster, "run", None)
        is_virtual = self.run is not None and self.run.is_virtual
        self.is_paced = is_virtual and cluster.run.carrier.is_paced
        self.clock = Clock(cluster, speed) if is_virtual and not self.is_paced else None
        self.director: Director | None = director(cluster) if self.run else None
        self.history: deque[HistoryLine] = deque(maxlen=MAX_HISTORY)
        self._last_outcome: Outcome | None = None
        self.take_outcomes()
        self.churn_control = ChurnControl(cluster)
        # The point at which the view was opened; a rewind cannot go further back.
        self.first_call = cluster.journal.count if self.run else 0
        self.start_s: float = cluster.now()

    def index(self, name: str) -> int:
        """Return the index of a node by its name."""
        for index, node in enumerate(self.cluster):
            if node.name == name:
                return index
        reason = f"there is no node {name} in this cluster"
        raise LocalProtocolError(reason)

    def address(self, name: str) -> str:
        """Return ``HOST:PORT`` of a node by its name."""
        return format_address(list(self.cluster)[self.index(name)].address)

    def change(self, do: Callable[[], str]) -> str:
        """Apply `do` to the cluster and add the text it returns to the history."""
        with self.clock.locked() if self.clock else nullcontext():
            at_s = self.cluster.now()
            keep = self.cluster.journal.count
            text = do()
            self.history.append(HistoryLine(at_s, text, keep=keep))
        return text

    def take_outcomes(self) -> list[Outcome]:
        """Return the outcomes of the actions that have ended since the last call."""
        latest_first = list(self.director.outcomes)[::-1] if self.director else []
        last = self._last_outcome
        new = list(takewhile(lambda outcome: outcome is not last, latest_first))
        # A rewind in another thread may replace all outcomes with earlier ones.
        new = [
            outcome
            for outcome in new
            if last is None or outcome.ended_s >= last.ended_s
        ]
        self._last_outcome = new[0] if new else last
        return [outcome for outcome in reversed(new) if outcome.name != "workload"]

    def on_rewind(self, at_s: float, run: Any) -> None:
        """Discard the history and settings that a rewind has undone."""
        self.run = run
        count = self.cluster.journal.count
        self.first_call = min(self.first_call, count)
        self.start_s = min(self.start_s, at_s)
        kept = [
            call
            for call in self.history
            if call.at_s < at_s or (call.keep is not None and call.keep < count)
        ]
        self.history = deque(kept, MAX_HISTORY)
        self._last_outcome = None
        self.take_outcomes()  # the replay has reproduced them
        self.churn_control.rewind_to(count)

    def state(self) -> dict[str, Any]:
        """Return the current values of the view's controls."""
        if self.run is None or self.director is None:
            return {}
        link = self.run.link or self.run.carrier.default_link
        # A later action may have outdated what the workload found.
        outcomes = list(self.director.outcomes)[-1:]
        latest = next((x for x in outcomes if x.name == "workload"), None)
        state = {
            "loss": link.loss,
            "latency_s": getattr(link.latency, "delay_s", 0.0),
            "churn": self.churn_control.per_minute,
            "forms": self.director.forms(),
            "is_working": not self.director.is_paused,
            "ticker": latest and {"text": latest.text, "ok": latest.ok},
            "history": [call._asdict() for call in list(self.history)],
        }
        if self.clock is not None:
            state |= {"is_running": self.clock.is_running, "speed": self.clock.speed}
            state |= {"now_s": self.run.carrier.now(), "error": self.clock.error}
        return state

    def close(self) -> None:
        """Stop the clock and the churn."""
        if self.clock is not None:
            self.clock.halt()
        if self.run is not None and not self.run.watching.is_closed:
            self.churn_control.set(0)


TICK_S = 0.05
"""Wall-clock seconds between two advances of virtual time."""

HALT_TIMEOUT_S = 5.0
"""Maximum seconds to wait for a tick that another thread has begun."""


class Clock:
    """A clock that advances a virtual cluster at `speed` times wall-clock speed.

    Its owner calls `pump` every `TICK_S`.
    """

    def __init__(self, cluster: Any, speed: float) -> None:
        self.cluster = cluster
        self.speed = speed
        self.is_running = False
        self.error = ""  # the error that stopped the clock, if any
        self._tick_lock = threading.RLock()

    def run(self) -> None:
        """Start the clock."""
        self.error = ""
        self.is_running = True

    def halt(self) -> None:
        """Stop the clock, and wait until it has stopped."""
        self.is_running = False
        if self._tick_lock.acquire(timeout=HALT_TIMEOUT_S):
            self._tick_lock.release()

    def pump(self) -> None:
        """Tick if the clock is running; an error stops it, and is shown in the view."""
        with self._tick_lock:
            if not self.is_running:
                return
            try:
                self.tick()
            except BaseException as error:
                self.error = f"Virtual time stopped: {error_message(error)}"
                self.is_running = False
                if not isinstance(error, (Exception, SystemExit)):
                    raise  # an interrupt is also meant for the caller

    @contextmanager
    def locked(self) -> Iterator[None]:
        """Lock the cluster against other threads, at a point a replay can reach."""
        with self.cluster.journal.lock, self.cluster.run.carrier.lock:
            if self.cluster.now() > self._last_call_s():
                # A cell's advance() may have been interrupted between two events of
                # the same moment.
                self.cluster.run.carrier.advance(0.0)
            yield

    def tick(self) -> None:
        """Advance virtual time by one tick, rounded to export as short decimals."""
        cluster = self.cluster
        with cluster.journal.lock, cluster.run.carrier.lock:
            now_s = cluster.now()
            base_s = self._last_call_s()
            until_s = base_s + round(now_s - base_s + TICK_S * self.speed, 9)
            for span_s in decimal_steps(now_s, until_s):
                cluster.advance(span_s)
            cluster.journal.checkpoints.append(fingerprint_of(cluster.run))

    def _last_call_s(self) -> float:
        journal = self.cluster.journal
        entries = journal.entries
        return float(entries[-1].after.at_s if entries else journal.started_s)


DOWNTIME_S = 5.0
"""Seconds of run time until a node that left rejoins."""

STABLE_NODES = 2
"""Number of nodes exempt from churn, so that there is always an overlay to rejoin."""

MIN_SESSION_S = 0.1
"""Minimum mean session length, used if the requested churn rate is unreachable."""


class _ChurnSetting(NamedTuple):
    calls: int  # journal length when this setting took effect
    per_minute: float = 0.0
    churn: Any = None
    nodes: tuple[int, ...] = ()


class ChurnControl:
    """A controller for a cluster's churn rate, built on `Cluster.churn`."""

    def __init__(self, cluster: Any) -> None:
        self._cluster = cluster
        # All so far: a rewind restores an earlier one
        self._settings = [_ChurnSetting(0)]
        self._lock = threading.Lock()

    @property
    def per_minute(self) -> float:
        """The number of nodes that leave per minute."""
        return self._settings[-1].per_minute

    def set(self, per_minute: float) -> list[str]:
        """Set how many nodes leave per minute; restart and return those that left."""
        with self._lock:
            restarted = self._stop_churn()
            if per_minute:
                self._start_churn(per_minute)
        return restarted

    def kill(self, index: int) -> list[str]:
        """Kill a node that churn must not bring back; return the nodes restarted.

        The nodes of a running churn are fixed, so it starts anew without this one. It
        ends if too few are left.
        """
        cluster = self._cluster
        with self._lock:
            last = self._settings[-1]
            cluster.kill(cluster[index].name)
            if index not in last.nodes:
                return []
            restarted = self._stop_churn(stays_dead=index)
            if len(cluster.alive) > STABLE_NODES:
                self._start_churn(last.per_minute)
        return restarted

    def _stop_churn(self, stays_dead: int | None = None) -> list[str]:
        cluster = self._cluster
        last = self._settings[-1]
        if last.churn is None:
            return []
        last.churn.stop()
        self._settings.append(_ChurnSetting(cluster.journal.count))
        away = [i for i in last.nodes if i != stays_dead and cluster[i].state == "dead"]
        if away:
            cluster.restart(away)
        return [cluster[i].name for i in away]

    def rewind_to(self, count: int) -> None:
        """Restore the setting that applied after `count` calls in the journal."""
        self._settings = [
            setting for setting in self._settings if setting.calls <= count
        ]

    def _start_churn(self, per_minute: float) -> None:
        nodes = enumerate(self._cluster)
        alive = [i for i, node in nodes if node.state == "alive"][STABLE_NODES:]
        if not alive:
            reason = (
                f"churn needs more than {STABLE_NODES} live nodes: add or restart one"
            )
            raise ClusterError(reason)
        stay_s = max(round(60 * len(alive) / per_minute - DOWNTIME_S, 1), MIN_SESSION_S)
        stay = faults.Memoryless(mean_s=stay_s)
        away = faults.Always(mean_s=DOWNTIME_S)
        churn = self._cluster.churn(faults.Churn(session=stay, downtime=away), alive)
        churn.__enter__()
        count = self._cluster.journal.count
        self._settings.append(_ChurnSetting(count, per_minute, churn, tuple(alive)))
