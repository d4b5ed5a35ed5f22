"""Adds stub files for old import paths to the wheel, so type checkers can see them.

At run time an import hook serves these paths; see ``p2pkit/_aliases.py``.
"""

from __future__ import annotations

import runpy
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface


def stubs(root: Path) -> Iterator[tuple[str, str]]:
    """Yield the path below ``p2pkit/`` and the text of each stub."""
    aliases = runpy.run_path(str(root / "p2pkit" / "_aliases.py"))
    modules: dict[str, str] = aliases["MODULES"]
    paths = dict(modules)
    for old, new in modules.items():
        folder = root.joinpath(*new.split("."))
        for file in sorted(folder.rglob("*.py")) if new else ():
            below = ".".join(file.relative_to(folder).with_suffix("").parts)
            below = f".{below}".removesuffix(".__init__")
            paths.setdefault(old + below, new + below)
    for old, new in paths.items():
        lines = [f"from {new} import *\n"] if new else []
        lines += (
            f"from {aliases['NAMES'][f'{old}.{name}']} import {name} as {name}\n"
            for name in aliases["moved_names"](old)
        )
        is_package = not new or any(one.startswith(f"{old}.") for one in paths)
        name = old.removeprefix("p2pkit.").replace(".", "/")
        yield name + ("/__init__.pyi" if is_package else ".pyi"), "".join(lines)


class StubsHook(BuildHookInterface[Any]):
    """Writes the stubs to a temporary folder, and includes that in the wheel."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        """Write the stubs; an editable install gets a partial stub package."""
        self._folder = TemporaryDirectory()
        files, package = dict(stubs(Path(self.root))), "p2pkit"
        included = build_data["force_include"]
        if version == "editable":
            files["py.typed"], package = "partial\n", "p2pkit-stubs"
            included = build_data["force_include_editable"]
        for name, text in files.items():
            path = Path(self._folder.name, name)
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text, "utf-8")
            included[str(path)] = f"{package}/{name}"

    def finalize(self, *_: object) -> None:
        """Remove the temporary folder."""
        self._folder.cleanup()
