"""Runs a protocol's declared actions, state tables and demo scenario on a cluster.

In virtual time a run is determined by its seed and by the times at which actions began
and the workload was paused, so replaying these reproduces any moment.
"""

import inspect
import threading
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Future
from functools import partial
from typing import TYPE_CHECKING, Any, NamedTuple
from weakref import WeakKeyDictionary

from msgspec import NODEFAULT, Struct
from msgspec.structs import fields

from p2pkit.calls.following import Follower, Report
from p2pkit.calls.silent_call import SilentCall
from p2pkit.cluster.control.journal import record_calls
from p2pkit.cluster.control.operations import FollowedOperation
from p2pkit.cluster.telemetry.tables import with_names
from p2pkit.core import (
    Address,
    Finished,
    LocalProtocolError,
    P2PError,
    Record,
    brief,
)
from p2pkit.core.description import Actor, Script, Stage
from p2pkit.core.driver import seeded
from p2pkit.core.guide import Guide
from p2pkit.core.trace_losses import IncompleteTrace
from p2pkit.faults import Partition
from p2pkit.observe.epidemic import receipt_of
from p2pkit.protocols.registry import describe, listing_of
from p2pkit.scenes.actions import actions_of
from p2pkit.scenes.scripts import CALL_TIMEOUT_S, ScriptRunner
from p2pkit.scenes.slides import DrawnSlide, Part, run_slides

if TYPE_CHECKING:
    from p2pkit.cluster.cluster import Cluster
    from p2pkit.cluster.control.run import ClusterRun
    from p2pkit.cluster.options import Options

MAX_OUTCOMES = 100
"""Maximum recent results of actions and workload operations that are kept."""

_RESTART_POLL_S = 0.25
"""Time between two checks for restarted nodes, in a scene that sets them up again."""

_MAX_SETTING_CHARS = 24
"""A longer value, such as a public key, is left out of a scene's heading."""


class Outcome(NamedTuple):
    """The result of an action or of one workload operation."""

    name: str  # of the action, or ``workload``
    ok: bool
    text: str  # the script's message, or the error
    began_s: float
    ended_s: float
    path: Record | None = None  # its lookup or broadcast, for `LiveView.play`


class Director:
    """Runs the actions and the workload of one cluster; get it with `director`.

    Attributes
    ----------
    description : Description
        What the cluster's protocol declares.
    has_workload, is_paused : bool
        Whether a workload was started, and whether it is paused.
    outcomes : deque of Outcome
        The most recent ones, oldest first.
    listeners : list of function
        Each is called with every `Outcome`, from a timer; it must not block.
    is_guide_confirmed : bool
        False for a copy of a listing, until a rehearsal shows that it behaves alike.
    """

    def __init__(self, run: ClusterRun, options: Options) -> None:
        self._run = run
        self._options = options
        kind = run.task.protocol_class
        self.description = describe(kind)
        self._actions = actions_of(kind, self.description)
        self._node_count = len(run.records)
        self.is_paused = self.has_workload = False
        self.outcomes: deque[Outcome] = deque(maxlen=MAX_OUTCOMES)
        self.listeners: list[Callable[[Outcome], object]] = []
        self._follower_lock = threading.Lock()
        self._followers: dict[FollowedOperation, Follower] = {}
        self._silent: SilentCall | None = None
        self._silent_lines: dict[FollowedOperation, str] = {}
        self._guide_options: Mapping[str, Any] = {}  # of the guide that has run
        listing = listing_of(kind)
        self.is_guide_confirmed = listing is None or kind is listing.protocol_class
        self._forms: dict[str, dict[str, Any]] = {}
        self._memory: dict[str, Any] = {}
        self._started = {"action": 0, "setup": 0, "workload": 0}
        self._completed = self._failed = self._in_progress = 0

    @property
    def follower(self) -> Follower | None:
        """The latest action, or call that sent messages, of a watched cluster."""
        if (operation := self._run.watching.operations.latest()) is None:
            return None
        return self._follower_of(operation)

    def earlier_followers(self) -> list[Follower]:
        """Return those of the operations that a later one has replaced, in order."""
        return list(
            map(self._follower_of, self._run.watching.operations.replaced.copy())
        )

    def _follower_of(self, operation: FollowedOperation) -> Follower:
        with self._follower_lock:
            if operation not in self._followers:
                kept = self._run.watching.operations.replaced.copy()
                # Later operations have lower causes.
                oldest = kept[0].cause if kept else 0
                self._followers = {
                    earlier: follower
                    for earlier, follower in self._followers.items()
                    if earlier.cause <= oldest
                }
                self._followers[operation] = Follower(self._run, operation)
            return self._followers[operation]

    def latest_report(self) -> Report | None:
        """Return the `follower`'s report for a still, which also ends a loop."""
        self._run.watching.operations.loops.reset()
        if (follower := self.follower) is None:
            return None
        return follower.report()

    def silent_line(self) -> str:
        """Return a line on the latest call if it sent nothing; ask `follower` first."""
        if (call := self._run.watching.operations.latest_silent()) is None:
            return ""
        silent = self._silent
        if silent is None or silent.operation is not call:
            silent = self._silent = SilentCall(self._run, call)
        return silent.line()

    def silent_lines(self) -> list[tuple[float, str]]:
        """Return the time and the line of each recent call that has sent nothing."""
        calls = self._run.watching.operations.silent.copy()
        known = self._silent_lines
        self._silent_lines = {
            call: known.get(call) or SilentCall(self._run, call).line()
            for call in calls
        }
        return [(call.began_s, line) for call, line in self._silent_lines.items()]

    def about(self) -> dict[str, Any]:
        """Return the protocol's title, summary, hints, colors and action forms."""
        description = self.description
        hints = description.hints if self._fits_hints() else ()
        return {
            "title": description.title,
            "summary": description.summary,
            "settings": self._scene_settings(),
            "hints": list(hints),
            "colors": list(description.colors),
            "layout": description.layout,
            "actions": [action.form() for action in self._actions.values()],
        }

    def _fits_hints(self) -> bool:
        """Return whether the scene, whose files and workload the hints name, runs."""
        scene = self.description.scene
        has_scripts = scene.setup is not None or scene.workload is not None
        return not has_scripts or self.has_workload or self._started["setup"] > 0

    def _scene_settings(self) -> str:
        """Return a sentence with the settings in which the scene is not the default."""
        config = self._run.task.config
        scene = self.description.scene
        if not isinstance(config, Struct):
            return ""
        options = self._guide_options or scene.options_for(self._node_count)
        changes = []
        for field in fields(config):
            value = getattr(config, field.name)
            default = field.default
            wanted = getattr(options.get("config"), field.name, default)
            if value != default and value == options.get(field.name, wanted):
                changes.append(_setting_text(field.name, value, default))
        return f"This scene sets {', '.join(changes)}." if changes else ""

    def is_at_node(self, action: str) -> bool:
        """Return whether an action runs at a node, and not for the whole cluster."""
        return self._actions[action].at_node

    @property
    def counts(self) -> dict[str, int]:
        """Completed operations, failed operations and crashed nodes so far."""
        done = {"operations": self._completed, "failed": self._failed}
        return done | {"crashed": len(self._run.crashed)}

    def tables(self, node: int | str) -> list[dict[str, Any]]:
        """Return a node's tables; none if it is dead or its process is paused.

        A table has `title`, `columns`, `rows` and `more`, the number of rows left out.
        A row has `cells`, which are text, and `nodes`, the names that it refers to.
        """
        run = self._run
        record = run.record_of(node)
        is_frozen = record.state == "dead" or record.paused_snapshot
        if is_frozen or not run.carrier.is_up(record.host):
            return []
        reply = run.carrier.begin(record.host, "tables", record.name)
        tables = run.hosts.result(reply, "tables", CALL_TIMEOUT_S)
        names = {
            key: peer.name for peer in run.records for key in (peer.id, peer.address)
        }
        return [with_names(table, more, names) for table, more in tables]

    @record_calls
    def begin(
        self, action: str, node: int | str, values: Mapping[str, Any] | None = None
    ) -> Future[Outcome]:
        """Start an action at a node without waiting; `values` may be typed text.

        Raises `LocalProtocolError` at once for an unknown action or an invalid value.
        A failure of the action itself is an `Outcome` that is not `ok`.
        """
        if action not in self._actions:
            known = ", ".join(self._actions) or "none"
            title = self.description.title
            reason = f"{title} has no action {brief(action)}; it has {known}"
            raise LocalProtocolError(reason)
        index = self._run.record_of(node).index
        bind = self._actions[action].bind
        with self._run.carrier.lock:
            stage = self._stage("action")
            script = bind(stage[index], values or {})
            if self.is_at_node(action):
                name = stage[index].name
                return self._run_script("action", action, stage, script, name)
            begun = self._run_script("action", action, stage, script)
            begun.add_done_callback(partial(self._keep_form, dict(values or {})))
            return begun

    def forms(self) -> dict[str, dict[str, Any]]:
        """Return, for each action of the whole cluster, the `values` last accepted.

        `runs` counts refused ones too, after which a form shows those values again.
        """
        return dict(self._forms)

    def _keep_form(self, values: dict[str, Any], ended: Future[Outcome]) -> None:
        outcome = ended.result()
        form = self._forms.get(outcome.name, {"values": {}, "runs": 0})
        accepted = values if outcome.ok else form["values"]
        self._forms[outcome.name] = {"values": accepted, "runs": form["runs"] + 1}

    @record_calls
    def act(self, action: str, node: int | str = 0, /, **values: Any) -> str:
        """Run an action at a node and return its message; raise if it fails."""
        return self._wait(self.begin(action, node, values), action)

    @record_calls
    def start(self) -> None:
        """Set up the demo scenario, which may take time, then start its workload."""
        scene = self.description.scene
        carrier = self._run.carrier
        if self._started["setup"] or self.has_workload:
            return
        self._run.frame_builder.meters.is_on |= scene.meters
        self._run.scene_latency_s = scene.latency_s
        if scene.setup is not None:
            with carrier.lock:
                stage = self._stage("setup")
                begun = self._run_script("setup", "setup", stage, scene.setup(stage))
            self._wait(begun, "the setup of the scene")
        if scene._after_restart is not None:
            restarts = {record.index: record.restarts for record in self._run.records}
            self._set_up_restarted(scene._after_restart, restarts)
        if scene.workload is not None:
            self.has_workload = True
            self._tick(scene.workload)

    @record_calls
    def run_guide(self, part: Part = "script") -> list[DrawnSlide]:
        """Run a part of the description's guide; return its slides."""
        guide = self.description.guide
        stage = self._stage("setup")
        can_run = self._run.is_virtual and self.is_guide_confirmed
        if not isinstance(guide, Guide) or not can_run:
            reason = "this cluster cannot run a guide: use watch(cluster, guided=True)"
            raise LocalProtocolError(reason)

        def execute(script: Script) -> None:
            with self._run.carrier.lock:
                begun = self._run_script("setup", "guide", stage, script)
            self._wait(begun, f"the guide of {self.description.title}")

        self._guide_options = guide.options
        return run_slides(self._run, guide, part, stage, execute)

    @record_calls
    def confirm_guide(self) -> None:
        """Note that the class, a copy of a listing, behaves as the guide says."""
        self.is_guide_confirmed = True

    @record_calls
    def pause(self) -> None:
        """Start no more operations of the workload; those in progress finish."""
        self.is_paused = True

    @record_calls
    def resume(self) -> None:
        """Let the workload start operations again."""
        self.is_paused = False

    def _tick(self, workload: Callable[[Stage], Script]) -> None:
        scene = self.description.scene
        carrier = self._run.carrier

        def ended(_: object) -> None:
            self._in_progress -= 1

        with carrier.lock:
            if self._run.watching.is_closed:
                return
            carrier.call_at(
                carrier.now() + scene.period_s, partial(self._tick, workload)
            )
            if not self.is_paused and self._in_progress < scene.concurrency:
                self._in_progress += 1
                stage = self._stage("workload")
                script = _run_round(workload, stage)
                begun = self._run_script("workload", "workload", stage, script)
                begun.add_done_callback(ended)

    def _set_up_restarted(
        self, setup: Callable[[Sequence[Actor]], Script], restarts: dict[int, int]
    ) -> None:
        """Keep running `setup` for the nodes whose count in `restarts` is outdated."""
        carrier = self._run.carrier
        with carrier.lock:
            if self._run.watching.is_closed:
                return
            again = partial(self._set_up_restarted, setup, restarts)
            carrier.call_at(carrier.now() + _RESTART_POLL_S, again)
            restarted = {
                record.index: record.restarts
                for record in self._run.records
                if record.state == "alive"
                and record.restarts != restarts.get(record.index, 0)
            }
            if restarted:
                restarts.update(restarted)
                stage = self._stage("setup")
                script = setup([stage[index] for index in restarted])
                self._run_script("setup", "setup", stage, script)

    def _wait(self, begun: Future[Outcome], what: str) -> str:
        outcome: Outcome = self._run.hosts.result(begun, what, 2 * CALL_TIMEOUT_S)
        if not outcome.ok:
            reason = f"{what} failed: {outcome.text}"
            raise P2PError(reason)
        return outcome.text

    def _stage(self, purpose: str) -> Stage:
        run = self._run
        number = self._started[purpose]
        trace = run.trace
        first = len(run.trace)

        rng = seeded(run.task.seed, purpose, number)
        records = partial(trace.since, first)
        config = run.task.config
        now = run.carrier.now
        memory = self._memory
        separated = self._is_separated
        return Stage(run.records, config, rng, number, memory, now, records, separated)

    def _is_separated(self, a: Address, b: Address) -> bool:
        return any(
            sum(a in group or b in group for group in rule.groups) > 1
            for rule in self._run.rules
            if isinstance(rule, Partition)
        )

    def _run_script(
        self, purpose: str, name: str, stage: Stage, script: Script, node: str = ""
    ) -> Future[Outcome]:
        if not inspect.isgenerator(script):
            reason = f"{name} is not a script: yield its calls, as in yield node.ping()"
            raise LocalProtocolError(reason)
        self._started[purpose] += 1
        watching = self._run.watching
        operations = watching.operations
        followed = None
        if purpose == "action" and (watching.is_active or operations.viewers):
            followed = operations.begin(name.replace("_", " "), node, is_action=True)
        elif purpose == "action":
            operations.forget()
        future = Future[Outcome]()
        began_s = stage.now()

        def on_end(text: Any, error: Exception | None) -> None:
            if isinstance(error, P2PError):
                text = error._page_text()
            elif error is not None:
                text = f"{type(error).__name__}: {error}"
            path = _last_path(stage, node)
            ok = error is None
            text = str(text or "")
            outcome = Outcome(name, ok, text, began_s, stage.now(), path)
            if followed is not None:
                operations.end(followed, text, "" if ok else text)
            if purpose != "setup":
                self._completed += ok
                self._failed += not ok
                self.outcomes.append(outcome)
                for listener in list(self.listeners):
                    listener(outcome)
            future.set_result(outcome)

        cause = followed.cause if followed else 0
        ScriptRunner(self._run, self._options, stage, script, on_end, cause).resume()
        return future


def _run_round(workload: Callable[[Stage], Script], stage: Stage) -> Script:
    """Run one operation; an error in choosing its nodes also counts as a failure."""
    return (yield from workload(stage))


def _last_path(stage: Stage, node: str) -> Record | None:
    """Return a node's last broadcast during a script, or else its last lookup.

    Only broadcasts that the node originated count. A search by flooding is both a
    broadcast and a lookup, but the steps of that lookup are only the hits.
    """
    if not node:
        return None
    try:
        own = [record for record in stage.records() if record.node == node]
    except IncompleteTrace:  # the script's outcome stands without a path
        return None
    origins = [
        record
        for record in own
        if (receipt := receipt_of(record.event)) and receipt.sender is None
    ]
    lookups = [
        record
        for record in own
        if isinstance(record.event, Finished) and record.event.steps
    ]
    return next(reversed(origins or lookups), None)


_DIRECTORS: WeakKeyDictionary[Cluster, Director] = WeakKeyDictionary()


def director(cluster: "Cluster") -> Director:
    """Return the director of a cluster; its workload begins only on `start`.

    Examples
    --------
    >>> from p2pkit import Cluster
    >>> from p2pkit.protocols import Kademlia
    >>> with Cluster(Kademlia, 8, carrier="virtual", seed=7) as cluster:
    ...     director(cluster.wait_ready()).act("put", "n03", value="hello")
    "n03 stored 'hello' under key e28910ea."
    """
    run = cluster._run or cluster.run  # a closed cluster keeps its last operation
    with run.carrier.lock:
        if cluster not in _DIRECTORS:
            _DIRECTORS[cluster] = Director(run, cluster._options)
            cluster.journal.adopt(_DIRECTORS[cluster], run, director)
        return _DIRECTORS[cluster]


def _setting_text(name: str, value: Any, default: Any) -> str:
    """Return a changed setting for a scene's heading."""
    if len(brief(value)) > _MAX_SETTING_CHARS:
        return f"its own {name}"
    usual = "" if default is NODEFAULT else f" (default {brief(default)})"
    return f"{name} = {brief(value)}{usual}"
