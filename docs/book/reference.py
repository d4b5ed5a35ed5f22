"""The reference pages: every public name and every command."""

import inspect
import re
from collections.abc import Iterator, Mapping
from itertools import groupby
from typing import Any

import typer

from p2pkit.cli.app import app
from tests.docs.surface import COMMAND, find, public_names

MARK = re.compile(r"<!-- reference: (.*?) -->")
"""A page marker that lists the modules whose public names the page describes.

The text after it is for readers of a clone: on the site, the names take its place.
"""


def described() -> list[tuple[str, str]]:
    """Return (module, name) for each public name; for a method, its class."""
    found = set()
    for name, _ in public_names():
        if name.startswith(COMMAND) or inspect.ismodule(value := find(name)):
            continue
        parent, _, last = name.rpartition(".")
        is_defined = inspect.isclass(value) or inspect.isfunction(value)
        if is_defined and "<locals>" not in value.__qualname__:
            module, top = value.__module__, value.__qualname__.partition(".")[0]
            if module.startswith("p2pkit.") and not top.startswith("_"):
                found.add((module, top))
                continue
        if inspect.ismodule(owner := find(parent)):
            found.add((owner.__name__, last))
    return sorted(found)


def filled(pages: Mapping[str, str]) -> dict[str, str]:
    """Return the pages with each public name under the longest matching module."""
    prefixes = {
        prefix: page
        for page, text in pages.items()
        for mark in MARK.findall(text)
        for prefix in mark.split()
    }
    sections: dict[str, list[str]] = {page: [] for page in pages}
    for module, names in groupby(described(), key=lambda pair: pair[0]):
        fitting = [one for one in prefixes if f"{module}.".startswith(f"{one}.")]
        if not fitting:
            reason = f"no page in docs/reference has a mark for {module}; add it to one"
            raise LookupError(reason)
        lines = [f"## {module}", *(f"::: {module}.{name}" for _, name in names)]
        sections[prefixes[max(fitting, key=len)]] += lines
    return {
        page: "\n\n".join([MARK.split(text)[0], *sections[page]])
        for page, text in pages.items()
    }


def command_line(command: Any = None, name: str = "p2pkit") -> Iterator[str]:
    """Yield the paragraphs that describe a command and its subcommands."""
    command = command or typer.main.get_command(app)
    yield "# Command line" if name == "p2pkit" else f"## {name}"
    yield inspect.cleandoc(command.help or "")
    rows = [
        f"| `{' '.join([*one.opts, *one.secondary_opts])}` | {_default(one)} | "
        f"{(getattr(one, 'help', '') or '').replace('|', '&#124;')} |"
        for one in command.params
        if not getattr(one, "hidden", False)
    ]
    if rows:
        yield "\n".join(["| argument | default | meaning |", "|---|---|---|", *rows])
    for word, one in getattr(command, "commands", {}).items():
        if not one.hidden:
            yield from command_line(one, f"{name} {word}")


def _default(parameter: Any) -> str:
    if parameter.required:
        return "required"
    is_shown = parameter.default not in (None, "") and parameter.default is not False
    return f"`{parameter.default}`" if is_shown else ""
