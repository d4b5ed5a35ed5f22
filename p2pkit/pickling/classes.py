"""Classes pickled by value, where cloudpickle alone would change their behavior.

Each class has a token, so one that travels to another process and back is the same
class again. It is created empty and filled afterwards, which lets classes refer to each
other. A msgspec struct needs its field names at creation, but not yet their types.
"""

import dataclasses
import enum
import threading
import typing
import uuid
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from types import new_class
from typing import Any
from weakref import WeakKeyDictionary, WeakSet, WeakValueDictionary

import msgspec

from p2pkit.introspection.type_hints import get_annotations

ReduceTuple = tuple[Any, ...]
"""What ``__reduce__`` returns."""

STRUCT_OPTIONS = (
    "frozen", "eq", "order", "array_like", "gc", "repr_omit_defaults", "omit_defaults",
    "forbid_unknown_fields", "weakref", "dict", "cache_hash", "tag", "tag_field",
)  # fmt: skip
"""The options of a struct class, which its `__struct_config__` reports."""

GENERATED_ATTRIBUTES = (
    "__struct_", "__msgspec_", "__slots__", "__dict__", "__weakref__", "_abc_",
)  # fmt: skip
"""Prefixes of the attributes that a struct class gets when it is created or used."""

received: WeakSet[type] = WeakSet()
"""The classes that this process has received by value."""

received_from_cells: WeakSet[type] = WeakSet()
"""Those among them that no module holds, since a cell or a script defines them."""

_tokens: WeakKeyDictionary[type, str] = WeakKeyDictionary()
_classes: WeakValueDictionary[str, type] = WeakValueDictionary()
_unfilled: WeakSet[type] = WeakSet()


def token_of(kind: type) -> str:
    """Return the token of a class that has been pickled or received."""
    return _tokens[kind]


def find(token: str) -> type | None:
    """Return the class of a token, if this process has it."""
    return _classes.get(token)


def reduce_received(kind: type) -> ReduceTuple:
    """Refer to a class that the other process already has."""
    return _class_by_token, (_tokens[kind],)


def reduce_class(kind: Any, generic: ReduceTuple) -> ReduceTuple:
    """Return how to rebuild a class; `generic` is cloudpickle's reduction of it."""
    if kind not in _tokens:
        _tokens[kind] = uuid.uuid4().hex
        _classes[_tokens[kind]] = kind
    make, args, (attributes, _), _, _, _ = generic
    # Leave out caches that cannot be pickled.
    attributes = {k: v for k, v in attributes.items() if not k.startswith("__msgspec_")}
    attributes.pop("__annotations_cache__", None)
    if annotations := get_annotations(kind):
        attributes["__annotations__"] = resolve_annotations(kind, annotations)
    fill = generic[-1]
    members = {}
    if issubclass(kind, msgspec.Struct):
        make = _make_struct
        args = struct_shape(kind)
        for key in list(attributes):
            if key in kind.__struct_fields__ or key.startswith(GENERATED_ATTRIBUTES):
                del attributes[key]
    elif issubclass(kind, enum.Enum):  # its `__init__` may have set attributes
        members = {member.name: vars(member) for member in kind}
        for alias in kind.__members__:
            attributes.pop(alias, None)
        args = (*args[:3], _enum_body(kind), *args[4:])
    elif "__slots__" in vars(kind) and not issubclass(kind, tuple):
        args = (*args[:3], args[3] | {"__slots__": kind.__slots__}, *args[4:])
    identity = _tokens[kind], kind.__qualname__, make, args
    state = fill, attributes, members
    return _get_or_make_class, identity, state, None, None, _fill_class


def _enum_body(kind: Any) -> dict[str, Any]:
    """Return what creates the members of an enum."""
    members = kind.__members__
    base = kind._member_type_
    has_own_new = getattr(kind._new_member_, "__module__", None) not in (None, "enum")
    if not (has_own_new and base in (bytes, str, int, float)):
        return {name: member.value for name, member in members.items()}
    # As an instance of its base, such a member may differ from its value.
    body: dict[str, Any] = {"__new__": _new_member}
    for name, member in members.items():
        body[name] = member.value, *base.__getnewargs__(member)
    return body


def _new_member(kind: Any, value: Any, content: Any) -> Any:
    member = kind._member_type_.__new__(kind, content)
    member._value_ = value
    return member


def resolve_annotations(kind: type, annotations: dict[str, Any]) -> dict[str, Any]:
    """Evaluate the field types that are strings: the receiver lacks their namespace."""
    if dataclasses.is_dataclass(kind) or issubclass(
        kind, (msgspec.Struct, tuple, dict)
    ):
        # One that fails matters only to a codec, which reports it when it is made.
        with suppress(Exception):
            hints = typing.get_type_hints(kind, include_extras=True)
            return {key: hints[key] for key in annotations}
    return annotations


def struct_shape(kind: Any) -> tuple[Any, ...]:
    """Return what is needed to create a struct class again."""
    names = kind.__struct_fields__
    defaults = kind.__struct_defaults__
    own = [name for name in get_annotations(kind) if name in names]
    options = {
        option: getattr(kind.__struct_config__, option) for option in STRUCT_OPTIONS
    }
    options["rename"] = dict(zip(names, kind.__struct_encode_fields__, strict=True))
    options["kw_only"] = any(name not in kind.__match_args__ for name in own)
    options["metaclass"] = type(kind)
    body = {"__module__": kind.__module__, "__annotations__": dict.fromkeys(own, Any)}
    factories = {}
    for name, default in zip(reversed(names), reversed(defaults), strict=False):
        if name not in own or default is msgspec.NODEFAULT:
            continue
        if type(default).__module__ == "msgspec._core" and hasattr(default, "factory"):
            factories[name] = default.factory
        else:
            body[name] = default
    bases = vars(kind).get("__orig_bases__", kind.__bases__)
    return kind.__name__, bases, options, body, factories, "__post_init__" in vars(kind)


def _make_struct(
    name: str,
    bases: tuple[Any, ...],
    options: dict[str, Any],
    body: dict[str, Any],
    factories: dict[str, Callable[[], Any]],
    has_post_init: bool,
) -> type:
    body |= {
        key: msgspec.field(default_factory=factory)
        for key, factory in factories.items()
    }
    if has_post_init:  # msgspec looks it up once, before the real one is filled in
        body["__post_init__"] = lambda self: vars(kind)["__post_init__"](self)
    kind: type = new_class(name, bases, options, lambda space: space.update(body))
    return kind


class _Loading(threading.local):
    hooks: list[tuple[type, str, Any]] | None = None


_loading = _Loading()


@contextmanager
def without_hooks() -> Iterator[None]:
    """Hold back the received methods that run when a class is made, during a load.

    They ran in the sender, and their effects, such as a registry, are in the pickle.
    """
    outer = _loading.hooks
    hooks = _loading.hooks = []
    try:
        yield
    finally:
        _loading.hooks = outer
        for kind, name, hook in hooks:
            setattr(kind, name, hook)


def _class_by_token(token: str) -> type:
    return _classes[token]


def _get_or_make_class(
    token: str, name: str, make: Callable[..., type], args: ReduceTuple
) -> type:
    kind = _classes.get(token)
    if kind is None:
        kind = _classes[token] = make(*args)
        kind.__qualname__ = name
        _tokens[kind] = token
        received.add(kind)
        _unfilled.add(kind)
    return kind


def _fill_class(kind: Any, state: ReduceTuple) -> None:
    """Set a newly unpickled class's attributes; leave a known class unchanged."""
    if kind in _unfilled:
        _unfilled.discard(kind)
        fill, attributes, members = state
        hooks = ("__new__", "__init__") if issubclass(kind, type) else ()
        for name in "__init_subclass__", *hooks:
            if name in attributes and _loading.hooks is not None:
                _loading.hooks.append((kind, name, attributes.pop(name)))
        fill(kind, (attributes, {}))
        if kind.__module__ == "__main__":
            received_from_cells.add(kind)
        for name, values in members.items():
            vars(kind[name]).update(values)
