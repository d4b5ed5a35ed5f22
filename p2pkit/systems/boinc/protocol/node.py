"""A BOINC node: the project if it starts without contacts, otherwise a volunteer."""

from collections.abc import Iterable, Iterator, Sequence
from typing import Any, ClassVar

import msgspec

from p2pkit.core import Address, Contact, Edge, Joined, LocalProtocolError, Operation
from p2pkit.core.context import Protocol, StreamContext, done
from p2pkit.protocols.http import Request, Response
from p2pkit.systems.boinc.protocol.client import Client
from p2pkit.systems.boinc.protocol.config import BoincConfig
from p2pkit.systems.boinc.protocol.database import Database, Host, Row, Unit
from p2pkit.systems.boinc.protocol.machine import Machine
from p2pkit.systems.boinc.protocol.project import Project
from p2pkit.systems.boinc.protocol.server import Server
from p2pkit.systems.boinc.protocol.volunteer import Attachment
from p2pkit.systems.boinc.protocol.wire import MAX_BYTES, BoincCodec, UploadFraming

MAX_HORIZON_S = 3e9  # a century: `capacity` samples every session until then


class SavedState(msgspec.Struct):
    kind: str
    attachment: Attachment | None = None
    secret: bytes = b""
    rows: list[Row] = []


class Boinc(Protocol):
    """A BOINC project, or a volunteer that runs whatever its project has signed."""

    codec: ClassVar[BoincCodec] = BoincCodec(MAX_BYTES)
    framing: ClassVar[UploadFraming] = UploadFraming(MAX_BYTES)
    carrier: ClassVar[str] = "stream"
    topology = None  # any node leads to the project
    Config: ClassVar[type[BoincConfig]] = BoincConfig

    def __init__(self, ctx: StreamContext, config: BoincConfig | None = None) -> None:
        super().__init__(ctx, config or BoincConfig())
        self.machine = Machine(self.config, ctx.rng)
        self.project: Project | None = None
        self._client = Client(ctx, self._async_tasks, self.machine)
        self._server = Server(ctx)

    def bootstrap(self, contacts: Sequence[Address]) -> Operation[None]:
        """Attach to the project behind the contacts; without any, become one."""
        self.contacts = [
            contact for contact in contacts if contact != self.ctx.me.address
        ]
        if not (self.contacts or self.project or self._client.volunteer):
            self.found(self.ctx.rng.randbytes(32))
        if self.project or self._client.volunteer:
            self.ctx.emit(Joined(0 if self.project else 1))
            return done("bootstrap")
        return self._client.join(self.contacts)

    def found(self, secret: bytes, rows: Iterable[Row] = ()) -> None:
        """Become the project with this secret and these saved database rows."""
        db = Database(self.ctx, rows)
        self.project = Project(db, self.config, secret, self.machine)

    def invitation(self) -> dict[str, str]:
        """Return the URL and the key with which a BOINC client attaches."""
        project = self._require_project()
        return {"url": project.url, "key": project.accounts.guest_key}

    def submit(self, program: bytes, inputs: Sequence[bytes]) -> str:
        """Submit a program to run on each input; return the name of the batch."""
        project = self._require_project()
        return project.submit(f"batch{len(project.db.batches)}", program, inputs)

    def left(self, batch: str) -> int:
        """Return how many units of a batch have not ended."""
        return self._require_project().db.open_units[batch]

    def starved(self, gone: int = 0) -> str:
        """Return why no work unit can progress if `gone` hosts have left, or ""."""
        return self._require_project().scheduler.why_starved(gone)

    def units(self, batch: str) -> list[Unit]:
        """Return a copy of a batch's units, in the order of its inputs."""
        data = msgspec.msgpack.encode(self._require_project().db.units_of(batch))
        return msgspec.msgpack.decode(data, type=list[Unit])

    def hosts(self) -> list[Host]:
        """Return the record of every host."""
        hosts = self._require_project().db.hosts.values()
        return [msgspec.structs.replace(host) for host in hosts]

    def cancel(self, batch: str, why: str = "it was canceled") -> None:
        """Cancel the unfinished units of a batch."""
        self._require_project().cancel(batch, why)

    def become(self, kind: str) -> None:
        """Set the behavior: honest, slow, lying, colluding, vanishing or greedy."""
        self.machine.become(kind)

    def capacity(self, from_s: float, until_s: float) -> float:
        """Return the GFLOP that this machine could compute in a time interval."""
        if max(from_s, until_s) > MAX_HORIZON_S:
            reason = f"from_s and until_s must be at most {MAX_HORIZON_S:g} s"
            raise LocalProtocolError(reason)
        return self.machine.capacity(from_s, until_s)

    def receive(self, sender: Address, message: Request | Response) -> None:
        if isinstance(message, Response):
            self._client.on_response(sender, message)
        elif self.project:
            self._server.serve(sender, message, self.project)
        else:
            self._server.reply(sender, message, self._client.redirect())

    def on_connected(self, peer: Address) -> None:
        if not self._client.on_connected(peer):
            self._server.await_request(peer)

    def on_closed(self, peer: Address) -> None:
        self._server.cancel_timeout(peer)
        self._client.on_closed(peer)

    def neighbors(self) -> Iterator[Edge]:
        if (volunteer := self._client.volunteer) and self.machine.departed_s is None:
            number = self.choose_id(
                self.ctx.rng, volunteer.attachment.project, self.config
            )
            kind = "computing" if volunteer.task else "idle"
            yield Edge(kind, Contact(number, volunteer.attachment.project))

    def inspect(self) -> dict[str, Any]:
        return (self.project or self._client).inspect()

    def save(self) -> bytes:
        saved = SavedState(self.machine.kind)
        if volunteer := self._client.volunteer:
            saved.attachment = volunteer.attachment
        if self.project:
            saved.secret = self.project.secret
            saved.rows = self.project.db.rows()
        return msgspec.msgpack.encode(saved)

    def restore(self, saved: bytes) -> None:
        kept = msgspec.msgpack.decode(saved, type=SavedState)
        self.machine.kind = kept.kind
        if kept.secret:
            self.found(kept.secret, kept.rows)
        elif kept.attachment:
            self._client.attach(kept.attachment)

    def _require_project(self) -> Project:
        if self.project is None:
            raise LocalProtocolError("this is a volunteer: ask the project, node 0")
        return self.project
