"""A rule of a specification, and the result of testing a node against it."""

from collections.abc import Callable
from hashlib import sha1
from typing import Any, NamedTuple


class Deviation(Exception):
    """The node deviates from the specification."""


class NotObserved(Deviation):
    """The behavior that a rule covers could not be observed."""


class Rule(NamedTuple):
    """One requirement of a specification, and the function that tests it."""

    section: str
    claim: str
    ask: Callable[[Any], None]
    is_must: bool


class Found(NamedTuple):
    """The result of one rule; `unlike` describes the deviation, if there is one."""

    rule: Rule
    unlike: str = ""
    is_seen: bool = True

    @property
    def breaks(self) -> bool:
        """Whether the node was seen to violate a mandatory rule."""
        return bool(self.unlike) and self.rule.is_must and self.is_seen

    def __str__(self) -> str:
        verdict = "violated" if self.breaks else "own choice" if self.unlike else "yes"
        verdict = verdict if self.is_seen else "not seen"
        detail = f": {self.unlike}" if self.unlike else ""
        return f"{verdict:<11}{self.rule.section:<24}{self.rule.claim}{detail}"


Check = Callable[[Any], None]


def add_rule(
    wire: list[Rule], section: str, claim: str, *, is_must: bool = True
) -> Callable[[Check], Check]:
    """Return a decorator that adds its function to a list of rules."""

    def add(ask: Check) -> Check:
        wire.append(Rule(section, claim, ask, is_must))
        return ask

    return add


def expect(holds: object, otherwise: str) -> None:
    """Raise `Deviation` with the text `otherwise`, unless a condition holds."""
    if not holds:
        raise Deviation(otherwise)


def hash_id(name: str) -> bytes:
    """Return a 20-byte id that is derived from a name."""
    return sha1(name.encode()).digest()
