"""The options and help of ``p2pkit test`` and ``p2pkit conform``."""

import os
import sys
from importlib import import_module
from pathlib import Path
from typing import Annotated

import typer

from p2pkit.cli.guard import fail, guarded, warn
from p2pkit.cli.options import option


@guarded
def try_seeds(
    file: Annotated[
        Path, typer.Argument(help="A file that defines trials, or a protocol's name.")
    ],
    seeds: Annotated[
        int | None,
        typer.Option(
            min=1,
            help="Number of seeds to run. Default: 100; with a Nemesis, as many as "
            "fit into 100 s, up to 10,000.",
        ),
    ] = None,
    stop: Annotated[
        bool | None,
        typer.Option(
            "--stop/--no-stop",
            "-x",
            help="Stop a trial at its first failing seed. Default: with a Nemesis.",
            show_default=False,
        ),
    ] = None,
    only: Annotated[
        list[str] | None, option("NAME", "Run only this trial; may be repeated.")
    ] = None,
    again: Annotated[
        Path | None, option("PAGE", "Replay the run of this report.")
    ] = None,
    twice: Annotated[
        bool, typer.Option("--twice", help="Only check that runs are deterministic.")
    ] = False,
    explore: Annotated[
        bool,
        typer.Option(
            "--explore", help="Try every order of messages within bounds, not seeds."
        ),
    ] = False,
    bound: Annotated[
        list[str] | None,
        option("NAME=VALUE", "A bound of --explore, such as calls=3; may be repeated."),
    ] = None,
    shrink: Annotated[
        int | None,
        typer.Option(
            min=1,
            metavar="SECONDS",
            help="With --again: shrink the run further, and replace its report.",
        ),
    ] = None,
) -> None:
    """Test a protocol in deterministic simulation with faults.

    A failing run is shrunk and saved as an HTML report in the current folder. The exit
    status is 0 only if every seed holds, and 1 if one fails or is inconclusive.
    """
    _fix_hash_seed()
    from p2pkit.harness.cli import trials

    _reject_idle_options(again, explore, bound, shrink)
    try:
        if again is not None:
            if seeds or twice or stop is not None:
                warn("--again ignores --seeds, --twice, --stop and --no-stop")
            if shrink:
                trials.shrink_report(file, only, again, shrink)
            else:
                trials.replay_report(file, only, again)
        elif explore:
            if seeds or twice or stop is not None:
                warn("--explore ignores --seeds, --twice, --stop and --no-stop")
            trials.explore_trials(file, only, bound or [])
        elif twice:
            if stop:
                warn("--twice ignores --stop: it checks every seed")
            trials.run_twice(file, only, seeds or 1)
        else:
            trials.run_trials(file, seeds, only, stop)
    except SystemExit as error:
        if not error.code:
            fail(f"{file} exits Python before its trials have ended: remove the exit")
        raise


@guarded
def conform(
    protocol: Annotated[
        str, typer.Argument(help="The protocol to check: kademlia, swim or gnutella.")
    ],
    address: Annotated[str, typer.Argument(metavar="HOST:PORT")],
) -> None:
    """Test a local node's conformance to its specification.

    The exit status is 1 if the node breaks a requirement. Departing from a
    recommendation is not a failure.
    """
    from p2pkit.harness.cli.trials import run_conform

    run_conform(protocol, address)


def _reject_idle_options(
    again: Path | None, explore: bool, bound: list[str] | None, shrink: int | None
) -> None:
    """Exit if an option lacks the other one that it needs."""
    if bound and (again or not explore):
        fail("--bound applies only to a new search: add --explore, and omit --again")
    if shrink and again is None:
        fail("--shrink continues with the run of a report: add --again PAGE")


def _fix_hash_seed() -> None:
    """Re-execute with a fixed PYTHONHASHSEED, so that set order is reproducible."""
    words = sys.argv[1:]
    # Another program may be calling this command inside its own process.
    is_own_process = words[:1] == ["test"] and sys.orig_argv[-len(words) :] == words
    if is_own_process and not os.environ.get("PYTHONHASHSEED"):
        os.environ["PYTHONHASHSEED"] = "0"
        command = [sys.executable, *sys.orig_argv[1:]]
        if sys.platform == "win32":  # where exec does not wait, and loses the status
            raise SystemExit(import_module("subprocess").call(command))
        os.execv(sys.executable, command)
