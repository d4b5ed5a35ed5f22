"""Draw mutants at random, with the operators of Cosmic Ray.

Each node of the syntax tree that can be mutated is equally likely, and then each of its
mutations. So a ``+``, which has eleven, is drawn no more often than a ``break``.
"""

import ast
from collections.abc import Iterator
from itertools import islice
from pathlib import Path
from random import Random
from typing import Any

import parso
from cosmic_ray.ast import ast_nodes
from cosmic_ray.operators.provider import OperatorProvider

from tests.repository.mutants.sample import Mutant
from tests.repository.tree import name_of

Position = tuple[int, int]  # line and column

PROVIDER = OperatorProvider()
# Those with arguments must be told which variable to change.
OPERATORS = [PROVIDER[name]() for name in PROVIDER if not PROVIDER[name].arguments()]


def draw(paths: list[Path], count: int, seed: int) -> list[Mutant]:
    mutants = islice(_shuffled_changes(paths, Random(seed)), count)
    return [
        _mutant(number, *change) for number, change in enumerate(sorted(mutants), 1)
    ]


def _mutant(number: int, path: Path, line: int, new: str) -> Mutant:
    lines = ["", *path.read_text("utf-8").split("\n")]
    above, old, below = lines[line - 1 : line + 2]
    return Mutant(number, name_of(path), line, above, old, new, below)


def _shuffled_changes(
    paths: list[Path], rng: Random
) -> Iterator[tuple[Path, int, str]]:
    sources = {path: path.read_text("utf-8") for path in paths}
    sites = [
        (path, index, node)
        for path, source in sources.items()
        for index, node in enumerate(ast_nodes(parso.parse(source)))
    ]
    rng.shuffle(sites)
    for path, index, node in sites:
        mutations = [
            (operator, variant)
            for operator in OPERATORS
            for variant, _ in enumerate(operator.mutation_positions(node))
        ]
        if not mutations or _is_only_for_types(sources[path], node.start_pos):
            continue
        if change := _changed_line(sources[path], index, *rng.choice(mutations)):
            yield path, *change


def _is_only_for_types(source: str, position: Position) -> bool:
    parts: list[ast.expr | ast.stmt | None] = []
    for node in ast.walk(ast.parse(source)):
        match node:
            case ast.If(test=ast.Name(id="TYPE_CHECKING")):
                parts.append(node)
            case ast.arg() | ast.AnnAssign():
                parts.append(node.annotation)
            case ast.FunctionDef() | ast.AsyncFunctionDef():
                parts.append(node.returns)
    return any(
        (part.lineno, part.col_offset)
        <= position
        < (part.end_lineno, part.end_col_offset)
        for part in parts
        if part is not None
    )


def _changed_line(
    source: str, index: int, operator: Any, variant: int
) -> tuple[int, str] | None:
    """Mutate a node; return the new line, if no other changes and the file compiles."""
    tree = parso.parse(source)
    node = next(islice(ast_nodes(tree), index, None))
    siblings = node.parent.children
    place = next(at for at, sibling in enumerate(siblings) if sibling is node)
    mutated = operator.mutate(node, variant)
    if mutated is None:  # a removed decorator leaves an empty line
        mutated = parso.parse(node.get_first_leaf().prefix.rstrip(" ") + "\n")
    siblings[place] = mutated
    old_lines = source.split("\n")
    new_lines = tree.get_code().split("\n")
    if len(new_lines) != len(old_lines):
        return None
    try:
        compile(tree.get_code(), "mutant", "exec")
    except SyntaxError:
        return None
    changes = [
        # Cosmic Ray's own exception is not defined in our modules.
        (line, new.replace("CosmicRayTestingException", "FloatingPointError"))
        for line, new in enumerate(new_lines, 1)
        if new != old_lines[line - 1]
    ]
    return changes[0] if len(changes) == 1 else None
