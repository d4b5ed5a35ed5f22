"""Runs in which the properties hold for the wrong reason, and so show nothing."""

import dis
import inspect
import re
import sys
from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from functools import lru_cache
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from weakref import WeakKeyDictionary

from p2pkit.core import Record
from p2pkit.core._attributes import dotted_attributes, form_of
from p2pkit.core.error_reports import LIBRARY_DIRS
from p2pkit.core.trace import kept
from p2pkit.observe.verdict import Verdict

NETWORK_ERROR = re.compile(r"Connect|Timeout|BrokenPipe|EOF|IncompleteRead|gaierror")
"""Matches the classes of error with which a fault may end a task of a right program."""

TaskErrors = dict[str, list[Record]]
"""The `BackgroundError` records of a run, by the error's class and line."""

IGNORED_PACKAGES = frozenset({"p2pkit", *sys.stdlib_module_names}) - {
    "__main__",
    "types",
}
"""Packages whose classes are not the user's."""

_SHARED = WeakKeyDictionary[type, set[str]]()
"""The attributes that runs changed, by protocol; a replay would not change them."""


def class_state(protocol: type) -> dict[str, str]:
    """Return the data in the attributes of the user's classes, as text by name."""
    data = {
        f"{cls.__name__}:{name}": value
        for cls in _user_classes(protocol)
        for name, value in vars(cls).items()
        if not (name[:2] == "__" or callable(value) or _is_library_object(value))
    }
    attributes = dotted_attributes(SimpleNamespace(**data))
    return {name: repr(value) for name, value in attributes.items()}


def _is_library_object(value: Any) -> bool:
    """Return whether a value is one, such as a codec, that nodes share by design."""
    package = type(value).__module__.partition(".")[0]
    return package in IGNORED_PACKAGES and form_of(type(value)) in ("object", "text")


@lru_cache(maxsize=8)
def _user_classes(protocol: type[Any]) -> list[type[Any]]:
    """Return a protocol's own classes, and those that their methods refer to."""
    classes = list[type[Any]]()
    todo = list(protocol.__mro__)
    for cls in todo:
        if cls in classes or cls.__module__.partition(".")[0] in IGNORED_PACKAGES:
            continue
        classes.append(cls)
        functions = filter(inspect.isfunction, vars(cls).values())
        for method in map(inspect.unwrap, functions):
            names = method.__code__.co_names if inspect.isfunction(method) else ()
            used = [method.__globals__.get(name) for name in names]
            for module in filter(inspect.ismodule, used.copy()):
                used += map(vars(module).get, names)
            for helper in filter(inspect.isclass, used):
                # An installed library may keep caches in its classes.
                if not _is_dependency(helper.__module__, cls.__module__):
                    todo += helper.__mro__
    return classes


def _is_dependency(module: str, importer: str) -> bool:
    """Return whether a module belongs to a library that another module uses."""
    file = getattr(sys.modules.get(module), "__file__", None)
    if module == importer or not file:
        return False
    if file.startswith(LIBRARY_DIRS):
        return True
    is_same_package = module.partition(".")[0] == importer.partition(".")[0]
    return not is_same_package and _has_install_record(module, Path(file))


@lru_cache(maxsize=256)
def _has_install_record(module: str, file: Path) -> bool:
    """Return whether an installer has put a module there, as ``pip --target`` does.

    An editable install lists no modules, and may be the user's own project.
    """
    depth = module.count(".") + (file.stem == "__init__")
    if depth >= len(file.parents):
        return False
    root = file.parents[depth]
    entry = f"\n{file.relative_to(root).as_posix()},".encode()
    with suppress(OSError):  # an unreadable record proves nothing
        records = root.glob("*.dist-info/RECORD")
        return any(entry in b"\n" + record.read_bytes() for record in records)
    return False


def shared_state(
    protocol: type[Any], before: dict[str, str], accepted: Collection[str]
) -> Iterator[Verdict]:
    """Yield an inconclusive verdict if a class attribute differs from `before`.

    `accepted` names attributes that may change, as ``Class.attribute``.
    """
    for name, value in class_state(protocol).items():
        if before.get(name) != value:
            attribute = name.partition(".")[0].replace(":", ".")
            _SHARED.setdefault(protocol, set()).add(attribute)
    if changed := sorted(_SHARED.get(protocol, set()).difference(accepted)):
        detail = (
            f"The class attribute {changed[0]} changed. All nodes share it without a "
            "message, and it survives crashes: set it on self in __init__. If it is "
            "harmless, such as a library's cache, pass "
            f"accept_shared={[*accepted, changed[0]]} to the Trial."
        )
        if changed[1:]:
            detail += f" These changed too: {', '.join(changed[1:])}."
        yield Verdict("each node has its own state", 0, 0, detail)


@lru_cache(maxsize=16)
def _has_own_state(protocol: Any) -> bool:
    members = (member for base in protocol.__mro__ for member in vars(base).values())
    methods = filter(inspect.isfunction, members)
    steps = (step for method in methods for step in dis.get_instructions(method))
    assigned = (step.argval for step in steps if step.opname == "STORE_ATTR")
    return hasattr(protocol, "state") or "state" in assigned


class StateReads:
    """Watches `Node.state`, which a property may mistake for the protocol's state."""

    def __init__(self, protocol: Any) -> None:
        self.protocol = protocol
        self.caveat = ""
        self.is_mistaken = False

    def __call__(self, state: str) -> str:
        """Return the state, watched if the protocol has a `state` of its own."""
        if not _has_own_state(self.protocol):
            return state
        self.caveat = (
            "a property read node.state, which is 'alive', 'paused' or 'dead': "
            f"for {self.protocol.__name__}.state, use node.inspect()['state']"
        )
        watched = _WatchedState(state)
        watched.reads = self
        return watched


class _WatchedState(str):
    """A node's state that notices a comparison with a value that it never has."""

    reads: StateReads
    __hash__ = str.__hash__

    def __eq__(self, other: object) -> bool:
        self.reads.is_mistaken |= str(other) not in ("alive", "paused", "dead", "None")
        return str(self) == other

    def __ne__(self, other: object) -> bool:
        return not self == other


def task_errors(trace: Iterable[Record]) -> TaskErrors:
    """Return the expected errors that ended tasks of an asyncio program."""
    errors: TaskErrors = {}
    for record in kept(trace):
        event: Any = record.event
        if type(event).__name__ == "BackgroundError":
            name = f"{event.error.partition(':')[0]} {event.where}".strip()
            errors.setdefault(name, []).append(record)
    return errors


def dead_tasks(
    protocol: type[Any], errors: TaskErrors, nodes: int, calm_until_s: float
) -> Iterator[Verdict]:
    """Yield an inconclusive verdict for each task that died on every node.

    Network errors count only if they came once on each node and before any fault, as
    a task per connection or per message may die of them often.
    """
    for name, records in errors.items():
        kind = name.partition(" ")[0]
        expected = (error.__name__ for error in protocol.expected_errors)
        is_excused = kind != "OSError" and kind in expected
        if NETWORK_ERROR.search(kind):
            is_excused |= "Timeout" in kind or len(records) > nodes
            is_excused |= records[-1].at_s >= calm_until_s
        if not is_excused and len({record.node for record in records}) >= nodes:
            detail = (
                f"A task died on every node, of {name}. If that is harmless, name the "
                "error's own class in the adapter's expected_errors."
            )
            yield Verdict("background tasks keep running", 0, 0, detail)
