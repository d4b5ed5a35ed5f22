"""Helpers for the seeded-bug trials: safeguard removal and common properties."""

from collections.abc import Callable, Mapping
from typing import Any

from p2pkit.core import Rng, brief
from p2pkit.observe.verdict import Verdict

Patch = Callable[[Any], object]


Removal = Patch | Mapping[str, Any]
"""A function that removes a safeguard from a new node, or settings that disable it."""


def disable(path: str, instead: Callable[..., Any] = lambda *_: None) -> Patch:
    """Return a patch that replaces the method at `path`, by default with a no-op."""

    def patch(node: Any) -> None:
        *parts, name = path.split(".")
        for part in parts:
            node = node[int(part)] if part.isdigit() else getattr(node, part)
        getattr(node, name)  # fail if the method was renamed
        setattr(node, name, instead)

    return patch


def check_each(
    claim: str, found: Mapping[str, Any], holds: Callable[[Any], bool]
) -> Verdict:
    """Apply `holds` to each node's value, and name the nodes where it fails."""
    wrong = [f"{name} has {brief(x)}." for name, x in found.items() if not holds(x)]
    return Verdict(claim, len(found) - len(wrong), len(found), " ".join(wrong))


def random_value(rng: Rng) -> bytes:
    """Return four random bytes."""
    return rng.randbytes(4)


def keeps_values(run: Any) -> Verdict:
    """Check that values stored during and after the faults can be read back."""
    run[0].put(b"last")
    puts = [call for call in run.history if call.verb == "put" and call.outcome == "ok"]
    alive = [index for index, node in enumerate(run) if node.state == "alive"]
    asked = [
        (alive[i % len(alive)], "get", (put.result,)) for i, put in enumerate(puts)
    ]
    got = run.call_many(asked, return_errors=True)
    wrong = [put for value, put in zip(got, puts, strict=True) if value != put.args[0]]
    detail = f"The value of this call was lost: {wrong[0]}" if wrong else ""
    return Verdict(
        "stored values remain readable", len(puts) - len(wrong), len(puts), detail
    )
