"""Scenarios: a few lines of ordinary p2pkit that start a cluster and call its nodes.

A scenario is text, so that a reader sees what was run and can edit it. It finds
`Cluster`, `director`, `topologies`, ``SEED`` and the protocol class among its globals.
"""

import ast
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any, Self

from p2pkit.cluster.cluster import Cluster
from p2pkit.core import ClusterError, LocalProtocolError, RequestTimeout, topologies
from p2pkit.core.description import Actor
from p2pkit.protocols.registry import describe, listing_of
from p2pkit.scenes.actions import REQUIRED, actions_of
from p2pkit.scenes.director import director

FILE = "<scenario>"

_TURN = "_on_turn"

NODES = 8
"""The size of the cluster, for a class that is no listing."""

READY_S = 60.0
"""Virtual seconds that a scenario's cluster gets to converge."""

SETTLE_S = 5.0
"""Time after a scenario, in which its last messages arrive or count as lost."""

SAMPLE_ARGUMENTS: dict[Any, Any] = {
    str: "hello",
    bytes: b"hello",
    int: 1,
    float: 1.0,
    bool: True,
    Actor: "n02",
}

_NO_CALL = """\
# No method was called. To call one, annotate its parameters,
# or pass a cluster on which you have called it."""


def scenario_of(kind: type[Any]) -> str:
    """Return a listing's scenario, or else one that runs the class's first action."""
    if (listing := listing_of(kind)) is not None:
        return listing.scenario
    scene = describe(kind).scene
    nodes = max(NODES, scene.min_nodes)
    arguments = f'{kind.__name__}, {nodes}, carrier="virtual", seed=SEED'
    if scene.options_for(nodes):
        arguments += ", **SCENE_OPTIONS"
    lines = [f"cluster = Cluster({arguments})", "cluster.wait_ready()"]
    if scene.setup or scene.workload:
        lines += ["director(cluster).start()", "cluster.advance(10)"]
    else:
        lines += [_first_action(kind), "cluster.advance(3)"]
        lines += ["cluster.kill(4)", "cluster.advance(3)"]
    return "\n".join(lines) + "\n"


def _first_action(kind: type[Any]) -> str:
    """Return a call of the action that a class defines first, with sample arguments."""
    description = describe(kind)
    actions = actions_of(kind, description)
    defined = [name for base in reversed(kind.__mro__) for name in vars(base)]
    order = actions if description.actions else defined
    action = next((actions[name] for name in order if name in actions), None)
    if action is None:
        return _NO_CALL
    arguments = []
    for parameter in action.parameters:
        if parameter.default is REQUIRED:
            value, *_ = parameter.choices or [SAMPLE_ARGUMENTS[parameter.annotation]]
            arguments.append(f"{parameter.name}={value!r}")
    if description.actions:
        return f"director(cluster).act({', '.join([repr(action.name), *arguments])})"
    return f"cluster[0].{action.name}({', '.join(arguments)})"


class _ForgivingCluster(Cluster):
    """A cluster that stays open, and notes the `problem` if it does not converge."""

    problem = ""

    def _join(self, nodes: Sequence[Any]) -> None:
        try:
            super()._join(nodes)
        except ClusterError as error:
            self.problem = str(error)
        except RequestTimeout:
            self.problem = "A node has not joined: its bootstrap does not return."

    def wait_ready(self, timeout_s: float | None = None) -> Self:
        try:
            if not self.problem:
                super().wait_ready(timeout_s or READY_S)
        except ClusterError as error:
            first_gap = str(error).split("; ")[0].split(". ")[0]
            self.problem = f"The overlay has not converged: {first_gap}."
        return self


class ScenarioRun:
    """Runs a scenario on one class, a statement at a time; the caller closes `cluster`.

    The class also goes by the `aliases`, such as the name of its original. A scene's
    options do not override the `edited_settings`. Each turn of a ``while`` loop in the
    scenario calls `on_turn`, which may raise to end it.
    """

    def __init__(
        self,
        text: str,
        kind: type[Any],
        seed: int,
        aliases: Sequence[str] = (),
        edited_settings: Sequence[str] = (),
    ) -> None:
        self.statements = _statements(text)
        self.cluster: _ForgivingCluster | None = None
        self.on_turn: Callable[[], object] = lambda: None
        self._text = text
        self._kind = kind
        names = [kind.__name__, *aliases]
        if (listing := listing_of(kind)) is not None:
            names.append(listing.protocol_class.__name__)
        self._fixed: dict[str, Any] = dict.fromkeys(names, kind)
        self._fixed["Cluster"] = partial(self._start, seed=seed, progress="none")
        self._globals = {
            "SEED": seed,
            "SCENE_OPTIONS": _scene_options(kind, edited_settings),
            "director": director,
            "topologies": topologies,
            _TURN: lambda: self.on_turn(),  # it may be replaced
        }

    def _start(self, kind: type[Any], *args: Any, **options: Any) -> Cluster:
        is_virtual = options.get("carrier") == "virtual"
        if self.cluster is not None or kind is not self._kind or not is_virtual:
            raise self._no_cluster_error()
        self.cluster = _ForgivingCluster(kind, *args, **options).start()
        self.cluster.run.watching.operations.viewers.add(FILE)  # it follows calls
        return self.cluster

    def _no_cluster_error(self) -> LocalProtocolError:
        return LocalProtocolError(
            "a scenario starts one cluster of its class, in virtual time: write "
            f'cluster = Cluster({self._kind.__name__}, 8, carrier="virtual", seed=SEED)'
        )

    def join(self) -> _ForgivingCluster:
        """Run and remove the statements that start the cluster and let it converge."""
        while self.cluster is None:
            if not self.statements:
                raise self._no_cluster_error()
            self.execute(self.statements.pop(0))
        match self.statements:
            case [ast.Expr(ast.Call(ast.Attribute(attr="wait_ready"))), *_]:
                self.execute(self.statements.pop(0))
        return self.cluster

    def execute(self, statement: ast.stmt) -> Any:
        """Run a statement; return the value that it computes, asserts or names."""
        self._globals |= self._fixed  # an import must not bring the original back
        if self.cluster is not None:  # or the wall clock would decide what is followed
            self.cluster.run.watching.operations.loops.reset()
        match statement:
            case ast.Expr(value) | ast.Assert(value):
                return eval(compile(ast.Expression(value), FILE, "eval"), self._globals)
        exec(compile(ast.Module([statement], []), FILE, "exec"), self._globals)
        match statement:
            case ast.Assign([ast.Name(name)], ast.Call()):
                return self._globals[name]
        return None

    def text_of(self, statement: ast.stmt) -> str:
        """Return a statement's first line; of an assertion, its message or its test."""
        match statement:
            case ast.Assert(msg=ast.Constant(str(message))):
                return message
        node = statement.test if isinstance(statement, ast.Assert) else statement
        return (ast.get_source_segment(self._text, node) or "").partition("\n")[0]


def _statements(text: str) -> list[ast.stmt]:
    """Parse a text; ``with Cluster(...)`` becomes an assignment, and stays open."""
    statements: list[ast.stmt] = []
    for statement in _with_turns(ast.parse(text, FILE)).body:
        match statement:
            case ast.With(
                [
                    ast.withitem(
                        ast.Call(ast.Name("Cluster")) as call, ast.Name() as name
                    )
                ]
            ):
                assignment = ast.copy_location(ast.Assign([name], call), statement)
                statements += [assignment, *statement.body]
            case _:
                statements.append(statement)
    return statements


def _with_turns(tree: ast.Module) -> ast.Module:
    """Begin each ``while`` loop's body with a call of `on_turn`, on its first line."""
    for node in ast.walk(tree):
        if isinstance(node, ast.While):
            turn = ast.Expr(ast.Call(ast.Name(_TURN, ast.Load()), [], []))
            node.body.insert(0, ast.copy_location(turn, node))
    return ast.fix_missing_locations(tree)


def _scene_options(kind: type[Any], left_out: Sequence[str]) -> Mapping[str, Any]:
    scene = describe(kind).scene
    options = scene.options_for(max(NODES, scene.min_nodes))
    return {name: value for name, value in options.items() if name not in left_out}
