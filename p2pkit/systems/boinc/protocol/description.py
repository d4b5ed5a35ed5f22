"""BOINC: actions, scene and tables, see `core.description`."""

import re
from collections.abc import Iterator
from itertools import islice
from typing import Literal

from p2pkit.core.description import (
    Actor,
    Description,
    Drawing,
    Look,
    Overview,
    PanelTable,
    Peer,
    Scene,
    Script,
    Stage,
    expect,
)
from p2pkit.core.value_text import counted
from p2pkit.protocols.placement import line_up
from p2pkit.protocols.scripts import random_workload, require_between
from p2pkit.systems.boinc.protocol.database import Host
from p2pkit.systems.boinc.protocol.node import Boinc

PROGRAM = b"compute = lambda data: data[::-1]"
"""What volunteers run on each input: it reverses the bytes."""

Behavior = Literal["honest", "slow", "lying", "colluding", "vanishing", "greedy"]

PROJECT = "project server"
BUSY = "computing"
IDLE = "idle"
RESULTS = {"valid": "validated by a quorum", "invalid": "outvoted"}
PENDING = "not validated"

SHOWN_UNITS = 24
"""How many of the latest work units are drawn."""


def submit(stage: Stage, text: str = "hello", units: int = 2) -> Script:
    """Have the project send work units to volunteers and validate their results."""
    require_between("units", units, 1, 100)
    project = stage[0]
    inputs = [f"{text} {number}".encode() for number in range(units)]
    batch = yield project.submit(PROGRAM, inputs)

    def is_done() -> Script:
        return not (yield project.left(batch))

    yield from stage.until(is_done, f"the results of {batch}", 60)
    ended = yield project.units(batch)
    wrong = sum(unit.output != unit.input[::-1] for unit in ended)
    submitted = counted(units, "work unit")
    expect(not wrong, f"no true result for {wrong} of {submitted} of {batch}")
    tasks = sum(len(unit.tasks) for unit in ended)
    return f"{project} validated {submitted} from {counted(tasks, 'task')}."


def become(node: Actor, behavior: Behavior = "lying") -> Script:
    """Change how this volunteer behaves."""
    yield node.become(behavior)
    return f"{node} is {behavior} from now on."


def _look(node: Boinc) -> Look:
    """Report a volunteer's host number, or the project's results by host number."""
    if node.project is None:
        state = node.inspect()
        return Look(
            BUSY if state["task"] else IDLE, group="volunteers", data=state["host"]
        )
    db = node.project.db
    results = dict[int, list[str]]()
    units = list(islice(reversed(db.units.values()), SHOWN_UNITS))[::-1]
    for task in (task for unit in units for task in unit.tasks):
        results.setdefault(task.host, []).append(RESULTS.get(task.state, PENDING))
    cells = [
        RESULTS["valid"] if unit.state == "accepted" else PENDING for unit in units
    ]
    hosts = {
        number: (host.credit, results.get(number, [])[-4:])
        for number, host in db.hosts.items()
    }
    return Look(PROJECT, counted(len(db.units), "work unit"), cells=cells, data=hosts)


def _combine(overview: Overview) -> dict[str, Look]:
    crowd = (-1.6, 0.6, 1.6, 0.6)
    project = (0, -0.7, 0, -0.7)
    looks = line_up(overview, lambda x: crowd if x.group else project)
    hosts: dict[int, tuple[float, list[str]]] = next(
        (x.data for x in looks.values() if x.color == PROJECT), {}
    )
    for name, look in looks.items():
        if look.color != PROJECT and look.data in hosts:
            credit, results = hosts[look.data]
            looks[name] = look._replace(badge=f"{credit:.0f}", cells=results)
    return looks


def _node_of(host: Host) -> Peer | str:
    """Return the node whose id a volunteer has put into its account's address."""
    node_id = re.fullmatch(r".+@([0-9a-f]+)\.invalid", host.account)
    return Peer(int(node_id[1], 16)) if node_id else f"{host.account}, host {host.name}"


def _tables(node: Boinc) -> Iterator[PanelTable]:
    if node.project is None:
        state = node.inspect()
        row = (state["kind"], state["task"], state["computed"])
        yield PanelTable("Volunteer", ("behavior", "task", "computed"), [row])
        return
    db = node.project.db
    known = db.hosts.values()
    hosts = (
        (_node_of(host), host.confirmed, host.outvoted, host.credit, host.is_banned)
        for host in known
    )
    yield PanelTable("Hosts", ("host", "valid", "invalid", "credit", "banned"), hosts)
    latest_first = reversed(db.units.values())
    units = (
        (unit.name, unit.state, [task.state for task in unit.tasks])
        for unit in latest_first
    )
    yield PanelTable("Work units", ("unit", "state", "tasks"), units)


DESCRIPTIONS = {
    Boinc: Description(
        topic="Storage and computing",
        title="BOINC",
        summary="Volunteer computing: the project, n00, sends each work unit to two "
        "volunteers and accepts a result when they agree.",
        hints=(
            "Make a volunteer lie: it is outvoted, and its number, the credit, stops "
            "growing.",
            "Kill a volunteer while it computes: its task is reissued after 10 s.",
        ),
        actions=(submit, become),
        scene=Scene(
            random_workload(lambda node, word: submit(node.stage, word)),
            nodes=12,
            min_nodes=4,
            options={"gflop": 1.0, "gflops": 1.0, "deadline_s": 10.0},
        ),
        drawing=Drawing(
            _look,
            colors={
                PROJECT: "purple",
                BUSY: "orange",
                IDLE: "blue",
                PENDING: "yellow",
                RESULTS["valid"]: "green",
                RESULTS["invalid"]: "red",
            },
            edges={"computing": "orange", "idle": "faint"},
            combine=_combine,
            is_state=True,
            _number="its credit",
        ),
        tables=_tables,
        colors=("Request", "Response"),
        service="p2pkit.systems.boinc.cli:prepare",
        wire="p2pkit.systems.boinc.wire:WIRE",
        layers="scapy.packet:Raw",
    )
}
