"""Plots of a BOINC batch: tasks by host, work units by state, wrong results, credit.

Each takes a `volunteers.Report` and returns matplotlib's axes: `ax`, or new ones.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable
from math import ceil, sqrt
from typing import TYPE_CHECKING, Any

import numpy as np

from p2pkit.view.figures import axes
from p2pkit.view.text import escape_mathtext

if TYPE_CHECKING:
    from matplotlib.axes import Axes

    from p2pkit.systems.boinc.protocol.database import Task

BLUE = "#31688e"
RED = "#cc3311"
GRAY = "#c2c7cf"
ORANGE = "#e69f00"

BAR_STYLES = {
    "valid": (BLUE, "", ("valid",)),
    "rejected": (RED, "////", ("invalid",)),
    "failed or undecided": (ORANGE, "..", ("failed", "returned")),
    "never returned": (GRAY, "", ("running", "late", "lost")),
}
"""For each legend label: its color, its hatching, and the task states it covers."""

MAX_ROWS = 40


def tasks(report: Any, ax: "Axes | None" = None) -> "Axes":
    """Draw a row per host and a bar per task; sample the hosts if there are many."""
    hosts = sorted((_kind(report, host.name), host.name) for host in report.hosts)
    hosts = hosts[:: ceil(len(hosts) / MAX_ROWS) or 1]
    rows = {name: row for row, (_, name) in enumerate(hosts)}
    ax = ax or axes(height=1.2 + 0.2 * len(rows))
    scale_s = _time_axis(ax, report)
    for label, (color, hatch, states) in BAR_STYLES.items():
        if some := [x for x in _tasks(report) if x.state in states and x.host in rows]:
            ax.barh(
                [rows[x.host] for x in some],
                [((x.ended_s or report.ended_s) - x.sent_s) / scale_s for x in some],
                left=[(x.sent_s - report.began_s) / scale_s for x in some],
                color=color,
                hatch=hatch,
                edgecolor="white",
                linewidth=0.5,
                label=label,
            )
    labels = [f"{kind} {name}" for kind, name in hosts]
    ax.set_yticks(range(len(rows)), list(map(escape_mathtext, labels)), fontsize=8)
    ax.invert_yaxis()
    return _with_legend(ax)


def states(report: Any, ax: "Axes | None" = None) -> "Axes":
    """Plot the work units that are unsent, sent, awaiting a quorum and done."""
    ax = ax or axes()
    units = report.units
    times_s = np.linspace(report.began_s, report.ended_s, 400)
    # When each unit reached a stage; one that has ended is past all of them.
    stages: dict[str, list[float]] = defaultdict(list)
    for unit in units:
        end_s = np.inf if unit.ended_s is None else unit.ended_s
        votes = unit.tasks_in("returned", "valid", "invalid")
        stages["accepted"].append(end_s if unit.state == "accepted" else np.inf)
        stages["given up"].append(end_s)
        stages["awaits a quorum"].append(min([end_s, *(x.ended_s for x in votes)]))
        stages["sent"].append(min([end_s, *(x.sent_s for x in unit.tasks)]))
        stages["unsent"].append(report.began_s)
    x = (times_s - report.began_s) / _time_axis(ax, report)
    below = np.zeros(400, int)
    colors = BLUE, RED, ORANGE, GRAY, "#eef1f5"
    for (label, reached_s), color in zip(stages.items(), colors, strict=False):
        above = np.searchsorted(sorted(reached_s), times_s, side="right")
        if (above > below).any():
            ax.fill_between(x, below, above, color=color, linewidth=0, label=label)
        below = above
    ax.margins(0)
    ax.set_ylabel("work units")
    return _with_legend(ax)


def slipped(report: Any, truth: Iterable[Any], ax: "Axes | None" = None) -> "Axes":
    """Draw a marker per work unit: correct, correct despite a bad result, or wrong."""
    wrong = set(report.wrong(truth))
    size = len(report.units)
    failed = {unit.index for unit in report.units if unit.state != "accepted"}
    caught = {unit.index for unit in report.units if unit.tasks_in("invalid")}
    ax = ax or axes(height=2.4)
    width = 10 * ceil(sqrt(3 * size) / 10) or 1
    for label, some, color, marker in (
        ("right", set(range(size)) - caught - wrong - failed, GRAY, "s"),
        ("right, a lie was caught", caught - wrong - failed, BLUE, "s"),
        ("wrong, and accepted", wrong, RED, "X"),
        ("no result", failed, ORANGE, "o"),
    ):
        if some:
            rows, columns = np.divmod(sorted(some), width)
            text = f"{label}: {len(some)}"
            area = min(120, (280 / width) ** 2)
            ax.scatter(columns, rows * width, area, color, marker=marker, label=text)
    ax.set_ylim((ceil(size / width) - 0.4) * width, -0.6 * width)
    ax.locator_params(integer=True)
    ax.set_xlabel("index of the input: row plus column")
    return _with_legend(ax)


def credit(report: Any, ax: "Axes | None" = None) -> "Axes":
    """Draw each host's credit against the work it returned; fair is the diagonal."""
    ax = ax or axes()
    paid = defaultdict[int, float](float)
    returned = Counter[int]()
    for task in _tasks(report):
        paid[task.host] += task.credit / report.gflop
        returned[task.host] += task.state in ("returned", "valid", "invalid")
    kinds = sorted({_kind(report, host) for host in returned})
    for kind, marker in zip(kinds, "os^vDPX", strict=False):
        hosts = [host for host in returned if _kind(report, host) == kind]
        work = [returned[host] for host in hosts]
        ax.scatter(work, [paid[host] for host in hosts], marker=marker, label=kind)
    ax.axline((0, 0), slope=1, color="black", linestyle=":", label="credit = work")
    ax.set(xlabel="tasks returned", ylabel="credit, in tasks' worth")
    return _with_legend(ax)


def _tasks(report: Any) -> list[Task]:
    return [task for unit in report.units for task in unit.tasks]


def _kind(report: Any, host: int) -> str:
    return str(report.kinds.get(host, "stranger"))


def _time_axis(ax: Axes, report: Any) -> float:
    """Label the time axis, and return the length of its unit in seconds."""
    is_long = report.ended_s - report.began_s > 7200
    ax.set_xlabel("hours" if is_long else "seconds")
    return 3600 if is_long else 1


def _with_legend(ax: Axes) -> Axes:
    ax.spines[["top", "right"]].set_visible(False)
    if ax.get_legend_handles_labels()[0]:
        ax.legend(frameon=False, fontsize=8, loc="upper left", bbox_to_anchor=(1, 1))
    return ax
