"""Compiles the modules that a run imports, at build time.

Compiling them takes most of Python's start, and a sandbox can keep nothing between two
visits. Bytecode fits one version of Python, so ``bytecode.mjs`` runs this in Pyodide.
"""

import site
import sys
from importlib import import_module, invalidate_caches
from importlib.util import cache_from_source
from pathlib import Path
from py_compile import PycInvalidationMode
from py_compile import compile as compile_file
from zipfile import ZipFile

SHOWN = ("docs/", "p2pkit/protocols/", "p2pkit/textbook/")
"""The folders that also keep their source, because a view may show their lines."""


def compile_archives(folder: str) -> None:
    """Rewrite the two archives in a folder with bytecode, and without compression."""
    packages = Path(folder, "packages.zip")
    site_packages = Path(site.getsitepackages()[0])
    with ZipFile(packages) as archive:
        archive.extractall(site_packages)
    invalidate_caches()
    imported = _imported_files()
    _rewrite(packages, site_packages, imported)
    [library] = (Path(entry) for entry in sys.path if entry.endswith(".zip"))
    _rewrite(Path(folder, "python_stdlib.zip"), library, imported)


def _imported_files() -> set[str]:
    """Run every listing, and return the files of all modules that are then loaded."""
    engine = import_module("docs.playground.engine")
    for name, choice in import_module("docs.playground.catalog").CHOICES.items():
        engine.replies(name, choice.source, choice.seed)
    modules = list(sys.modules.values())
    return {getattr(module, "__file__", "") for module in modules}


def _rewrite(path: Path, installed_at: Path, imported: set[str]) -> None:
    with ZipFile(path) as archive:
        files = {name: archive.read(name) for name in archive.namelist()}
    with ZipFile(path, "w") as archive:
        for name, content in files.items():
            installed = str(installed_at / name)
            if installed not in imported or not name.endswith(".py"):
                archive.writestr(name, content)
            elif name.startswith(SHOWN):
                archive.writestr(name, content)
                archive.writestr(cache_from_source(name), _compile(content, installed))
            else:
                archive.writestr(f"{name}c", _compile(content, installed))


def _compile(source: bytes, filename: str) -> bytes:
    """Return a .pyc file that stays valid when its source gets a new timestamp."""
    Path("module.py").write_bytes(source)
    mode = PycInvalidationMode.UNCHECKED_HASH
    compile_file(
        "module.py", "module.pyc", filename, doraise=True, invalidation_mode=mode
    )
    return Path("module.pyc").read_bytes()
