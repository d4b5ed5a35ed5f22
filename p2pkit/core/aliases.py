"""Settings whose ``*probability`` fields accept ``*odds`` as an alias.

msgspec decodes and replaces only real fields, so a class declares each alias as a field
that defaults to None. A value that arrives there moves to the ``*probability`` field.
"""

from operator import attrgetter
from typing import Any, ClassVar, Self

import msgspec
from msgspec.structs import asdict, force_setattr

from p2pkit.core.errors import LocalProtocolError
from p2pkit.core.message import Settings


def _resolve_aliases(kind: Any, keywords: dict[str, Any]) -> dict[str, Any]:
    aliases = kind._aliases
    # In a copy made with `asdict`, the alias holds the newer value.
    is_copy = keywords.keys() >= kind._base_fields
    keywords = {k: v for k, v in keywords.items() if k not in aliases or v is not None}
    for alias, name in aliases.items():
        if alias in keywords and is_copy:
            keywords[name] = keywords[alias]
        if alias in keywords and name in keywords and keywords[alias] != keywords[name]:
            reason = f"{alias} is an alias of {name}, and both were given: keep {name}"
            raise LocalProtocolError(reason)
    return {aliases.get(name, name): value for name, value in keywords.items()}


def _move_aliases(settings: Any) -> None:
    for alias, value in asdict(settings).items():
        if alias in settings._aliases and value is not None:
            force_setattr(settings, settings._aliases[alias], value)
            force_setattr(settings, alias, None)


class _AcceptsAliases(msgspec.StructMeta):
    _aliases: dict[str, str]

    def __new__(mcs, title: str, bases: Any, body: dict[str, Any], **flags: Any) -> Any:
        aliases = {
            k: v for base in bases for k, v in getattr(base, "_aliases", {}).items()
        }
        hints = body.get("__annotations__") or {}
        hints = hints or body.get("__annotate_func__", lambda _: {})(1)  # in 3.14
        # msgspec.defstruct passes slots, and then sets the fields and options itself.
        slots = body.get("__slots__")
        if slots is not None:
            body = {k: v for k, v in body.items() if k != "__slots__"}
            flags = {
                flag: True for flag in ("dict", "weakref") if f"__{flag}__" in slots
            }
            flags["kw_only"] = True
            for alias in aliases.keys() & hints:
                reason = (
                    f"{title} cannot define {alias} with defstruct: write "
                    f"{aliases[alias]}, or use a class statement"
                )
                raise LocalProtocolError(reason)
        if aliases.keys() & {*body, *hints}:  # a subclass redefines one by its alias
            hints = {aliases.get(name, name): hint for name, hint in hints.items()}
            body = {aliases.get(name, name): member for name, member in body.items()}
            body["__annotations__"] = hints
        check = body.get("__post_init__")

        def post_init(self: Any) -> None:  # so a subclass need not call `super`
            _move_aliases(self)
            if check is not None:
                check(self)
                _move_aliases(self)  # it may have set one
            elif inherited := getattr(super(kind, self), "__post_init__", None):
                inherited()

        body = body | {"__post_init__": post_init}
        kind: Any = super().__new__(mcs, title, bases, body, **flags)
        # Only a class whose base has no aliases yet declares them.
        if any(getattr(base, "_aliases", None) == {} for base in bases):
            names = [
                field for field in kind.__struct_fields__ if field.endswith("odds")
            ]
            kind._aliases = {
                field: field.removesuffix("odds") + "probability" for field in names
            }
            kind._base_fields = frozenset(kind.__struct_fields__)
            for alias, name in kind._aliases.items():
                slot = getattr(kind, alias)
                setattr(kind, alias, property(attrgetter(name), slot.__set__))
        return kind

    # A struct cannot define __init__, so its metaclass translates the keywords.
    def __call__(cls, *args: Any, **keywords: Any) -> Any:
        return super().__call__(*args, **_resolve_aliases(cls, keywords))


class OddsAliases(Settings, metaclass=_AcceptsAliases, frozen=True, kw_only=True):
    """Settings that accept an alias wherever they accept the name of its field."""

    _aliases: ClassVar[dict[str, str]] = {}  # the field that each alias stands for
    _base_fields: ClassVar[frozenset[str]] = frozenset()  # before any subclass

    @classmethod
    def of(cls, config: Self | None = None, **changes: Any) -> Self:
        """Resolve aliases, then delegate to `Settings.of`."""
        return super().of(config, **_resolve_aliases(cls, changes))

    def __repr__(self) -> str:
        fields = asdict(self).items()
        shown = (f"{k}={v!r}" for k, v in fields if k not in self._aliases)
        return f"{type(self).__name__}({', '.join(shown)})"
