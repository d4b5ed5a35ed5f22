"""Consistency checkers: properties of the operation history of a run.

Each function here returns a property: a function that takes a run (a cluster, or
anything with a `history`) and returns a `Verdict`. The verdict is inconclusive when
the history contains nothing that could have violated the property.

Values are compared by content, and objects without ``__eq__`` by their attributes. The
checks of stale reads impose no order on concurrent writes.
"""

from collections import OrderedDict
from collections.abc import Callable, Hashable, Iterator
from contextlib import suppress
from dataclasses import replace
from functools import partial, wraps
from math import inf
from numbers import Real
from operator import attrgetter, length_hint
from typing import Any, cast

from p2pkit.core import LabError, RequestTimeout
from p2pkit.core.plain_data import ACTIVE, NOT_COPIED
from p2pkit.harness.checkers.counterexamples import in_time_order, listing
from p2pkit.harness.checkers.linearize import Undecided
from p2pkit.harness.checkers.models import Key, Model, Register, Single
from p2pkit.harness.checkers.none_results import only_returns_none
from p2pkit.harness.checkers.warm_up import workload_counters
from p2pkit.harness.support.validation import require
from p2pkit.introspection.attributed import Attributed, compared_attributes
from p2pkit.observe.calls import Call, History, Operations, brief, shown
from p2pkit.observe.snapshot import require_running
from p2pkit.observe.values import ATOMIC_TYPES, frozen
from p2pkit.observe.verdict import Verdict

__all__ = [
    "Call", "History", "Model", "Operations", "Register", "Single", "Undecided",
    "brief", "budget", "converges", "eventually", "last_write", "linearizable",
    "monotonic_reads", "read_your_writes", "whole",
]  # fmt: skip

Claim = Callable[[Any], Verdict]
"""A property of a run."""

Check = Callable[[list[Call]], tuple[list[Call], bool]]
"""Takes the calls of one key; returns a counterexample, and whether any call could have
violated the property."""


def whole(call: Call) -> Hashable:
    """Return the same key for every call: the history is about one object."""
    return None


def linearizable(single: Single | None = None, key: Key = whole) -> Claim:
    """Return the property that the history is linearizable.

    Every operation must appear to take effect at one instant between its invocation
    and its completion, with the result that a single copy would give.

    Parameters
    ----------
    single : Register or Model, optional
        What a single copy would do; ``Register()`` by default.
    key : callable
        Maps a call to the object it is about. Each key is checked separately.

    Examples
    --------
    >>> from types import SimpleNamespace
    >>> write = Call(0, "write", (1,), 0.0, 1.0, "ok")
    >>> stale = Call(1, "read", (), 2.0, 3.0, "ok", 0)
    >>> linearizable(Register(0))(SimpleNamespace(history=[write, stale])).outcome
    'fails'
    """
    model = _model("linearizable", single, key)
    name = "the history is linearizable"

    def check(calls: list[Call]) -> tuple[list[Call], bool]:
        return model.unexplained(calls), _reveals_state(model, calls)

    return _check_per_key(name, check, key, model, "No read succeeded.")


def _reveals_state(model: Single, calls: list[Call]) -> bool:
    """Return whether any call's result revealed the state of the checked object."""
    done = [call for call in calls if call.outcome == "ok"]
    if isinstance(model, Register):
        swaps = (call.result is not None for call in done if call.verb == model.cas)
        return any(call.verb == model.read for call in done) or any(swaps)
    reads = model.reads if isinstance(model, Model) else frozenset()
    succeeded = {call.verb for call in done}
    refused = {call.verb for call in calls} - succeeded
    if refused & reads:
        return bool(succeeded & reads)
    return any(
        call.result is not None or not refused or call.verb in reads for call in done
    )


def last_write(register: Register | None = None, key: Key = whole) -> Claim:
    """Return the property that no read misses a write acknowledged before it began.

    On a running cluster it first reads every written key once more from each live
    node. The parameters are those of `linearizable`.
    """
    known = _register("last_write", register, key)
    check = partial(known.stale_reads, client=whole, teacher=known.write)
    untested = "No read succeeded after an acknowledged write."
    judge = _check_per_key("no acknowledged write is lost", check, key, known, untested)

    def claim(run: Any) -> Verdict:
        is_answered = not hasattr(run, "call_many") or _read_back(run, known)
        verdict = judge(run)
        if verdict and not is_answered:
            detail = "The final reads were not answered."
            return replace(verdict, exact=0, total=0, detail=detail)
        return verdict

    return _with_required_methods(known, claim)


def _read_back(run: Any, register: Register) -> bool:
    """Read each written key from every live node; return whether all were read."""
    cut = {register.write: -1, register.cas: -2}  # where the values begin
    written = [call.args[: cut[call.verb]] for call in run.history if call.verb in cut]
    keys = list({args and frozen(args): args for args in written}.values())
    nodes = [node._index for node in run.alive]
    reads = [(node, register.read, args) for args in keys for node in nodes]
    try:
        results = run.call_many(reads, return_errors=True)
    except RequestTimeout:
        return False
    answered = [not isinstance(result, Exception) for result in results]
    each = len(nodes)
    return all(
        any(answered[index * each : (index + 1) * each]) for index in range(len(keys))
    )


def read_your_writes(
    register: Register | None = None, key: Key = whole, client: Key = attrgetter("node")
) -> Claim:
    """Return the property that no client reads a value that it has overwritten.

    `client` maps a call to its client; by default each node has one client. The other
    parameters are those of `linearizable`.
    """
    known = _register("read_your_writes", register, key, client)
    client_of = partial(_key_of, client)
    check = partial(known.stale_reads, client=client_of, teacher=known.write)
    untested = "No client read successfully after an acknowledged write of its own."
    return _check_per_key("clients read their own writes", check, key, known, untested)


def monotonic_reads(
    register: Register | None = None, key: Key = whole, client: Key = attrgetter("node")
) -> Claim:
    """Return the property that no client reads an older value than it read before.

    The parameters are those of `read_your_writes`.
    """
    known = _register("monotonic_reads", register, key, client)
    client_of = partial(_key_of, client)
    check = partial(known.stale_reads, client=client_of, teacher=known.read)
    untested = "No client made two successful reads in a row."
    return _check_per_key("reads are monotonic", check, key, known, untested)


def _check_per_key(
    name: str, check: Check, key: Key, model: Single, untested: str
) -> Claim:
    """Return a property that fails if `check` fails for the calls of any key."""

    def claim(run: Any) -> Verdict:
        calls = list(run.history)
        evidence: dict[str, Any] = {"operations": Operations.of(calls)}
        if gap := getattr(run.history, "incomplete", ""):
            detail = f"The history is incomplete: {gap}. Use a shorter run."
            return Verdict(name, 0, 0, detail, evidence)
        try:
            parts = _by_key(calls, key, model)
        except Undecided as error:
            return Verdict(name, 0, 0, str(error), evidence)
        witnesses = []
        undecided = []
        is_tested = False
        for part in parts.values():
            try:
                witness, could_fail = check(part)
                is_tested |= could_fail
                witnesses += [witness] if witness else []
            except Undecided as error:
                undecided.append(str(error))
        if witnesses:
            shortest = min(witnesses, key=len)
            shortest = in_time_order(shortest, calls)
            evidence |= {"calls": shortest, "at_s": _evident_s(model, shortest)}
            detail = listing("Counterexample:", shortest)
            right = len(parts) - len(witnesses) - len(undecided)
            return Verdict(name, right, len(parts), detail, evidence)
        if undecided or not is_tested:
            return Verdict(name, 0, 0, next(iter(undecided), untested), evidence)
        if key is not whole and _reads_and_writes(model, calls):  # for `Trial.seeds`
            both = (x for x in parts.items() if _reads_and_writes(model, x[1]))
            evidence["keys_read"] = {repr(k): _reveals_state(model, x) for k, x in both}
        writes = (model.write, model.cas) if isinstance(model, Register) else ()
        if writes and all(call.verb not in writes for call in calls):
            evidence["gap"] = f"the check that {name} saw no write"
        return Verdict(name, len(parts), len(parts), "", evidence)

    return _with_required_methods(model, claim)


def _evident_s(model: Single, calls: list[Call]) -> float:
    """Return when a counterexample is complete; a write may still be in progress."""
    write = model.write if isinstance(model, Register) else None
    ends_s = [x.ended_s for x in calls if x.outcome == "ok" and x.verb != write]
    return max(calls[-1].began_s, *ends_s) if ends_s else inf


def _reads_and_writes(model: Single, calls: list[Call]) -> bool:
    verbs = {call.verb for call in calls}
    if isinstance(model, Register):
        return model.read in verbs and bool(verbs & {model.write, model.cas})
    return isinstance(model, Model) and 0 < len(verbs & model.reads) < len(verbs)


def _by_key(calls: list[Call], key: Key, model: Single) -> dict[Hashable, list[Call]]:
    """Split a history by key; calls that a `Register` cannot model go in each part."""
    if not isinstance(model, (Register, Model)):
        calls = [call for call in calls if call.outcome != "failed"]
    if key is whole:
        return {None: calls}
    parts: dict[Hashable, list[Call]] = {}
    shared: list[Call] = []
    for call in calls:
        if isinstance(model, Register) and call.verb not in model[1:4]:
            for part in (shared, *parts.values()):
                part.append(call)
        elif (name := _key_of(key, call)) in parts:
            parts[name].append(call)
        else:
            parts[name] = [*shared, call]
    return parts


def _key_of(key: Key, call: Call) -> Hashable:
    try:
        return frozen(key(call))
    except (LookupError, AttributeError, TypeError) as error:
        reason = f"The key or client function raised {error!r} for {call.said()}."
        raise Undecided(reason) from error


def _with_required_methods(model: Single, claim: Claim) -> Claim:
    """Record on a property which methods a protocol must have for it."""
    if isinstance(model, Register):
        vars(claim)["verbs"] = model.read, model.write
    return claim


def _model(name: str, given: Any, *functions: Any) -> Single:
    model = Register() if given is None else given
    is_model = hasattr(model, "unexplained") and not isinstance(model, type)
    require(is_model, f"{name} takes a model such as Register(0)", given)
    if isinstance(model, Model):
        wanted = "step must be a function(state, call)"
        require(callable(model.step), wanted, model.step)
    if isinstance(model, Register):
        names = model[1:4]
        are_names = (
            all(isinstance(method, str) for method in names) and len(set(names)) == 3
        )
        require(are_names, "read, write and cas must be three method names", names)
    for function in functions:
        wanted = "key and client must be functions such as lambda call: call.args[0]"
        require(callable(function), wanted, function)
    return model


def _register(name: str, given: Any, *functions: Any) -> Register:
    model = _model(name, given, *functions)
    require(isinstance(model, Register), f"{name} takes a Register", given)
    return cast("Register", model)


def eventually(claim: Callable[[Any], Any]) -> Claim:
    """Declare that a property need only hold in the end, as `converges` does.

    A `Nemesis` gives such a property, and no other, more time if it fails. Never
    declare a safety property eventual: its evidence may expire in that time.
    """
    require(callable(claim), "eventually takes a function of the cluster", claim)
    declared = wraps(getattr(claim, "func", claim))(lambda run: claim(run))
    vars(declared).update(is_eventual=True, __wrapped__=claim)
    return declared


def _listed(value: Any) -> Any:
    """Replace iterators, which compare by identity, with lists of their items."""
    if isinstance(value, Iterator) or type(value) in (list, tuple):
        return (tuple if type(value) is tuple else list)(map(_listed, value))
    return {k: _listed(x) for k, x in value.items()} if type(value) is dict else value


def _reorders(value: Any, other: Any) -> bool:
    """Return whether values with one `frozen` key differ in an ``OrderedDict``'s order.

    No key can hold that order, since a plain dictionary equals every such order.
    """
    if value is other or type(value) in ATOMIC_TYPES:
        return False
    if isinstance(value, Attributed) and _reorders(
        compared_attributes(value), compared_attributes(other)
    ):
        return True
    if isinstance(value, dict) and isinstance(other, dict):
        are_ordered = isinstance(value, OrderedDict) and isinstance(other, OrderedDict)
        if are_ordered and frozen(list(value)) != frozen(list(other)):
            return True
        return any(_reorders(item, other.get(key)) for key, item in value.items())
    are_lists = isinstance(value, list | tuple) and isinstance(other, list | tuple)
    return are_lists and any(map(_reorders, value, other))


def _without_timers(state: Any) -> Any:
    """Return results of ``inspect`` with None for each timer, which is not data."""
    if type(state) is dict:
        return {name: _without_timers(value) for name, value in state.items()}
    if type(state) in (list, tuple):
        return type(state)(map(_without_timers, state))
    return None if type(state) is str and state == ACTIVE else state


def _not_copied(key: Any) -> Iterator[str]:
    """Yield what stands for missing data in a `frozen` result of ``inspect``."""
    if isinstance(key, str) and NOT_COPIED in key:
        yield key
    elif isinstance(key, (tuple, frozenset)):
        for part in key:
            yield from _not_copied(part)


def _lacks_return(function: Any) -> bool:
    """Return whether a function's code can return nothing but None."""
    code = getattr(getattr(function, "func", function), "__code__", None)
    return code is not None and only_returns_none(code)


def converges(look: Callable[[Any], Any]) -> Claim:
    """Return the property that all live nodes agree at the end.

    `look` maps a node to the value to compare, such as ``lambda node: node.read()``.
    """
    wanted = "converges takes a function such as lambda node: node.read()"
    require(callable(look), wanted, look)

    def all_nodes_agree_in_the_end(run: Any) -> Verdict:
        try:
            values = {node.name: look(node) for node in run.alive}
        except AttributeError as error:
            require_running(error.obj)
            raise
        with suppress(RecursionError):  # `frozen` reports a cyclic value
            values = _without_timers(_listed(values))
        name = "all nodes agree in the end"
        if not values or len(values) == 1 < length_hint(run):  # a survivor has no peer
            return Verdict(
                name, 0, 0, f"{'Only one' if values else 'No'} node is alive."
            )
        expected = frozen(values[first := next(iter(values))])
        others = [node for node, value in values.items() if frozen(value) != expected]
        others = others or [
            node for node in values if _reorders(values[node], values[first])
        ]
        if values[first] is None and _lacks_return(look):
            return Verdict(name, 0, 0, "Its function returns nothing: add a return.")
        if not others and (missing := min(_not_copied(expected), default="")):
            advice = "define inspect() to return that data, or compare other attributes"
            return Verdict(name, 0, 0, f"{first} has {missing}: {advice}.")
        if not others:
            only = "one node" if len(values) == 1 else ""
            if values[first] is None:
                only = "None"
            evidence = {"gap": f"converges compared only {only}"} if only else {}
            return Verdict(name, len(values), len(values), "", evidence)
        detail = ", and ".join(
            f"{node} has {shown(values[node])}" for node in (first, others[0])
        )
        return Verdict(
            name, len(values) - len(others), len(values), f"{detail}.", values
        )

    return eventually(all_nodes_agree_in_the_end)


def budget(
    messages: float = inf, payload_bytes: float = inf, call_s: float = inf
) -> Claim:
    """Return the property that successful calls stay within a budget.

    Parameters
    ----------
    messages, payload_bytes : float
        Maximum traffic of all nodes together, averaged over the successful calls.
        In a trial, it counts from the end of joining and warming up.
    call_s : float
        Maximum latency of a successful call.
    """
    limits: tuple[Any, ...] = messages, payload_bytes, call_s
    for limit in limits:
        is_limit = isinstance(limit, Real) and float(limit) >= 0
        require(is_limit, "the limits of a budget are numbers of at least 0", limit)
    if min(limits) == inf:
        reason = "a budget without limits cannot fail: give one, such as messages=10"
        raise LabError(reason)

    def claim(run: Any) -> Verdict:
        calls = [call for call in run.history if call.outcome == "ok"]
        name = "calls stay within their budget"
        evidence = {"operations": Operations.of(run.history)}
        if not calls:
            return Verdict(name, 0, 0, "No call succeeded.", evidence)
        sent = workload_counters(run).sent.values()
        slowest = max(calls, key=lambda call: call.ended_s - call.began_s)
        costs = {
            "messages": (sum(tally.messages for tally in sent), messages),
            "bytes": (sum(tally.payload_bytes for tally in sent), payload_bytes),
        }
        excess = [
            f"{cost / len(calls):,.1f} {unit} per call, but the limit is {limit:,g}."
            for unit, (cost, limit) in costs.items()
            if cost > limit * len(calls)
        ]
        if slowest.ended_s - slowest.began_s > call_s:
            excess.append(f"This call took more than {call_s:g} s: {slowest}")
        return Verdict(name, 3 - len(excess), 3, " ".join(excess), evidence)

    return claim


PROPERTY_FACTORIES: tuple[object, ...] = (
    linearizable, last_write, read_your_writes, monotonic_reads, converges, budget,
    eventually,
)  # fmt: skip
"""Functions that return a property, and are not properties themselves."""
