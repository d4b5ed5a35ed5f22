"""The steps of a counterexample, as text and as a space-time diagram."""

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Any

from p2pkit.core import Finished, Joined, RemoteProtocolError, Reply, Request
from p2pkit.harness.exhaustive.node import ALIVE, Message
from p2pkit.harness.exhaustive.setup import Setup
from p2pkit.harness.exhaustive.system import Transition
from p2pkit.harness.exhaustive.workloads import call_text
from p2pkit.observe.calls import shown
from p2pkit.observe.frames import Note
from p2pkit.view.render.lamport import Arrow, Chart, SpaceTime, nice_step, text

MAX_MESSAGE_LENGTH = 120
"""Maximum characters of a message in the text of a step."""

_VERBS = {"restart": "restarts", "crash": "crashes", "join": "joins"}


def describe(setup: Setup, steps: Sequence[Transition]) -> list[str]:
    """Return one line for each step: what happens, and what properties see of it."""
    lines = []
    calls = dict[tuple[int, int], str]()
    requests = dict[tuple[int, bytes], str]()  # by sender and transaction id
    for step, is_copy in zip(steps, _copies(steps), strict=True):
        line = _action(setup, step) + " again" * is_copy
        line += _request_behind(setup, step, requests)
        if step.reaction and step.reaction.choices:
            line += f" (random choices: {list(step.reaction.choices)})"
        lines.append(_with_names(setup, "; ".join([line, *_effects(step, calls)])))
        for sender, to, data in step.reaction.sent if step.reaction else ():
            if isinstance(message := decoded(setup, data), Request):
                request = f"{type(message).__name__} to {setup.names[to]}"
                origin = f"{request} in step {len(lines)}"
                requests.setdefault((sender, message.tid), origin)
    return lines


def _request_behind(
    setup: Setup, step: Transition, requests: dict[tuple[int, bytes], str]
) -> str:
    """Return the words that name the requests of a reply or of a timeout."""
    _, node, (kind, *details), *_ = step.move
    tids = []
    if kind == "timer":
        tids = [
            tid
            for index in details
            for tid in step.before.nodes[node].timers[index].tids
        ]
    elif kind == "receive" and isinstance(reply := decoded(setup, details[1]), Reply):
        tids = [reply.tid]
    known = [requests[node, tid] for tid in tids if (node, tid) in requests]
    words = "for" if kind == "timer" else "the reply to"
    return f", {words} its {' and '.join(known)}" if known else ""


def _copies(steps: Sequence[Transition]) -> Iterator[bool]:
    """Yield for each step whether it delivers a message more often than it was sent."""
    sent = Counter[Message]()
    received = Counter[Message]()
    for step in steps:
        message = _delivered(step)
        yield bool(message and received[message] >= max(1, sent[message]))
        received.update([message] if message else [])
        sent.update(step.reaction.sent if step.reaction else ())


def _delivered(step: Transition) -> Message | None:
    if not step.move.kind.startswith("receive"):
        return None
    _, sender, data = step.move.stimulus
    return sender, step.move.node, data


def _action(setup: Setup, step: Transition) -> str:
    kind, node, stimulus, *_ = step.move
    name = setup.names[node]
    own = step.before.nodes[node]
    if stimulus[0] == "receive":
        content = _content(setup, stimulus[2])
        if len(content) > MAX_MESSAGE_LENGTH:
            content = f"{content[: MAX_MESSAGE_LENGTH - 4]}...)"
        message = f"{content} from {setup.names[stimulus[1]]}"
        if kind == "hold":
            return f"the network delays {message} to {name}"
        if own.status != ALIVE:
            return f"{message} is lost, as {name} is down"
        return f"{name} receives {message}"
    if kind == "clock":
        return f"{stimulus[1] - own.now_s:.6g} s pass"
    if kind == "timer":
        timer = own.timers[stimulus[1]]
        return f"{name}'s timer fires: {timer.name}, after {timer.delay_s:.3g} s"
    return (
        f"{name}.{call_text(stimulus)}" if kind == "call" else f"{name} {_VERBS[kind]}"
    )


def _effects(step: Transition, calls: dict[tuple[int, int], str]) -> Iterator[str]:
    """Yield a step's events and results; `calls` keeps the pending calls' methods."""
    if not step.reaction:
        return
    if step.reaction.state.crash is not None:
        yield f"raises {step.reaction.state.crash.error}"
    for kind, *fields in step.reaction.outputs:
        value = fields[-1].value
        if kind == "begin":
            calls[step.move.node, fields[0]] = fields[1]
        elif kind == "end":
            ending = (
                f"returns {shown(value)}" if fields[1] == "ok" else f"fails: {value}"
            )
            yield f"{calls.pop((step.move.node, fields[0]))} {ending}"
        elif not isinstance(value, Finished | Joined):
            yield f"emits {value!r}"


def decoded(setup: Setup, data: bytes) -> Any:
    """Return a message, or its bytes if they are malformed."""
    try:
        return setup.trial.protocol.codec.decode(data)
    except RemoteProtocolError, ValueError, TypeError, LookupError:
        return data


def _content(setup: Setup, data: bytes) -> str:
    """Return a message with names for addresses, and without its transaction id."""
    message = decoded(setup, data)
    content = repr(message)
    if names := getattr(message, "__struct_fields__", ()):
        fields = (f"{x}={getattr(message, x)!r}" for x in names if x != "tid")
        content = f"{type(message).__name__}({', '.join(fields)})"
    return _with_names(setup, content)


def _with_names(setup: Setup, content: str) -> str:
    """Replace each address, as a tuple or as ``host:port``, by its node's name."""
    for name, spec in zip(setup.names, setup.specs, strict=True):
        host, port = spec.me.address
        content = content.replace(repr(spec.me.address), name)
        content = content.replace(f"{host}:{port}", name)
    return content


def draw(setup: Setup, steps: Sequence[Transition]) -> SpaceTime:
    """Draw the messages that arrive or are delayed, and mark the other steps."""
    arrows = list[Arrow]()
    notes = list[Note]()
    names = setup.names
    sent_at: dict[Message, list[int]] = {}
    held: dict[Message, Arrow] = {}
    for number, step in enumerate(steps, 1):
        kind, node, stimulus, *_ = step.move
        if stimulus[0] == "receive":
            _, sender, data = stimulus
            times = sent_at.get((sender, node, data), [0])
            label = type(decoded(setup, data)).__name__
            lost = "down" if step.reaction is None else ""
            ends = times[0], number, names[sender], names[node]
            arrow = Arrow(*ends, label, lost, _content(setup, data))
            if kind == "hold":
                held[sender, node, data] = arrow._replace(lost="delayed")
            else:
                held.pop((sender, node, data), None)
                arrows.append(arrow)
                del times[: len(times) > 1]  # the last one also sends the duplicates
        elif kind == "clock":
            notes.append(Note(number, _action(setup, step), number))
        else:
            what = stimulus[1] if kind == "call" else _VERBS.get(kind, kind)
            notes.append(Note(number, f"{names[node]} {what}", number))
        if step.reaction:
            for message in step.reaction.sent:
                sent_at.setdefault(message, []).append(number)
    return SpaceTime(_StepChart([*arrows, *held.values()], names, notes, len(steps)))


class _StepChart(Chart):
    """A space-time diagram whose axis counts steps."""

    def __init__(
        self, arrows: list[Arrow], lanes: list[str], notes: list[Note], steps: int
    ) -> None:
        self._steps = steps
        super().__init__(arrows, lanes, max(1, len(arrows)), notes)
        self._begin_s = 0.0
        self._span_s = steps * 1.08 + 0.5  # room for a last note
        self._levels = self._note_levels()

    def _is_visible(self, note: Note) -> bool:
        return True

    def _fault_bar(self, note: Note) -> list[str]:
        if (lane := self._lane_of(note)) is None:
            return super()._fault_bar(note)
        x, y = self.x(note.at_s), self._y(lane)
        label = note.text.removeprefix(lane).strip()
        mark = f'<circle cx="{x:.1f}" cy="{y:.1f}" r="3.5" fill="#b35f00"/>'
        return [mark, text(x, y - 7, label, 10, "middle", "#7a5a1e")]

    def _draw_axis(self) -> list[str]:
        every = int(nice_step(max(1.0, self._steps / 20)))
        y = self._bottom + 17
        numbers = range(every, self._steps + 1, every)
        ticks = [text(self.x(x), y, str(x), 10, "middle", "#555555") for x in numbers]
        return [*ticks, text(self._left, y + 16, "step", color="#555555")]

    def title(self, number: int) -> str:
        """Return a message's one-line tooltip; `number` starts at 1."""
        arrow = self.arrows[number - 1]
        return f"{arrow.text} from {arrow.source} to {arrow.target}"
