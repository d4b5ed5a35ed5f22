"""Actions: a protocol's scripts and methods, with parameters that a user can type."""

import inspect
import math
import typing
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Literal

from p2pkit.cluster.backends.arguments import alternatives, type_hint
from p2pkit.core import LocalProtocolError, Protocol, brief
from p2pkit.core.context import public_methods
from p2pkit.core.description import Actor, Call, Description, Script, Stage
from p2pkit.introspection import type_hints
from p2pkit.protocols.wording import brief_with_names

TYPES: dict[Any, str] = {
    str: "text", bytes: "text", int: "integer", float: "number", bool: "boolean",
    Actor: "node",
}  # fmt: skip
"""The kind of input field for each supported annotation; a `Literal` is a choice."""

REQUIRED = inspect.Parameter.empty


@dataclass(frozen=True)
class Parameter:
    """One typed parameter of an action."""

    name: str
    annotation: Any
    default: Any

    @property
    def choices(self) -> tuple[Any, ...]:
        """The allowed values of a `Literal`; empty for other types."""
        is_choice = typing.get_origin(self.annotation) is Literal
        return typing.get_args(self.annotation) if is_choice else ()

    def form(self) -> dict[str, Any]:
        """Return the parameter's form field as a dict; a missing default is None."""
        default = None if self.default is REQUIRED else self.default
        if isinstance(default, bytes):
            default = default.decode(errors="replace")
        kind = "choice" if self.choices else TYPES[self.annotation]
        field = {"name": self.name, "type": kind, "default": default}
        return field | {"choices": list(self.choices)}

    def read(self, value: Any, stage: Stage) -> Any:
        """Convert user input to the parameter's type, or raise `ValueError`."""
        kind = self.annotation
        text = str(value)
        if kind is str:
            return text
        if kind is bytes:
            return value if isinstance(value, bytes) else text.encode()
        if kind in (int, float):
            with suppress(ValueError, OverflowError):  # reported below
                if math.isfinite(number := kind(text)):
                    return number
            raise ValueError("an integer" if kind is int else "a number")
        options: dict[str, Any] = {str(choice): choice for choice in self.choices}
        if kind is bool:
            options = {"true": True, "false": False}
            text = text.lower()
        if kind is Actor:
            options = {node.name: stage[node.index] for node in stage.seats}
        if text not in options:
            expected = "a node's name" if kind is Actor else " or ".join(options)
            raise ValueError(expected)
        return options[text]


@dataclass(frozen=True)
class Action:
    """An operation that a user can run at a node."""

    name: str
    help: str
    parameters: tuple[Parameter, ...]
    script: Callable[..., Script]
    at_node: bool = True  # False if the script takes the `Stage` instead of a node

    def form(self) -> dict[str, Any]:
        """Return the action's name, label, help and input fields as plain data."""
        label = self.name.replace("_", " ").capitalize()
        fields = [parameter.form() for parameter in self.parameters]
        form = {"name": self.name, "label": label, "help": self.help, "fields": fields}
        return form if self.at_node else form | {"at_node": False}

    def bind(self, node: Actor, values: Mapping[str, Any]) -> Script:
        """Return the action's script for a node, or raise `LocalProtocolError`."""
        known = [parameter.name for parameter in self.parameters]
        if unknown := [name for name in values if name not in known]:
            takes = ", ".join(known) or "no parameters"
            reason = f"{self.name} has no parameter {unknown[0]!r}; it takes {takes}"
            raise LocalProtocolError(reason)
        arguments = {}
        for parameter in self.parameters:
            if (value := values.get(parameter.name)) is None:
                if parameter.default is REQUIRED:
                    reason = f"{self.name} needs a value for {parameter.name}"
                    raise LocalProtocolError(reason)
                continue
            try:
                arguments[parameter.name] = parameter.read(value, node.stage)
            except ValueError as error:
                reason = (
                    f"{self.name}: {parameter.name} must be {error}, not {brief(value)}"
                )
                raise LocalProtocolError(reason) from None
        return self.script(node if self.at_node else node.stage, **arguments)


def actions_of(kind: type[Any], description: Description) -> dict[str, Action]:
    """Return a protocol's declared actions, or else its methods with simple types."""
    if description.actions is not None:
        return {
            action.name: action
            for action in (_action(kind, declared) for declared in description.actions)
        }
    actions = {}
    for verb in public_methods(kind):
        is_hook = verb.startswith("on_") or verb in getattr(kind, "_hooks", ())
        if not hasattr(Protocol, verb) and not is_hook:
            # A method gets no button if one of its parameters has no input field.
            with suppress(LocalProtocolError):
                actions[verb] = _action(kind, verb, untyped=None)
    return actions


def _action(
    kind: type[Any], declared: Callable[..., Any] | str, untyped: Any = str
) -> Action:
    """Build an `Action`; `untyped` is the type of parameters that declare none."""
    name = declared if isinstance(declared, str) else declared.__name__
    function = getattr(kind, name, None) if isinstance(declared, str) else declared
    if not inspect.isfunction(function):
        reason = f"{kind.__name__} declares the action {name!r} but has no such method"
        raise LocalProtocolError(reason)
    parameters = []
    signature = list(type_hints.signature(function).parameters.values())
    for argument in signature[1:]:
        annotation = _annotation(function, argument) or untyped
        parameter = Parameter(argument.name, annotation, argument.default)
        is_named = argument.kind in (
            argument.POSITIONAL_OR_KEYWORD,
            argument.KEYWORD_ONLY,
        )
        if is_named and (parameter.choices or parameter.annotation in TYPES):
            parameters.append(parameter)
        elif argument.default is REQUIRED:
            reason = (
                f"the parameter {argument.name} of the action {name} has no input "
                "field: annotate it with str, bytes, int, float, bool, a Literal or "
                "Actor"
            )
            raise LocalProtocolError(reason)

    def call_method(node: Actor, /, **values: Any) -> Script:
        result = yield Call(node.index, name, (), values)
        if result is None:
            return f"{node} ran {name}."
        names = {seat.address: seat.name for seat in node.stage.seats}
        return f"{node} ran {name}: {brief_with_names(result, names.get)}"

    first_line = (inspect.getdoc(function) or "").partition("\n")[0]
    if isinstance(declared, str):
        return Action(name, first_line, tuple(parameters), call_method)
    at_node = not any(_annotation(function, first) is Stage for first in signature[:1])
    return Action(name, first_line, tuple(parameters), function, at_node)


def _annotation(function: Callable[..., Any], parameter: inspect.Parameter) -> Any:
    """Return a parameter's type without ``| None``, or the type of its default."""
    hint = type_hint(function, parameter.annotation)
    if hint is Any:
        return None if parameter.default is REQUIRED else type(parameter.default)
    others = [member for member in alternatives(hint) if member is not type(None)]
    return others[0] if len(others) == 1 else hint
