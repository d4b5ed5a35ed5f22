"""Runs one script (see `core.description`) on the timers of a cluster's backend."""

from collections.abc import Callable
from concurrent.futures import Future
from typing import TYPE_CHECKING, Any

from msgspec.structs import replace

from p2pkit.cluster.packets.attackers import add_attackers, forge
from p2pkit.core import (
    NO_TIMER,
    ClusterError,
    LocalProtocolError,
    P2PError,
    RequestTimeout,
    brief,
)
from p2pkit.core.description import (
    Attack,
    Call,
    Fault,
    Script,
    SetLatencies,
    Spoof,
    Stage,
    Status,
)
from p2pkit.faults import Link, NetworkModel

if TYPE_CHECKING:
    from p2pkit.cluster.control.run import ClusterRun
    from p2pkit.cluster.options import Options

CALL_TIMEOUT_S = 120.0
"""Maximum time that a script waits for one call, in seconds on the run's clock."""


class ScriptRunner:
    """A script in progress; `on_end` receives its result or its error, once.

    The script resumes from a timer, never from inside a node's own call. Its calls
    have the given `cause`, see `live.causes`.
    """

    def __init__(
        self,
        run: ClusterRun,
        options: Options,
        stage: Stage,
        script: Script,
        on_end: Callable[[Any, Exception | None], None],
        cause: int = 0,
    ) -> None:
        self._run = run
        self._stage = stage
        self._script = script
        self._on_end = on_end
        self._options = options
        self._cause = cause
        self._timer = NO_TIMER
        self._step = 0  # callbacks from an earlier step must not resume the script

    def resume(self, result: Callable[[], Any] = lambda: None) -> None:
        """Run the script until it next waits, sending it the value of `result`."""
        self._step += 1
        self._timer.cancel()
        try:
            try:
                value = result()
            except P2PError as error:
                request = self._script.throw(error)
            else:
                request = self._script.send(value)
            self._wait_for(request)
        except StopIteration as end:
            self._on_end(end.value, None)
        except Exception as error:  # noqa: BLE001  # reported as the script's failure
            self._on_end(None, error)

    def _wait_for(self, request: Any) -> None:
        if isinstance(request, (int, float)):
            self._timer = self._resume_later(request, lambda: None)
            return
        many = request if isinstance(request, list) else [request]
        futures = [self._begin(call) for call in many]

        def results() -> Any:
            for call, future in zip(many, futures, strict=True):
                if not future.done():
                    verb = getattr(call.what, "__name__", call.what)
                    node = self._stage[call.node]
                    reason = f"{node}.{verb} timed out after {CALL_TIMEOUT_S:g} s"
                    raise RequestTimeout(reason)
            values = [future.result() for future in futures]
            return values if isinstance(request, list) else values[0]

        step = self._step
        waiting = list(futures)

        def on_done(_: object = None) -> None:
            while waiting and waiting[-1].done():
                del waiting[-1:]
            if not waiting:
                self._resume_later(0, results, step)

        self._timer = self._resume_later(CALL_TIMEOUT_S, results)
        for future in futures:
            future.add_done_callback(on_done)
        if not futures:
            on_done()

    def _resume_later(
        self, delay_s: float, result: Callable[[], Any], step: int | None = None
    ) -> Any:
        carrier = self._run.carrier
        due = self._step if step is None else step

        def on_timer() -> None:
            with carrier.lock:
                if due == self._step and not self._run.watching.is_closed:
                    self.resume(result)

        return carrier.call_at(carrier.now() + delay_s, on_timer)

    def _call(
        self, node: int, verb: str, args: tuple[Any, ...], kwargs: dict[str, Any]
    ) -> Future[Any]:
        """Call a node's method; if the node is down, advise a control of the page."""
        record = self._run.record_of(node)
        try:
            return self._run.call(node, verb, args, kwargs, self._cause)
        except ClusterError:
            can_restart = self._run.carrier.can_restart
            if record.state == "alive" or record.absence or not can_restart:
                raise
            is_paused = record.state == "paused"
            state, button = ("frozen", "Resume") if is_paused else ("down", "Restart")
            reason = (
                f"{record.name} is {state} and cannot {verb}: "
                f"select another node, or press {button} at {record.name}"
            )
            raise ClusterError(record.with_cause(reason)) from None

    def _begin(self, request: Any) -> Future[Any]:
        run = self._run
        done = Future[Any]()
        try:
            match request:
                case Call(node, str(verb), args, kwargs):
                    return self._call(node, verb, args, dict(kwargs))
                case Call(node, function, args):
                    record = run.record_of(node)
                    command = record.name, function, args, self._cause
                    return run.carrier.begin(record.host, "apply", *command)
                case Fault(node, "kill"):
                    run.kill(run.record_of(node))
                case Fault(node, "restart"):
                    run.rejoin(run.record_of(node), self._stage.rng)
                case Attack(kind, count, machines, settings):
                    budget = count, machines, 1, None, dict(settings)
                    for record in add_attackers(run, self._options, kind, *budget):
                        run.begin_join(record, self._stage.rng)
                case Spoof():
                    forge(run, self._options, [request])
                case Status(label, text):
                    run.frame_builder.set_status(label, text)
                case SetLatencies(between):
                    model = run.network_model or NetworkModel()
                    if model.latency_s is None and model.coordinates is None:
                        run.network_model = replace(model, latency_s=between)
                        run.link = Link()
                        run.place_nodes()
                        run.apply_fault_plan()
                case _:
                    reason = (
                        "a script yields a call such as node.get(key), a list of calls "
                        f"or seconds, not {brief(request)}"
                    )
                    done.set_exception(LocalProtocolError(reason))
                    return done
        except P2PError as error:
            done.set_exception(error)
        else:
            done.set_result(None)
        return done
