"""Warnings about mistakes in a user's class that raise no error at their own line."""

import dis
import logging
import warnings
from collections.abc import Iterator
from functools import lru_cache
from inspect import getattr_static, iscoroutinefunction
from itertools import pairwise
from time import sleep
from types import CodeType, FunctionType, ModuleType
from typing import Any

from p2pkit.core import Reply
from p2pkit.introspection.call_sites import start_of
from p2pkit.introspection.functions import nested_code, own_functions
from p2pkit.introspection.type_hints import signature
from p2pkit.introspection.user_code import is_user_file


def warn_of_mistakes(kind: type, *, is_virtual: bool) -> None:
    """Warn of ``time.sleep``, unreturned replies, and a `receive` that cannot work."""
    _warn_of_sleep(kind, is_virtual=is_virtual)
    for reason in _unreturned_replies(kind):
        _log_once(kind, reason)
    _warn_of_receive(kind)


def _warn_of_receive(kind: type) -> None:
    """Warn if `receive` cannot take a sender and a message."""
    receive = getattr_static(kind, "receive", None)
    if not isinstance(receive, FunctionType):
        return
    try:
        signature(receive, follow_wrapped=False).bind("self", "sender", "message")
    except TypeError:
        reason = (
            f"{receive.__qualname__} in line {receive.__code__.co_firstlineno} has the "
            f"parameters {signature(receive)}: write def receive(self, sender, message)"
        )
        _log_once(kind, reason)


def _warn_of_sleep(kind: type, *, is_virtual: bool) -> None:
    """Warn of each ``time.sleep`` in an ``async`` method of the user's class.

    A plain method may sleep on purpose, to imitate slow work. That is only logged, and
    only in virtual time, where it has no effect.
    """
    for function, line in _sleeps_of(kind):
        reason = (
            f"{function.__qualname__} calls time.sleep in line {line}, and no message "
            "or timer arrives meanwhile: write await self.sleep(seconds), in an async "
            "def method"
        )
        if iscoroutinefunction(function):
            file = function.__code__.co_filename
            warnings.warn_explicit(reason, UserWarning, file, line)
        elif is_virtual:
            _log_once(kind, reason)


@lru_cache(maxsize=64)
def _log_once(kind: type, reason: str) -> None:
    logging.getLogger("p2pkit").warning(reason)


@lru_cache(maxsize=64)  # a trial creates a cluster for every seed
def _sleeps_of(kind: type) -> list[tuple[FunctionType, int]]:
    return [
        (function, line)
        for function in own_functions(kind)
        if is_user_file(function.__code__.co_filename)
        for code in nested_code(function.__code__)
        for line in _lines_with_sleep(code, function.__globals__)
    ]


def _lines_with_sleep(code: CodeType, scope: dict[str, Any]) -> Iterator[int]:
    imported = {"time"} & {*code.co_names} & {*code.co_varnames}
    for step, following in pairwise(dis.get_instructions(code)):
        value = scope.get(step.argval) if step.opname == "LOAD_GLOBAL" else None
        is_time = isinstance(value, ModuleType) and value.__name__ == "time"
        is_time |= step.opname.startswith("LOAD_FAST") and step.argval in imported
        if value is sleep or (is_time and following.argval == "sleep"):
            yield (step.positions and step.positions.lineno) or code.co_firstlineno


@lru_cache(maxsize=64)
def _unreturned_replies(kind: type) -> list[str]:
    mistakes = []
    for function in own_functions(kind):
        steps = list(dis.get_instructions(function))
        for index, (call, following) in enumerate(pairwise(steps)):
            if not call.opname.startswith("CALL") or following.opname != "POP_TOP":
                continue
            # The instructions of the callee begin where those of the call do.
            callee = [
                step for step in steps[:index] if start_of(step) == start_of(call)
            ]
            names = [step.argval for step in callee if step.opname.startswith("LOAD_")]
            called = (
                function.__globals__.get(str(names[0])) if len(names) == 1 else None
            )
            if isinstance(called, type) and issubclass(called, Reply):
                line = call.positions and call.positions.lineno
                mistakes.append(
                    f"{function.__qualname__} creates {called.__name__}(...) in line "
                    f"{line}, but does not return it: put return before it"
                )
    return mistakes
