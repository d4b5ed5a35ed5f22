"""Makes IPython's ``%autoreload`` replace struct classes, which it cannot edit.

IPython updates a class in place, by assigning to its attributes. But the fields and
defaults of a msgspec struct are fixed when the class is made, and an assignment hides
the field of every instance. So an edit of a field reloads the whole module, and the
new class takes the place of the old one wherever a module or a class names it, and in
the user's tables, such as ``{Ask: handler}``.

This wraps three functions of IPython. A metaclass for our structs would not cover the
user's plain structs, and would conflict with a metaclass of the user's.
"""

import ast
import sys
import tokenize
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import cache, partial, partialmethod, reduce, singledispatchmethod
from operator import is_not, or_
from types import FunctionType, MappingProxyType, ModuleType, UnionType
from typing import Any, get_args

import msgspec

from p2pkit.introspection.attributes import SCALARS, is_read_by_vars
from p2pkit.introspection.type_hints import annotation_parts, get_annotations
from p2pkit.introspection.user_code import is_library_module
from p2pkit.runtime.notebooks import ipython_shell

_OUTDATED = "_p2pkit_outdated"
"""The attribute that names an edited struct; subclasses and copies have it too."""

_replaced: dict[type, type] = {}  # old and new classes, during a reload
_reloaded: set[str] = set()  # the modules that have run again


def adapt_autoreload(codec_class: type) -> None:
    """Adapt the extension now and after each cell, which may have loaded it."""
    if events := getattr(ipython_shell(), "events", None):
        events.register("post_execute", lambda: _wrap_extension(codec_class))
        _wrap_extension(codec_class)


def is_earlier_version(old: type, new: type) -> bool:
    """Return whether two classes come from one definition in a reloaded module."""
    is_same_module = old.__module__ == new.__module__ != "__main__"
    return is_same_module and old.__qualname__ == new.__qualname__


def outdated_error(kind: type) -> str:
    """Return advice if a struct was built on one that was edited; empty otherwise."""
    if edited := getattr(kind, _OUTDATED, ""):
        return (
            f"{kind.__qualname__} was defined before {edited} was reloaded, and has "
            "its old fields: run its cell again, or save its file again"
        )
    return ""


def _wrap_extension(codec_class: type) -> None:
    extension: Any = sys.modules.get("IPython.extensions.autoreload")
    if extension is None or isinstance(extension.superreload, partial):
        return
    extension.superreload = partial(_reload, extension.superreload, codec_class)
    extension.update_generic = partial(_update, extension.update_generic)
    patcher = getattr(extension, "DeduperReloader", None)  # since IPython 9
    if patcher and isinstance(vars(patcher).get("maybe_reload_module"), FunctionType):
        patcher.maybe_reload_module = partialmethod(_patch, patcher.maybe_reload_module)


def _patch(patcher: Any, patch: Any, module: ModuleType) -> bool:
    """Let IPython patch a module without running it, unless that would lose an edit."""
    name = module.__name__
    own = [x for x in _subclasses(object) if vars(x).get("__module__") == name]
    if module.__file__ and any(_is_struct(x) or hasattr(x, "codec") for x in own):
        old_source = patcher.source_by_modname.get(name, "")
        with tokenize.open(module.__file__) as file:
            new_source = file.read()
        # A patch reaches only the newest classes, and cells still hold the first ones.
        if name in _reloaded or _definitions(old_source) != _definitions(new_source):
            patcher.source_by_modname[name] = new_source
            return False
    return bool(patch(patcher, module))


def _definitions(source: str) -> list[str] | None:
    """Return the assignments that may decide a struct's fields; None if invalid."""
    try:
        body = ast.parse(source).body
    except SyntaxError:  # the reload reports it
        return None
    nodes = [node for statement in body for node in _outside_functions(statement)]
    names = [node for node in nodes if isinstance(node, ast.Name)]
    used = {name.id for name in names if isinstance(name.ctx, ast.Load)}
    definitions = []
    for node in nodes:
        match node:
            case ast.Assign([ast.Name(name)]) | ast.AnnAssign(ast.Name(name)) if (
                node in body and name not in used
            ):
                pass  # a constant that only functions read
            case ast.Assign() | ast.AnnAssign() | ast.FunctionDef(name="__post_init__"):
                definitions.append(ast.dump(node))
            case ast.ClassDef(name, bases, keywords):  # IPython ignores edits of these
                definitions += [name, *map(ast.dump, [*bases, *keywords])]
    return definitions


def _outside_functions(node: ast.AST) -> Iterator[ast.AST]:
    yield node
    if not isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
        for child in ast.iter_child_nodes(node):
            yield from _outside_functions(child)


def _update(update: Any, old: Any, new: Any) -> bool:
    """Update an object in place; return False if IPython must replace it instead."""
    if _is_task(old) or _is_task(new):
        return _update_task(update, old, new)
    if not _is_struct(old):
        return bool(update(old, new))
    if _is_struct(new) and old is not new and is_earlier_version(old, new):
        _replaced[old] = new
        if _fields(old) != _fields(new):
            setattr(old, _OUTDATED, new.__qualname__)
        for name, value in vars(new).items():  # for old instances and subclasses
            is_generated = name.startswith("__") and not callable(value)
            if is_generated or name in old.__struct_fields__ + new.__struct_fields__:
                continue
            is_updated = name in vars(old) and _update(
                update, getattr(old, name), getattr(new, name)
            )
            if not is_updated:
                setattr(old, name, value)
    return False


def _update_task(update: Any, old: Any, new: Any) -> bool:
    """Update an ``async`` method inside its wrapper, where `super` keeps its class."""
    if not (_is_task(new) and isinstance(old, FunctionType)):
        return False
    # IPython's patch leaves the method's own code in place of the wrapper's.
    is_wrapper = old.__code__ is new.__code__
    method = vars(old)["__wrapped__"] if is_wrapper else old
    if method.__code__.co_freevars != new.__wrapped__.__code__.co_freevars:
        return False
    vars(old)["target_of"] = new.target_of
    return bool(update(method, new.__wrapped__))


def _is_task(value: Any) -> bool:
    return (
        type(value) is FunctionType and {"is_task", "target_of"} <= vars(value).keys()
    )


def _fields(kind: Any) -> str:
    """Describe the fields as text, since a reload makes their types anew."""
    annotations = [get_annotations(base) for base in kind.__mro__]
    return repr((kind.__struct_fields__, kind.__struct_defaults__, annotations))


def _reload(reload: Any, codec_class: type, *args: Any, **kwargs: Any) -> Any:
    """Reload a module, and then replace its old structs everywhere."""
    try:
        module = reload(*args, **kwargs)
        _reloaded.add(module.__name__)
        if _replaced:
            _replace_references(codec_class)
        return module
    finally:
        _replaced.clear()


def _replace_references(codec_class: type) -> None:
    modules = [x for x in list(sys.modules.values()) if type(x) is ModuleType]
    classes = _subclasses(object)
    is_library = cache(is_library_module)
    seen: dict[int, tuple[Any, Any]] = {}
    for owner in (*modules, *classes):
        home = vars(owner).get(
            "__name__" if type(owner) is ModuleType else "__module__"
        )
        is_users = type(home) is str and home in sys.modules and not is_library(home)
        for name, value in list(vars(owner).items()):
            if _is_replaced(value):
                setattr(owner, name, _replaced[value])
            elif issubclass(type(value), codec_class):
                value._replace_types(_replaced)
            elif is_users and not name.startswith("__"):
                with suppress(RecursionError):  # a long chain of data is no table
                    if (new := _with_new_classes(value, seen)) is not value:
                        setattr(owner, name, new)
    for kind in filter(_is_struct, classes - _replaced.keys()):
        for annotation in get_annotations(kind).values():
            for part in filter(_is_replaced, annotation_parts(annotation)):
                setattr(kind, _OUTDATED, part.__qualname__)


def _with_new_classes(value: Any, seen: dict[int, tuple[Any, Any]]) -> Any:
    """Return a table without old structs: the same object, if it can be edited.

    `seen` has the earlier values and their results, by id.
    """
    if type(value) in SCALARS:
        return value
    if _is_replaced(value):
        return _replaced[value]
    if id(value) not in seen:
        seen[id(value)] = value, value  # it may contain itself
        seen[id(value)] = value, _edited(value, partial(_with_new_classes, seen=seen))
    return seen[id(value)][1]


def _edited(table: Any, convert: Callable[[Any], Any]) -> Any:
    kind = type(table)
    if issubclass(kind, dict):
        old = [*table, *table.values()]
        if any(map(is_not, old, new := list(map(convert, old)))):
            pairs = list(zip(new, new[len(table) :], strict=False))
            table.clear()
            table.update(dict(pairs))
    elif kind in (list, set, tuple, frozenset, UnionType):
        old = list(get_args(table) if kind is UnionType else table)
        if any(map(is_not, old, new := list(map(convert, old)))):
            if kind in (tuple, frozenset, UnionType):
                return reduce(or_, new) if kind is UnionType else kind(new)
            kind.__init__(table, new)
    elif kind is singledispatchmethod:
        convert(table.dispatcher)
    elif kind is FunctionType:
        registry = vars(table).get("registry")  # of `functools.singledispatch`
        if type(registry) is MappingProxyType:
            for struct in filter(_is_replaced, list(registry)):
                table.register(_replaced[struct], registry[struct])
    elif is_read_by_vars(kind) and not is_library_module(kind.__module__):
        convert(vars(table))
    return table


def _subclasses(kind: type) -> set[type]:
    direct: list[type] = type.__subclasses__(kind)
    return set(direct).union(*map(_subclasses, direct))


def _is_struct(value: Any) -> bool:
    # Unlike `isinstance`, this runs no code of a lazy object.
    return issubclass(type(value), msgspec.StructMeta)


def _is_replaced(value: Any) -> bool:
    return _is_struct(value) and value in _replaced
