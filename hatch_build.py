"""Adds the commit to the wheel and the sdist, and stubs for old paths to the wheel.

The stubs let type checkers see old import paths. At run time an import hook serves
these; see ``p2pkit/_aliases.py``.
"""

from __future__ import annotations

import runpy
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

FALLBACK = "__getattr__ = getattr_for(__name__)\n"


def stubs(root: Path, *, is_editable: bool) -> Iterator[tuple[str, str]]:
    """Yield the path below ``p2pkit/`` and the text of each stub."""
    aliases = runpy.run_path(str(root / "p2pkit" / "_aliases.py"))
    modules: dict[str, str] = aliases["MODULES"]
    moved_out: dict[str, str] = {}  # import statements, by the module that names left
    for path, home in aliases["NAMES"].items():
        module, _, name = path.rpartition(".")
        line = f"from {home} import {name} as {name}\n"
        moved_out[module] = moved_out.get(module, "") + line

    paths = dict(modules)
    for old, new in modules.items():
        folder = root.joinpath(*new.split("."))
        for file in sorted(folder.rglob("*.py")) if new else ():
            below = ".".join(file.relative_to(folder).with_suffix("").parts)
            below = f".{below}".removesuffix(".__init__")
            paths.setdefault(old + below, new + below)
    for old, new in paths.items():
        text = f"from {new} import *\n" * bool(new) + moved_out.get(new or old, "")
        is_package = not new or any(one.startswith(f"{old}.") for one in paths)
        yield _stub_path(f"{old}.__init__" if is_package else old), text

    # A module that lost names gets a copy of itself that imports them. In an editable
    # install the copy would go stale, so there the moved names have the type `Any`.
    for module, imports in moved_out.items():
        file = root.joinpath(*module.split(".")).with_suffix(".py")
        if file.is_file() and not is_editable:
            source = file.read_text("utf-8")
            yield _stub_path(module), source.replace(FALLBACK, "") + imports


def _stub_path(module: str) -> str:
    return module.removeprefix("p2pkit.").replace(".", "/") + ".pyi"


class GeneratedFilesHook(BuildHookInterface[Any]):
    """Writes files to a temporary folder, and includes that in the build."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        """Write the files; an editable install gets only a partial stub package."""
        self._folder = TemporaryDirectory()
        is_editable, package = version == "editable", "p2pkit"
        root, files = Path(self.root), {}
        if self.target_name == "wheel":
            files = dict(stubs(root, is_editable=is_editable))
        included = build_data["force_include"]
        if is_editable:
            files["py.typed"], package = "partial\n", "p2pkit-stubs"
            included = build_data["force_include_editable"]
        else:
            commit = runpy.run_path(str(root / "p2pkit" / "_origin.py"))["commit"]
            files["_commit.txt"] = f"{commit(root)}\n"
        for name, text in files.items():
            path = Path(self._folder.name, name)
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text, "utf-8")
            included[str(path)] = f"{package}/{name}"

    def finalize(self, *_: object) -> None:
        """Remove the temporary folder."""
        self._folder.cleanup()
