"""Subjects: what a check examines, wherever its code runs.

A check finds classes, functions and answers by name. It cannot tell the notebook's own
kernel, which `LocalSubject` looks into, from processes with limits elsewhere.
"""

from __future__ import annotations

import ctypes
import sys
import threading
import traceback
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from functools import partial, partialmethod
from pathlib import Path
from types import CodeType, FunctionType, ModuleType
from typing import Any, ClassVar, TypeVar
from typing import Protocol as Interface

import msgspec

from p2pkit.core import (
    Address,
    Context,
    Event,
    LabError,
    Operation,
    Protocol,
    RemoteProtocolError,
    Timer,
)
from p2pkit.core.context import done
from p2pkit.harness.scenario import ProtocolSpec


class Subject(Interface):
    """What is examined: named classes, functions and answers."""

    def protocol(self, name: str, spec: ProtocolSpec) -> type[Any]:
        """Return a class that drivers can run as a protocol.

        Raises
        ------
        LabError
            If there is no class of that name, or it lacks a method.
        """
        ...

    def call(self, name: str, *args: Any) -> Any:
        """Call a function; plain values and messages go in and come out.

        Raises
        ------
        LabError
            If there is no such function, or it raised an error.
        """
        ...

    def value(self, name: str) -> Any:
        """Return an answer, a plain value; None if there is none yet."""
        ...

    def require_own(self, names: Sequence[str]) -> None:
        """Refuse a class that does only what it inherits.

        `names`: of the class, and of others that it may be made of.

        Raises `LabError` if there is such a class, and nothing in it changes what the
        one above does.
        """
        ...


class LocalSubject:
    """The names of a notebook, in its own process.

    Parameters
    ----------
    namespace : mapping of str to object
        What its cells defined: ``globals()`` of the notebook.
    closed : sequence of str
        Modules from which a class or function may take nothing, as answers stand there.
    """

    def __init__(
        self, namespace: Mapping[str, Any], closed: Sequence[str] = ()
    ) -> None:
        self._namespace, self._closed = namespace, closed
        self._own: dict[str, Any] = {}  # what was found to be the author's, by name

    def protocol(self, name: str, spec: ProtocolSpec) -> type[Any]:
        """Return the class of that name, with what drivers need around it."""
        found = self._written(name)
        if not isinstance(found, type):
            raise LabError(_missing(name, "class", found))
        return examined(found, spec)

    def call(self, name: str, *args: Any) -> Any:
        """Call a function of the notebook's."""
        found = self._written(name)
        if not callable(found):
            raise LabError(_missing(name, "function", found))
        return called(found, name, *args)

    def value(self, name: str) -> Any:
        """Return an answer, rebuilt of built-in types."""
        return plain(self._namespace.get(name))

    def require_own(self, names: Sequence[str]) -> None:
        """Refuse a class that does only what it inherits."""
        found = self._namespace.get(names[0])
        if not isinstance(found, type):
            return
        others = [self._namespace.get(name) for name in names[1:]]
        for number, kind in enumerate(found.__mro__):
            is_other = any(kind is one for one in others)
            if is_other or kind.__module__ != found.__module__:
                reason = (
                    f"{names[0]} does nothing yet that {kind.__name__} does not: what "
                    "it inherits earns nothing"
                )
                raise LabError(reason)
            if _adds(kind, found.__mro__[number + 1]):
                return

    def _written(self, name: str) -> Any:
        """Return what a name stands for; refuse what closed modules have done."""
        found = self._namespace.get(name)
        if self._closed and self._own.get(name, self) is not found:
            for home in homes(found, self._namespace.get("__name__", "")):
                if is_within(home, self._closed):
                    reason = (
                        f"{name} takes something from {home}, which this lab closes: "
                        "the answer stands there. Write it yourself"
                    )
                    raise LabError(reason)
            self._own[name] = found
        return found


def called(function: Callable[..., Any], where: str, *args: Any) -> Any:
    """Call a student's function, reporting an exception with the student's lines.

    Raises
    ------
    StudentError
        If it raised an error.
    LabError
        If what it returned is not a plain value.
    """
    try:
        with TURNS:
            result = function(*args)
    except (Exception, Endless) as error:
        raise student_error(error, f"{where}()") from error
    return plain(result)


def _missing(name: str, kind: str, found: Any) -> str:
    if found is None:
        return f"there is no {kind} {name} yet: run the cell that defines it"
    return f"{name} should be a {kind}, but is of type {type(found).__name__}"


def _adds(kind: type[Any], above: type[Any]) -> bool:
    """Tell whether a method of a class may do what the class above it does not.

    Those that hand on to `super()` do not, nor those that do nothing, or the same. What
    ``__init__`` prepares does nothing by itself.
    """
    for name, method in vars(kind).items():
        if name != "__init__" and callable(getattr(method, "__func__", method)):
            does = _does(method)
            is_new = does and does != _does(getattr(above, name, None))
            if is_new and set(does[0]) != {"super", name}:
                return True
    return False


def _idle() -> None:
    """Do nothing."""


def _does(method: Any) -> tuple[Any, ...]:
    """Return what a method does, to be compared: names, steps, values; or nothing."""
    code = getattr(getattr(method, "__func__", method), "__code__", None)
    if code is None:
        return ((), method) if callable(method) else ()
    values = code.co_consts[1:]  # the first one is for what it says of itself
    is_idle = code.co_code in IDLE and code.co_consts[-1] is None
    return () if is_idle else (code.co_names, code.co_code, values)


IDLE = (_idle.__code__.co_code, (lambda: None).__code__.co_code)
"""The steps of what does nothing, with a docstring and without."""


# Homes: where what an author uses comes from, whatever it was called on the way.

OURS = __name__.partition(".")[0]
"""The kit, which a function may import to take something from one of its rooms."""

INNER = ("__func__", "__wrapped__", "fget", "func")
"""Where methods, properties and the like keep the function inside."""


def is_within(module: str, places: Iterable[str]) -> bool:
    """Return whether a module is one of the given ones, or inside one.

    Examples
    --------
    >>> is_within("json.decoder", ["json"]), is_within("jsonx", ["json"])
    (True, False)
    """
    return any(f"{module}.".startswith(f"{one}.") for one in places)


def homes(found: Any, own: str) -> Iterator[str]:
    """Yield the modules that a class or function takes something from.

    What was written in the module `own` is looked into, and nothing else.

    Examples
    --------
    >>> import json
    >>> def read(text): return json.loads(text)
    >>> sorted(set(homes(read, __name__)))
    ['json']
    """
    todo, seen = [found], dict[int, Any]()
    while todo:
        one = todo.pop()
        if id(one) in seen:
            continue
        seen[id(one)] = one  # kept, or another one could get its id
        if isinstance(one, ModuleType):
            yield one.__name__
        elif isinstance(one, (property, partial, staticmethod, classmethod)):
            todo += [getattr(one, name, None) for name in INNER]
        elif (home := getattr(one, "__module__", None)) != own:
            if isinstance(home, str):
                yield home
        elif isinstance(one, type):
            todo += [*one.__bases__, *(it for it in vars(one).values() if _is_code(it))]
        elif isinstance(one, FunctionType):
            todo += _used_by(one)
        else:
            todo += [type(one), *(getattr(one, name, None) for name in INNER)]


def _is_code(value: Any) -> bool:
    return callable(value) or isinstance(value, (property, staticmethod, classmethod))


def _used_by(function: FunctionType) -> list[Any]:
    """Return what a function finds by name, also what it imports itself."""
    names = dict.fromkeys(_names_in(function.__code__))
    found = [function.__globals__[one] for one in names if one in function.__globals__]
    for cell in function.__closure__ or ():
        with suppress(ValueError):  # it is still empty
            found.append(cell.cell_contents)
    modules = [one for one in found if isinstance(one, ModuleType)]
    modules += [sys.modules[one] for one in names if one == OURS]
    for module in modules:  # what it takes from there, such as json.loads
        inner = [vars(module)[name] for name in names if name in vars(module)]
        found += inner
        modules += [
            one for one in inner if isinstance(one, ModuleType) and one not in modules
        ]
    return [*found, *(ModuleType(name) for name in names if "." in name)]


def _names_in(code: CodeType) -> Iterator[str]:
    yield from code.co_names
    for one in code.co_consts:
        if isinstance(one, CodeType):
            yield from _names_in(one)
        elif isinstance(one, str) and one.startswith(f"{OURS}."):
            yield one  # for who imports by a name that is text


# Plain values: what crosses between code that is examined and who examines it.

MOST_ITEMS = 100_000
"""Values in one answer at most: an answer is a number or a small table."""

MOST_DEPTH = 16
_ATOMS: tuple[type[Any], ...] = (bool, int, float, str, bytes)


def plain(value: Any) -> Any:
    """Return a value rebuilt of built-in types: what a program says, and no more.

    A subclass of ``int`` may compare as it likes; what comes out of here compares as
    numbers do. Tuples become lists and sets sorted lists, so that it is the same
    whether an answer came from this process or from another one. Messages stay as
    they are.

    Raises
    ------
    LabError
        If there is anything else in it, or too much.

    Examples
    --------
    >>> plain({"heard": (3, 1), "who": {b"b", b"a"}})
    {'heard': [3, 1], 'who': [b'a', b'b']}
    """
    return _Rebuilding().of(value, 0)


class _Rebuilding:
    """One answer on its way, and how much of it there was so far."""

    def __init__(self) -> None:
        self.items = 0

    def of(self, value: Any, depth: int) -> Any:
        self.items += 1
        if self.items > MOST_ITEMS or depth > MOST_DEPTH:
            reason = f"an answer has at most {MOST_ITEMS:,} values, {MOST_DEPTH} deep"
            raise LabError(reason)
        if value is None or isinstance(value, msgspec.Struct):
            return value
        for atom in _ATOMS:
            if isinstance(value, atom):
                return atom(value)
        if isinstance(value, (list, tuple)):
            return [self.of(one, depth + 1) for one in value]
        if isinstance(value, (set, frozenset)):
            return sorted((self.of(one, depth + 1) for one in value), key=repr)
        if isinstance(value, Mapping):
            return {
                _hashable(self.of(key, depth + 1)): self.of(one, depth + 1)
                for key, one in value.items()
            }
        if hasattr(value, "item") and not hasattr(value, "__len__"):
            return self.of(value.item(), depth + 1)  # a number of numpy's
        reason = (
            f"an answer is made of numbers, text, bytes, lists and dicts, not of "
            f"{type(value).__name__}: give the value itself"
        )
        raise LabError(reason)


def _hashable(key: Any) -> Any:
    return tuple(map(_hashable, key)) if isinstance(key, list) else key


# Examined classes: a student's class with the face that drivers need around it.
#
# Everything that a driver asks of a protocol comes from the `ProtocolSpec`; the class
# inside hears messages and verbs, and acts through a `Context` that looks at what it
# does. An error inside becomes a `StudentError` with the author's own lines.

ALWAYS = ("bootstrap", "receive")
ON_STREAMS = ("on_connected", "on_closed")
E = TypeVar("E", bound="Examined")


class ExaminedContext:
    """A context that looks at what goes out; a driver's own is behind it.

    `me`, `rng`: as in `core.Context`.
    """

    def __init__(
        self, inner: Any, spec: ProtocolSpec, guard: Callable[..., Any]
    ) -> None:
        self._inner, self._spec, self._guard = inner, spec, guard
        self.me, self.rng = inner.me, inner.rng
        self.sends = self.timers = 0

    def now(self) -> float:
        """Return the seconds since the run began."""
        now_s: float = self._inner.now()
        return now_s

    def send(self, to: Address, message: Any) -> None:
        """Send one message."""
        self.sends += 1
        if self.sends > self._spec.most_sends:
            reason = (
                f"one call sent more than {self._spec.most_sends:,} messages: does a "
                "loop never end?"
            )
            raise StudentError(reason)
        self._inner.send(address_of(to), self._fit(message))

    def after(self, delay_s: float, call: Callable[[], None]) -> Timer:
        """Call `call` once, `delay_s` seconds from now."""
        self.timers += 1
        if self.timers > self._spec.most_timers:
            reason = f"one call set more than {self._spec.most_timers:,} timers"
            raise StudentError(reason)
        what: Any = call
        if not callable(what):
            reason = "ctx.after takes a function, such as self.on_round without ()"
            raise StudentError(reason)
        name = getattr(call, "__name__", "a timer")
        timer: Timer = self._inner.after(
            float(delay_s), lambda: self._guard(name, call)
        )
        return timer

    def emit(self, event: Event) -> None:
        """Report an event."""
        if type(event) not in self._spec.events:
            reason = f"ctx.emit takes {_listed(self._spec.events)}, not {event!r}"
            raise StudentError(reason)
        self._inner.emit(event)

    def connect(self, to: Address) -> None:
        """Open a stream."""
        self._inner.connect(address_of(to))

    def close(self, to: Address) -> None:
        """Close the stream to a peer."""
        self._inner.close(address_of(to))

    def _fit(self, message: Any) -> Any:
        """Return the message, if it is one of the protocol's and fits its fields."""
        codec = self._spec.codec
        if type(message) not in self._spec.messages:
            reason = f"ctx.send takes {_listed(self._spec.messages)}, not {message!r}"
            raise StudentError(reason)
        try:
            codec.decode(codec.encode(message))
        except Exception as error:
            reason = f"{message!r} cannot be sent: {error}"
            raise StudentError(reason) from error
        return message


class Examined(Protocol):
    """A wrapper that lets any driver run a student's class; made by `examined`.

    It exposes the class's public methods, so it also works in a `Cluster`.
    """

    spec: ClassVar[ProtocolSpec]
    inside: ClassVar[type[Any]]
    failure: StudentError | None = None  # the last thing that went wrong inside

    def __init__(self, ctx: Context, config: Any) -> None:
        super().__init__(ctx, config)
        self._own = ExaminedContext(ctx, self.spec, self._guard)
        self._inside = self._guard("__init__", self.inside, self._own, config)

    @classmethod
    def _may_meet(cls, address: Address) -> None:
        """Be told of a node in the same run that runs another class."""

    @classmethod
    def _running(cls) -> AbstractContextManager[None]:
        """Be told that the nodes made meanwhile are those of one run."""
        return nullcontext()

    def bootstrap(self, contacts: Sequence[Address]) -> Operation[None]:
        """Join through contacts."""
        self.contacts = tuple(contacts)
        self._do("bootstrap", self.contacts)
        return done("bootstrap")

    def receive(self, sender: Address, message: Any) -> None:
        """Handle one message."""
        self._do("receive", sender, message)

    def on_connected(self, peer: Address) -> None:
        """Handle a stream that opened."""
        self._do("on_connected", peer)

    def on_closed(self, peer: Address) -> None:
        """Handle a stream that closed."""
        self._do("on_closed", peer)

    def _ask(self, verb: str, *args: Any) -> Any:
        """Call a verb; return a plain value."""
        return plain(self._do(verb, *args))

    def stop(self) -> None:
        """Let the class inside say goodbye, if it has a word for it."""
        if callable(getattr(self._inside, "stop", None)):
            self._do("stop")

    def _do(self, method: str, *args: Any) -> Any:
        return self._guard(method, getattr(self._inside, method), *args)

    def _guard(self, name: str, call: Callable[..., Any], *args: Any) -> Any:
        """Call into the class inside, with a new account of what it sends."""
        self._own.sends = self._own.timers = 0
        try:
            with TURNS:
                return call(*args)
        except RemoteProtocolError:
            raise  # the author's way to count what a peer must not say
        except (Exception, Endless) as error:
            self.failure = student_error(error, f"{self.inside.__name__}.{name}")
            raise self.failure from error


def examined(inside: type[Any], spec: ProtocolSpec) -> type[Examined]:
    """Return a class that drivers can run, with a student's class inside.

    Raises
    ------
    LabError
        If the class lacks a method of the protocol.
    """
    streams = ON_STREAMS if spec.carrier == "stream" else ()
    for method in (*ALWAYS, *streams, *spec.verbs):
        if not callable(getattr(inside, method, None)):
            reason = f"class {inside.__name__} has no method {method}: write it"
            raise LabError(reason)
    face = {"inside": inside, "__doc__": inside.__doc__}
    return with_face(Examined, inside.__name__, spec, face)


def with_face(
    kind: type[E], name: str, spec: ProtocolSpec, more: Mapping[str, Any]
) -> type[E]:
    """Return a class with all that drivers ask of a protocol's, by its `spec`."""
    verbs = {verb: partialmethod(kind._ask, verb) for verb in spec.verbs}
    face = {
        "codec": spec.codec, "carrier": spec.carrier, "Config": spec.config,
        "spec": spec, **verbs, **more,
    }  # fmt: skip
    return type(name, (kind,), face)


def address_of(value: Any) -> Address:
    """Return an address, rebuilt of built-in types.

    Raises `StudentError` if it is none: a host and a port.
    """
    if isinstance(value, tuple) and len(value) == 2:
        host, port = value
        if isinstance(host, str) and isinstance(port, int):
            return str(host), int(port)
    reason = (
        f"ctx.send takes the address of a peer first, such as one of self.view, not "
        f"{value!r}"
    )
    raise StudentError(reason)


def _listed(kinds: Iterable[type]) -> str:
    return " or ".join(f"a {one.__name__}" for one in kinds) or "nothing here"


# Loops: a call that does not come to its end is ended from outside.
#
# Code under examination cannot look at itself while it loops. So each call into it is
# a turn, and whoever can tell seconds looks whether it is still the same one.


class Endless(BaseException):
    """Is raised in a call that takes too long; no ``except Exception`` catches it."""


PATIENCE = 4
"""Looks at one call, a second apart, after which it is taken for endless; an honest one
takes milliseconds."""


class Turns:
    """The state of calls into code under test, as a watchdog sees it.

    `ended` is empty until a call fails to return; then it has the reason and the lines
    being run, and no more calls are made. `patience` is the timeout, see `PATIENCE`.
    `thread` is the thread of the last call. `is_watched` is true if a watchdog is
    already active, as where no thread can be started.
    """

    def __init__(self) -> None:
        self.ended: tuple[str, ...] = ()
        self.patience, self.thread, self.is_watched = PATIENCE, 0, False
        self._begun = self._now = self._seen = self._looks = 0

    def __enter__(self) -> None:
        if self.ended:
            raise NeverEnds(*self.ended)
        self.thread = threading.get_ident()
        self._begun += 1
        self._now = self._begun

    def __exit__(self, *_error: object) -> None:
        self._now = 0

    def is_stuck(self) -> bool:
        """Look at the call that goes on; return whether it has been there too often."""
        same = self._now != 0 and self._now == self._seen
        self._looks = self._looks + 1 if same else 0
        self._seen = self._now
        return self._looks >= self.patience


TURNS = Turns()

LOOK_S = 1.0


@contextmanager
def watched(patience: int = PATIENCE) -> Iterator[None]:
    """Look at calls from a thread beside them, and end one that does not end itself.

    `Endless` comes out of here if the call ends in the very moment of that.
    """
    if TURNS.is_watched:
        yield
        return
    TURNS.patience, is_over = patience, threading.Event()

    def look() -> None:
        while not is_over.wait(LOOK_S):
            if TURNS.is_stuck():
                thread, error = ctypes.c_ulong(TURNS.thread), ctypes.py_object(Endless)
                ctypes.pythonapi.PyThreadState_SetAsyncExc(thread, error)

    beside = threading.Thread(target=look, name="looks for loops", daemon=True)
    beside.start()
    try:
        yield
    finally:
        is_over.set()
        beside.join()
        TURNS.ended = ()  # what comes next may have been mended


# Failing code: what went wrong in a class under examination, in its author's words.

KIT = Path(__file__).parents[1]
MOST_FRAMES = 6
MOST_TEXT = 300

INSTEAD = {
    "random": "chance comes from self.ctx.rng",
    "time": "self.ctx.now() is the time, and self.ctx.after waits",
}
"""What a class uses in place of modules that it does not have."""


class StudentError(LabError):
    """Code under examination raised an error.

    Attributes
    ----------
    own_lines : str
        The lines of it that led there, the latest last; without the kit's.
    """

    def __init__(self, sentence: str, own_lines: str = "") -> None:
        super().__init__(sentence)
        self.own_lines = own_lines


class NotWritten(StudentError):
    """A part of the exercise still raises ``NotImplementedError``."""


class NeverEnds(StudentError):
    """A call did not come to its end; nothing else is called in that examination."""


def student_error(error: BaseException, where: str) -> StudentError:
    """Return the error to show to the author of code that raised `error`.

    `where` names what was called, such as ``Push.receive``.
    """
    if isinstance(error, StudentError):
        error.own_lines = error.own_lines or own_lines(error)
        return error
    lines = own_lines(error)
    if isinstance(error, Endless):
        sentence = f"{where} does not come to an end: does a loop never stop?"
        TURNS.ended = sentence, lines
        return NeverEnds(*TURNS.ended)
    if isinstance(error, NotImplementedError):
        sentence = f"{_innermost(error, where)} is not written yet"
        said = cut(str(error))
        return NotWritten(f"{sentence}: {said}" if said else sentence, lines)
    instead = INSTEAD.get(error.name or "") if isinstance(error, NameError) else None
    more = f"; {instead}" if instead and "." in where else ""
    return StudentError(f"{where} raised {named(error)}{more}", lines)


def _innermost(error: BaseException, where: str) -> str:
    """Return the name of the function that an error came from, in its class."""
    frames = traceback.extract_tb(error.__traceback__)
    owner = where.partition(".")[0]
    return f"{owner}.{frames[-1].name}" if frames and "." in where else where


def named(error: BaseException) -> str:
    """Return an exception's class and message, truncated for display.

    Examples
    --------
    >>> named(KeyError("n07"))
    "KeyError: 'n07'"
    """
    text = cut(str(error))
    name = type(error).__name__
    return f"{name}: {text}" if text else name


def own_lines(error: BaseException) -> str:
    """Return the lines of a traceback that are not the kit's, the latest last."""
    frames = traceback.extract_tb(error.__traceback__)
    theirs = [one for one in frames if not Path(one.filename).is_relative_to(KIT)]
    if isinstance(error, SyntaxError):
        theirs = []
    return "\n".join(
        f"in {one.name}, line {one.lineno}: {one.line or ''}".rstrip()
        for one in theirs[-MOST_FRAMES:]
    )


def cut(text: str) -> str:
    """Return a text as one truncated line."""
    line = " ".join(text.split())
    return line if len(line) <= MOST_TEXT else line[: MOST_TEXT - 3] + "..."
