"""Random generators among the user's variables, of which each process gets a copy.

A generator that the user has seeded draws the same numbers in every host, so nodes can
derive a common schedule from it. Any other draws its own, in every host and cluster.
A generator does not record how it was seeded, so that is read from the source.
"""

import ast
import linecache
import random
import sys
from collections.abc import Collection, Iterator
from typing import Any

from p2pkit.introspection.user_code import variables_of
from p2pkit.pickling import statements

_GLOBAL_GENERATORS = {"random": "_inst", "numpy.random.mtrand": "_rand"}
_GENERATOR_TYPES = {"random": "Random", "numpy.random": "BitGenerator"}
_CONSTRUCTORS = frozenset({
    "Random", "RandomState", "default_rng", "SeedSequence", "MT19937", "PCG64",
    "Philox",
})  # fmt: skip
_CHANGING_SEEDS = frozenset({"time", "time_ns", "getpid", "urandom"})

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
    """Return those generators that a cell or one of `modules` has made without a seed.

    For a variable, its last assignment tells. The others, such as those inside objects,
    have no seed if any other statement makes a generator without one.
    """
    assigned: dict[int, bool] = {}
    others_lack_seeds = False
    for module, body in _bodies(modules).items():
        scope = variables_of(module)
        for statement in body:
            lacks_seed = any(_lacks_seed(node, scope) for node in ast.walk(statement))
            generator = _assigned_generator(statement, scope)
            if generator is None:
                others_lack_seeds |= lacks_seed
            else:
                assigned[id(generator)] = lacks_seed
    return [x for x in generators if assigned.get(id(x), others_lack_seeds)]


def never_seeded(generators: list[Any], modules: Collection[str]) -> list[Any]:
    """Return those results of `without_seed` that no statement may have seeded.

    Only these may be reseeded in the user's own process.
    """
    variables: dict[int, bool] = {}  # whether a statement calls its `seed`
    has_other_seeds = False
    for module, body in _bodies(modules).items() if generators else ():
        scope = variables_of(module)
        for statement in body:
            if (generator := _assigned_generator(statement, scope)) is not None:
                variables.setdefault(id(generator), False)
                continue
            for node in ast.walk(statement):
                match node:
                    case ast.Attribute(ast.Name(name), "seed") if name in scope:
                        variables[id(_state_holder(scope[name]))] = True
                if _callee(node) in _CONSTRUCTORS | {"seed"}:
                    has_other_seeds |= not _lacks_seed(node, scope)
    return [x for x in generators if not variables.get(id(x), has_other_seeds)]


def _bodies(modules: Collection[str]) -> dict[str, list[ast.stmt]]:
    bodies = {module: list(statements.top_level(module)) for module in modules}
    return bodies | {"__main__": list(_main_statements())}


def _assigned_generator(statement: ast.stmt, scope: dict[str, Any]) -> Any:
    """Return the generator of a statement such as ``rng = Random()``, else None."""
    match statement:
        case ast.Assign([ast.Name(name)], call) | ast.AnnAssign(
            ast.Name(name), _, ast.expr() as call
        ) if _callee(call) in _CONSTRUCTORS:
            return _state_holder(scope.get(name))
    return None


def _state_holder(generator: Any) -> Any:
    return getattr(generator, "_bit_generator", generator)


def _callee(node: ast.AST) -> str:
    return (
        ast.unparse(node.func).rpartition(".")[2] if isinstance(node, ast.Call) else ""
    )


def _lacks_seed(node: ast.AST, scope: dict[str, Any]) -> bool:
    """Return whether a node makes a generator from the system's entropy or clock."""
    if not isinstance(node, ast.Call) or _callee(node) not in _CONSTRUCTORS:
        return False
    match [*node.args, *(keyword.value for keyword in node.keywords)]:
        case [ast.Name(name), *_]:
            return name in scope and scope[name] is None
        case [ast.Constant(value), *_]:
            return value is None
        case [seed, *_]:
            return not _CHANGING_SEEDS.isdisjoint(map(_callee, ast.walk(seed)))
    return True


def _main_statements() -> Iterator[ast.stmt]:
    """Yield the statements of the running script, or of the cells that have run."""
    main = variables_of("__main__")
    script = "".join(linecache.getlines(main.get("__file__") or ""))
    for text in script, *main.get("_ih", ()):
        yield from statements.parse(text.encode())


# The receiving side.


def receive(generators: list[Any], unseeded: list[Any]) -> None:
    """Add to `received`; `unseeded` are those among them that `vary` changes."""
    received.extend(generators)
    _unseeded.extend(unseeded)


def vary(host: int, restarts: int) -> None:
    """Make generators without a seed draw other numbers than those of any other host.

    The new states follow from the copied ones, which the first host keeps.
    """
    if host or restarts:
        reseed(_unseeded, host, restarts)


def reseed(generators: list[Any], host: int, restarts: int) -> None:
    """Give generators new states, which follow from theirs and from two numbers."""
    for generator in generators:
        if isinstance(generator, random.Random):
            seed = f"{generator.getrandbits(128)}/{host}/{restarts}"
            random.Random.seed(generator, seed)
        else:
            entropy = [*map(int, generator.random_raw(4)), host, restarts]
            generator.state = type(generator)(entropy).state
