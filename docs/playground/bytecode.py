"""Replaces the modules that the worker imports by their bytecode, at build time.

Compiling them takes most of the import, and a sandbox can keep nothing between two
visits. Bytecode fits one version of Python, so ``bytecode.mjs`` runs this in Pyodide.
"""

import site
import sys
from importlib import import_module, invalidate_caches
from importlib.util import cache_from_source
from pathlib import Path
from zipfile import ZIP_DEFLATED, ZipFile

IMPORTED = ("docs.playground.engine", "p2pkit.view.model.forces")

SHOWN = ("docs/", "p2pkit/protocols/", "p2pkit/textbook/")
"""The folders that stay source, because a view may show their lines."""


def compile_archive(source: str, target: str) -> None:
    """Install and import an archive of site-packages, and write it with bytecode."""
    folder = Path(site.getsitepackages()[0])
    with ZipFile(source) as old, ZipFile(target, "w", ZIP_DEFLATED) as new:
        old.extractall(folder)
        invalidate_caches()
        sys.dont_write_bytecode = False
        for name in IMPORTED:
            import_module(name)
        for name in old.namelist():
            cached = Path(cache_from_source(folder / name))
            if name.endswith(".py") and cached.exists() and not name.startswith(SHOWN):
                new.writestr(f"{name}c", cached.read_bytes())
            else:
                new.writestr(name, old.read(name))
