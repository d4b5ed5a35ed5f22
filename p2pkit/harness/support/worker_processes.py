"""Run a function on many cases in parallel, in worker processes."""

import os
import pickle
import signal
import sys
from collections import deque
from collections.abc import Callable, Generator, Iterator, Sequence
from concurrent.futures import FIRST_COMPLETED, Future, ProcessPoolExecutor, wait
from contextlib import ExitStack, contextmanager
from functools import lru_cache
from multiprocessing import get_context
from multiprocessing.connection import Connection
from threading import Lock, Thread
from traceback import format_exception_only
from types import ModuleType
from typing import Any

from p2pkit.core.driver import infrequent_gc
from p2pkit.harness.support.watchdog import report_stalls
from p2pkit.pickling.packing import Packer, pack_for_parent, unpack
from p2pkit.runtime.debuggers import undebugged_children
from p2pkit.runtime.waits import SIGNAL_CHECK_S

YIELD_S = 0.001
"""Pause that lets the threads of the pool run; a busy main thread starves them."""


def map_parallel[C, T](
    run: Callable[[C], T],
    cases: Sequence[C],
    most: int | None = None,
    *,
    here_too: bool = False,
    hash_seed: int | None = None,
    packer: Packer | None = None,
) -> Generator[tuple[int, T]]:
    """Yield the index and the result of each case, in order of completion.

    `most` limits the number of processes (default: one per processor). With `here_too`
    this process is one of them and works while the others start. Workers run the code
    that is loaded here, with its patches of libraries. `hash_seed` is their
    ``PYTHONHASHSEED``. A `packer` that has sent the patches does not send them again.
    """
    packer = packer or Packer(for_workers=True)
    work = packer.pack(run, first=True)
    context = get_context("spawn")  # the caller may have threads
    reader, writer = context.Pipe(duplex=False)
    others = max(1, min(most or os.process_cpu_count() or 1, len(cases)) - here_too)
    with undebugged_children(), safe_path():  # this starts the resource tracker
        pool = ProcessPoolExecutor(others, context, _init_worker, (reader,))
    worker_ends = _worker_ends(pool)
    left = deque(enumerate(cases))
    running = dict[Future[bytes], int]()
    try:
        while left or running:
            while left and len(running) < min(3 * others, others + len(left) // 2):
                index, case = left.popleft()
                running[_submit(pool, work, packer.pack(case), hash_seed)] = index
            if here_too and left:
                wait(running, YIELD_S)
                index, case = left.popleft()
                yield index, run(case)
            else:
                wait(running, SIGNAL_CHECK_S, FIRST_COMPLETED)
            for future in [future for future in running if future.done()]:
                yield running.pop(future), unpack(future.result())
    finally:
        # A worker may end in the middle of a message. While this process holds the
        # workers' ends of the pipes, the pool would wait for the rest for ever.
        for pipe in (*worker_ends, writer, reader):
            pipe.close()
        pool.shutdown(cancel_futures=True)


def _worker_ends(pool: Any) -> list[Connection]:
    """Return the workers' ends of a new pool's pipes, made safe to close at any time.

    A broken pool closes the first in a thread of its own. Without a lock, both threads
    could close its descriptor, which by then may belong to another file.
    """
    calls = pool._call_queue._reader
    close = calls.close
    lock = Lock()

    def close_once() -> None:
        with lock:
            close()

    calls.close = close_once
    return [calls, pool._result_queue._writer]


@contextmanager
def safe_path() -> Iterator[None]:
    """Keep new interpreters from importing the current folder's ``queue.py``, say."""
    os.environ.setdefault("PYTHONSAFEPATH", __name__)  # the value marks it as ours
    try:
        yield
    finally:
        _unset_safe_path()


def _unset_safe_path() -> None:
    if os.environ.get("PYTHONSAFEPATH") == __name__:
        del os.environ["PYTHONSAFEPATH"]


def _submit(
    pool: ProcessPoolExecutor, work: bytes, case: bytes, hash_seed: int | None
) -> Future[bytes]:
    """Submit a case, which may start a worker.

    The worker must not import the main script, which would run again, nor get Ctrl-C.
    """
    with undebugged_children(), safe_path(), ExitStack() as undo:
        if sys.platform != "win32":
            mask = signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGINT])
            undo.callback(signal.pthread_sigmask, signal.SIG_SETMASK, mask)
        if hash_seed is not None:
            if (before := os.environ.get("PYTHONHASHSEED")) is not None:
                undo.callback(os.environ.update, PYTHONHASHSEED=before)
            undo.callback(os.environ.pop, "PYTHONHASHSEED")
            os.environ["PYTHONHASHSEED"] = str(hash_seed)
        undo.callback(sys.modules.__setitem__, "__main__", sys.modules["__main__"])
        sys.modules["__main__"] = ModuleType("__main__")
        return pool.submit(_run_case, work, case)


def _init_worker(pipe: Connection) -> None:
    """Set up a worker: ignore Ctrl-C, and exit when the caller closes the pipe."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    _unset_safe_path()  # a script that a case starts may import from its own folder

    def watch_parent() -> None:
        try:
            pipe.poll(None)
            report_stalls()
        finally:
            os._exit(1)

    Thread(target=watch_parent, daemon=True).start()


_load = lru_cache(maxsize=1)(unpack)


@infrequent_gc()
def _run_case(work: bytes, case: bytes) -> bytes:
    try:
        return pack_for_parent(_load(work)(unpack(case)))
    except BaseException as error:
        try:
            unpack(pickle.dumps(error))
        except Exception:  # noqa: BLE001  # the pool would report this one, or break
            raise RuntimeError("".join(format_exception_only(error)).strip()) from error
        raise
