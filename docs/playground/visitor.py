"""Turns a visitor's source into a protocol class, and finds the line of an error.

The refusals here explain what cannot work in a browser's virtual time. They are no
defense: the page's sandbox is.
"""

import ast
import builtins
import linecache
import re
import sys
import time
import traceback
from collections.abc import Iterator
from contextlib import contextmanager
from types import FrameType, ModuleType
from typing import Any, NoReturn

from p2pkit.core import LocalProtocolError, P2PError, Protocol
from p2pkit.core.error_reports import message_of
from p2pkit.scenes import scenario
from p2pkit.view.code.tracer import Runaway

MODULE = "listing"
FILE = f"{MODULE}.py"

MAX_IMPORT_INSTRUCTIONS = 1_000_000
"""Instructions that the source may run as it is imported; a listing runs hundreds."""

_NO_NETWORK = (
    "the playground runs in virtual time, and real sockets need an install: send with "
    "self.ctx.send(peer, message)"
)
_NO_THREADS = (
    "a browser has no threads or processes: run an async def method in the "
    "background with self.spawn(...)"
)
_NO_MODULE = (
    "the playground has no module {}: it has most of the standard library, "
    "p2pkit.core, msgspec, networkx and numpy; anything else needs an install, as do "
    "clusters on real sockets"
)
_REFUSED_MODULES = {
    **dict.fromkeys(("socket", "socketserver", "ssl"), _NO_NETWORK),
    **dict.fromkeys(("multiprocessing", "subprocess", "threading"), _NO_THREADS),
}

_UNSENDABLE = "cannot send this message"

_LINE_IN_TEXT = re.compile(
    rf'"{FILE}", line (\d+)|line (\d+) of {FILE}|loop forever, at line (\d+)'
)
"""A line in a traceback, in a crash's sentence, and in the message of `Runaway`."""


class EndlessLoop(BaseException):  # unlike `Runaway`, it ends the whole comparison
    """A loop of the scenario makes no progress."""


def load_class(source: str) -> type[Any]:
    """Run a source in a new module, and return the last protocol that it defines."""
    lines = [f"{one}\n" for one in re.split(r"\r\n|\r|\n", source)]
    linecache.cache[FILE] = len(source), None, lines, FILE
    tree = ast.parse(source, FILE)
    _refuse_patches(tree)
    code = compile(tree, FILE, "exec", dont_inherit=True)
    module = ModuleType(MODULE)
    sys.modules[MODULE] = module  # where annotations are resolved
    replaced = {"__import__": _import, "input": _input}
    vars(module)["__builtins__"] = vars(builtins) | replaced
    with _limited_instructions():
        exec(code, vars(module))
    protocols = [
        one
        for one in vars(module).values()
        if isinstance(one, type)
        if issubclass(one, Protocol) and one.__module__ == MODULE
    ]
    if not protocols:
        reason = (
            "this code defines no protocol: write a class that derives from "
            "p2pkit.core.Protocol"
        )
        raise LocalProtocolError(reason)
    kind = protocols[-1]
    if not hasattr(kind, "codec"):
        reason = (
            f"{kind.__name__} has no codec: list its messages in the class, as in "
            "codec = MsgpackCodec(Hello)"
        )
        raise LocalProtocolError(reason)
    return kind


def _refuse_patches(tree: ast.Module) -> None:
    """Raise if the source sets an attribute of something that it has imported."""
    nodes = list(ast.walk(tree))
    imported = {
        one.asname or one.name.partition(".")[0]
        for one in nodes
        if isinstance(one, ast.alias)
    }
    for one in nodes:
        match one:
            case ast.Name(name, ast.Store()) | ast.arg(name) | ast.ClassDef(name):
                imported.discard(name)  # it may mean something else
    for one in nodes:
        if isinstance(one, ast.Attribute) and not isinstance(one.ctx, ast.Load):
            target = ast.unparse(one)
            if target.partition(".")[0] in imported:
                reason = (
                    f"changing {target} would also change the original and all later "
                    f"runs, at line {one.lineno} of {FILE}: define your own instead"
                )
                raise LocalProtocolError(reason)


@contextmanager
def _limited_instructions() -> Iterator[None]:
    """Raise `Runaway` in the visitor's code if it runs too long inside the block."""
    count = 0

    def trace(frame: FrameType, _event: str, _value: Any) -> Any:
        nonlocal count
        if frame.f_code.co_filename != FILE:
            return None
        frame.f_trace_opcodes = True  # ``while True: pass`` reports no lines
        count += 1
        if count > MAX_IMPORT_INSTRUCTIONS:
            reason = f"this code seems to loop forever, at line {frame.f_lineno}"
            raise Runaway(reason)
        return trace

    previous = sys.gettrace()
    sys.settrace(trace)
    try:
        yield
    finally:
        sys.settrace(previous)


def _import(name: str, *args: Any, **kwargs: Any) -> ModuleType:
    if (why := _REFUSED_MODULES.get(name.partition(".")[0])) is not None:
        reason = f"cannot import {name}: {why}"
        raise ImportError(reason)
    if name == "time":
        module = ModuleType(name)
        vars(module).update(vars(time), sleep=_sleep)
        return module
    try:
        return builtins.__import__(name, *args, **kwargs)
    except ModuleNotFoundError as error:
        raise ModuleNotFoundError(_NO_MODULE.format(error.name or name)) from None


def _sleep(_seconds: float) -> NoReturn:
    reason = (
        "time.sleep would stop every node, and no virtual time would pass: write "
        "await self.sleep(seconds), in an async def method"
    )
    raise RuntimeError(reason)


def _input(_prompt: object = "") -> NoReturn:
    reason = (
        "input() has no keyboard here: give a public method a parameter, and the live "
        "view asks for it"
    )
    raise RuntimeError(reason)


def explain(error: BaseException) -> tuple[str, int | None]:
    """Return an error's message, and its line in the visitor's source if it has one."""
    name = type(error).__name__
    if isinstance(error, SyntaxError) and error.filename in (FILE, scenario.FILE):
        return f"{name}: {error.msg}", error.lineno if error.filename == FILE else None
    is_ours = isinstance(error, (P2PError, Runaway, EndlessLoop))
    text = str(error) if is_ours else f"{name}: {message_of(error)}"
    if isinstance(error, ModuleNotFoundError) and error.name:  # p2pkit imports it
        text = _NO_MODULE.format(error.name)
    return text, line_in("".join(traceback.format_exception(error)))


def line_in(text: str) -> int | None:
    """Return the last line of the visitor's source that a text names."""
    found = _LINE_IN_TEXT.findall(text)
    return int("".join(found[-1])) if found else None


def definition_line(text: str) -> int | None:
    """Return the line of the class, method or topology that an error's text names.

    A wrong definition fails in the code that uses it, so no traceback has its line.
    """
    if _UNSENDABLE in text:  # the message is wrong, not the method that returned it
        return None
    try:
        tree = ast.parse("".join(linecache.getlines(FILE)))
    except SyntaxError, ValueError:
        return None
    classes = [node for node in tree.body if isinstance(node, ast.ClassDef)]
    for kind in reversed(classes):
        for member in kind.body:
            match member:
                case ast.FunctionDef(name) | ast.AsyncFunctionDef(name):
                    if re.search(rf"\b{kind.name}\.{name}\b", text):
                        return member.lineno
                case ast.Assign([ast.Name("topology")], value):
                    if f"topology {ast.unparse(value)}" in text:
                        return member.lineno
        if text.startswith(f"{kind.name} "):
            return kind.lineno
    return None


def scenario_line_of(error: BaseException) -> int | None:
    """Return the line of the scenario at which an error was raised, if any."""
    text = "".join(traceback.format_exception(error))
    found = re.findall(rf'"{scenario.FILE}", line (\d+)', text)
    return int(found[-1]) if found else None
