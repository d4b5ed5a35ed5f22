"""The options and help of the smaller commands, and the probes for ``doctor``."""

import platform
from pathlib import Path
from typing import Annotated

import typer

from p2pkit.cli.guard import guarded, say
from p2pkit.cli.options import parsed_with


@parsed_with(allow_extra_args=True, ignore_unknown_options=True)
@guarded
def lab(
    context: typer.Context,
    notebooks: Annotated[
        str | None,
        typer.Option(
            metavar="FOLDER", help="Folder to open. Default: the lectures and labs."
        ),
    ] = None,
) -> None:
    """Open JupyterLab on the lectures and labs.

    Other arguments are passed to JupyterLab. On JupyterHub, only copy the course.
    """
    from p2pkit.classroom.cli.lab import run_lab

    run_lab(notebooks, context.args)


@guarded
def bench(
    experiment: Annotated[
        str,
        typer.Argument(
            help="One of gossip, swim, broadcast, search, vivaldi, attacks, "
            "attack-matrix, privacy."
        ),
    ],
    variant: Annotated[
        str | None,
        typer.Option(
            help="A variant such as push-feedback-counter. Default: all published ones."
        ),
    ] = None,
    sites: Annotated[
        int | None, typer.Option(min=2, help="Number of nodes. Default: as published.")
    ] = None,
    k: Annotated[
        list[int] | None,
        typer.Option(
            "--k",
            min=0,
            help="The experiment's parameter k; repeatable. Default: as published.",
        ),
    ] = None,
    runs: Annotated[
        int | None, typer.Option(min=2, help="Number of runs per value.")
    ] = None,
    seed: Annotated[int | None, typer.Option(help="Seed of the first run.")] = None,
    others: Annotated[
        list[str] | None,
        typer.Option(
            "--set",
            metavar="NAME=VALUE",
            help="Set another option of the experiment; repeatable.",
        ),
    ] = None,
    as_json: Annotated[
        bool, typer.Option("--json", help="Print one line of JSON per value.")
    ] = False,
    out: Annotated[
        Path | None,
        typer.Option(
            help="File for the matrix's heat map. Default: attack-matrix.png."
        ),
    ] = None,
) -> None:
    """Reproduce a published experiment and compare results.

    Each value has a 95 % confidence interval, which must meet its acceptance criterion.
    """
    from p2pkit.classroom.cli.bench import run_bench

    options = {"variant": variant, "sites": sites, "k": k, "runs": runs, "seed": seed}
    passed = {name: value for name, value in options.items() if value is not None}
    run_bench(experiment, passed, others or [], as_json=as_json, out=out)


@guarded
def setup_libtorrent() -> None:
    """Download libtorrent, the client of lecture 5 and lab 13.

    It goes into ~/.p2pkit/libtorrent, and then works offline. If no Python 3.11 to 3.13
    is installed, uv downloads one for it.
    """
    from p2pkit.classroom.lectures import torrent_client

    say("Setting up libtorrent. This takes a while if a Python must be downloaded.")
    torrent_client.set_up_libtorrent()
    say(f"libtorrent is ready, in {torrent_client.libtorrent_python()}")


def probe_libtorrent() -> tuple[str, str, str]:
    """Check whether `TorrentClient` has a Python with libtorrent."""
    from p2pkit.classroom.lectures.torrent_client import libtorrent_python
    from p2pkit.core import LabError

    try:
        return "ok", libtorrent_python(), ""
    except LabError as error:
        return "missing", "none", f"Optional, for lecture 5 and lab 13: {error}"


def probe_grading() -> tuple[str, str, str]:
    """Check whether `p2pkit grade` can isolate student code."""
    from p2pkit.classroom.grading.running.visible import why_not_visible
    from p2pkit.classroom.sandbox.sandbox import why_no_sandbox
    from p2pkit.cli.doctor import package

    if why := why_no_sandbox():
        if platform.system() != "Linux":
            return "missing", why, "Only teachers need it: grade in a Linux container."
        return "missing", why, "Grade on Linux, with seccomp allowed; check ulimit -a."
    if (probe := package("nbformat", "student", "grading"))[0] != "ok":
        return probe
    if why := why_not_visible():
        return "limited", "grades are the same, but nbval cannot run notebooks", why
    return "ok", "sandbox for code and for notebooks", ""
