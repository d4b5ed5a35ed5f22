"""The JSON messages exchanged between a view in a browser and this process.

A view receives ``hello`` (the whole state), ``frames``, ``set``, ``reply``, ``play``,
``earlier``, ``places``, ``about`` and ``ended``. It sends ``hello``, ``set``, ``clear``
and ``command``, see `view.commands`. The page and the notebook use the same messages.
"""

from collections.abc import Mapping, Sequence
from typing import Any

import msgspec
from msgspec.structs import asdict

from p2pkit.calls.following import Follower, Report
from p2pkit.calls.summary import HEADERS, CallSummary
from p2pkit.calls.summary_text import main_clause, without_reach
from p2pkit.cluster.control.operations import FollowedOperation
from p2pkit.core import LocalProtocolError, P2PError, brief, format_address, short
from p2pkit.observe.frames import Frame
from p2pkit.observe.paths import Hop
from p2pkit.view.model import picture

COLORS: dict[str, Any] = {
    "states": picture.STATE_COLORS,
    "ramp": picture.COLOR_RAMP,
    "roles": picture.ROLE_COLORS,
    "wave": picture.SPREAD_RAMP,
    "blocks": picture.BLOCK_COLORS,
    "failed": picture.FAILED_COLOR,
    "key": picture.KEY_COLOR,
    "attacker": picture.ATTACKER_COLOR,
    "edges": picture.KIND_COLORS,
    "messages": picture.MESSAGE_COLORS,
    "other": picture.OTHER_COLOR,
    "dark": picture.DARK_THEME_COLORS,
}
"""The live view's palette, shared with all other pictures."""

MARK_FIELDS = ("kind", "source", "target", "label", "at_s", "took_s", "ok", "is_stream")
"""The fields of a message or event marker sent to a view; content loads on click."""


def plain_frame(frame: Frame) -> dict[str, Any]:
    """Return a frame as JSON-ready data, with node ids as text for JavaScript."""
    plain = asdict(frame)
    plain["nodes"] = [
        asdict(node)
        | {"id": _id_text(node.id), "address": format_address(node.address)}
        for node in frame.nodes
    ]
    plain["marks"] = [{k: getattr(x, k) for k in MARK_FIELDS} for x in frame.marks]
    return plain


def _id_text(node_id: int) -> str:
    """Return an id in hex, with its end too, since ids may share their beginning."""
    if node_id < 2**64:
        return f"{node_id:x}"
    return f"{short(node_id, 128 if node_id < 2**128 else 160)}…{node_id % 2**16:04x}"


def encode_json(message: Mapping[str, Any]) -> str:
    """Return a message as JSON."""
    return msgspec.json.encode(message, enc_hook=str).decode()


PLAY_S = 4.0
"""Default playback duration of a path, whose real duration is often milliseconds."""


def play_message(
    hops: Sequence[Hop], speed: float | None, title: str, *, step: bool
) -> dict[str, Any]:
    """Return the message that makes a view play a path; by default in `PLAY_S`."""
    if speed is None:
        first_s = min((hop.at_s for hop in hops), default=0.0)
        last_s = max((hop.at_s + hop.took_s for hop in hops), default=0.0)
        speed = (last_s - first_s) / PLAY_S
    speed = max(speed, 1e-6)
    rows = [msgspec.to_builtins(hop) for hop in hops]
    return {"type": "play", "hops": rows, "speed": speed, "title": title, "step": step}


def operation_message(follower: Follower, report: Report) -> dict[str, Any]:
    """Return the fields that make a path a followed operation: its cost and notes."""
    summary = report.summary
    notes = summary.notes
    if len(summary.messages) > len(report.hops):
        notes = [f"Only the first {len(report.hops):,} have a step.", *notes]
    cost = {
        "messages": len(summary.messages),
        "is_lower_bound": summary.is_lower_bound,
        "is_estimate": summary.cost.is_estimate,
        "wire_bytes": summary.cost.wire_bytes,
        "header_bytes": summary.cost.parts[HEADERS],
        "hops": summary.hops,
        "result_s": summary.took_s,
    }
    operation = follower.operation
    arrivals_s = (x.at_s + x.took_s * (x.role != "lost") for x in summary.messages)
    ended_s = max([operation.ended_s or operation.began_s, *arrivals_s])
    return {
        "began_s": operation.began_s,
        "ended_s": None if operation.ended_s is None else ended_s,
        "origin": summary.origin,
        "returned_s": operation.ended_s,
        "outcome": _outcome(summary, operation),
        "alive": sorted(operation.alive),
        "cost": cost,
        "notes": notes,
        "is_complete": summary.is_complete,
        "is_action": follower.is_action,
        "is_attack": summary.is_attack,
    }


def _outcome(summary: CallSummary, operation: FollowedOperation) -> str:
    """Return what is known when a call returns, although its messages may go on."""
    subject = f"{summary.origin}'s {summary.title}".removeprefix("'s ")
    if summary.error:
        return f"{subject} has failed ({main_clause(summary.error)})."
    if operation.is_action:
        return without_reach(operation.result or "")
    return f"{subject} has returned {summary.result}".rstrip() + "."


def encode_reply(command: Mapping[str, Any], answer: Mapping[str, Any]) -> str:
    """Return the message that answers a view's command."""
    to = command.get("from")
    call = command.get("call")
    return encode_json({"type": "reply", "to": to, "call": call, **answer})


def error_message(error: BaseException) -> str:
    """Return a one-line error message for display in a view."""
    text = " ".join(str(error).split()) or type(error).__name__
    return text if isinstance(error, P2PError) else f"{type(error).__name__}: {text}"


# Settings: validated, and the same in every tab and cell that shows a view.

QUANTITIES = ("state", "load", "traffic", "degree", "in-degree")
"""The quantities that can set node color; all but ``state`` can also set size."""

DEFAULTS: dict[str, Any] = {
    "color_by": "state",
    "size_by": None,
    "kinds": None,
    "paused": False,
    "at_s": None,
    "selected": None,
    "show_dead": True,
}
"""The settings and their defaults: the quantities for node color and size; the edge
kinds shown (None for all); whether the view is paused, and at what run time; the
selected node, or two space-separated names for a link; whether to draw dead nodes."""


class Settings(dict[str, Any]):
    """The settings of one view."""

    def __init__(self, **settings: Any) -> None:
        super().__init__(DEFAULTS)
        self.change(settings)

    def change(self, changes: dict[str, Any]) -> None:
        """Apply all of the given changes, or none of them.

        Raises `LocalProtocolError` for an unknown setting or an invalid value.
        """
        for name, value in changes.items():
            _validate_setting(name, value)
        self.update(changes)


def _validate_setting(name: str, value: Any) -> None:
    """Raise `LocalProtocolError` unless a setting may have this value."""
    is_text = isinstance(value, str)
    match name:
        case "color_by":
            is_valid = is_text and value in QUANTITIES
            allowed = f"one of {', '.join(QUANTITIES)}"
        case "size_by":
            is_valid = value is None or (is_text and value in QUANTITIES[1:])
            allowed = f"None, or one of {', '.join(QUANTITIES[1:])}"
        case "paused" | "show_dead":
            is_valid = isinstance(value, bool)
            allowed = "True or False"
        case "at_s":
            is_valid = isinstance(value, int | float | None)
            allowed = "seconds of the run, or None for now"
        case "selected":
            is_valid = value is None or is_text
            allowed = "the name of a node, two names with a space, or None"
        case "kinds":
            is_list = isinstance(value, list) and all(isinstance(x, str) for x in value)
            is_valid = value is None or is_list
            allowed = "a list of kinds of edges, or None for all"
        case _:
            reason = f"a view has no setting {name!r}; it has {', '.join(DEFAULTS)}"
            raise LocalProtocolError(reason)
    if not is_valid:
        reason = f"{name} cannot be {brief(value)}: say {allowed}"
        raise LocalProtocolError(reason)
