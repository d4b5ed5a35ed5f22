"""Run each cell of a sweep in a new process, so that no state passes between cells.

A local worker forks for each cell, which takes milliseconds. A Dask worker has threads,
and modules of earlier sweeps, so it starts a new interpreter.
"""

import gc
import importlib
import os
import pickle
import subprocess
import sys
import traceback
from collections.abc import Callable, Generator
from concurrent.futures.process import BrokenProcessPool
from contextlib import closing
from functools import partial
from multiprocessing import get_context, parent_process
from multiprocessing.connection import Connection
from threading import Thread
from typing import Any

from p2pkit.cluster.options import is_in_sweep
from p2pkit.cluster.processes.descriptors import detach_stdin
from p2pkit.core import ClusterError
from p2pkit.core.driver import infrequent_gc
from p2pkit.core.libraries import load
from p2pkit.harness.support.worker_processes import map_parallel
from p2pkit.harness.sweeps.cache import (
    Outcome,
    package_digest,
    used_libraries,
)
from p2pkit.harness.sweeps.cells import Cell, as_rows
from p2pkit.harness.sweeps.warning_log import WarningLog
from p2pkit.introspection.user_code import variables_of
from p2pkit.pickling import library_state, patches, random_state
from p2pkit.pickling.modules import library_advice
from p2pkit.pickling.packing import (
    Packer,
    pack_for_parent,
    unpack,
)
from p2pkit.protocols.registry import protocol_packages
from p2pkit.runtime.input_log import InputLog

PRELOADED = ("p2pkit", "numpy", "pandas", "scipy", "networkx")
"""Packages that a worker imports once a cell has, which saves the next ones time."""

_SPAWNED_CODE = f"import gc; gc.disable(); import {__name__} as m; m._spawned_main()"
"""Imports make many objects and no garbage, so the collector waits until they end."""

NOT_LOADED = "cannot load the function"

SHARED_GENERATOR = (
    "the function draws from a random generator that was made outside it, so all seeds "
    "would get the same numbers: make it inside, as random.Random(seed)"
)


def run_cells(
    function: Callable[..., Any],
    cells: dict[int, Cell],
    workers: int | None,
    client: Any,
    *,
    has_many_seeds: bool,
    is_cached: bool,
) -> Generator[tuple[int, Outcome]]:
    """Yield the key and the outcome of each cell, in order of completion."""
    if not cells:
        return
    packer = Packer(for_workers=True)
    keys = list(cells)
    left = set(cells)
    try:
        settings = sys.argv, has_many_seeds, is_cached
        work = packer.pack((function, *settings), first=True)
        packed = [packer.pack(cell, first=True) for cell in cells.values()]
    except Exception as error:  # pickling may raise anything
        reason = f"the sweep cannot be sent to its worker processes: {error}"
        raise ClusterError(reason + library_advice()) from error
    if client is None:
        run = partial(_run_locally, work, is_cached)
        results = map_parallel(run, packed, workers, hash_seed=0, packer=packer)
    else:
        results = _map_dask(client, work, packed)
    try:
        with closing(results):
            for index, data in results:
                left.remove(keys[index])
                outcome = unpack(data)
                is_loaded = not outcome.error.startswith(NOT_LOADED)
                if not is_loaded and (cause := packer.explain_loading(function)):
                    reason = (
                        f"the sweep cannot be sent to its worker processes: {cause}"
                    )
                    raise ClusterError(reason)
                yield keys[index], outcome
    except BrokenProcessPool:
        lost = Outcome([], "not finished, because a worker process was killed")
        yield from ((key, lost) for key in left)


def _run(work: bytes, packed: bytes, package: str) -> bytes:
    """Run a cell in this process; return its pickled `Outcome`.

    `package` is the `package_digest`, if the process that started this one has it.
    """
    import random  # noqa: TID251  # seeded below, for the user's function

    import numpy.random

    os.environ["TQDM_DISABLE"] = "1"  # the sweep has the only progress bar
    is_in_sweep.set(True)
    warned = WarningLog().texts
    log = InputLog()
    try:
        try:
            function, sys.argv[:], has_many_seeds, is_cached = unpack(work)
        except Exception as error:  # noqa: BLE001  # loading may raise anything
            reason = f"{NOT_LOADED}: {type(error).__name__}: {error}"
            return _failure(reason + library_advice(), *warned)
        if is_cached:
            log.follow_hosts()
        cell = unpack(packed)
        random.seed(cell["seed"])
        numpy.random.seed(cell["seed"] % 2**32)
        checks = list(map(_watch_generator, random_state.received))
        rows = as_rows(function(**cell), cell)
        if has_many_seeds and any(has_drawn() for has_drawn in checks):
            return _failure(SHARED_GENERATOR, *warned)
        if not is_cached:
            return pack_for_parent(Outcome(rows, "", warnings=tuple(warned)))
        read = *log.close(), package or package_digest()
        outcome = Outcome(rows, "", *read, tuple(warned), used_libraries())
        return pack_for_parent(outcome)
    except BaseException as error:  # noqa: BLE001  # reported with the cell
        summary = " ".join(f"{type(error).__name__}: {error}".split())
        text = traceback.format_exc().rstrip()
        text = text if text.endswith(f"\n{summary}") else f"{text}\n{summary}"
        return _failure(text, *warned)
    finally:
        log.remove_journals()


def _watch_generator(generator: Any) -> Callable[[], bool]:
    """Return a test of whether the cell has drawn from the state that it received."""
    received = pickle.dumps(generator)
    seeds = []
    if hasattr(generator, "seed"):  # Python's
        set_seed = generator.seed

        def seed(*args: Any, **kwargs: Any) -> None:
            seeds.append(args)
            set_seed(*args, **kwargs)

        generator.seed = seed
    elif type(generator).__name__ == "MT19937":  # its `RandomState` may seed it unseen
        return lambda: False
    return lambda: not seeds and pickle.dumps(generator) != received


def _failure(text: str, *warnings: str) -> bytes:
    return pickle.dumps(Outcome([], text, warnings=warnings))


def _death(status: int | None) -> bytes:
    return _failure(f"its process died with status {status}: a crash, or out of memory")


def _run_locally(work: bytes, is_cached: bool, packed: bytes) -> bytes:
    package = package_digest() if is_cached else ""  # once for all cells
    run = _run_forked if hasattr(os, "fork") else _run_spawned
    return run(work, packed, package)


def _run_forked(work: bytes, packed: bytes, package: str) -> bytes:
    importlib.import_module("numpy.random")  # every cell seeds it
    gc.freeze()  # a collection in the fork would copy all memory that it inspects
    context = get_context("fork")
    reader, writer = context.Pipe(duplex=False)
    child = context.Process(target=_forked_main, args=(writer, work, packed, package))
    child.start()
    writer.close()
    try:
        data, modules, sources = reader.recv()
    except EOFError:
        child.join()
        return _death(child.exitcode)
    child.kill()  # threads that the function left running would keep it alive
    child.join()
    _preload(modules, sources)
    return bytes(data)


def _preload(modules: list[str], sources: list[str]) -> None:
    """Do once in the worker what a cell had to do, and what runs none of its code."""
    library_state.parse_files(sources)
    new = [name for name in modules if name.partition(".")[0] in PRELOADED]
    for name in new:
        importlib.import_module(name)
    if new:
        patches.libraries()  # which remembers whose each file is
        protocol_packages()


def _forked_main(writer: Connection, work: bytes, packed: bytes, package: str) -> None:
    _exit_after(parent_process().join)  # type: ignore[union-attr]
    inherited = set(sys.modules)
    data = _run(work, packed, package)
    if sys.stdout is not None:
        sys.stdout.flush()
    new = (name for name in list(sys.modules) if name not in inherited)
    modules = [name for name in new if variables_of(name).get("__file__")]
    writer.send((data, modules, library_state.parsed_files()))


def _exit_after(wait: Callable[[], object]) -> None:
    Thread(target=lambda: (wait(), os._exit(1)), daemon=True).start()


def _run_spawned(work: bytes, packed: bytes, package: str = "") -> bytes:
    command = [sys.executable, "-P", "-c", _SPAWNED_CODE]
    env = {"PYTHONHASHSEED": "0", "PYTHONPATH": os.pathsep.join(sys.path)}
    pipe = subprocess.PIPE
    with subprocess.Popen(command, 0, None, pipe, pipe, env=os.environ | env) as child:
        assert child.stdin is not None
        assert child.stdout is not None
        with open(child.stdin.fileno(), "wb", closefd=False) as file:
            pickle.dump((work, packed, package), file)
        return child.stdout.read() or _death(child.wait())


@infrequent_gc()
def _spawned_main() -> None:
    gc.freeze()
    gc.enable()
    with open(os.dup(1), "wb") as results:
        os.dup2(2, 1)  # what the function prints is not a result
        work, packed, package = pickle.load(sys.stdin.buffer)
        _exit_after(partial(os.read, detach_stdin(), 1))
        results.write(_run(work, packed, package))
    if sys.stdout is not None:
        sys.stdout.flush()
    os._exit(0)


def _map_dask(
    client: Any, work: bytes, packed: list[bytes]
) -> Generator[tuple[int, bytes]]:
    futures = client.map(partial(_run_spawned, work), packed, pure=False)
    places = {future.key: index for index, future in enumerate(futures)}
    try:
        for future in load("distributed", "dask").as_completed(futures, client.loop):
            try:
                data = future.result()
            except Exception as error:  # noqa: BLE001  # reported with the cell
                data = _failure(f"Dask could not run it: {error!r}")
            yield places[future.key], data
    finally:
        client.cancel(futures)
