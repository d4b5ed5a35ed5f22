"""Which members of p2pkit's classes a page uses, also of classes that it never names.

After ``with measure_cost(cluster) as cost``, ``cost.calls()`` is a method of `Cost`.
The annotations in p2pkit's source say so. The inference ignores scopes and the order
of statements, and takes a container for its items: a ``list[Node]`` is a `Node`.
"""

import ast
import functools
import inspect
import re
import sys
from collections import defaultdict
from collections.abc import Iterator, Mapping
from importlib import import_module
from typing import Any

from p2pkit.core import Protocol

Types = set[Any]
"""The classes and modules of p2pkit that an expression may stand for."""
COLLECTING_BUILTINS = {"dict", "enumerate", "list", "reversed", "sorted", "zip"}
DICT_VIEWS = {"items", "values"}


def is_ours(value: Any) -> bool:
    """Return whether a class or a function is defined in p2pkit."""
    return str(getattr(value, "__module__", "")).startswith("p2pkit.")


@functools.cache
def nodes_in(module: str) -> list[ast.AST]:
    return list(ast.walk(ast.parse(inspect.getsource(sys.modules[module]))))


@functools.cache
def global_of(module: str, name: str) -> Any:
    """Return a module's global, even if it is imported only for type checkers."""
    if name in vars(sys.modules[module]):
        return vars(sys.modules[module])[name]
    for node in nodes_in(module):
        if isinstance(node, ast.ImportFrom) and str(node.module).startswith("p2pkit"):
            for alias in node.names:
                if name == (alias.asname or alias.name):
                    return getattr(import_module(node.module), alias.name, None)
    return None


def classes_in(annotation: str, module: str) -> Types:
    """Return the classes of p2pkit that an annotation in `module` names."""
    values = [global_of(module, word) for word in re.findall(r"\w+", annotation)]
    return {value for value in values if inspect.isclass(value) and is_ours(value)}


def attributes_set_in(method: ast.FunctionDef) -> Iterator[tuple[str, str]]:
    """Yield each attribute that a method assigns, with the text of its type."""
    parameters = {
        node.arg: ast.unparse(node.annotation)
        for node in ast.walk(method.args)
        if isinstance(node, ast.arg) and node.annotation
    }
    for node in ast.walk(method):
        match node:
            case ast.AnnAssign(ast.Attribute(ast.Name("self"), name), annotation):
                yield name, ast.unparse(annotation)
            case ast.Assign([ast.Attribute(ast.Name("self"), name)], value):
                source = ast.unparse(getattr(value, "func", value))
                yield name, parameters.get(source, source)


@functools.cache
def declared_in(kind: type) -> dict[str, str]:
    """Return the members that a class itself declares, with the text of their types."""
    members: dict[str, str] = {}
    for node in nodes_in(kind.__module__):
        if not (isinstance(node, ast.ClassDef) and node.name == kind.__name__):
            continue
        for statement in node.body:
            match statement:
                case ast.AnnAssign(ast.Name(name), annotation):
                    members[name] = ast.unparse(annotation)
                case ast.FunctionDef(name) | ast.AsyncFunctionDef(name):
                    returns = ast.unparse(statement.returns or ast.Constant(None))
                    members[name] = f"{members.get(name, '')} {returns}"
                    if name == "__init__":
                        members = dict(attributes_set_in(statement)) | members
    return dict.fromkeys(vars(kind), "") | members


def declaring_class(kind: type, member: str) -> type | None:
    """Return the class of p2pkit from which `kind` has a member, or None."""
    bases = filter(is_ours, kind.__mro__)
    return next((base for base in bases if member in declared_in(base)), None)


def overrides_a_library(kind: type, member: str) -> bool:
    """Return whether a base class from a library, such as scapy, has the member."""
    return any(member in vars(base) for base in kind.__mro__ if not is_ours(base))


def types_of_value(value: Any) -> Types:
    """Return what a global stands for; a function stands for its result."""
    if inspect.ismodule(value):
        return {value} if value.__name__.startswith("p2pkit") else set()
    if not is_ours(value):
        return set()
    if inspect.isclass(value):
        return {value}
    if inspect.isfunction(function := inspect.unwrap(value)):
        returns = str(function.__annotations__.get("return"))
        return classes_in(returns, function.__module__)
    return set(filter(is_ours, [type(value)]))


def types_of_member(owner: Any, member: str) -> Types:
    """Return what a member stands for; a method stands for its result."""
    if inspect.ismodule(owner):
        return types_of_value(getattr(owner, member, None))
    base = declaring_class(owner, member)
    if base is None:
        return set()
    if member == "config" and issubclass(owner, Protocol):
        return types_of_value(owner.Config)
    annotation = declared_in(base)[member]
    if "Self" in annotation.split():
        return {owner}
    return classes_in(annotation, base.__module__)


def through(types: Types, *methods: str) -> Types:
    """Return the results of the first of `methods` that each type has, or the type."""
    results: Types = set()
    for kind in filter(inspect.isclass, types):
        method = next((name for name in methods if declaring_class(kind, name)), None)
        results |= types_of_member(kind, method) if method else {kind}
    return results


def names_bound_by(target: ast.AST | None) -> Iterator[str]:
    match target:
        case ast.Name(name):
            yield name
        case ast.Subscript(container) | ast.Starred(container):
            yield from names_bound_by(container)
        case ast.Tuple(targets) | ast.List(targets):
            for item in targets:
                yield from names_bound_by(item)


class Page:
    """The types of the variables in one page's code.

    `given` has the types of the names that the page imports, or gets as parameters.
    """

    def __init__(self, nodes: list[ast.AST], given: Mapping[str, Types]) -> None:
        self.nodes = nodes
        self.variables: dict[str, Types] = defaultdict(set)
        self.variables.update({name: set(types) for name, types in given.items()})
        self.protocols = {
            kind
            for kind in set().union(*given.values())
            if inspect.isclass(kind) and issubclass(kind, Protocol)
        }
        while self._bind_variables():
            pass

    def used_members(self) -> set[tuple[type, str]]:
        """Return each public member that the page uses, with its declaring class."""
        called = {node.func for node in self.nodes if isinstance(node, ast.Call)}
        return {
            (base, node.attr)
            for node in self.nodes
            if isinstance(node, ast.Attribute) and not node.attr.startswith("_")
            if not (node in called and node.attr in DICT_VIEWS)
            for owner in filter(inspect.isclass, self._owners(node))
            if (base := declaring_class(owner, node.attr))
        }

    def classes(self) -> set[type]:
        """Return the classes of all values that occur on the page."""
        types = set().union(*map(self._types, self.nodes))
        return set(filter(inspect.isclass, types))

    def _bind_variables(self) -> bool:
        """Pass over the page once, and return whether a variable got a new type."""
        has_grown = False
        for node in self.nodes:
            for target, types in self._bindings(node):
                for name in names_bound_by(target):
                    has_grown |= not types <= self.variables[name]
                    self.variables[name] |= types
        return has_grown

    def _bindings(self, node: ast.AST) -> Iterator[tuple[ast.AST | None, Types]]:
        match node:
            case ast.Assign([ast.Tuple(targets)], ast.Tuple(values)):
                yield from zip(targets, map(self._types, values), strict=False)
            case ast.Assign([ast.Tuple() | ast.List() as target], values):
                yield target, through(self._types(values), "__iter__")
            case ast.Assign([target], value) | ast.NamedExpr(target, value):
                yield target, self._types(value)
            case ast.For(target, values) | ast.comprehension(target, values):
                yield target, through(self._types(values), "__iter__", "__getitem__")
            case ast.withitem(manager, target):
                yield target, through(self._types(manager), "__enter__")
            case ast.ClassDef(name, bases):
                types = set().union(*map(self._types, bases))
                yield ast.Name(name), types
                yield ast.Name("self"), types
            case ast.FunctionDef(name):
                for child in ast.walk(node):
                    if isinstance(child, ast.Return):
                        yield ast.Name(name), self._types(child.value)

    def _owners(self, node: ast.Attribute) -> Types:
        """Return the types that may have the attribute; a node has its protocol's."""
        owners = self._types(node.value)
        classes = list(filter(inspect.isclass, owners))
        is_declared = any(declaring_class(kind, node.attr) for kind in classes)
        if is_declared or node.attr in DICT_VIEWS:
            return owners
        forwards = any(declaring_class(kind, "__getattr__") for kind in classes)
        return owners | self.protocols if forwards else owners

    def _types(self, node: ast.AST | None) -> Types:
        match node:
            case ast.Name(name):
                return set(self.variables.get(name, ()))
            case ast.Attribute(value, name):
                members = (types_of_member(kind, name) for kind in self._owners(node))
                types = set().union(*members)
                return types or (self._types(value) if name in DICT_VIEWS else set())
            case ast.Call(ast.Name("next" | "min" | "max"), [values, *_]):
                return through(self._types(values), "__iter__")
            case ast.Call(ast.Name(name), items) if name in COLLECTING_BUILTINS:
                return set().union(*map(self._types, items))
            case ast.List(items) | ast.Tuple(items) | ast.Dict(_, items):
                return set().union(*map(self._types, items))
            case ast.Subscript(values, _):
                return through(self._types(values), "__getitem__")
            case ast.Call(inner) | ast.Await(inner) | ast.Yield(inner):
                return self._types(inner)
            case ast.ListComp(item) | ast.GeneratorExp(item) | ast.DictComp(_, item):
                return self._types(item)
        return set()
