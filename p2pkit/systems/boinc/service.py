"""Host services for BOINC nodes: job programs, worker processes and storage."""

import asyncio
import inspect
import os
import pickle
import shlex
import sqlite3
import sys
import threading
import zlib
from base64 import b64encode
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from pathlib import Path
from subprocess import PIPE, Popen
from typing import Any

import cloudpickle  # type: ignore[import-untyped]
import msgspec

from p2pkit.core import Context, LocalProtocolError, Operation, P2PError, StreamContext
from p2pkit.core.errors import close_on_error
from p2pkit.introspection.user_code import is_user_module, variables_of
from p2pkit.runtime.debuggers import undebugged_children
from p2pkit.systems.boinc.protocol import Boinc, BoincConfig, values
from p2pkit.systems.boinc.protocol.database import Row, Unit

# Programs: one file that a BOINC client starts, and that our volunteers load.

PROGRAM = """#!/bin/sh
''':'
# A shell reads these lines, and Python a string. The project's own interpreter has the
# libraries that the job needs; on other machines their python3 has to do.
export PYTHONHASHSEED=0  # or honest hosts would disagree on the order of a set
[ -x {python} ] && exec {python} "$0"
exec python3 "$0"
'''
{values}
{job}

def compute(data):
    return apply(job, data)


if __name__ == "__main__":
    from pathlib import Path

    Path("out").write_bytes(compute(Path("in").read_bytes()))
    Path("boinc_finish_called").write_text("0")  # else it is started again
"""

PICKLE_TEMPLATE = """
import base64, pickle, sys, zlib

if sys.version_info[:2] != {version}:
    sys.exit("this job needs Python %d.%d, with cloudpickle" % {version})
job = pickle.loads(zlib.decompress(base64.b64decode({pickled!r})))
"""

SOURCE_TEMPLATE = """
import sys, types

module = sys.modules["boinc_jobs"] = types.ModuleType("boinc_jobs")
module.__file__ = "jobs.py"
exec(compile({source!r}, "jobs.py", "exec", dont_inherit=True), vars(module))
job = module.{name}
"""


def program_of(function: object) -> bytes:
    """Build a program from a function and all the user code that it depends on."""
    if not callable(function):
        reason = f"a job is a function of one input, not a {type(function).__name__}"
        raise LocalProtocolError(reason)
    try:
        with _pickle_user_modules():
            pickled = b64encode(zlib.compress(cloudpickle.dumps(function)))
    except Exception as error:
        reason = (
            f"cannot serialize the function ({error}): create objects that cannot "
            "be pickled inside the function"
        )
        raise LocalProtocolError(reason) from error
    job = PICKLE_TEMPLATE.format(version=sys.version_info[:2], pickled=pickled)
    return _program(job)


def program_of_source(source: str, name: str) -> bytes:
    """Build a program from a function in source code, without cloudpickle."""
    return _program(SOURCE_TEMPLATE.format(source=source, name=name))


def _program(job: str) -> bytes:
    code = inspect.getsource(values).split('"""', 2)[2]  # without its docstring
    python = shlex.quote(Path(sys.executable).as_posix())
    return PROGRAM.format(python=python, values=code, job=job).encode()


@contextmanager
def _pickle_user_modules() -> Iterator[None]:
    """Pickle the user's modules by value; stdlib and installed ones by reference."""
    before = cloudpickle.list_registry_pickle_by_value()
    with ExitStack() as undo:
        for name, module in list(sys.modules.items()):
            is_own = "__file__" in variables_of(name) and is_user_module(name)
            if is_own and name == module.__name__ and name not in before:
                cloudpickle.register_pickle_by_value(module)
                undo.callback(cloudpickle.unregister_pickle_by_value, module)
        yield


def encode_inputs(inputs: Iterable[Any]) -> list[bytes]:
    """Serialize each input to the content of its input file."""
    try:
        return [values.dumps(value) for value in inputs]
    except (TypeError, RecursionError) as error:
        reason = f"the inputs cannot be sent: {error}"
        raise LocalProtocolError(reason) from error


class JobFailed(P2PError):
    """An input has no result; `results` holds each input's value or error."""

    results: list[Any]


def result_of(unit: Unit) -> Any:
    """Return a work unit's decoded result, or a `JobFailed` with the reason."""
    if unit.state != "accepted":
        why = unit.error or "it is not finished"
    elif unit.output.startswith(values.ERROR_PREFIX):
        why = f"the job {unit.output[:400].decode(errors='replace')}"
    else:
        try:
            return values.loads(unit.output)
        except ValueError:
            why = "what was accepted is unreadable, so raise the quorum"
    return JobFailed(f"input {unit.index} has no result: {why}")


# Workers: a job that crashes, prints or holds the GIL must not disrupt its node.

WORKER_SCRIPT = """
import os, pickle, queue, signal, threading

tasks, requests, replies = queue.Queue(), open(os.dup(0), "rb"), open(os.dup(1), "wb")
os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
os.dup2(2, 1)
signal.signal(signal.SIGINT, signal.SIG_DFL)

def read():
    try:
        while True:
            tasks.put(pickle.load(requests))
    finally:
        os._exit(0)  # the node is gone, so stop even in the middle of a job

threading.Thread(target=read, daemon=True).start()
loaded = None
while True:
    program, data = tasks.get()
    try:
        if program != loaded:
            exec(program, names := {"__name__": "program"})
            loaded, compute = program, names["compute"]
        reply = bytes(compute(data))
    except BaseException as error:
        reply = f"{type(error).__name__}: {error}"
    pickle.dump(reply, replies)
    replies.flush()
"""
"""The worker's source: replies to each (program, input) with output or error text."""

_cores = threading.Semaphore(os.cpu_count() or 1)
_idle_workers: list[Popen[bytes]] = []


def run_in_worker(
    loop: asyncio.AbstractEventLoop, ctx: Context, program: bytes, data: bytes
) -> Operation[bytes]:
    """Run a program in a worker process, without blocking the event loop."""
    operation = Operation[bytes]("compute")

    def wait() -> None:
        try:
            with _cores:
                end = partial(operation.finish, _ask_worker(program, data))
        except (P2PError, OSError) as error:
            end = partial(operation.fail, P2PError(str(error)))
        with suppress(RuntimeError):  # the loop has closed meanwhile
            loop.call_soon_threadsafe(ctx.after, 0, end)

    threading.Thread(target=wait, name="p2pkit-job", daemon=True).start()
    return operation


@undebugged_children()
def _ask_worker(program: bytes, data: bytes) -> bytes:
    try:
        worker = _idle_workers.pop()
    except IndexError:
        env = {"PYTHONHASHSEED": "0", "PYTHONPATH": os.pathsep.join(sys.path)}
        command = [sys.executable, "-P", "-u", "-c", WORKER_SCRIPT]
        worker = Popen(command, stdin=PIPE, stdout=PIPE, env=os.environ | env)
    assert worker.stdin is not None
    assert worker.stdout is not None
    try:
        pickle.dump((program, data), worker.stdin)
        worker.stdin.flush()
        reply: bytes | str = pickle.load(worker.stdout)
    except (OSError, EOFError, pickle.UnpicklingError) as error:
        worker.kill()
        worker.communicate()
        reason = f"the job ended Python with code {worker.returncode}"
        raise P2PError(reason) from error
    _idle_workers.append(worker)
    if isinstance(reply, str):
        raise P2PError(reply)
    return reply


class BoincWithWorkers(Boinc):
    """`Boinc` for clusters on sockets whose jobs take real time."""

    def __init__(self, ctx: StreamContext, config: BoincConfig | None = None) -> None:
        super().__init__(ctx, config)
        self.machine.run = partial(run_in_worker, asyncio.get_running_loop(), ctx)


# Persistent storage.

FORMAT = 1

SCHEMA = f"""
BEGIN;
CREATE TABLE project (secret BLOB NOT NULL);
CREATE TABLE rows (key TEXT PRIMARY KEY, value BLOB NOT NULL);
PRAGMA user_version = {FORMAT};
"""


class ProjectFile:
    """A project's secret and rows in an SQLite file, locked by one process.

    A new file is initialized with `secret`.
    """

    def __init__(self, path: Path, secret: bytes) -> None:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.touch(0o600)  # anyone who reads the secret can sign programs
        try:
            self._sql = sqlite3.connect(path, timeout=1)
            with close_on_error(self._sql):
                self.secret, self.rows = self._read(secret)
        except (sqlite3.Error, ValueError) as error:
            why = "another project has it open" if "locked" in str(error) else error
            reason = f"{path} cannot be used: {why}; name another with --state"
            raise LocalProtocolError(reason) from error

    def write(self, rows: list[Row]) -> None:
        """Store the rows in one transaction."""
        encode = msgspec.msgpack.encode
        with self._sql:
            self._sql.executemany(
                "INSERT INTO rows VALUES (?, ?) "
                "ON CONFLICT (key) DO UPDATE SET value = excluded.value",
                ((f"{type(row).__name__} {row.name}", encode(row)) for row in rows),
            )

    def close(self) -> None:
        """Close the database and release its lock."""
        self._sql.close()

    def _read(self, secret: bytes) -> tuple[bytes, list[Row]]:
        sql = self._sql
        sql.executescript("PRAGMA locking_mode = EXCLUSIVE; PRAGMA journal_mode = WAL")
        (version,) = sql.execute("PRAGMA user_version").fetchone()
        if not version:
            with sql:
                sql.executescript(SCHEMA)
                sql.execute("INSERT INTO project VALUES (?)", (secret,))
        elif version != FORMAT:
            reason = f"it has format {version}, and this p2pkit reads {FORMAT}"
            raise ValueError(reason)
        (secret,) = sql.execute("SELECT secret FROM project").fetchone()
        decode = msgspec.msgpack.Decoder(Row).decode
        stored = sql.execute("SELECT value FROM rows ORDER BY rowid")
        return secret, [decode(value) for (value,) in stored]
