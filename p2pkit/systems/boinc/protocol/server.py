"""The project server: a handful of pages on one port.

What it shows: all that a volunteer needs is one URL. The master page there names the
scheduler, and the scheduler names the files, so each could move to another machine.
Source: Anderson 2020. Read next: ``accounts.py``, ``rpc.py``.
"""

import re
from contextlib import suppress

from p2pkit.core import NO_TIMER, Address, StreamContext, Timer
from p2pkit.protocols.http import Request, Response
from p2pkit.systems.boinc.protocol import rpc
from p2pkit.systems.boinc.protocol.files import upload_error
from p2pkit.systems.boinc.protocol.project import Project
from p2pkit.systems.boinc.protocol.wire import PART_METHOD, Refusal, element

IDLE_S = 120.0
"""Idle timeout: a connection without a request for this long is closed."""

MASTER_PAGE = """<!doctype html>
<title>{name}</title>
<link rel="boinc_scheduler" href="{url}scheduler">
<h1>{name}</h1>
<p>Attach a BOINC client to {url}
<p>{left} of {units} work units are left; {hosts} hosts have joined.
"""


class Server:
    """The HTTP server side of a node."""

    def __init__(self, ctx: StreamContext) -> None:
        self.ctx = ctx
        self._idle: dict[Address, Timer] = {}

    def serve(self, peer: Address, request: Request, project: Project) -> None:
        if request.method == PART_METHOD:
            self.await_request(peer)
            with suppress(Refusal):  # errors are reported once the upload is complete
                project.files.upload(request.body)
            project.db.commit()
            return
        project.refusals = []
        response = _route(project, request)
        project.commit()
        self.reply(peer, request, response)
        if project.refusals:
            raise project.refusals[0]  # for the driver's counters

    def reply(self, peer: Address, request: Request, response: Response) -> None:
        self.await_request(peer)
        if request.method != PART_METHOD:
            self.ctx.send(peer, response)
            if request.header("connection").lower() == "close":
                self.ctx.close(peer)

    def await_request(self, peer: Address) -> None:
        self.cancel_timeout(peer)
        self._idle[peer] = self.ctx.after(IDLE_S, lambda: self.ctx.close(peer))

    def cancel_timeout(self, peer: Address) -> None:
        self._idle.pop(peer, NO_TIMER).cancel()


def _route(project: Project, request: Request) -> Response:
    # A client expects the same URL that it used to reach us.
    host = request.header("host")
    kind = "text/xml"
    url = f"http://{host}/" if re.fullmatch(r"[][\w.:-]{1,99}", host) else project.url
    match request.path.strip("/").split("/"):
        case ["scheduler"]:
            page = rpc.schedule(project, request.body.decode(errors="replace"), url)
        case ["download", name]:
            return project.files.download(name, request.header("range"))
        case ["upload"]:
            try:
                page = project.files.upload(request.body)
            except Refusal as refusal:
                project.refusals.append(refusal)
                page = upload_error(refusal)
        case ["create_account.php"]:
            page = project.accounts.create(request.query)
        case ["lookup_account.php"]:
            page = project.accounts.look_up(request.query)
        case ["get_project_config.php"]:
            fields = {"name": project.name, "master_url": url, "min_passwd_length": 1}
            page = element("project_config", **fields)
        case [""]:
            kind = "text/html"
            page = MASTER_PAGE.format(name=project.name, url=url, **project.inspect())
        case _:
            return Response(404, b"This project has no such page.\n")
    return Response(200, page.encode(), (("Content-Type", kind),))
