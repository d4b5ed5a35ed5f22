"""Validation of a trial's arguments, so that a mistake cannot look like a pass."""

import inspect
from collections.abc import Callable, Iterable, Mapping, Set
from typing import Any

from p2pkit.cluster.control.calls import require_method
from p2pkit.cluster.injection.schedule import Step
from p2pkit.core import LabError
from p2pkit.harness.checkers.history import PROPERTY_FACTORIES
from p2pkit.harness.checkers.judging import Claim
from p2pkit.harness.support.validation import is_integer, is_number
from p2pkit.harness.support.validation import require as require
from p2pkit.introspection import type_hints


def require_protocol(
    protocol: Any, verbs: Iterable[str], claims: Iterable[Claim]
) -> None:
    """Require a class with the methods that the workload and the properties use."""
    require(isinstance(protocol, type), "protocol must be a class", protocol)
    for verb in (*verbs, *(x for claim in claims for x in getattr(claim, "verbs", ()))):
        require(isinstance(verb, str), "the keys of calls must be method names", verb)
        require_method(protocol, verb)


def require_workload(calls: Any) -> None:
    """Require a mapping of methods to argument generators, or a client function."""
    wanted = (
        'a trial needs calls such as {"read": None}, or a generator function of rng'
    )
    if not isinstance(calls, Mapping):
        require(_is_unary(calls), wanted, calls)
        return
    require(bool(calls), wanted, calls)
    for verb, draw in calls.items():
        wanted = f"the arguments of {verb} must be None, or drawn by a function of rng"
        require(draw is None or _is_unary(draw), wanted, draw)


def require_recovers(recovers: Any, calls: Any, nodes: int) -> None:
    """Require a truth value, or the nodes that must serve: in all, or by method."""
    if isinstance(recovers, bool):
        return
    wanted = (
        'recovers must be True or False, "all", "any", a list of nodes from 0 to '
        f"{nodes - 1}, or a dictionary with one of the last three for each method"
    )
    is_by_method = isinstance(recovers, Mapping)
    stated = list(recovers.values()) if is_by_method else [recovers]
    require(
        bool(stated) and all(_is_servers(x, nodes) for x in stated), wanted, recovers
    )
    if is_by_method and isinstance(calls, Mapping):
        for verb in recovers:
            require(verb in calls, "the keys of recovers must be keys of calls", verb)


def _is_servers(servers: Any, nodes: int) -> bool:
    if isinstance(servers, str):
        return servers in ("all", "any")
    if not (isinstance(servers, (list, tuple, range, Set)) and servers):
        return False
    return all(is_integer(node) and 0 <= node < nodes for node in servers)


def properties(name: str, given: Any) -> tuple[Claim, ...]:
    """Return one property, or several, as a tuple."""
    is_many = isinstance(given, Iterable) and not isinstance(given, (str, Mapping))
    claims = tuple(given) if is_many else (given,)
    for claim in claims:
        if any(inspect.unwrap(claim) is factory for factory in PROPERTY_FACTORIES):
            reason = f"{claim.__name__} makes a property: write {claim.__name__}(...)"
            raise LabError(reason)
        require(_is_unary(claim), f"{name} must be functions of the cluster", claim)
    return claims


def variable_names(given: Any) -> tuple[str, ...]:
    """Return one name such as ``Class.attribute``, or several, as a tuple."""
    is_many = isinstance(given, Iterable) and not isinstance(given, str)
    names = tuple(given) if is_many else (given,)
    wanted = 'accept_shared must list names such as "CACHE" or "Validator._cache"'
    for name in names:
        require(
            isinstance(name, str) and name.split() == [name],
            wanted,
            name,
        )
    return names


def validate_steps(plan: Any, ends_s: float, but: type) -> tuple[Step, ...]:
    """Validate the type and time of each step; the cluster checks the rest.

    Items of the class `but` are left out.
    """
    wanted = 'plan must be a list of steps such as Step(1.0, "kill", (2,)), and aims'
    require(isinstance(plan, Iterable), wanted, plan)
    steps = tuple(step for step in plan if not isinstance(step, but))
    for step in steps:
        is_step = isinstance(step, Step) and isinstance(step.args, (tuple, list))
        require(is_step and is_number(step.at_s), wanted, step)
        if step.at_s > ends_s:
            reason = f"the run is over at {ends_s:g} s, before {step!r}: raise lasts_s"
            raise LabError(reason)
    return steps


def _is_unary(function: Callable[..., Any]) -> bool:
    """Return whether a callable accepts one positional argument."""
    try:
        type_hints.signature(function).bind(None)
    except TypeError:
        return False
    except ValueError:  # a built-in function without a signature
        pass
    return True
