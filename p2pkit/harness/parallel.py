"""Many runs at a time, on all processors."""

from __future__ import annotations

import os
import signal
import sys
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import FIRST_COMPLETED, Future, ProcessPoolExecutor, wait
from contextlib import ExitStack
from functools import lru_cache
from multiprocessing import get_context
from multiprocessing.connection import Connection
from threading import Thread
from types import ModuleType
from typing import TypeVar

from p2pkit.cluster.processes.wire import pack, unpack
from p2pkit.core.driver import patient_collector

GLANCE_S = 0.001
"""For the threads of a pool to pass work on: beside a busy one they may get no turn."""

C = TypeVar("C")
T = TypeVar("T")


def spread(
    run: Callable[[C], T],
    cases: Sequence[C],
    most: int | None = None,
    *,
    here_too: bool = False,
) -> Iterator[tuple[int, T]]:
    """Yield the place of each case, and what a run gives for it, as they end.

    At most so many are done at a time; as many as there are processors if not given.
    With `here_too`, this process is one of them, and works while the others start.
    `run` and `cases` may come from a notebook's cell.
    """
    context = get_context("spawn")  # whoever asks may have threads
    need, asker = context.Pipe(duplex=False)
    others = max(1, min(most or os.cpu_count() or 1, len(cases)) - here_too)
    pool = ProcessPoolExecutor(others, context, _help, (need,))
    work = pack(run)
    left, given = deque(enumerate(cases)), dict[Future[bytes], int]()
    try:
        while left or given:
            while left and len(given) < min(3 * others, others + len(left) // 2):
                place, case = left.popleft()
                given[_submit(pool, work, pack(case))] = place
            if here_too and left:
                wait(given, GLANCE_S)
                place, case = left.popleft()
                yield place, run(case)
            else:
                wait(given, return_when=FIRST_COMPLETED)
            for one in [one for one in given if one.done()]:
                yield given.pop(one), unpack(one.result())
    finally:
        asker.close()
        need.close()
        pool.shutdown(cancel_futures=True)


def _submit(pool: ProcessPoolExecutor, work: bytes, case: bytes) -> Future[bytes]:
    """Hand a case over, which may start a process.

    That inherits neither our script, which would do all cases again, nor Ctrl-C.
    """
    with ExitStack() as undo:
        if sys.platform != "win32":
            mask = signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGINT])
            undo.callback(signal.pthread_sigmask, signal.SIG_SETMASK, mask)
        undo.callback(sys.modules.__setitem__, "__main__", sys.modules["__main__"])
        sys.modules["__main__"] = ModuleType("__main__")
        return pool.submit(_do, work, case)


def _help(need: Connection) -> None:
    """Let Ctrl-C be the asker's, and end when it needs no help, however it ends."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)

    def follow() -> None:
        need.poll(None)
        os._exit(1)

    Thread(target=follow, daemon=True).start()


_load = lru_cache(maxsize=1)(unpack)


@patient_collector()
def _do(work: bytes, case: bytes) -> bytes:
    return pack(_load(work)(unpack(case)))
