"""How add-ons reach the kit: through entry points, as any installed package can.

An add-on inside p2pkit lists them in the ``entry_points.toml`` of its folder, in the
notation of ``pyproject.toml``. Reading these files imports no add-on.
"""

from functools import cache
from pathlib import Path
from pkgutil import resolve_name
from typing import Any

PROTOCOLS = "p2pkit.protocols"  # a protocol class
COMMANDS = "p2pkit.commands"  # a function for typer, or a `typer.Typer`
NODE_OPTIONS = "p2pkit.node_options"  # an option of `p2pkit node`, as `Annotated`
LINKS = "p2pkit.links"  # a `cli.links.LinkHandler` for `p2pkit get`
PROBES = "p2pkit.probes"  # a function for `p2pkit doctor`
TRIALS = "p2pkit.trials"  # a module with the zoo's WHOLE and BUGS
EXPERIMENTS = "p2pkit.experiments"  # a module with the `rows` of `p2pkit bench`
ATTACK_MATRIX = "p2pkit.attack_matrix"  # a list of `matrix.model.Attack`


@cache
def _manifests() -> list[dict[str, dict[str, str]]]:
    import tomllib

    root = Path(__file__).parent
    patterns = "*/entry_points.toml", "systems/*/entry_points.toml"
    paths = [path for pattern in patterns for path in sorted(root.glob(pattern))]
    return [tomllib.loads(path.read_text("utf-8")) for path in paths]


@cache
def _installed_entry_points() -> list[Any]:
    from importlib.metadata import entry_points

    points = entry_points()
    groups = [group for group in points.groups if group.startswith("p2pkit.")]
    return [point for group in groups for point in points.select(group=group)]


def bundled_targets(group: str) -> dict[str, str]:
    """Return the ``module:name`` targets of the add-ons inside p2pkit, by name."""
    return {
        k: v for manifest in _manifests() for k, v in manifest.get(group, {}).items()
    }


def installed(group: str) -> dict[str, list[str]]:
    """Return the targets of other packages, by name; several if packages disagree.

    This takes about 30 ms, so look in `bundled_targets` first. Other packages cannot
    replace a bundled name.
    """
    targets: dict[str, list[str]] = {}
    for point in _installed_entry_points():
        is_new = point.group == group and point.value not in targets.get(point.name, ())
        if is_new and point.name not in bundled_targets(group):
            targets.setdefault(point.name, []).append(point.value)
    return dict(sorted(targets.items()))


def names(group: str) -> list[str]:
    """Return every name that is registered in a group."""
    return [*bundled_targets(group), *installed(group)]


def load(group: str, name: str) -> Any:
    """Import and return a registered object; raise `KeyError` if there is none.

    Raises `LocalProtocolError` if the name is ambiguous or the import fails.
    """
    own = bundled_targets(group).get(name)
    if own is not None:
        return resolve_name(own)
    from p2pkit.core.errors import LocalProtocolError

    target, *others = installed(group)[name]
    what = f"the {group.removeprefix('p2pkit.').removesuffix('s')} {name!r}"
    if others:
        reason = (
            f"{what} is registered as both {target} and {others[0]}: uninstall one of "
            "the two packages"
        )
        raise LocalProtocolError(reason)
    try:
        return resolve_name(target)
    except Exception as error:  # an import may raise anything
        reason = f"cannot load {what} from {target}: {type(error).__name__}: {error}"
        raise LocalProtocolError(reason) from error


def load_all(group: str) -> dict[str, Any]:
    """Import and return all objects of a group, by name."""
    return {name: load(group, name) for name in names(group)}
