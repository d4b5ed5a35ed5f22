"""The scheduler RPC: one request reports results, and asks for more work.

What it shows: either half of an exchange may be lost, so both are safe to repeat. A
host reports a result until it is acknowledged, and only the first report counts. It
lists the tasks that it holds, and those that never reached it are sent again.
Source: BOINC's scheduler protocol, as client 7 speaks it. Read next: ``files.py``.
"""

from collections.abc import Iterator
from html import escape, unescape
from typing import TYPE_CHECKING

from p2pkit.core import brief
from p2pkit.systems.boinc.protocol import wire
from p2pkit.systems.boinc.protocol.database import Host, Task
from p2pkit.systems.boinc.protocol.wire import Refusal, element, find_all, number, text

if TYPE_CHECKING:
    from p2pkit.systems.boinc.protocol.project import Project

# Maximum results read from one request, and characters kept of a host's strings.
MAX_REPORTS = 1000
MAX_TEXT_CHARS = 200

FAR_FUTURE_S = 2e9
"""The time assumed for a host that does not report its clock."""


def schedule(project: Project, xml: str, url: str) -> str:
    """Answer a scheduler request."""
    try:
        parts = list(_serve(project, *_identify_hosts(project, xml), xml, url))
    except Refusal as refusal:
        project.refusals.append(refusal)
        parts = []
    for reported in project.refusals:
        parts.append(
            f'<message priority="low">{escape(reported.why, False)}</message>\n'
        )
    return element(
        "scheduler_reply",
        *parts,
        scheduler_version=720,
        master_url=url,
        project_name=project.name,
        next_rpc_delay=project.config.poll_s,
    )


def _identify_hosts(project: Project, xml: str) -> tuple[Host, Host]:
    """Return the host that gets work, and the one whose results are reported.

    They differ if the sequence number went back: the client's data folder was restored
    or copied, and like BOINC's own scheduler we enroll it as a new host.
    """
    if "</scheduler_request>" not in xml:
        raise Refusal("malformed request", "that is no whole scheduler request")
    if (account := project.accounts.by_key.get(text(xml, "authenticator"))) is None:
        raise Refusal("unknown key", "no account has that key: attach with a new one")
    if "windows" in text(xml, "platform_name"):
        raise Refusal("unknown platform", "these programs need a POSIX shell")
    host = project.db.hosts.get(int(number(xml, "hostid")))
    if host is not None and host.account != account:
        host = None
    if host is not None and int(number(xml, "rpc_seqno")) >= host.seqno:
        return host, host
    if len(project.db.hosts) >= project.config.max_hosts:
        raise Refusal("too many hosts", "this project takes no more hosts")
    platform = f"{text(xml, 'platform_name')} {text(xml, 'p_vendor')}"
    new = project.scheduler.enroll(account, platform[:MAX_TEXT_CHARS])
    if host is not None:
        why = (
            f"host {host.name} was restored or copied, and continues as host {new.name}"
        )
        project.refusals.append(Refusal("request out of order", why))
    return new, host or new


def _serve(
    project: Project, host: Host, former: Host, xml: str, url: str
) -> Iterator[str]:
    is_new = host.name != number(xml, "hostid")
    if is_new:
        yield f"<hostid>{host.name}</hostid>\n"  # the client then counts from 0
    if not text(xml, "code_sign_key"):
        yield element("code_sign_key", project.signing_key.public)
    host.gflops = max(number(xml, "p_fpops") or 1e9, 1.0) / 1e9
    for report in list(find_all(xml, "result"))[:MAX_REPORTS]:
        try:
            _handle_report(project, former, report)
        except Refusal as refusal:
            project.refusals.append(refusal)
            if refusal.reason == "report before upload":
                continue  # unacknowledged, it will be reported again
        yield element("result_ack", name=text(report, "name")[:MAX_TEXT_CHARS])
    yield f"<host_total_credit>{host.credit}</host_total_credit>\n"
    # Not worth a database write
    host.seqno = 0 if is_new else int(number(xml, "rpc_seqno"))
    tasks = [*_lost_tasks(project, host, xml), *_new_tasks(project, host, xml)]
    db = project.db
    platform = text(xml, "platform_name")[:MAX_TEXT_CHARS]
    for batch in dict.fromkeys(db.units[task.unit].batch for task in tasks):
        yield project.files.describe_program(db.batches[batch], url, platform)
    now_s = number(xml, "now") or FAR_FUTURE_S
    for task in tasks:  # the deadline uses the host's clock, even if it is wrong
        due_s = now_s + project.scheduler.remaining_s(task)
        yield project.files.describe_task(task, url, platform, due_s)


def _handle_report(project: Project, host: Host, report: str) -> None:
    name = text(report, "name")
    status = int(number(report, "exit_status"))
    task = project.db.tasks.get(name)
    state = number(report, "state")
    if task is None or task.host != host.name:
        why = f"host {host.name} reported {brief(name)}, which it was never given"
        raise Refusal("result not assigned to the host", why)
    if task.ended_s is not None:  # a repeated report: our reply was lost
        project.counts["reported again"] += 1
    elif status or state != wire.UPLOADED:
        output = text(report, "stderr_txt") or text(report, "message")
        tail = " ".join(unescape(output).split())[-MAX_TEXT_CHARS:]
        why = f"exit status {status}: {tail}"
        has_run = state == wire.COMPUTE_ERROR and status != wire.DOWNLOAD_FAILED
        project.counts["task failed"] += 1
        project.validator.on_failure(task, why, has_run=has_run)
    elif task.is_uploaded:
        claim = max(0.0, number(report, "final_cpu_time") * host.gflops)
        project.validator.on_result(task, claim)
    elif task.state == "late":
        project.validator.on_failure(task, "its output never came", has_run=False)
    else:
        why = f"host {host.name} reported {name} before its output: upload that first"
        raise Refusal("report before upload", why)


def _lost_tasks(project: Project, host: Host, xml: str) -> Iterator[Task]:
    """Yield the tasks that a host has lost and that are still worth resending."""
    if "<other_results" not in xml:
        return
    listed = [*find_all(xml, "other_result"), *find_all(xml, "result")]
    names = {text(result, "name") for result in listed}
    for task in list(project.scheduler.unreported[host.name].values()):
        if task.name in names:
            continue
        if task.state == "running" and project.db.units[task.unit].state == "open":
            yield task
        else:
            project.validator.on_failure(task, "its host lost it", has_run=False)


def _new_tasks(project: Project, host: Host, xml: str) -> Iterator[Task]:
    """Assign and yield tasks to fill the seconds and cores that a host requests."""
    config = project.config
    scheduler = project.scheduler
    wanted_s = max(number(xml, "work_req_seconds"), number(xml, "cpu_req_secs"))
    cores = number(xml, "cpu_req_instances")
    for _ in range(config.per_host - len(scheduler.unreported[host.name])):
        if max(wanted_s, cores) <= 0 or (task := scheduler.issue(host)) is None:
            return
        wanted_s = wanted_s - config.gflop / host.gflops
        cores = cores - 1
        yield task
