"""What a comparison shows first: one line on what changed, and both operations."""

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Any

from p2pkit.calls.summary_text import duration_text
from p2pkit.core.value_text import counted
from p2pkit.protocols.wording import listed
from p2pkit.view.code.comparison import PHASE_CLAIMS, Side
from p2pkit.view.code.pictures import DrawnOperation
from p2pkit.view.code.story import Narrator
from p2pkit.view.model.picture import PART_COLORS

MAX_CLAUSES = 2
"""Of the headline; the table of outcomes has the rest."""

NOTABLE_SHARE = 0.2
"""A smaller change of a duration or of the other traffic is not in the headline."""


def operations_shown(sides: Sequence[Side]) -> list[DrawnOperation | None]:
    """Return each side's version of the call that differs most; else of the last."""

    def contrast(number: int) -> tuple[bool, float, bool, int]:
        old, new = (side.operations.get(number) for side in (sides[0], sides[-1]))
        if old is None or new is None:
            return False, 0.0, True, number
        change = _change(len(old.summary.messages), len(new.summary.messages))
        return _outcome(old) != _outcome(new), change, old.route != new.route, number

    numbers = {number for side in sides for number in side.operations}
    chosen = max(numbers, key=contrast, default=0)
    return [side.operations.get(chosen) for side in sides]


def _change(old: float, new: float) -> float:
    return abs(new - old) / (max(old, new) or 1)


def _outcome(operation: DrawnOperation) -> str:
    summary = operation.summary
    return "an error" if summary.error else summary.result or "nothing"


def _is_unfinished(operation: DrawnOperation) -> bool:
    summary = operation.summary
    return summary.took_s is None and not summary.is_complete and not summary.error


def headline(original: Side, edited: Side) -> str:
    """Return the weightiest differences between two outcomes; empty if none."""
    if (stop := edited.stop_reason) and stop != original.stop_reason:
        return f"With the edit, {stop.removesuffix('.')}."
    old, new = operations_shown([original, edited])
    clauses = []
    if old and new and (changes := list(_operation_changes(old, new))):
        call = f"{new.summary.origin}'s {new.summary.title}"
        clauses.append(f"{call} {' and '.join(changes[:MAX_CLAUSES])}")
    is_result_told = bool(old and new and _outcome(old) != _outcome(new))
    if not is_result_told and (finding := next(_new_findings(original, edited), "")):
        clauses.insert(0, finding)
    if not clauses or (old and new and _is_traffic_notable(original, edited, old, new)):
        clauses += _traffic_changes(original, edited)
    return f"With the edit, {'; '.join(clauses[:MAX_CLAUSES])}." if clauses else ""


def _operation_changes(old: DrawnOperation, new: DrawnOperation) -> Iterator[str]:
    if _is_unfinished(new) and not _is_unfinished(old):
        yield "has not returned when the run is stopped"
    elif _is_unfinished(old) and not _is_unfinished(new):
        yield f"now returns {_outcome(new)}"
    elif _outcome(old) != _outcome(new):
        yield f"returns {_outcome(new)} instead of {_outcome(old)}"
    if old.summary.reached != new.summary.reached:
        nodes = counted(new.summary.reached, "node")
        yield f"reaches {nodes} instead of {old.summary.reached}"
    before, after = (len(operation.summary.messages) for operation in (old, new))
    if before != after:
        yield f"costs {counted(after, 'message')} instead of {before:,}"
    elif old.summary.cost.wire_bytes != new.summary.cost.wire_bytes:
        size = counted(new.summary.cost.wire_bytes, "byte")
        yield f"costs {size} instead of {old.summary.cost.wire_bytes:,}"
    have_ended = not (_is_unfinished(old) or _is_unfinished(new))
    if have_ended and _change(old.took_s, new.took_s) > NOTABLE_SHARE:
        took = duration_text(new.took_s)
        yield f"takes {took} instead of {duration_text(old.took_s)}"


def _new_findings(original: Side, edited: Side) -> Iterator[str]:
    """Yield the checks with another verdict, and the calls with another result."""
    for subject, new in edited.findings.items():
        old = original.findings.get(subject)
        claim = PHASE_CLAIMS.get(subject, subject)
        if new.text.startswith(("returns", "raises")) and new != old:
            before = f" (before, it {old.text})" if old else ""
            yield f"{subject} {new.text.removesuffix('.')}{before}"
        elif new.ok is False and (old is None or old.ok):
            yield f"the check “{claim}” fails"
        elif new.ok and old and old.ok is False:
            yield f"the check “{claim}” now holds"


def _is_traffic_notable(
    original: Side, edited: Side, old: DrawnOperation, new: DrawnOperation
) -> bool:
    """Return whether the messages besides those of the drawn call changed much."""
    before = original.messages - len(old.summary.messages)
    after = edited.messages - len(new.summary.messages)
    return _change(before, after) > NOTABLE_SHARE


def _traffic_changes(original: Side, edited: Side) -> Iterator[str]:
    if original.messages != edited.messages:
        total = counted(edited.messages, "message")
        yield f"the whole run costs {total} instead of {original.messages:,}"


def state_headline(original: Side, edited: Side) -> str:
    """Return a sentence on the attributes that differ in the end; empty if none do."""
    if original.operation.end is None or edited.operation.end is None:
        return ""
    nodes = Counter[str]()
    for old, new in zip(
        original.operation.end[1], edited.operation.end[1], strict=False
    ):
        nodes.update(name for name in old | new if old.get(name) != new.get(name))
    where = [f"{name} at {counted(count, 'node')}" for name, count in nodes.items()]
    return f"With the edit, the final state differs: {listed(where)}." if where else ""


def panels(sides: Sequence[Side], narrators: Sequence[Narrator]) -> list[Any]:
    """Return each side's sentence, cost and route; or the state, if only it differs."""
    operations = operations_shown(sides)
    states = list(map(_final_state, sides, narrators))
    routes = {operation and operation.route for operation in operations}
    shows_state = len(routes) == 1 and states[0]["looks"] != states[-1]["looks"]
    most_bytes = max(
        (operation.summary.cost.wire_bytes for operation in operations if operation),
        default=0,
    )
    side_panels: list[dict[str, Any]] = []
    for side, operation, state in zip(sides, operations, states, strict=True):
        panel = {"sentence": "No call to draw: these are the nodes in the end."}
        panel |= _cost(operation, most_bytes)
        # A route does not show which nodes have crashed.
        if operation and operation.route and not (shows_state or side.crashes):
            side_panels.append({**panel, "route": operation.route})
        else:
            side_panels.append({**panel, "state": state})
    return side_panels


def _final_state(side: Side, narrator: Narrator) -> dict[str, Any]:
    narrator.skip_to(side.operation.tracer.steps, None)
    return narrator.step(side.last_step)


def _cost(operation: DrawnOperation | None, most_bytes: int) -> dict[str, Any]:
    """Return the sentence, the cost, and its parts as shares of `most_bytes`."""
    if operation is None:
        return {"cost": "", "bar": []}
    summary = operation.summary
    messages = counted(len(summary.messages), "message")
    duration = duration_text(operation.took_s).replace(" ", "\N{NO-BREAK SPACE}")
    cost = f"{messages}, {summary.cost.wire_bytes:,} bytes"
    if operation.took_s:  # no time passes on links without latency
        cost += f", {duration}"
    return {
        "sentence": summary.sentence,
        "cost": f"at least {cost}" if summary.is_lower_bound else cost,
        "bar": [
            [part, PART_COLORS[part], size_bytes / most_bytes]
            for part, size_bytes in summary.cost.parts.items()
            if size_bytes
        ],
    }
