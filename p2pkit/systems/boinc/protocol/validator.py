"""The validator: counts votes, grants credit, and reverts a saboteur's results.

What it shows: voting identifies the minority; only a spot check identifies a wrong
result. Catching a saboteur once is enough if all its earlier results are recomputed.

Source: Sarmenta 2002, spot-checking with blacklisting and backtracking.
Read next: ``volunteer.py``, the client side.
"""

from collections import Counter

from p2pkit.core import Operation
from p2pkit.systems.boinc.protocol import events, values
from p2pkit.systems.boinc.protocol.config import BoincConfig
from p2pkit.systems.boinc.protocol.database import Database, Host, Task, Unit
from p2pkit.systems.boinc.protocol.machine import Machine
from p2pkit.systems.boinc.protocol.replication import (
    credit_for,
    largest_agreement,
    should_ban,
)
from p2pkit.systems.boinc.protocol.scheduler import MAX_TASKS, Scheduler

MAX_FAILURES = 3
"""Number of hosts on which a work unit must crash before it is abandoned."""


class Validator:
    """The result validator; `machine` recomputes a work unit for a spot check."""

    def __init__(self, db: Database, config: BoincConfig, machine: Machine) -> None:
        self.db = db
        self.config = config
        self.machine = machine
        self.counts = Counter[str]()  # errors, by reason
        self.scheduler = Scheduler(db, config, self.review)

    def on_result(self, task: Task, claim: float) -> None:
        task.claim = claim
        unit = self.scheduler.end(task, "returned")
        rng = self.db.ctx.rng
        if unit.state == "open" and rng.random() < self.config.spot_probability:
            self.spot_check(unit)
        self.review(unit)

    def on_failure(self, task: Task, why: str, *, has_run: bool) -> None:
        unit = self.scheduler.end(task, "failed" if has_run else "lost")
        unit.error = why if unit.ended_s is None else unit.error
        self.db.put(unit, events.TaskFailed(task.name, task.host, why))
        self.review(unit)

    def review(self, unit: Unit) -> None:
        """Accept, abandon or requeue a work unit, given the state of its tasks."""
        if unit.state == "open":
            if len(majority := largest_agreement(unit)) >= unit.quorum:
                self._accept(unit, majority[0].output)
            elif len(unit.tasks_in("failed")) >= MAX_FAILURES:
                self.give_up(unit, f"it failed on {MAX_FAILURES} hosts: {unit.error}")
            elif len(unit.tasks) >= MAX_TASKS and not unit.tasks_in("running"):
                self.give_up(unit, f"{MAX_TASKS} copies brought no quorum in time")
        if unit.state == "accepted":
            self._score_results(unit)
        self.scheduler.queue(unit)

    def give_up(self, unit: Unit, why: str) -> None:
        unit.state = "failed"
        unit.error = why
        self._close(unit, events.GivenUp(unit.name, why))

    def spot_check(self, unit: Unit) -> None:
        def on_truth(truth: Operation[bytes]) -> None:
            if unit.state == "checking":
                unit.state = "open"
                unit.is_checked = truth.error is None
                if unit.is_checked:
                    self._accept(unit, truth.result)
                self.review(unit)
                self.db.commit()

        unit.state = "checking"
        job = self.db.batches[unit.batch].program, unit.input
        self.db.ctx.after(0, lambda: self.machine.run(*job).then(on_truth))

    def _accept(self, unit: Unit, output: bytes) -> None:
        unit.state = "accepted"
        unit.output = output
        unit.error = ""
        hosts = (
            task.host for task in unit.tasks_in("returned") if task.output == output
        )
        self._close(unit, events.Accepted(unit.name, tuple(hosts)))

    def _close(self, unit: Unit, event: events.Accepted | events.GivenUp) -> None:
        unit.ended_s = self.db.now()
        self.db.open_units[unit.batch] -= 1
        self.db.put(unit, event)
        self.scheduler.queue(unit)
        if unit.output.startswith(values.ERROR_PREFIX):
            self.counts["job raised"] += 1

    def _score_results(self, unit: Unit) -> None:
        """Compare each new result with the accepted one; score and credit hosts."""
        caught = []
        for task in unit.tasks_in("returned"):
            host = self.db.hosts[task.host]
            is_valid = task.output == unit.output
            task.state = "valid" if is_valid else "invalid"
            if is_valid:
                self._grant_credit(task, credit_for(task, unit, self.config))
            # A result compared only with itself is no evidence about its host.
            if (unit.quorum > 1 or unit.is_checked) and not task.is_scored:
                task.is_scored = True
                host.confirmed += is_valid
                host.outvoted += not is_valid
                host.streak = host.streak + 1 if is_valid else 0
                self.db.put(host)
            if not is_valid and (unit.is_checked or should_ban(host, self.config)):
                caught.append(host)
        for host in caught:
            self._ban(host, unit.batch)

    def _grant_credit(self, task: Task, credit: float) -> None:
        host = self.db.hosts[task.host]
        task.credit += credit
        host.credit += credit
        self.db.put(host, events.Credited(task.name, host.name, credit))

    def _ban(self, host: Host, batch: str) -> None:
        """Ban a host and void its votes in this batch and all unfinished ones."""
        host.is_banned = True
        self.db.put(host, events.Banned(host.name))
        for task in self.scheduler.issued[host.name]:
            unit = self.db.units[task.unit]
            is_current = unit.batch == batch or self.db.open_units[unit.batch]
            if task.state == "valid" and is_current and not unit.is_checked:
                self._reopen(unit)
            if task.ended_s is None:
                self.scheduler.end(task, "lost")
            elif task.state == "returned":
                task.state = "invalid"
            self.db.put(unit)
            self.review(unit)

    def _reopen(self, unit: Unit) -> None:
        unit.state = "open"
        unit.ended_s = None
        unit.quorum = self.config.quorum
        self.db.open_units[unit.batch] += 1
        for task in unit.tasks_in("valid", "invalid"):
            if task.credit:
                self._grant_credit(task, -task.credit)
            task.state = "invalid" if self.db.hosts[task.host].is_banned else "returned"
