"""A Jupyter server extension that keeps the last picture of each live view.

A cell with a live view holds two outputs: the widget, and a still picture. JupyterLab
prefers the widget even when its kernel is gone, and then shows nothing. So the still is
updated whenever the notebook is saved, and the widget is dropped once its kernel ends.
The package installs the configuration file that enables this extension.
"""

import os
import re
import tempfile
from contextlib import suppress
from pathlib import Path
from typing import Any

from p2pkit.view.frontends.autosave import FOLDER_ENV_VAR, log_work

WIDGET = "application/vnd.jupyter.widget-view+json"
STILL = "text/html"

STILL_PATTERN = re.compile(
    r'<div class="p2pkit-still" data-view="([\w-]+)" data-process="(\d+)">'
)
"""Matches the start of a view's HTML snapshot; captures view id and kernel pid."""


def _load_jupyter_server_extension(server: Any) -> None:
    """Install the save, open and rename hooks on a server; called by Jupyter."""
    from jupyter_core.utils import ensure_async  # not every contents manager is async

    # Kernels are children of this server, so they inherit the folder's path.
    folder = tempfile.TemporaryDirectory(prefix="p2pkit-stills-")
    os.environ[FOLDER_ENV_VAR] = folder.name

    def keep(*, model: Any) -> None:
        if model.get("type") == "notebook" and model.get("content"):
            update_stills(model["content"], Path(folder.name), _kernel_pids(server))

    def before_save(*, model: Any, path: str, **_: Any) -> None:
        keep(model=model)
        file = Path(server.root_dir, path.strip("/"))
        if model.get("type") == "notebook" and file.is_file():
            log_work(file)  # Run All may have cleared the outputs that carry it

    async def get_with_hook(*args: Any, **options: Any) -> Any:
        model = await ensure_async(get(*args, **options))
        keep(model=model)
        if model.get("type") == "notebook" and model.get("content"):
            fill_kernel_metadata(model["content"]["metadata"])
        return model

    async def rename_with_hook(model: Any, path: str) -> Any:
        renamed = await ensure_async(rename(model, path))
        after_rename(root / path.strip("/"), root / renamed["path"])
        return renamed

    def after_rename(old: Path, new: Path) -> None:
        if old.with_name(f".{old.name}.work").is_file():  # stays, for a fresh copy
            log_work(new, *log_work(old))
        for pid in _kernel_pids(server):  # their environment still has the old path
            with Path(folder.name, f"{pid}.moves").open("a", encoding="utf-8") as moves:
                moves.write(f"{old}\t{new}\n")

    files = server.contents_manager
    root = Path(server.root_dir)
    rename = files.update
    files.update = rename_with_hook
    files.register_pre_save_hook(before_save)
    # Jupyter has no hook for opening files
    get = files.get
    files.get = get_with_hook


def fill_kernel_metadata(metadata: dict[str, Any]) -> None:
    """Fill in, in place, the kernel `metadata` that the running kernel would report.

    JupyterLab writes these fields, so a notebook without them would be marked as
    modified as soon as it is opened.
    """
    from ipykernel.ipkernel import IPythonKernel
    from jupyter_client.kernelspec import KernelSpecManager

    name = metadata.get("kernelspec", {}).get("name")
    spec = KernelSpecManager().get_all_specs().get(name, {}).get("spec", {})
    if "ipykernel_launcher" in spec.get("argv", ()):
        known = {key: spec[key] for key in ("display_name", "language")}
        metadata["kernelspec"] = {"name": name, **known}
        metadata["language_info"] = dict(IPythonKernel.language_info)


def _kernel_pids(server: Any) -> set[str]:
    """Return the ids of the processes that Jupyter started, and of their descendants.

    A kernel may be the child of a launcher, as in every virtual environment on Windows.
    """
    kernels = server.kernel_manager
    pids = set()
    for name in kernels.list_kernel_ids():
        if pid := getattr(kernels.get_kernel(name).provisioner, "pid", None):
            pids.add(pid)
            pids |= _descendants(pid)
    return {str(pid) for pid in pids}


def _descendants(pid: int) -> set[int]:
    # Without the extra "notebook" there is no psutil, and notebooks must still open.
    with suppress(ModuleNotFoundError):
        import psutil

        with suppress(psutil.Error):  # it has just exited
            return {child.pid for child in psutil.Process(pid).children(recursive=True)}
    return set()


def update_stills(notebook: Any, folder: Path, running: set[str]) -> None:
    """Update the stills of live views, and drop widgets whose kernel has exited.

    `notebook` is modified in place. `folder` holds the latest stills. `running` holds
    the process ids of the running kernels.
    """
    outputs = (
        output for cell in notebook["cells"] for output in cell.get("outputs", ())
    )
    for data in (output.get("data", {}) for output in outputs):
        is_view = WIDGET in data and STILL in data
        if not (is_view and (match := STILL_PATTERN.match("".join(data[STILL])))):
            continue
        view, process = match.groups()
        latest = folder / f"{view}.html"
        if latest.is_file():
            data[STILL] = latest.read_text("utf-8")
        if process not in running:
            data.pop(WIDGET, None)


def _jupyter_server_extension_points() -> list[dict[str, str]]:
    """Name the module that Jupyter loads as a server extension."""
    return [{"module": __name__}]
