"""Turns an ``async def`` method into one that starts a task."""

import inspect
import sys
from collections.abc import Callable
from functools import lru_cache, wraps
from types import FunctionType
from typing import Any

from p2pkit.core.addresses import Id
from p2pkit.introspection.call_sites import (
    AWAITED,
    DISCARDED,
    INSPECTED,
    STORED,
    CallSite,
)
from p2pkit.introspection.functions import nested_code, own_functions
from p2pkit.introspection.type_hints import signature
from p2pkit.introspection.user_code import PACKAGE_DIR

_HAND_OVERS = frozenset({"create_task", "ensure_future", "run_coroutine_threadsafe"})
"""The functions with which a program gives a coroutine to asyncio."""


def as_task(method: Callable[..., Any]) -> Callable[..., Any]:
    """Return a method that starts the ``async`` one, and returns its task."""

    # It reads the method from its own attributes, since IPython's autoreload updates
    # those of a function, but not its closure.
    @wraps(method)
    def start(self: Any, /, *args: Any, **kwargs: Any) -> Any:
        tasks = self._async_tasks
        site = tasks.check_site(sys._getframe(1), wrapper.__name__)
        coroutine = wrapper.__wrapped__(self, *args, **kwargs)
        if tasks.current is not None:
            try:
                task = tasks.start(coroutine, None, site)
            except RecursionError:
                coroutine.close()  # or Python also warns that it was never awaited
                raise
            if site.use != AWAITED:
                tasks.expect_use(task)
            return task
        if getattr(self.ctx, "runs_on_asyncio", False) and _is_for_asyncio(self, site):
            return coroutine
        return tasks.start(coroutine, wrapper.target_of(args, kwargs), site)

    wrapper: Any = start
    wrapper.is_task = True
    wrapper.target_of = _target_reader(method)
    return start


def _target_reader(method: Callable[..., Any]) -> Callable[[Any, Any], int | None]:
    """Return a function that extracts the key from the arguments of a call.

    That function returns 0 if the call has no key, and None if the method is private.
    """
    if method.__name__.startswith("_"):
        return lambda _args, _kwargs: None
    parameters = list(signature(method).parameters.values())[1:]
    keys = [
        parameter.name for parameter in parameters if parameter.annotation in (Id, "Id")
    ]
    names = [parameter.name for parameter in parameters]

    def target_of(args: tuple[Any, ...], kwargs: dict[str, Any]) -> int:
        arguments = dict(zip(names, args, strict=False)) | kwargs
        key = arguments.get(keys[0]) if keys else None
        return int(key) if isinstance(key, int) else 0

    return target_of


def _is_for_asyncio(protocol: object, site: CallSite) -> bool:
    """Return whether a call outside any task is for asyncio, and must not be started.

    It is if asyncio code awaits it, or if the program starts tasks of asyncio.
    """
    if site.use in (DISCARDED, INSPECTED, STORED):
        return False
    if site.code.co_filename.startswith(PACKAGE_DIR):
        return False
    if site.use == AWAITED or {"asyncio", *_HAND_OVERS} & {*site.code.co_names}:
        return True
    kind: type = type(protocol)
    return _starts_asyncio_tasks(kind)


@lru_cache(maxsize=64)
def _starts_asyncio_tasks(kind: type) -> bool:
    for function in own_functions(kind):
        named = [function.__globals__.get(name) for name in function.__code__.co_names]
        helpers = [target for target in named if isinstance(target, FunctionType)]
        for helper_class in filter(inspect.isclass, named):
            helpers += own_functions(helper_class)
        for candidate in (function, *helpers):
            if any(
                _HAND_OVERS & {*code.co_names}
                for code in nested_code(candidate.__code__)
            ):
                return True
    return False
