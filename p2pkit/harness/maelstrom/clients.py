"""The clients: they initialize nodes, make requests, and record the history."""

from collections import Counter
from collections.abc import Callable
from functools import partial
from itertools import count
from math import inf
from typing import Any, Literal, NamedTuple

from msgspec.structs import replace

from p2pkit.core import Rng, Timer, brief
from p2pkit.harness.maelstrom import wire
from p2pkit.harness.maelstrom.network import PROTOCOL_CLAIM, Network
from p2pkit.harness.maelstrom.options import Options
from p2pkit.harness.maelstrom.process import Process
from p2pkit.harness.maelstrom.wire import Body, Line
from p2pkit.harness.maelstrom.workloads import Request, Script, Workload
from p2pkit.observe.calls import Call

INIT_TIMEOUT_S = 10.0
"""Time in which a node must answer ``init``, as in Maelstrom."""

Outcome = Literal["ok", "failed", "unknown"]

_OnReply = Callable[[Body | None], None]

# Results of a request that was not sent, because its node had been killed.
IS_DOWN = "the node is down"
IS_STARTING = "the node is starting"

MAX_VALUE_CHARS = 160
"""Maximum length of a value in a line of the history."""


def short_json(value: Any) -> str:
    """Return a value as JSON, without the middle if it is long."""
    text = wire.encode(value).decode()
    half = MAX_VALUE_CHARS // 2
    return text if len(text) <= MAX_VALUE_CHARS else f"{text[:half]} ... {text[-half:]}"


class ClientCall(Call, frozen=True):
    """A call with the ids of its client and its node."""

    client: str = ""
    name: str = ""

    def said(self) -> str:
        """Return the call and its result as text, without the times."""
        args = ", ".join(map(short_json, self.args))
        end = f"{self.outcome}: {self.result or 'no reply yet'}"
        if self.outcome == "ok":
            is_empty = self.result is None and self.verb not in ("read", "generate")
            end = f"-> {'ok' if is_empty else short_json(self.result)}"
        return f"{self.client}: {self.name}.{self.verb}({args}) {end}"


class Client(NamedTuple):
    """A client, bound to one node, with at most one outstanding request."""

    name: str
    node: int


class Clients:
    """The client pool that runs a workload over a network.

    Attributes
    ----------
    calls : list of ClientCall
        The history, in order of invocation.
    operations : int
        The number of operations started; one may consist of several requests.
    until_s : float
        When the last operation before the final ones may begin.
    stray_hint : str
        Describes a message to a client that answered none of its requests.
    """

    def __init__(
        self, options: Options, workload: Workload, network: Network, rng: Rng
    ) -> None:
        self._options = options
        self._workload = workload
        self._network = network
        self._rng = rng
        self.calls: list[ClientCall] = []
        self.operations = 0
        self.began_s = 0.0  # time 0 of the history, on the network's clock
        self._names = (f"c{number}" for number in count())
        self._msg_ids = Counter[str]()
        self._seqs = count(1)
        # By client: the pending request's msg_id, reply callback and timer
        self._pending: dict[str, tuple[int, _OnReply, Timer]] = {}
        self._ready: dict[str, Process] = {}
        self._idle: list[Client] = []
        self._busy = 0
        self._is_due = False
        self.until_s = -inf
        self.stray_hint = ""
        network.on_start = self._init
        network.on_reply = self._on_reply

    def now(self) -> float:
        """Return the seconds since the history began."""
        return self._network.now() - self.began_s

    def is_ready(self, name: str) -> bool:
        """Return whether a node runs and has been initialized."""
        return self._ready.get(name, False) is self._network.processes.get(name)

    def is_done(self) -> bool:
        """Return whether the time limit has passed and no operation is pending."""
        return not self._busy and self.now() >= self.until_s

    # Requests and replies.

    def _request(
        self, client: str, node: str, request: Request, then: _OnReply
    ) -> None:
        """Send a request; `then` gets the reply, or None after the timeout."""
        self._msg_ids[client] = msg_id = self._msg_ids[client] + 1
        timer = self._network.after(
            request.timeout_s, lambda: self._pending.pop(client)[1](None)
        )
        self._pending[client] = msg_id, then, timer
        body = {"type": request.verb, **request.fields, "msg_id": msg_id}
        self._network.request(client, node, body)

    def _on_reply(self, line: Line) -> None:
        reply_to = line.body.get("in_reply_to")
        reply_to = reply_to if type(reply_to) is int else 0  # 1.0 and true are not 1
        if line.dest in self._pending and self._pending[line.dest][0] == reply_to:
            _, then, timer = self._pending.pop(line.dest)
            timer.cancel()
            then(line.body)
        elif reply_to not in range(1, self._msg_ids[line.dest] + 1):  # else it is late
            self.stray_hint = (
                f" {line.src} sent {line.dest} {short_json(line.body)}, whose "
                "in_reply_to is not the msg_id of a request."
            )

    def _reject(self, node: str, request: Request, reply: Body, problem: str) -> None:
        asked = short_json({"type": request.verb, **request.fields})
        detail = f"{node} answered {asked} with {short_json(reply)}. {problem}."
        self._network.abort(PROTOCOL_CLAIM, detail)

    # Initialization.

    def _init(self, name: str) -> None:
        process = self._network.processes.get(name)
        if process is None:
            return
        ids = {"node_id": name, "node_ids": self._options.nodes}
        # A restarted node may be paused or partitioned, and so take any time.
        timeout_s = inf if name in self._ready else INIT_TIMEOUT_S
        setup = self._workload.setup()
        requests = [Request("init", ids), *([setup] if setup else [])]
        self._prepare(process, [x._replace(timeout_s=timeout_s) for x in requests])

    def _prepare(self, process: Process, requests: list[Request]) -> None:
        name = process.name
        if not requests:
            self._ready[name] = process
            return
        request, *rest = requests

        def then(reply: Body | None) -> None:
            if process is not self._network.processes.get(name):
                return  # it was killed
            if reply is None:
                hint = self._explain_timeout(process, request.verb)
                self._network.abort(PROTOCOL_CLAIM, hint)
            elif reply.get("type") != f"{request.verb}_ok":
                problem = f'Expected the type "{request.verb}_ok"'
                self._reject(name, request, reply, problem)
            elif request.verb != "init" and (  # Maelstrom checks only the type of that
                problem := wire.reply_problem(reply, request.verb, None, None)
            ):
                self._reject(name, request, reply, problem)
            else:
                self._prepare(process, rest)

        self._request(next(self._names), name, request, then)

    def _explain_timeout(self, process: Process, verb: str) -> str:
        if self._network.failure is not None:
            return ""
        hint = self.stray_hint
        if process.partial:
            text = brief(process.partial.decode(errors="replace"))
            hint = f" It wrote {text} without a newline: end each message with one."
        elif not hint and b"_ok" in process.last_output():
            hint = (
                " Its output came only when its stdin was closed: read stdin line by "
                "line, and flush stdout after each message."
            )
        hint = hint or (
            f' Reply with the type "{verb}_ok" and in_reply_to, and flush stdout.'
        )
        silent = f"{process.name} did not answer {verb} within {INIT_TIMEOUT_S:g} s."
        return f"{silent}{hint} {process.log_tail()}"

    # Operations.

    def begin(self) -> None:
        """Start the clock of the history, and make requests until the time limit."""
        options = self._options
        size = len(self._options.nodes)
        self.began_s = self._network.now()
        self.until_s = options.time_limit_s
        nodes = (number % size for number in range(options.clients))
        self._idle = [Client(next(self._names), node) for node in nodes]
        if options.rate_hz:
            self._on_due()

    def finish(self, final: Callable[[], Script]) -> None:
        """Run a final script at each node, with an idle client of it or a new one."""
        known = {client.node: client for client in self._idle}
        for node in range(len(self._options.nodes)):
            client = known.get(node) or Client(next(self._names), node)
            self._begin_operation(client, final())

    def _on_due(self) -> None:
        """Start an operation on an idle client, or on the next to become idle."""
        if self.operations >= self._options.max_operations:
            self.until_s = min(self.until_s, self.now())
        self._is_due = self.now() < self.until_s
        if self._is_due and self._idle:
            self._is_due = False
            gap_s = self._rng.uniform(0, 2 / self._options.rate_hz)
            self._network.after(gap_s, self._on_due)
            client = self._idle.pop(self._rng.randrange(len(self._idle)))
            self._begin_operation(client, self._workload.operation(client.name))

    def _begin_operation(self, client: Client, script: Script) -> None:
        self._busy += 1
        self.operations += 1
        self._invoke(client, script, next(script))

    def _invoke(self, client: Client, script: Script, request: Request) -> None:
        name = self._options.nodes[client.node]
        call = ClientCall(
            client.node,
            request.verb,
            tuple(request.fields.values()),
            self.now(),
            began_seq=next(self._seqs),
            client=client.name,
            name=name,
        )
        self.calls.append(call)
        end = partial(self._end_call, client, script, len(self.calls) - 1)
        if self.is_ready(name):
            outcome = partial(self._outcome, name, request)
            self._request(client.name, name, request, lambda x: end(*outcome(x)))
        else:
            end("failed", IS_STARTING if name in self._network.processes else IS_DOWN)

    def _outcome(
        self, node: str, request: Request, reply: Body | None
    ) -> tuple[Outcome, Any]:
        if reply is None:
            return "unknown", f"no reply within {request.timeout_s:g} s"
        if reply.get("type") == "error":
            code = reply.get("code") if type(reply.get("code")) is int else None
            if code in request.answers:
                return "ok", request.answers[code]
            detail = short_json(reply.get("text") or "")
            text = f"error {short_json(reply.get('code'))} {detail}"
            return "failed" if code in wire.DEFINITE_CODES else "unknown", text
        problem = wire.reply_problem(reply, request.verb, request.field, request.form)
        if problem:
            self._reject(node, request, reply, problem)
            return "unknown", "malformed reply"
        result = reply[request.field] if request.field else None
        return "ok", request.default if result is None else result

    def _end_call(
        self, client: Client, script: Script, index: int, outcome: Outcome, result: Any
    ) -> None:
        """Record the outcome of a call, and resume its client's script."""
        call = replace(self.calls[index], outcome=outcome, result=result)
        if outcome != "unknown":
            call = replace(call, ended_s=self.now(), ended_seq=next(self._seqs))
        self.calls[index] = call
        try:
            request = script.send(call)
        except StopIteration:
            self._busy -= 1
            self._idle.append(client)
            if self._is_due:
                self._on_due()
        else:
            invoke = partial(self._invoke, client, script, request)
            self._network.after(request.pause_s, invoke)
