"""Define a teacher's lab with one call, which has a default for all but its title."""

import sys
from collections.abc import Callable
from importlib import import_module
from types import ModuleType

from p2pkit.classroom.labs.check import Case, checks_in
from p2pkit.classroom.labs.lab import CLOSED_PACKAGES, Lab, opening
from p2pkit.core import LabError, Rng, Settings
from p2pkit.harness import Run, Subject


class Parameters(Settings, frozen=True):
    """The parameters of a lab in which students differ only in their seeds."""

    seed: int


def draw_seed(rng: Rng) -> Parameters:
    """Draw the parameters of one student."""
    return Parameters(rng.randrange(1_000_000))


def _no_run(_subject: Subject, _case: Case) -> Run:
    reason = "this lab has no run of your own, since its checks.py defines no own_run"
    raise LabError(reason)


def lab_of(
    checks: ModuleType,
    title: str,
    draw: Callable[[Rng], Settings],
    closed: tuple[str, ...] = CLOSED_PACKAGES,
    libraries: tuple[str, ...] = (),
) -> Lab:
    """Return the lab whose package has the module `checks`."""
    slug = checks.__name__.split(".")[-2]
    own_run = getattr(checks, "own_run", _no_run)
    return Lab(slug, title, draw, checks_in(checks), own_run, closed, libraries)


def define_lab(
    package: str,
    title: str,
    *,
    draw: Callable[[Rng], Settings] = draw_seed,
    closed: tuple[str, ...] = (),
    libraries: tuple[str, ...] = (),
) -> None:
    """Make a package a lab; call it in the last line of its ``__init__.py``.

    `package` is its ``__name__``, and the other arguments are those of `Lab`. The
    checks come from its ``checks.py``, whose ``own_run``, if any, is the experiment.
    The package gets ``LAB`` and ``open``, and exports the names that it has so far.
    """
    names = vars(sys.modules[package])
    # The sandbox keeps all that the exported names lead to, so they exclude the checks.
    public = [name for name in names if not name.startswith("_") and name != "checks"]
    names.setdefault("__all__", public)
    checks = import_module(f"{package}.checks")
    names["LAB"] = lab_of(checks, title, draw, closed, libraries)
    names["open"] = opening(package)
