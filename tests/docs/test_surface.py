"""The names that the manual teaches keep working, with the ways to call them."""

import inspect
import pkgutil
from collections.abc import Iterator
from contextlib import suppress
from enum import EnumType
from importlib import import_module
from inspect import Parameter, Signature

import pytest

import p2pkit
from tests.docs import surface
from tests.docs.surface import (
    COMMAND,
    find,
    options_of,
    parse_signature,
    public_names,
    signature_of,
)

# A name may be listed twice, with the parameters of two releases: both must work.
LINES = list(public_names())
NAMES = [name for name, _ in LINES if not name.startswith(COMMAND)]
CALLS = [(name, said) for name, said in LINES if name in NAMES and said is not None]
COMMANDS = [(name, said) for name, said in LINES if name.startswith(COMMAND)]


def calls(promise: Signature) -> Iterator[tuple[list[str], dict[str, str]]]:
    """Yield the calls that a signature allows, passing parameter names as values."""
    parameters = promise.parameters.values()
    by_place = [
        one for one in parameters if one.kind <= Parameter.POSITIONAL_OR_KEYWORD
    ]
    by_name = [one for one in parameters if one.kind == Parameter.KEYWORD_ONLY]
    needed = {one.name: one.name for one in by_name if one.default is Parameter.empty}
    least = [one.name for one in by_place if one.default is Parameter.empty]
    yield least, needed
    yield [one.name for one in by_place], needed
    only = [one.name for one in by_place if one.kind == Parameter.POSITIONAL_ONLY]
    named = [one.name for one in (*by_place, *by_name) if one.name not in only]
    yield only, {name: name for name in named}
    if any(one.kind == Parameter.VAR_POSITIONAL for one in parameters):
        yield [*(one.name for one in by_place), "more", "and more"], needed
    if any(one.kind == Parameter.VAR_KEYWORD for one in parameters):
        yield least, {**needed, "any_other": "any_other"}


def incompatible_calls(promise: Signature, today: Signature) -> list[str]:
    """Return the guaranteed calls that now fail or bind their arguments differently."""
    found = []
    for args, kwargs in calls(promise):
        try:
            then, now = (one.bind(*args, **kwargs) for one in (promise, today))
        except TypeError as error:
            found.append(f"{args} {kwargs}: {error}")
            continue
        moved = {k: v for k, v in then.arguments.items() if v == k}
        found += [
            f"{name} is taken for another parameter"
            for name in moved
            if now.arguments.get(name, now.kwargs.get(name)) != name
        ]
    return found


def exists(name: str) -> bool:
    try:
        find(name)
    except AttributeError, ImportError:
        return False
    return True


@pytest.mark.slow
def test_every_public_name_exists() -> None:
    assert len(NAMES) > 1400
    assert [name for name in NAMES if not exists(name)] == []


@pytest.mark.slow
@pytest.mark.slow
def test_jupyter_can_show_the_signature_of_every_exported_name() -> None:
    """`inspect.signature` evaluates annotations, unless they are quoted."""
    packages = pkgutil.walk_packages(p2pkit.__path__, "p2pkit.")
    modules = [import_module(found.name) for found in packages if found.ispkg]
    exported = [
        getattr(module, name)
        for module in modules
        for name in getattr(module, "__all__", ())
    ]
    methods = [
        method
        for kind in filter(inspect.isclass, exported)
        for name, method in inspect.getmembers(kind, inspect.isfunction)
        if not name.startswith("_")
    ]

    assert p2pkit.Cluster in exported
    for function in filter(callable, exported + methods):
        with suppress(ValueError):  # a built-in class has none
            inspect.signature(function)


def test_every_public_signature_is_backward_compatible() -> None:
    found = {
        (name, promise): incompatible_calls(parse_signature(promise), today)
        if (today := signature_of(name))
        else ["no call"]
        for name, promise in CALLS
        if not isinstance(find(name), EnumType)  # whose signature is Python's own
    }

    assert {name: said for name, said in found.items() if said} == {}


@pytest.mark.slow
def test_every_public_command_option_exists() -> None:
    lost = {
        (command, promise): sorted({*promise.split(", ")} - {""} - options_of(command))
        for command, promise in COMMANDS
    }

    assert len(lost) > 9
    assert {command: some for command, some in lost.items() if some} == {}


@pytest.mark.slow
def test_every_documented_name_is_listed_as_public() -> None:
    assert surface.missing() == [], "run: python -m tests.docs.surface"


def test_documented_names_are_extracted_from_imports_attributes_and_prose() -> None:
    code = ["from p2pkit import check as c", "%time x", "c.ring(cluster).holds"]

    names, attributes = surface.names_in("`p2pkit.Cluster`, `cluster.kill(3)`", code)

    assert names >= {"p2pkit.check", "p2pkit.check.ring", "p2pkit.Cluster"}
    assert attributes >= {"holds", "kill"}


def members_taught(prose: str, code: str) -> set[str]:
    used = surface.members_in([(prose, [code])])
    return {f"{kind.__name__}.{member}" for kind, member in used}


@pytest.mark.parametrize(
    ("code", "expected"),
    [
        ("with measure_cost(c) as cost:\n  cost.calls().hops", {"Cost.calls"}),
        (
            "with measure_cost(c) as cost:\n  cost.attack.sent_bytes",
            {"Cost.attack", "Attack.sent_bytes"},
        ),
        (
            "[node.counters.sent for node in Cluster(X)]",
            {"Node.counters", "Counters.sent"},
        ),
        ("Cluster(Kademlia)[3].put(b'')", {"Kademlia.put"}),
        (
            "class Own(Protocol):\n  def f(self):\n    self.ctx.rng",
            {"Protocol.ctx", "Context.rng"},
        ),
        ("table = other()\ntable.calls()\nCluster(X)._run", set()),
    ],
)
def test_members_are_extracted_from_objects_whose_class_no_page_names(
    code: str, expected: set[str]
) -> None:
    imports = (
        "from p2pkit import Cluster, measure_cost\n"
        "from p2pkit.core import Protocol\n"
        "from p2pkit.protocols import Kademlia\n"
    )

    assert members_taught("", imports + code) == expected


def test_members_are_extracted_from_prose_about_a_variable() -> None:
    code = "from p2pkit import measure_cost\nwith measure_cost(c) as cost: pass"

    taught = members_taught("`cost.notes`, `is_lower_bound`, `other.parts`", code)

    assert taught == {"Cost.notes", "Cost.is_lower_bound"}


def test_an_attribute_of_instances_exists_only_if_its_class_sets_it() -> None:
    assert exists("p2pkit.core.Protocol.ctx")
    assert not exists("p2pkit.core.Protocol.context")


def test_documented_keywords_are_extracted_from_calls_and_prose() -> None:
    found = surface.keywords_in("`harness.Chaos(power=1)`", ["a.kill(1, gently=True)"])

    assert found == {("Chaos", "power"), ("kill", "gently")}


@pytest.mark.parametrize(
    ("today", "is_broken"),
    [
        ("a, b=..., *, c=...", False),
        ("a, b=..., d=..., *, c=..., e=...", False),
        ("a, b=..., c=...", False),
        ("a, b=..., **others", False),
        ("b, a=..., *, c=...", True),
        ("a, *, b=..., c=...", True),
        ("a, b, *, c=...", True),
        ("a, b=..., *, c=..., d", True),
        ("a, b=...", True),
    ],
)
def test_only_added_optional_parameters_are_compatible(
    today: str, is_broken: bool
) -> None:
    assert (
        bool(
            incompatible_calls(
                parse_signature("a, b=..., *, c=..."), parse_signature(today)
            )
        )
        == is_broken
    )
