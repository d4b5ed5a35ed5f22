"""How a volunteer finds its project.

What it shows: one address of any node is enough. A project answers with its master
page, and a volunteer with a redirect to its project. The redirect is not BOINC's.
Read next: ``volunteer.py``.
"""

import re
from collections.abc import Sequence
from functools import partial
from typing import Any

from p2pkit import core
from p2pkit.core import Address, Operation, StreamContext
from p2pkit.core.tasks import Tasks
from p2pkit.protocols.http import Request, Response
from p2pkit.systems.boinc.protocol.machine import Machine
from p2pkit.systems.boinc.protocol.session import Session
from p2pkit.systems.boinc.protocol.volunteer import Attachment, Volunteer

# The timeout for each contact, and for joining as a whole.
CONTACT_TIMEOUT_S = 5.0
JOIN_TIMEOUT_S = 20.0


class Client:
    """The client side of a node; it has a `volunteer` once it knows a project."""

    def __init__(self, ctx: StreamContext, tasks: Tasks, machine: Machine) -> None:
        self.ctx = ctx
        self.tasks = tasks
        self.machine = machine
        self.contacts: Sequence[Address] = ()
        self.volunteer: Volunteer | None = None
        self._session: Session | None = None
        self._joined: Operation[None] = Operation("bootstrap")

    def join(self, contacts: Sequence[Address]) -> Operation[None]:
        self.contacts = contacts
        if self._session is None:
            self._joined.then(lambda _: self.ctx.emit(core.Joined(1)))
            self._try_contact(0)
        asked = ", ".join(map(core.format_address, contacts))
        error = core.PeerUnreachable(f"no BOINC project answered at {asked}")
        operation: Operation[None] = Operation("bootstrap")
        self._joined.then(lambda _: operation.finish(None))
        self.ctx.after(JOIN_TIMEOUT_S, partial(operation.fail, error))
        return operation

    def attach(self, attachment: Attachment) -> None:
        self._session = Session(self.ctx, self.tasks, attachment.project)
        self.volunteer = Volunteer(self.ctx, self._session, self.machine, attachment)
        self._session.run(partial(self.volunteer.work, self._joined))

    def redirect(self) -> Response:
        if self.volunteer is None:
            return Response(503, b"This volunteer has no project yet.\n")
        url = f"http://{core.format_address(self.volunteer.attachment.project)}/"
        return Response(302, b"", (("Location", url),))

    def on_response(self, sender: Address, response: Response) -> None:
        if self._session is None or sender != self._session.address:
            raise core.RemoteProtocolError("reply out of order")
        self._session.on_response(response)

    def on_connected(self, peer: Address) -> bool:
        """Handle a new stream if we opened it, and return whether we did."""
        if self._session and peer == self._session.address:
            self._session.on_connected()
            return True
        if peer in self.contacts:  # this attempt was abandoned in the meantime
            self.ctx.close(peer)
        return peer in self.contacts

    def on_closed(self, peer: Address) -> None:
        if self._session and peer == self._session.address:
            self._session.on_closed()

    def inspect(self) -> dict[str, Any]:
        machine = self.machine
        volunteer = self.volunteer
        return {
            "role": "volunteer",
            "kind": machine.kind,
            "gflops": machine.gflops,
            "computed": machine.computed,
            "host": volunteer.attachment.host if volunteer else 0,
            "task": volunteer.task if volunteer else "",
            "has_left": machine.departed_s is not None,
        }

    def _try_contact(self, turn: int) -> None:
        """Request the master page from each contact in turn."""
        if self.volunteer is None:
            if self._session:
                self._session.end()
            contact = self.contacts[turn % len(self.contacts)]
            self._session = Session(self.ctx, self.tasks, contact)
            self._session.run(partial(self._fetch_master_page, self._session))
            self.ctx.after(CONTACT_TIMEOUT_S, partial(self._try_contact, turn + 1))

    async def _fetch_master_page(self, session: Session) -> None:
        page = await session.request(Request("GET", "/"))
        if b"boinc_scheduler" in page.body:
            attachment = Attachment(session.address)
            self.volunteer = Volunteer(self.ctx, session, self.machine, attachment)
            await self.volunteer.work(self._joined)
        elif redirect := re.fullmatch(r"http://(.+)/", page.header("location")):
            try:
                there = core.parse_address(redirect[1])
            except core.LocalProtocolError as error:
                raise core.RemoteProtocolError("invalid redirect") from error
            self.attach(Attachment(there))
