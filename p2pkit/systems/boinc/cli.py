"""`p2pkit node boinc`: run a project server for a job file, or a volunteer."""

import asyncio
import inspect
import json
import secrets
import sys
from collections.abc import AsyncIterator, Iterable
from contextlib import ExitStack, asynccontextmanager, redirect_stdout
from functools import partial
from hashlib import sha256
from importlib.machinery import ModuleSpec, SourceFileLoader
from importlib.util import module_from_spec
from pathlib import Path
from typing import Any, NamedTuple

from p2pkit.cli.guard import say, warn
from p2pkit.cli.node import NodePlan, Service
from p2pkit.core import Crashed, LocalProtocolError, Record
from p2pkit.net.node import NetNode
from p2pkit.runtime.files import decode_text, normalize_newlines, replace_file
from p2pkit.systems.boinc import service
from p2pkit.systems.boinc.protocol import Accepted, GivenUp, Starved, values
from p2pkit.systems.boinc.protocol.database import Unit


class Jobs(NamedTuple):
    """A batch of jobs, named by content hash so that one file is always one batch."""

    name: str
    program: bytes
    inputs: list[bytes]


def prepare(
    plan: NodePlan, *, jobs: Path | None = None, state: Path | None = None
) -> Service:
    """Return the project service, or the volunteer service with ``--bootstrap``."""
    if plan.bootstrap and (jobs or state):
        reason = "--bootstrap makes a volunteer, which takes no --jobs or --state"
        raise LocalProtocolError(reason)
    batch = read_jobs(jobs) if jobs else None
    folder = state or (jobs.with_suffix(".boinc") if jobs else None)
    secret = secrets.token_bytes(32)  # not from --seed, which can be guessed
    disk = service.ProjectFile(folder / "project.sqlite", secret) if folder else None

    @asynccontextmanager
    async def serving(node: NetNode) -> AsyncIterator[dict[str, Any]]:
        protocol = node.protocol
        protocol.machine.run = partial(
            service.run_in_worker, asyncio.get_running_loop(), protocol.ctx
        )
        if plan.bootstrap:
            yield {}
            return
        with ExitStack() as stack:
            if disk and folder:
                stack.callback(disk.close)
                protocol.found(disk.secret, disk.rows)
                protocol.project.db.write = disk.write
                if batch:
                    protocol.project.submit(*batch)
                _report_results(node, folder, batch.name if batch else "")
            else:
                protocol.found(secret)
            db = protocol.project.db
            yield {
                "event": "project",
                **protocol.invitation(),
                "units": len(db.units),
                "left": db.open_units.total(),
                "quorum": plan.config.quorum,
                "state": folder and str(folder),
            }

    return serving


def read_jobs(path: Path) -> Jobs:
    """Read a file that defines ``inputs`` and ``job`` (or a single function)."""
    try:
        source = normalize_newlines(decode_text(path.read_bytes()))
    except UnicodeDecodeError as error:
        reason = f"{path} is not text in UTF-8 or UTF-16: save it as UTF-8"
        raise LocalProtocolError(reason) from error
    # Python 3.15 warns when it formats a traceback of a module without a loader.
    spec = ModuleSpec("boinc_jobs", SourceFileLoader("boinc_jobs", str(path)))
    module = sys.modules["boinc_jobs"] = module_from_spec(spec)
    module.__file__ = str(path)
    names = vars(module)
    try:
        with redirect_stdout(sys.stderr):  # stdout is for lines of JSON
            exec(compile(source, path, "exec", dont_inherit=True), names)
            declared = names.get("inputs", names.get("INPUTS"))
            produced = declared() if callable(declared) else declared
            inputs = list(produced) if isinstance(produced, Iterable) else None
    except (Exception, SystemExit) as error:
        crash = Crashed.of(error)
        reason = f"{path} cannot be run: {crash.error} {crash.where}"
        raise LocalProtocolError(reason) from error
    matches = [key for key in ("job", "function") if callable(names.get(key))][:1] or [
        name
        for name, value in names.items()
        if inspect.isfunction(value)
        and value.__globals__ is names
        and value is not declared
    ]
    if len(matches) != 1 or inputs is None:
        reason = f"{path} must define a function `job(x)` and a list `inputs` for it"
        raise LocalProtocolError(reason)
    files = service.encode_inputs(inputs)
    # Sorted, because the inputs may be a set, whose order differs between runs.
    digest = sha256(b"\0".join([source.encode(), *sorted(files)])).hexdigest()
    return Jobs(
        f"jobs{digest[:8]}", service.program_of_source(source, matches[0]), files
    )


def _report_results(node: NetNode, folder: Path, current: str) -> None:
    """Print each result after its event, and write a file per finished batch."""
    db = node.protocol.project.db
    pass_on = node.network.on_record
    assert pass_on is not None
    written: set[str] = set()

    def finish(batch: str) -> None:
        if batch not in db.batches or db.open_units[batch] or batch in written:
            return
        written.add(batch)
        name = "results" if batch == current else f"results-{batch}"
        path = folder / f"{name}.jsonl"
        lines = [_result_row(unit) for unit in db.units_of(batch)]
        replace_file(path, "".join(json.dumps(line) + "\n" for line in lines).encode())
        failed = sum("error" in line for line in lines)
        done = {"event": "done", "batch": batch, "units": len(lines), "failed": failed}
        say(json.dumps(done | {"results": str(path)}))

    def on_record(record: Record) -> None:
        pass_on(record)
        if isinstance(event := record.event, Starved):
            warn(event.why)
        elif isinstance(event, Accepted | GivenUp):
            line = _result_row(unit := db.units[event.unit])
            say(json.dumps({"event": "result", "batch": unit.batch} | line))
            if "error" in line:
                warn(line["error"])
            written.discard(unit.batch)
            node.protocol.ctx.after(0, partial(finish, unit.batch))

    node.network.on_record = on_record
    node.protocol.ctx.after(0, partial(finish, current))


def _result_row(unit: Unit) -> dict[str, Any]:
    line = {"index": unit.index, "input": _as_json(unit.input)}
    if isinstance(result := service.result_of(unit), service.JobFailed):
        return line | {"error": str(result)}
    return line | {"result": _as_json(unit.output)}


def _as_json(data: bytes) -> Any:
    """Decode a value to plain JSON data, falling back to the raw text."""
    try:
        text = json.dumps(values.loads(data), default=lambda x: x.tolist())
        return json.loads(text, parse_constant=str)  # JSON has no Infinity or NaN
    except AttributeError, TypeError, ValueError, RecursionError:
        return data.decode(errors="replace")
