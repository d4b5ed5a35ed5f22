"""Settings whose ``*probability`` fields accept ``*odds`` as an alias."""

from __future__ import annotations

from inspect import Signature
from typing import TYPE_CHECKING, Any, Self

import msgspec

from p2pkit.core.errors import LocalProtocolError
from p2pkit.core.message import Settings


def _aliases(kind: Any) -> dict[str, str]:
    """Map each alias to its field name."""
    names = [name for name in kind.__struct_fields__ if name.endswith("probability")]
    return {name.removesuffix("probability") + "odds": name for name in names}


def _resolve_aliases(kind: Any, given: dict[str, Any]) -> dict[str, Any]:
    aliases = _aliases(kind)
    for alias, name in aliases.items():
        if alias in given and name in given:
            reason = f"{alias} is an alias of {name}, and both were given: keep {name}"
            raise LocalProtocolError(reason)
    return {aliases.get(name, name): value for name, value in given.items()}


class _AcceptsAliases(msgspec.StructMeta):
    # A struct cannot define __init__, so its metaclass translates the keywords.
    def __call__(cls, *args: Any, **given: Any) -> Any:
        return super().__call__(*args, **_resolve_aliases(cls, given))

    @property
    def __signature__(cls) -> Signature:
        own = super().__signature__.parameters
        more = [own[name].replace(name=alias) for alias, name in _aliases(cls).items()]
        return Signature([*own.values(), *more])


class OddsAliases(Settings, metaclass=_AcceptsAliases, frozen=True, kw_only=True):
    """Settings that accept the aliases in the constructor, `of` and attributes."""

    @classmethod
    def of(cls, config: Self | None = None, **changes: Any) -> Self:
        """Resolve aliases, then delegate to `Settings.of`."""
        return super().of(config, **_resolve_aliases(cls, changes))

    if not TYPE_CHECKING:  # or mypy would accept every misspelled attribute

        def __getattr__(self, name: str) -> Any:
            return object.__getattribute__(self, _aliases(self).get(name, name))
