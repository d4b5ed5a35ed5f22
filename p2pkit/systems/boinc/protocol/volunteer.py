"""The volunteer's loop: request work, download, compute, upload, report.

What it shows: the volunteer initiates every exchange, so it works behind any firewall
and may disappear at any point. It runs only programs that the project has signed.

Source: the BOINC client, reduced to one project and one core.
Read next: ``machine.py`` makes it slow, absent or dishonest.
"""

from msgspec import Struct

from p2pkit.core import Address, Context, Operation, P2PError
from p2pkit.protocols.http import Request
from p2pkit.systems.boinc.protocol import wire
from p2pkit.systems.boinc.protocol.events import Refused
from p2pkit.systems.boinc.protocol.machine import Machine
from p2pkit.systems.boinc.protocol.session import Session
from p2pkit.systems.boinc.protocol.signing import verify
from p2pkit.systems.boinc.protocol.wire import checksum, element, find_all, number, text

BACKOFF_S = 10.0
"""Back-off time after a rejected request or an invalid download."""


class Attachment(Struct):
    """A volunteer's persistent state; tasks are not saved, the project resends them."""

    project: Address
    key: str = ""
    host: int = 0
    seqno: int = 0
    signing_key: str = ""


class Volunteer:
    """A client that works for one project; it talks to it through `session`."""

    def __init__(
        self, ctx: Context, session: Session, machine: Machine, attachment: Attachment
    ) -> None:
        self.ctx = ctx
        self.session = session
        self.machine = machine
        self.attachment = attachment
        self.task = ""  # name of the running task
        self._program = b""  # the latest program with a valid signature

    async def work(self, joined: Operation[None]) -> None:
        reports: list[str] = []
        while True:
            reply = await self._call_scheduler(reports)
            if self.attachment.host:
                joined.finish(None)
            acked = {text(ack, "name") for ack in find_all(reply, "result_ack")}
            reports = [
                report for report in reports if text(report, "name") not in acked
            ]
            for task in (tasks := list(find_all(reply, "result"))):
                if self.machine.should_leave():
                    self.machine.departed_s = self.ctx.now()
                    return
                self.task = text(task, "name")
                reports.append(await self._run_task(task, reply))
            self.task = ""
            if not tasks:
                delay_s = max(0.1, number(reply, "next_rpc_delay") or BACKOFF_S)
                await self.session.pause(
                    self._wall_time_s(delay_s * self.ctx.rng.uniform(0.5, 1.5))
                )

    async def _call_scheduler(self, reports: list[str]) -> str:
        attachment = self.attachment
        machine = self.machine
        if not attachment.key:
            name = f"{self.ctx.me.id:x}"
            password = self.ctx.rng.randbytes(16).hex()
            form = f"email_addr={password[:8]}@{name}.invalid&passwd_hash={password}"
            account = await _request(self.session, "GET", f"/create_account.php?{form}")
            attachment.key = text(account, "authenticator")
        attachment.seqno += 1
        flops = machine.gflops * 1e9
        info = element("host_info", p_vendor=machine.platform, p_fpops=flops)
        request = element(
            "scheduler_request",
            *reports,
            element("other_results"),
            info,
            authenticator=attachment.key,
            hostid=attachment.host,
            rpc_seqno=attachment.seqno,
            platform_name="p2pkit",
            cpu_req_instances=1,
            code_sign_key=attachment.signing_key,
        )
        reply = await _request(self.session, "POST", "/scheduler", request.encode())
        attachment.host = int(number(reply, "hostid")) or attachment.host
        attachment.signing_key = attachment.signing_key or text(
            reply, "code_sign_key"
        )  # only once
        return reply

    async def _run_task(self, task: str, reply: str) -> str:
        """Run one task and return its report."""
        unit = _find_by_name(reply, "workunit", text(task, "wu_name"))
        app = _find_by_name(reply, "file_info", text(unit, "app_name"))
        if not self._program or checksum(self._program) != text(app, "md5_cksum"):
            program = await _download(self.session, app)
            signature = text(app, "file_signature")
            if not verify(self.attachment.signing_key, signature, program):
                return await self._refuse("program not signed")
            self._program = program
        source = _find_by_name(reply, "file_info", text(unit, "file_name"))
        data = await _download(self.session, source)
        if checksum(data) != text(source, "md5_cksum"):
            return await self._refuse("input damaged")
        work_s = max(0.0, number(unit, "rsc_fpops_est")) / 1e9 / self.machine.gflops
        await self.session.pause(self._wall_time_s(work_s))
        try:
            result = await self.machine.run(self._program, data)
        except P2PError as error:
            return self._failure_report(1, str(error))
        output = self.machine.reported_output(result)
        info = _find_by_name(reply, "file_info", self.task)
        if why := await _upload(self.session, info, output):
            return self._failure_report(1, why)
        return element(
            "result",
            name=self.task,
            exit_status=0,
            state=wire.UPLOADED,
            final_cpu_time=self.machine.claimed_s(work_s),
        )

    async def _refuse(self, reason: str) -> str:
        self.ctx.emit(Refused(reason, f"{self.task} was not started: {reason}"))
        await self.session.pause(BACKOFF_S)
        return self._failure_report(wire.DOWNLOAD_FAILED, reason)

    def _failure_report(self, status: int, why: str) -> str:
        return element(
            "result",
            element("stderr_out", message=why),
            name=self.task,
            exit_status=status,
            state=wire.COMPUTE_ERROR,
        )

    def _wall_time_s(self, work_s: float) -> float:
        return self.machine.elapsed_s(self.ctx.now(), work_s)


async def _request(
    session: Session, method: str, target: str, body: bytes = b""
) -> str:
    response = await session.request(Request(method, target, body))
    return str(response.body, errors="replace")


def _find_by_name(reply: str, tag: str, name: str) -> str:
    return next(
        (content for content in find_all(reply, tag) if text(content, "name") == name),
        "",
    )


async def _download(session: Session, info: str) -> bytes:
    response = await session.request(Request("GET", wire.path_of(text(info, "url"))))
    return bytes(response.body)


async def _upload(session: Session, info: str, data: bytes) -> str:
    """Upload an output; return the error message, or an empty string on success."""
    if len(data) > (limit := number(info, "max_nbytes")):
        return f"its output has {len(data)} bytes, and max_output_bytes is {limit:.0f}"
    path = wire.path_of(text(info, "upload_url"))
    reply = await _request(session, "POST", path, wire.upload_body(info, data))
    return text(reply, "message")
