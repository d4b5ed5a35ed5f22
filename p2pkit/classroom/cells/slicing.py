"""Program slicing: find the statements of a notebook that an answer depends on.

Students experiment between the cells of a lab: runs, plots, prints. Repeating that in
every node of every check would take hours. So the grader keeps the top-level statements
that bind or modify a name that an answer uses, directly or indirectly. The analysis is
static and prefers keeping too much. Where it misses, the check fails in the notebook
too, which loads the same slice.

References
----------
.. [1] M. Weiser, "Program Slicing", ICSE 1981.
"""

import ast
import builtins
import symtable
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field

from p2pkit.classroom._compiling import future_features

ANY = "*"
"""Stands for every name, which ``import *`` and ``exec`` may bind."""

MUTATING_METHODS = frozenset({
    "add", "append", "appendleft", "clear", "discard", "extend", "insert", "pop",
    "popitem", "popleft", "remove", "reverse", "setdefault", "sort", "update",
})  # fmt: skip
"""Methods that modify their object even where the caller uses their result."""

MUTATING_FUNCTIONS = frozenset({
    "setattr", "delattr", "next", "shuffle", "insort", "heapify", "heappush", "heappop",
    "bind_layers", "bind_bottom_up", "bind_top_down",  # of scapy
})  # fmt: skip
"""Library functions that modify their first argument."""

MODIFYING_PACKAGES = frozenset({
    "bisect", "functools", "heapq", "networkx", "numpy", "operator", "pandas", "struct",
})  # fmt: skip
"""The packages that graded code can use, and whose functions modify their arguments."""

OUTPUT_FUNCTIONS = ("draw", "dump", "save", "write")
"""How the names begin of the functions that show or store their arguments."""

DISPLAY_FUNCTIONS = ("display", "print", "watch")

FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef, ast.Lambda)
IMPORTS = (ast.Import, ast.ImportFrom)
DEFINITIONS = (*FUNCTIONS, *IMPORTS, ast.ClassDef)

_POSTPONE = "from __future__ import annotations as __postponed__\n"
"""Makes `symtable` skip annotations, without binding a name that a student uses."""


@dataclass(eq=False)
class Statement:
    """A top-level statement of a cell, and what it does with global names."""

    cell: int
    node: ast.stmt
    binds: set[str]  # always rebound, so earlier values are dead
    writes: set[str] = field(default_factory=set)  # possibly bound or modified
    reads: set[str] = field(default_factory=set)  # when it runs
    reads_later: set[str] = field(default_factory=set)  # when its functions are called
    writes_later: set[str] = field(default_factory=set)
    modifies_arguments: bool = False


class Program:
    r"""The code cells of a notebook, by number and in the order in which they run.

    Examples
    --------
    >>> program = Program({1: "import math", 2: "x = 9", 3: "def f(): return math.pi"})
    >>> program.cells_of(program.slice(["f"]))
    [1, 3]
    """

    def __init__(self, sources: Mapping[int, str]) -> None:
        self._lines = {n: text.encode().split(b"\n") for n, text in sources.items()}
        self.statements: list[Statement] = []
        is_postponed = False  # whether annotations are evaluated only on demand
        for cell, source in sources.items():
            for node in ast.parse(source).body:
                self.statements.append(self._analyzed(cell, node, is_postponed))
                is_postponed |= "annotations" in future_features(node)
        self._add_modifications()
        self._writers: dict[str, list[int]] = defaultdict(list)
        for index, statement in enumerate(self.statements):
            for name in statement.writes:
                self._writers[name].append(index)

    def slice(
        self,
        names: Iterable[str],
        within: Collection[int] | None = None,
        whole: Collection[int] = (),
        overriding: Collection[int] = (),
    ) -> list[Statement]:
        """Return the statements that the values of some names depend on, in order.

        Parameters
        ----------
        names
            The names, as they are after the last cell.
        within
            The cells that have run by then; by default all.
        whole
            Cells that run in full anyway, so that all their statements count.
        overriding
            Cells whose definitions of `names` are ignored, except by the statements
            that ran before another cell defined the name.
        """
        names = set(names)
        end = len(self.statements)
        todo = [(name, end, False) for name in names]
        kept: set[int] = set()
        visited: set[tuple[str, int]] = set()
        late: set[str] = set()
        defined_at = {
            name: index
            for index, statement in enumerate(self.statements)
            if statement.cell not in overriding
            for name in statement.binds & names
        }

        def keep(index: int) -> None:
            if index not in kept:
                kept.add(index)
                statement = self.statements[index]
                todo.extend((name, index, False) for name in statement.reads)
                todo.extend((name, end, True) for name in statement.reads_later - late)
                late.update(statement.reads_later)

        for index, statement in enumerate(self.statements):
            if statement.cell in whole:
                keep(index)
        todo.append((ANY, end, True))
        while todo:
            # A function may be called at any time, so all values of its globals count.
            name, before, every = todo.pop()
            writers = self._writers.get(name, [])
            for position in reversed(range(bisect_left(writers, before))):
                statement = self.statements[writers[position]]
                is_ignored = (
                    statement.cell in overriding
                    and name in statement.binds & names
                    and before > defined_at.get(name, -1)
                )
                if is_ignored or (within is not None and statement.cell not in within):
                    continue
                if not every and (name, position) in visited:
                    break
                visited.add((name, position))
                keep(writers[position])
                if not every and name in statement.binds:
                    break
        return [self.statements[index] for index in sorted(kept)]

    def cells_of(self, statements: Iterable[Statement]) -> list[int]:
        """Return the numbers of the cells that contain these statements."""
        return sorted({statement.cell for statement in statements})

    def assigns(self, name: str, within: Collection[int]) -> bool:
        """Return whether some cells give a name a value other than a stub's None."""
        writers = (self.statements[index] for index in self._writers.get(name, ()))
        return any(
            writer.cell in within and not _is_stub(writer.node) for writer in writers
        )

    def outdated_classes(self) -> dict[str, str]:
        r"""Return the classes that were built on an old definition, with its name.

        Examples
        --------
        >>> cells = {1: "class A: x = 1", 2: "class B(A): pass", 3: "class A: x = 2"}
        >>> Program(cells).outdated_classes()
        {'B': 'A'}
        """
        last = {
            name: statement for statement in self.statements for name in statement.binds
        }
        bound: dict[str, Statement] = {}
        causes: dict[Statement, str] = {}
        for statement in self.statements:
            is_class = isinstance(statement.node, ast.ClassDef)
            for name in sorted(statement.reads & bound.keys()) if is_class else ():
                if bound[name] in causes:
                    causes[statement] = causes[bound[name]]
                elif name not in statement.binds and _is_edited(
                    bound[name], last[name]
                ):
                    causes[statement] = name
            bound |= dict.fromkeys(statement.binds, statement)
        return {
            name: causes[statement]
            for name, statement in last.items()
            if statement in causes
        }

    def skipped_uses(
        self, needed: Collection[Statement], kept: Collection[Statement]
    ) -> list[Statement]:
        """Return the calls for effect, outside `kept`, that use data of `needed`."""
        variables: set[str] = set()
        skipped = []
        for statement in self.statements:
            if statement in needed:
                if not isinstance(statement.node, DEFINITIONS):
                    variables |= statement.writes - {"lab"}
            elif statement not in kept and statement.reads & variables:
                skipped.append(statement)
        return [statement for statement in skipped if _has_effect(statement.node)]

    def text(self, cell: int, statements: Iterable[Statement]) -> str:
        """Return a cell with only some of its statements, each on its own lines."""
        left = [b""] * len(self._lines[cell])
        for statement in statements:
            if statement.cell == cell:
                for number, part in self._parts(cell, statement.node):
                    left[number] += b"; " + part if left[number] else part
        return b"\n".join(left).rstrip(b"\n").decode()

    def _parts(self, cell: int, node: ast.stmt) -> Iterator[tuple[int, bytes]]:
        """Yield the index and the text of each line of a statement."""
        lines = self._lines[cell]
        last = (node.end_lineno or node.lineno) - 1
        first = node.lineno - 1
        for decorator in getattr(node, "decorator_list", [])[:1]:
            first = decorator.lineno - 1
            while first and not lines[first].startswith(b"@"):  # "@(" and a new line
                first -= 1
        for number in range(first, last + 1):
            begin = node.col_offset if number == first else 0
            end = node.end_col_offset if number == last else None
            yield number, lines[number][begin:end]

    def _analyzed(self, cell: int, node: ast.stmt, is_postponed: bool) -> Statement:
        statement = Statement(cell, node, _bound_names(node))
        text = b"\n".join(part for _, part in self._parts(cell, node)).decode()
        if is_postponed:
            text = _POSTPONE + text
            statement.reads_later |= _names_in_annotations(node)
        try:
            top = symtable.symtable(text, "<cell>", "exec")
        except SyntaxError, RecursionError, MemoryError:
            # Compiling the cell reports the error.
            statement.writes = set(statement.binds)
            return statement
        _add_symbols(statement, top)
        if isinstance(node, ast.Import):  # "import a.b" adds to an earlier "import a.c"
            statement.binds.clear()
        for part in _executed_nodes(node):
            if isinstance(part, ast.AugAssign):
                statement.reads |= _root(part.target)
        if isinstance(node, ast.For):
            statement.reads -= _names(node.target) - _names(node.iter)
        return statement

    def _add_modifications(self) -> None:
        """Add what statements modify in place: directly, by an alias, or by a call."""
        modules = {
            name: package
            for statement in self.statements
            for part in _executed_nodes(statement.node)
            for name, package in _packages(part)
        }
        defined: dict[str, list[Statement]] = defaultdict(list)
        aliases: dict[str, set[str]] = defaultdict(set)
        for statement in self.statements:
            _add_effects(statement, modules)
            if (
                statement.writes_later
                or statement.reads_later
                or statement.modifies_arguments
            ):
                for name in statement.writes:
                    defined[name].append(statement)
            changed: set[str] = set()
            for part in _executed_nodes(statement.node):
                changed |= _modified(part, modules) | _modified_by_call(part, defined)
                for alias, original in _aliased(part):
                    aliases[alias] |= {original, *aliases.get(original, ())}
            statement.writes |= changed.union(
                *(aliases.get(name, ()) for name in changed)
            )


def imported(sources: Iterable[str]) -> list[str]:
    r"""Return the modules that some sources import, sorted.

    Examples
    --------
    >>> imported(["import math", "def f():\n    from json import loads"])
    ['json', 'json.loads', 'math']
    """
    names: set[str] = set()
    for source in sources:
        for node in ast.walk(ast.parse(source)):
            if isinstance(node, ast.Import):
                names |= {alias.name for alias in node.names}
            elif isinstance(node, ast.ImportFrom) and node.module and not node.level:
                # What is imported may be a module, too.
                names |= {f"{node.module}.{alias.name}" for alias in node.names}
                names.add(node.module)
    return sorted(names)


def _executed_nodes(node: ast.AST) -> Iterator[ast.AST]:
    """Yield the AST nodes that run with a statement: all but function bodies."""
    todo = [node]
    while todo:
        yield (current := todo.pop())
        if isinstance(current, FUNCTIONS):
            todo += [current.args, *getattr(current, "decorator_list", ())]
        else:
            todo += reversed(list(ast.iter_child_nodes(current)))


def _has_effect(node: ast.stmt) -> bool:
    """Return whether a statement makes a call for its effect, other than for output.

    An assignment does not count: `_modified` finds one such as ``x = table.pop()``.
    """
    for part in _executed_nodes(node):
        match part:
            case ast.Expr(ast.Call(ast.Name(name))) if name in DISPLAY_FUNCTIONS:
                continue
            case ast.Expr() if any(isinstance(x, ast.Call) for x in ast.walk(part)):
                return True
    return False


def _add_effects(statement: Statement, modules: Mapping[str, str]) -> None:
    """Record what the functions in a statement modify when they are called."""
    parts = list(ast.walk(statement.node))
    if not any(isinstance(part, FUNCTIONS) for part in parts):
        return
    changed = set[str]().union(*(_modified(part, modules) for part in parts))
    for part in reversed(parts):
        changed |= {original for alias, original in _aliased(part) if alias in changed}
    arguments = {part.arg for part in parts if isinstance(part, ast.arg)} - {"self"}
    statement.writes_later |= changed & (statement.reads_later | {ANY})
    statement.modifies_arguments = bool(changed & arguments)


def _modified(node: ast.AST, modules: Mapping[str, str]) -> set[str]:
    """Return the names whose objects one piece of syntax modifies in place."""
    match node:
        case ast.Attribute() | ast.Subscript() if not isinstance(node.ctx, ast.Load):
            return _root(node)
        case ast.ImportFrom(names=[ast.alias("*")]) | ast.Call(func=ast.Name("exec")):
            return {ANY}
        case ast.Call(
            func=ast.Name(id=name) | ast.Attribute(attr=name), args=[first, *_]
        ) if name in MUTATING_FUNCTIONS:
            return _root(first)
        case ast.Call(func=ast.Attribute(value=value, attr="seed")):
            return _root(value)
        case ast.Call(func=ast.Attribute(value=value, attr=name)):
            return _root(value) - modules.keys() if name in MUTATING_METHODS else set()
        case ast.Expr(value=ast.Call() as call) if _root(call) & modules.keys():
            return _modified_by_library(call, modules)
        case ast.Expr(value=ast.Call(func=ast.Attribute(value=value))):
            return _root(value) - {"lab"}  # called for its effect
    return set()


def _modified_by_library(call: ast.Call, modules: Mapping[str, str]) -> set[str]:
    """Return what a library's function modifies if it is called for its effect."""
    (root,) = _root(call)
    function = call.func.attr if isinstance(call.func, ast.Attribute) else root
    if modules[root] not in MODIFYING_PACKAGES or function.startswith(OUTPUT_FUNCTIONS):
        return set()
    arguments = [*call.args[:1], *(keyword.value for keyword in call.keywords)]
    objects = [argument for argument in arguments if not isinstance(argument, ast.Call)]
    return set[str]().union(*map(_root, objects)) - modules.keys() - {"lab"}


def _packages(node: ast.AST) -> Iterator[tuple[str, str]]:
    """Yield each name that an import binds, with its top-level package."""
    for alias in node.names if isinstance(node, IMPORTS) else ():
        module = getattr(node, "module", None) or alias.name
        yield alias.asname or alias.name.partition(".")[0], module.partition(".")[0]


def _modified_by_call(
    node: ast.AST, defined: Mapping[str, list[Statement]]
) -> set[str]:
    """Return the names that a call or a decorator modifies through earlier code."""
    todo: set[str] = set()
    arguments: list[ast.expr] = []
    if isinstance(node, ast.Call):
        todo = _root(node.func)
        arguments = [*node.args, *(keyword.value for keyword in node.keywords)]
    todo = todo.union(*map(_root, getattr(node, "decorator_list", ())))
    changed = set[str]()
    visited = set(todo)
    while todo:
        for definition in defined.get(todo.pop(), ()):
            changed |= definition.writes_later
            if definition.modifies_arguments:
                changed = changed.union(*map(_root, arguments))
            todo |= definition.reads_later - visited
            visited |= definition.reads_later
    return changed


def _aliased(node: ast.AST) -> Iterator[tuple[str, str]]:
    """Yield (alias, original) pairs: names bound to an object or to a part of it."""
    match node:
        case ast.For(target=target, iter=value):
            originals = _names(value)
        case ast.Assign(
            targets=[ast.Name() as target],
            value=ast.Name() | ast.Attribute() | ast.Subscript() as value,
        ):
            originals = _root(value)
        case _:
            return
    yield from ((alias, original) for alias in _names(target) for original in originals)


def _root(node: ast.AST) -> set[str]:
    """Return the name that an expression such as ``a.b[1].c()`` begins with, if any."""
    is_called = False
    while isinstance(node, (ast.Attribute, ast.Subscript, ast.Call)):
        is_called = isinstance(node, ast.Call)
        node = node.func if isinstance(node, ast.Call) else node.value
    if not isinstance(node, ast.Name):
        return set()
    if node.id == "globals":
        return {ANY}
    if is_called and hasattr(builtins, node.id):  # `super().f()` modifies no `super`
        return set()
    return {node.id}


def _names(node: ast.AST) -> set[str]:
    return {part.id for part in ast.walk(node) if isinstance(part, ast.Name)}


def _add_symbols(statement: Statement, top: symtable.SymbolTable) -> None:
    """Add the global names that a statement reads and writes, at once or later."""
    for symbol in top.get_symbols():
        if symbol.is_assigned() or symbol.is_imported():
            statement.writes.add(symbol.get_name())
        if symbol.is_referenced():
            statement.reads.add(symbol.get_name())
    tables = [(table, False) for table in top.get_children()]
    while tables:
        table, later = tables.pop()
        is_inline = table.get_name() in ("listcomp", "setcomp", "dictcomp")
        later |= isinstance(table, symtable.Function) and not is_inline
        tables += [(child, later) for child in table.get_children()]
        for symbol in filter(symtable.Symbol.is_global, table.get_symbols()):
            (statement.reads_later if later else statement.reads).add(symbol.get_name())
            if symbol.is_assigned() or symbol.is_imported():
                (statement.writes_later if later else statement.writes).add(
                    symbol.get_name()
                )


def _names_in_annotations(node: ast.AST) -> set[str]:
    names: set[str] = set()
    for part in ast.walk(node):
        annotation = getattr(part, "annotation", None) or getattr(part, "returns", None)
        if annotation is not None:
            names |= _names(annotation)
    return names


def _bound_names(node: ast.AST) -> set[str]:
    """Return the names that a statement binds unconditionally."""
    match node:
        case ast.ImportFrom(names=names):
            return {alias.asname or alias.name for alias in names}
        case ast.Import(names=names):
            return {(alias.asname or alias.name).partition(".")[0] for alias in names}
        case ast.Assign(targets=targets):
            return {target.id for target in targets if isinstance(target, ast.Name)}
        case ast.FunctionDef() | ast.AsyncFunctionDef() | ast.ClassDef():
            return {node.name}
    return set()


def _is_edited(old: Statement, new: Statement) -> bool:
    """Return whether a name's new definition differs from an old one of the student."""
    if old is new or isinstance(old.node, IMPORTS):
        return False
    return ast.dump(old.node) != ast.dump(new.node)


def _is_stub(node: ast.stmt) -> bool:
    value = node.value if isinstance(node, ast.Assign) else None
    return isinstance(value, ast.Constant) and value.value is None
