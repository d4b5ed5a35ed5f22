"""A room of 100 guests: the time to join, the values found, and the idle load.

Run as ``python -m benchmarks.room``. The guests run textbook Kademlia in a few
processes, on the same two cores as the room. They join one after the other, and in a
second room all at once. The idle load is that of the lecturer's process and its host;
the watcher is a live view whose events another process reads, as a browser would.
"""

import multiprocessing
import os
import statistics
import tempfile
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from typing import Any
from urllib.request import ProxyHandler, build_opener

import psutil

from benchmarks.report import figure, line, run_benchmark, timing
from p2pkit import Guest, Room, textbook, watch
from p2pkit.core import RequestTimeout
from p2pkit.textbook.kademlia import hash_of

GUESTS = 100
PROCESSES = 4
CORES = 2
SETTLE_S = 3.0
SPAN_S = 10.0

NAMES = [f"Student {number}" for number in range(GUESTS)]

_guests: dict[str, Guest] = {}  # of this process


def _move_home(folder: str) -> None:
    """Keep the key to the seats out of the user's home folder."""
    os.environ["HOME"] = os.environ["USERPROFILE"] = folder


def _join(address: str, code: str, name: str) -> float:
    began_s = time.monotonic()
    _guests[name] = Guest(address, code, name, textbook.Kademlia)
    return time.monotonic() - began_s


def _put(label: str, name: str) -> None:
    with suppress(RequestTimeout):  # its value then counts as not found
        _guests[name].put(f"{name} {label}")


def _finds_value(label: str, name: str) -> bool:
    """Return whether a guest finds the value of a guest in another process."""
    value = f"{NAMES[NAMES.index(name) - 1]} {label}".encode()
    with suppress(RequestTimeout):
        return bool(_guests[name].get(hash_of(value)) == value)
    return False


def _leave(name: str) -> None:
    _guests.pop(name).close()


def _read_events(url: str) -> None:
    """Read a view's events in the background, once the first frame has come."""
    events = build_opener(ProxyHandler({})).open(url.replace("/?", "/events?"))
    assert any(text.startswith(b"data: ") for text in events)
    threading.Thread(target=events.readlines, daemon=True).start()


def _in_threads(function: Callable[[str], Any], names: Sequence[str]) -> list[Any]:
    with ThreadPoolExecutor(len(names)) as pool:
        return list(pool.map(function, names))


class Laptops:
    """The guests' processes, which call a function with each guest's name."""

    def __init__(self, pools: list[ProcessPoolExecutor]) -> None:
        self.pools = pools
        self.pids = {pool.submit(os.getpid).result() for pool in pools}

    def in_turn(self, function: Callable[[str], Any]) -> dict[str, Any]:
        """Return the results of calls that run one after the other."""
        return {
            name: self.pools[index % PROCESSES].submit(function, name).result()
            for index, name in enumerate(NAMES)
        }

    def at_once(self, function: Callable[[str], Any]) -> dict[str, Any]:
        """Return the results of calls that all begin together."""
        groups = [NAMES[index::PROCESSES] for index in range(PROCESSES)]
        futures = [
            pool.submit(_in_threads, function, names)
            for pool, names in zip(self.pools, groups, strict=True)
        ]
        results: dict[str, Any] = {}
        for names, future in zip(groups, futures, strict=True):
            results.update(zip(names, future.result(), strict=True))
        return results


@contextmanager
def start_laptops() -> Iterator[Laptops]:
    """Start the guests' processes."""
    spawn = multiprocessing.get_context("spawn")
    with ExitStack() as stack:
        home = stack.enter_context(tempfile.TemporaryDirectory())
        new_pool = partial(ProcessPoolExecutor, 1, spawn, _move_home, (home,))
        yield Laptops([stack.enter_context(new_pool()) for _ in range(PROCESSES)])


def measure_class(room: Room, laptops: Laptops, *, is_at_once: bool) -> None:
    """Have all guests join, store a value each, and get another's."""
    manner = "all at once" if is_at_once else "in turn"
    call_all = laptops.at_once if is_at_once else laptops.in_turn
    began_s = time.monotonic()
    joins_s = call_all(partial(_join, room.address, room.code)).values()
    line(
        {
            "what": f"{GUESTS} guests join {manner}",
            "total_s": round(time.monotonic() - began_s, 2),
            "median_s": round(statistics.median(joins_s), 2),
            "max_s": round(max(joins_s), 2),
        }
    )
    measure_values(laptops.in_turn, f"joined {manner}, called in turn")


def measure_values(call_all: Callable[..., dict[str, Any]], label: str) -> None:
    """Have each guest store a value, and then get another's."""
    call_all(partial(_put, label))
    hits = sum(call_all(partial(_finds_value, label)).values())
    name = f"values found by guests who {label}"
    figure(name, f"{GUESTS} of {GUESTS}", f"{hits} of {GUESTS}", ok=hits == GUESTS)


def measure_idle(room: Room, laptops: Laptops, name: str) -> None:
    """Report the share of a core that this process and the room's host take."""
    me = psutil.Process()
    children = me.children(recursive=True)
    processes = [me, *(child for child in children if child.pid not in laptops.pids)]

    def used_s() -> float:
        return sum(sum(process.cpu_times()[:2]) for process in processes)

    time.sleep(SETTLE_S)
    before_s = used_s()
    time.sleep(SPAN_S)
    share = (used_s() - before_s) / SPAN_S
    assert sum(node.state == "alive" for node in room.students) == GUESTS
    timing(name, f"{share:.1%} of a core")


def main() -> None:
    """Measure two rooms."""
    if hasattr(os, "sched_setaffinity"):
        os.sched_setaffinity(0, sorted(os.sched_getaffinity(0))[:CORES])
    new_room = partial(Room, textbook.Kademlia, GUESTS, seed=7, progress="none")
    with start_laptops() as laptops:
        with new_room() as room:
            measure_class(room, laptops, is_at_once=False)
            laptops.in_turn(_leave)
        with new_room() as room:
            measure_class(room, laptops, is_at_once=True)
            measure_idle(room, laptops, "idle room")
            with watch(room, where="browser", show=False) as view:
                laptops.pools[0].submit(_read_events, str(view.url)).result()
                measure_idle(room, laptops, "idle room with a watcher")
            measure_values(laptops.at_once, "all called at once")
            laptops.in_turn(_leave)


if __name__ == "__main__":
    run_benchmark(main)
