"""Random generators among the user's variables, of which each process gets a copy.

A generator that the user has seeded draws the same numbers in every host, so nodes can
derive a common schedule from it. Any other draws its own. A generator does not record
how it was seeded, so that is read from the source.
"""

import ast
import linecache
import random
import sys
from collections.abc import Collection, Iterable, Iterator
from typing import Any

from p2pkit.cluster.processes import statements
from p2pkit.core._user_code import variables_of

_GLOBAL_GENERATORS = {"random": "_inst", "numpy.random.mtrand": "_rand"}
_GENERATOR_TYPES = {"random": "Random", "numpy.random": "BitGenerator"}
_SEEDING_CALLS = frozenset({
    "Random", "RandomState", "default_rng", "seed", "MT19937", "PCG64", "Philox",
})  # fmt: skip

received: list[Any] = []
"""The generators that this process has received with code and settings."""

_unseeded: list[Any] = []


def is_generator(value: Any) -> bool:
    """Return whether a value holds the state of Python's or NumPy's random numbers."""
    return any(
        isinstance(value, getattr(sys.modules.get(home), name, ()))
        for home, name in _GENERATOR_TYPES.items()
    )


def global_name(value: Any) -> str:
    """Name a global random generator, which ``from random import choice`` binds."""
    for home, name in _GLOBAL_GENERATORS.items():
        if value is not None and getattr(sys.modules.get(home), name, None) is value:
            return f"{home}:{name}"
    return ""


def without_seed(generators: list[Any], modules: Collection[str]) -> list[Any]:
    """Return those generators for which the source shows no fixed seed.

    That is shown by the statement that makes a variable of one of `modules`, or by a
    program that seeds all its generators.
    """
    bodies = {module: statements.top_level(module) for module in modules}
    program = [statement for body in bodies.values() for statement in body]
    if _has_fixed_seeds([*program, *_main_statements()]):
        return []
    seeded = set()
    for module, body in bodies.items():
        for statement in body:
            if isinstance(statement, ast.Assign) and _has_fixed_seeds([statement]):
                values = map(variables_of(module).get, statements.bound_by(statement))
                seeded |= {id(getattr(x, "_bit_generator", x)) for x in values}
    return [generator for generator in generators if id(generator) not in seeded]


def _main_statements() -> Iterator[ast.stmt]:
    """Yield the statements of the running script, or of the cells that have run."""
    main = variables_of("__main__")
    script = "".join(linecache.getlines(main.get("__file__") or ""))
    for text in script, *main.get("_ih", ()):
        yield from statements.parse(text.encode())


def _has_fixed_seeds(body: Iterable[ast.stmt]) -> bool:
    """Return whether statements seed generators, and only with fixed values."""
    seeds = []
    for node in (node for statement in body for node in ast.walk(statement)):
        if isinstance(node, ast.Call):
            owner, _, name = ast.unparse(node.func).rpartition(".")
            is_global = name == "seed" and owner.endswith("random")
            if name in _SEEDING_CALLS and not is_global:
                seeds.append([*node.args, *(word.value for word in node.keywords)])
    return bool(seeds) and all(seed and _is_fixed(seed[0]) for seed in seeds)


def _is_fixed(seed: ast.expr) -> bool:
    has_call = any(isinstance(node, ast.Call) for node in ast.walk(seed))
    return not has_call and ast.unparse(seed) != "None"


# The receiving side.


def receive(generators: list[Any], unseeded: list[Any]) -> None:
    """Add to `received`; `unseeded` are those among them that `vary` changes."""
    received.extend(generators)
    _unseeded.extend(unseeded)


def vary(host: int, restarts: int) -> None:
    """Make generators without a seed draw other numbers than those of any other host.

    The new states follow from the copied ones, which the first host keeps.
    """
    if host == restarts == 0:
        return
    for generator in _unseeded:
        if isinstance(generator, random.Random):
            seed = f"{generator.getrandbits(128)}/{host}/{restarts}"
            random.Random.seed(generator, seed)
        else:
            entropy = [*map(int, generator.random_raw(4)), host, restarts]
            generator.state = type(generator)(entropy).state
