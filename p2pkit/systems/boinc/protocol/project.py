"""A project: its keys, its batches, and the components that use its database.

Read next: ``server.py``, which serves it over HTTP.
"""

from collections.abc import Sequence
from typing import Any

from p2pkit.core import LocalProtocolError, format_address
from p2pkit.systems.boinc.protocol.accounts import Accounts, token
from p2pkit.systems.boinc.protocol.config import MAX_FILE_BYTES, BoincConfig
from p2pkit.systems.boinc.protocol.database import Batch, Database, Unit
from p2pkit.systems.boinc.protocol.events import Refused, Starved
from p2pkit.systems.boinc.protocol.files import Files
from p2pkit.systems.boinc.protocol.machine import Machine
from p2pkit.systems.boinc.protocol.signing import SigningKey
from p2pkit.systems.boinc.protocol.validator import Validator
from p2pkit.systems.boinc.protocol.wire import Refusal


class Project:
    """A BOINC project, whose keys are all derived from `secret`."""

    def __init__(
        self, db: Database, config: BoincConfig, secret: bytes, machine: Machine
    ) -> None:
        self.db = db
        self.config = config
        self.secret = secret
        self.name = f"p2pkit {token(secret, 'name')[:6]}"
        self.url = f"http://{format_address(db.ctx.me.address)}/"
        self.signing_key = SigningKey(secret)
        self.accounts = Accounts(db, secret, config.max_hosts)
        self.files = Files(db, config, secret)
        self.validator = Validator(db, config, machine)
        self.scheduler = self.validator.scheduler
        self.counts = self.validator.counts
        self.refusals: list[Refusal] = []  # of the latest request
        self._was_starved = False
        for unit in db.units.values():
            if unit.state == "checking":
                self.validator.spot_check(unit)
            elif unit.state == "open":
                unit.quorum = config.quorum  # the setting may have changed
                self.validator.review(unit)

    def submit(self, name: str, program: bytes, inputs: Sequence[bytes]) -> str:
        """Create a work unit for each input, unless the batch already exists."""
        if (size := max(map(len, [program, *inputs]))) > MAX_FILE_BYTES:
            what = "the function" if size == len(program) else "an input"
            reason = f"{what} has {size} bytes, over {MAX_FILE_BYTES}: split the data"
            raise LocalProtocolError(reason)
        if name not in self.db.batches:
            signature = self.signing_key.sign(program)
            self.db.put(Batch(name, program, signature, len(inputs)))
            self.db.open_units[name] = len(inputs)
            for i, data in enumerate(inputs):
                self.db.put(unit := Unit(f"{name}_{i}", name, data, self.config.quorum))
                self.scheduler.queue(unit)
        self.db.commit()
        return name

    def cancel(self, batch: str, why: str) -> None:
        for unit in self.db.units_of(batch):
            if unit.ended_s is None:
                self.validator.give_up(unit, why)
        self.db.commit()

    def commit(self) -> None:
        """Commit a request's changes, and emit events for any problems."""
        self.db.commit()
        why = self.scheduler.why_starved() if self.db.hosts else ""
        if why and not self._was_starved:
            self.db.ctx.emit(Starved(why))
        self._was_starved = bool(why)
        for refusal in self.refusals:
            self.counts[refusal.reason] += 1
            self.db.ctx.emit(Refused(refusal.reason, refusal.why))

    def inspect(self) -> dict[str, Any]:
        return {
            "role": "project",
            "hosts": len(self.db.hosts),
            "units": len(self.db.units),
            "left": self.db.open_units.total(),
            "counts": dict(self.counts),
        }
