"""Modules that are not there when a lab is graded.

A student may import matplotlib at the top of a cell for a plot of their own. That must
not cost them what stands below it, so such an import succeeds, and only what is then
done with the module fails, with a sentence that names it.
"""

from __future__ import annotations

import datetime
import gc
import importlib
import os
import random
import sys
import time
from collections.abc import Callable, Sequence
from dataclasses import replace
from importlib.machinery import ModuleSpec
from types import FrameType, FunctionType, ModuleType
from typing import Any

from p2pkit.core import LabError
from p2pkit.harness.subject import TURNS, Endless

MODULE = "solution"
"""The name under which the student's cells are a module."""

STANDARD = frozenset([
    "__future__", "abc", "array", "base64", "binascii", "bisect", "calendar", "cmath",
    "collections", "contextlib", "copy", "dataclasses", "datetime", "decimal", "enum",
    "fractions", "functools", "graphlib", "hashlib", "heapq", "hmac", "inspect", "io",
    "ipaddress", "itertools", "json", "keyword", "math", "numbers", "operator",
    "pprint", "queue", "random", "re", "secrets", "statistics", "string", "struct",
    "textwrap", "time", "traceback", "types", "typing", "unicodedata", "uuid",
    "warnings", "weakref", "zlib", "builtins", "contextvars", "csv", "difflib", "errno",
    "logging", "reprlib", "sys",
])  # fmt: skip
"""Modules of the standard library that need no operating system once imported."""

LIBRARIES = frozenset({"msgspec", "networkx", "numpy", "typing_extensions"})
LABS = "p2pkit.classroom.labs"

OURS = (LABS, "p2pkit.core", "p2pkit.faults", "p2pkit.protocols")
"""Rooms of the kit that student code may import."""


class Absent(ModuleType):
    """Stands for a module, or for what is in it; it cannot be called."""

    def __getattr__(self, name: str) -> Any:
        if name.startswith("__"):
            raise AttributeError(name)
        return Absent(f"{self.__name__}.{name}")

    def __call__(self, *_args: object, **_kwargs: object) -> Any:
        """Refuse, with a sentence that names it."""
        reason = (
            f"{self.__name__} is not there when a lab is graded: keep it out of what "
            "your solution calls"
        )
        raise ImportError(reason)


class Quiet(Absent):
    """Stands for what is the notebook's own, such as `lab`; does nothing."""

    def __getattr__(self, name: str) -> Any:
        if name.startswith("__"):
            raise AttributeError(name)
        return self

    def __call__(self, *_args: object, **_kwargs: object) -> Any:
        return None


class AbsentFinder:
    """The last finder on `sys.meta_path`, and its loader.

    It finds whatever a cell imports, and what the kit imports for it. A library that
    looks whether another one is there is told the truth.
    """

    def find_spec(
        self, name: str, _path: Sequence[str] | None, _target: object = None
    ) -> ModuleSpec | None:
        """Return a specification by which an `Absent` is made, for a cell."""
        frame: FrameType | None = sys._getframe(1)
        while frame is not None and "importlib" in frame.f_code.co_filename:
            frame = frame.f_back
        importer = frame.f_globals.get("__name__") if frame is not None else ""
        if importer not in (MODULE, "p2pkit", "lazy_loader"):
            return None
        return ModuleSpec(name, self, is_package=True)  # type: ignore[arg-type]

    def create_module(self, spec: ModuleSpec) -> ModuleType:
        return Absent(spec.name)

    def exec_module(self, module: ModuleType) -> None:
        """Do nothing: there is nothing in it."""


def is_allowed(name: str) -> bool:
    """Tell whether student code may import a module.

    Examples
    --------
    >>> is_allowed("math"), is_allowed("p2pkit.core.addresses"), is_allowed("socket")
    (True, True, False)
    """
    if name == "p2pkit" or any(f"{name}.".startswith(f"{room}.") for room in OURS):
        return True
    return name.partition(".")[0] in STANDARD | LIBRARIES


def load_allowed(names: Sequence[str]) -> None:
    """Import those of `names` that are allowed, while files can still be read."""
    more = ["numpy.random"] if "numpy" in names else []  # it is loaded late
    for name in [*names, *more]:
        if is_allowed(name):
            try:
                importlib.import_module(name)
            except ImportError:
                continue  # the student's own error, said where they import it


def take_away_judges() -> dict[str, Any]:
    """Return the labs that are loaded, by module, and let nobody import their checks.

    Checks know what is right, as functions that a student could hand in.
    """
    labs = {}
    for room, module in loaded_labs().items():
        labs[room] = module.LAB
        for name in {check.judge.__module__ for check in module.LAB}:
            sys.modules.pop(name, None)
            vars(module).pop(name.rpartition(".")[2], None)
    return labs


def forget_checks() -> None:
    """Let nothing of the labs be left but what students are given.

    What is not in memory cannot be found there, however deep somebody digs.
    """
    for room, module in loaded_labs().items():
        given = _given(room, module)
        left = {name for name in sys.modules if name.startswith(f"{room}.")} - given
        names = vars(module)
        for name, value in list(names.items()):
            if _home(value) in left:
                del names[name]
        module.LAB = replace(module.LAB, checks=(), experiment=_no_experiment)  # type: ignore[attr-defined]
        for name in left:
            del sys.modules[name]
    gc.collect()


def loaded_labs() -> dict[str, ModuleType]:
    """Return the packages of labs that are loaded, by name."""
    return {
        name: module for name, module in list(sys.modules.items())
        if name.rpartition(".")[0] == LABS and hasattr(module, "LAB")
    }  # fmt: skip


def _given(room: str, module: ModuleType) -> set[str]:
    """Return the names of a lab's modules behind what students import from it."""
    names = vars(module)
    values = [names[one] for one in module.__all__ if one != "LAB"]
    for one in list(values):
        if isinstance(one, FunctionType) and one.__module__ == room:
            values += [names.get(name) for name in one.__code__.co_names]
    found: set[str] = set()
    while values:
        home = _home(values.pop())
        if home.startswith(f"{room}.") and home not in found:
            found.add(home)
            values += vars(sys.modules[home]).values()
    return found


def _home(value: Any) -> str:
    """Return the module that something comes from, or that it is."""
    name = value.__name__ if isinstance(value, ModuleType) else None
    return name or getattr(value, "__module__", None) or ""


def _no_experiment(*_: object) -> Any:
    reason = "lab.run() is for answers: a class or function of yours gets its own run"
    raise LabError(reason)


def look(*_signal: object) -> None:
    """End a call that does not come to its end; called when so much work was done."""
    if TURNS.is_stuck():
        raise Endless


def close_the_door() -> None:
    """Let every import from now on find what is loaded, or a stand-in."""
    sys.path.clear()
    sys.path_hooks.clear()
    sys.path_importer_cache.clear()
    sys.meta_path[:] = [AbsentFinder()]


# Clocks and chance that are not the context's: made repeatable, and reported.
#
# Student code that asks the machine for the time or for random numbers would get
# another grade each time. In the sandbox these answer from the run's clock and from a
# seed of the process, and what was asked is noted. Two processes have different seeds,
# so a check that runs the same scenario twice sees the difference, each time alike.

CLOCKS = ("time", "monotonic", "perf_counter", "process_time", "thread_time")
"""Functions of `time` in seconds; each has a twin in nanoseconds."""

CALENDARS = ("gmtime", "localtime", "ctime")
"""Functions of `time` that take a moment, or else the present one."""

NAMES = frozenset(
    [f"time.{name}{end}" for name in (*CLOCKS, "clock_gettime") for end in ("", "_ns")]
    + [f"time.{name}" for name in CALENDARS]
    + [f"random.{name}" for name in random.__all__]
    + ["os.urandom", "os.getrandom", "datetime.now", "random.Random()"]
)
"""All that may be noted. What a process says beyond it is not listened to: notes are
read by students, and what they did not know is not to reach them that way."""

asked: dict[str, None] = {}
"""What was used since it was last emptied, in order of first use."""


class Chance:
    """What stands in for this process's clocks and generators, once it is made."""

    def __init__(self) -> None:
        self.now_s = 0.0  # what clocks show; to be set by whoever knows it
        self._ahead_ns = 0
        self._source = source = random.Random(0)
        self._shared = shared = random._inst
        for name in CLOCKS:
            setattr(time, name, _noted(f"time.{name}", lambda: self._ns() / 1e9))
            setattr(time, f"{name}_ns", _noted(f"time.{name}_ns", self._ns))
        os.urandom = _noted("os.urandom", source.randbytes)
        random._urandom = os.urandom  # type: ignore[attr-defined]  # for SystemRandom
        os.getrandom = _noted("os.getrandom", lambda size, *_: source.randbytes(size))
        self._stop_calendars()
        for name in random.__all__:
            value = getattr(random, name)
            if getattr(value, "__self__", None) is shared:
                setattr(random, name, _noted(f"random.{name}", value))
        random.Random = _kind(source)  # type: ignore[misc]

    def _stop_calendars(self) -> None:
        """Let what reads the time of day read it here."""
        for name in CALENDARS:
            real = getattr(time, name)
            setattr(time, name, _noted(f"time.{name}", self._at(real)))
        # Whichever clock is asked for: they are one and the same here.
        shown = {"clock_gettime": lambda _: self._ns() / 1e9,
                 "clock_gettime_ns": lambda _: self._ns()}  # fmt: skip
        for name, call in shown.items():
            setattr(time, name, _noted(f"time.{name}", call))
        datetime.datetime = _moments(lambda: self._ns() / 1e9)  # type: ignore[misc]

    def _at(self, real: Callable[..., Any]) -> Callable[..., Any]:
        """Return a function of a moment whose default is ours."""
        return lambda at_s=None: real(self._ns() / 1e9 if at_s is None else at_s)

    def seed(self, number: int) -> None:
        """Begin anew, as process number so and so: no two are alike."""
        self._source.seed(number)
        self._shared.seed(number)
        self._ahead_ns = number * 1_000_000
        arrays = sys.modules.get("numpy.random")  # where the lab uses it
        if arrays is not None:
            arrays.seed(number)

    def _ns(self) -> int:
        return int(self.now_s * 1e9) + self._ahead_ns


def taken() -> list[str]:
    """Return what was used since the last call."""
    names = list(asked)[:16]
    asked.clear()
    return names


def _noted(name: str, call: Callable[..., Any]) -> Callable[..., Any]:
    def noted(*args: Any, **kwargs: Any) -> Any:
        asked[name] = None
        return call(*args, **kwargs)

    noted.__name__ = name.rpartition(".")[2]
    return noted


def _kind(source: random.Random) -> type[random.Random]:
    """Return a class of generators whose seed, where none is given, is ours."""

    class Random(random.Random):
        def seed(self, a: Any = None, version: int = 2) -> None:
            if a is None:
                asked["random.Random()"] = None
                a = source.random()
            super().seed(a, version)

    Random.__module__, Random.__qualname__ = "random", "Random"
    return Random


def _moments(now_s: Callable[[], float]) -> type[datetime.datetime]:
    """Return a class of moments, of which the present one is ours."""

    class Moment(datetime.datetime):
        @classmethod
        def now(cls, tz: datetime.tzinfo | None = None) -> Moment:
            asked["datetime.now"] = None
            return cls.fromtimestamp(now_s(), tz)

        @classmethod
        def utcnow(cls) -> Moment:
            return cls.now()

        @classmethod
        def today(cls) -> Moment:
            return cls.now()

    Moment.__name__ = Moment.__qualname__ = "datetime"
    return Moment
