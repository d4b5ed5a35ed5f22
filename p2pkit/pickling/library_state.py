"""Tells a library's settings from the state that it keeps for its own process.

Both may differ between two processes. The library's source says which is which: state
is what its own functions assign, or what it computes from the pid, a clock or an RNG.
"""

import ast
import inspect
import linecache
import sys
from collections import defaultdict
from collections.abc import Iterable, Iterator
from importlib.util import resolve_name
from types import FunctionType, ModuleType
from typing import Any, NamedTuple

from p2pkit.introspection.user_code import variables_of

_RANDOM_MODULES = ("random.", "secrets.", "numpy.random.")
_PER_PROCESS_CALLS = frozenset({
    "getpid", "getppid", "get_ident", "get_native_id", "current_process", "id", "hash",
    "urandom", "uuid1", "uuid4", "uuid6", "uuid7", "mkdtemp", "mkstemp", "mktemp",
    "TemporaryDirectory", "NamedTemporaryFile", "getsockname", "now", "utcnow", "time",
    "time_ns", "monotonic", "monotonic_ns", "perf_counter", "perf_counter_ns",
})  # fmt: skip
"""Functions of the standard library whose result differs in each process."""

_FUNCTIONS = ast.FunctionDef, ast.AsyncFunctionDef


class _Source(NamedTuple):
    """What a file does with the variables of its module and its classes."""

    literals: set[str]  # bound to a literal
    rebound: set[str]  # declared global, or assigned as an attribute
    bindings: dict[str, list[ast.AST]]  # the expressions, functions and imports


_sources: dict[str, _Source] = {}  # by file


def is_setting(module: str, key: str) -> bool:
    """Return whether a variable is there for users to set, not for the library."""
    is_private = key.startswith("_")
    if key.isupper() and not is_private:
        return True
    source = _source_of(module)
    return key not in source.rebound and (not is_private or key in source.literals)


def is_per_process(module: str, key: str) -> bool:
    """Return whether a variable is computed from the pid, a clock or an RNG."""
    return _has_such_source(module, key, set())


def _has_such_source(module: str, key: str, seen: set[tuple[str, str]]) -> bool:
    """Return whether a variable's value, or a function's result, is per process."""
    if (module, key) in seen:
        return False
    seen.add((module, key))
    for binding in _source_of(module).bindings.get(key, ()):
        for node in ast.walk(binding):
            if isinstance(node, ast.Call) and _is_per_process_call(module, node.func):
                return True
            for home, name in _references(module, key, node):
                is_python = home.partition(".")[0] in sys.stdlib_module_names
                if not is_python and _has_such_source(home, name, seen):
                    return True
    return False


def _is_per_process_call(module: str, function: ast.expr) -> bool:
    value = _resolve(module, function)
    written = ast.unparse(function)
    home = getattr(value, "__module__", None)
    if not home:  # a compiled method
        home = type(getattr(value, "__self__", None)).__module__.lstrip("_")
    if f"{home}.".startswith(_RANDOM_MODULES) or written.startswith(_RANDOM_MODULES):
        return True
    if isinstance(value, FunctionType) and home not in sys.stdlib_module_names:
        return value.__name__ == "current_process"
    name = getattr(value, "__name__", written.rpartition(".")[2])
    return name in _PER_PROCESS_CALLS


def _references(module: str, key: str, node: ast.AST) -> Iterator[tuple[str, str]]:
    """Yield the module and name of each variable that a node of `key`'s code reads."""
    match node:
        case ast.Name(name, ast.Load()):
            yield module, name
        case ast.Attribute(owner, name):
            if type(value := _resolve(module, owner)) is ModuleType:
                yield value.__name__, name
        case ast.ImportFrom(origin, aliases, level):
            package = variables_of(module).get("__package__")
            if package or not level:
                home = resolve_name("." * level + (origin or ""), package)
                yield from ((home, x.name) for x in aliases if _bound(x) == key)


def _resolve(module: str, node: ast.expr) -> Any:
    """Return the value of a dotted name, or None; runs no code of the library."""
    match node:
        case ast.Name(name):
            return variables_of(module).get(name)
        case ast.Attribute(owner, name):
            return inspect.getattr_static(_resolve(module, owner), name, None)
    return None


def _bound(alias: ast.alias) -> str:
    return alias.asname or alias.name


def _source_of(module: str) -> _Source:
    file = variables_of(module).get("__file__") or ""
    parse_files([file])
    return _sources[file]


def parsed_files() -> list[str]:
    """Return the files whose source this process has needed."""
    return list(_sources)


def parse_files(files: Iterable[str]) -> None:
    """Read the source of some files, unless that is done; forks then need not."""
    for file in files:
        if file not in _sources:
            _sources[file] = _parse(file)


def _parse(file: str) -> _Source:
    tree = ast.parse("".join(linecache.getlines(file)) if file.endswith(".py") else "")
    source = _Source(set(), set(), defaultdict(list))
    for node in ast.walk(tree):
        match node:
            case ast.Global(names):
                source.rebound.update(names)
            case ast.Attribute(ast.Name("self"), _, ast.Store()):
                pass
            case ast.Attribute(_, name, ast.Store()):
                source.rebound.add(name)
            case ast.Assign([ast.Name(name)], ast.Constant()) | ast.AnnAssign(
                ast.Name(name), _, ast.Constant()
            ):
                source.literals.add(name)
    for name, binding, is_local in _bindings(tree, is_local=False):
        if not is_local or name in source.rebound:
            source.bindings[name].append(binding)
    return source


def _bindings(node: ast.AST, *, is_local: bool) -> Iterator[tuple[str, ast.AST, bool]]:
    """Yield each name that is bound, what it is bound to, and if inside a function."""
    for child in ast.iter_child_nodes(node):
        if isinstance(child, ast.Assign | ast.AnnAssign) and child.value:
            for part in ast.walk(child):
                if isinstance(part, ast.Name) and isinstance(part.ctx, ast.Store):
                    yield part.id, child.value, is_local
        elif isinstance(child, ast.ImportFrom):
            yield from ((_bound(alias), child, is_local) for alias in child.names)
        elif isinstance(child, _FUNCTIONS):
            yield child.name, child, is_local
            yield from _bindings(child, is_local=True)
        elif not isinstance(child, ast.expr):
            yield from _bindings(child, is_local=is_local)
