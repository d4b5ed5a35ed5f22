"""`p2pkit maelstrom test`: Maelstrom's command line, for nodes in any language."""

import re
import shlex
import signal
import sys
import traceback
from collections.abc import Iterator
from contextlib import closing, contextmanager, nullcontext
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer
from typer.core import TyperGroup

from p2pkit.cli.guard import FAILED, fail, guarded, say, warn
from p2pkit.cli.options import option

if TYPE_CHECKING:
    from p2pkit.cluster import Cluster

EXIT_CODES = {"holds": 0, "fails": 1, "inconclusive": 2}
"""The exit status for each outcome, as in Maelstrom."""

# The exit status if the test could not be run, and after a bug in p2pkit.
EXIT_USAGE = 254
EXIT_INTERNAL = 255


@contextmanager
def _error_statuses() -> Iterator[None]:
    """Give errors their own exit statuses; the usual 1 and 2 are verdicts here."""
    try:
        yield
    except SystemExit as error:
        raise SystemExit(EXIT_USAGE if error.code == FAILED else error.code) from None
    except typer.Exit, typer.Abort:
        raise
    except Exception as error:
        if "exit_code" not in dir(error):  # else it is typer's, which prints it
            traceback.print_exc()
            raise SystemExit(EXIT_INTERNAL) from None
        vars(error)["exit_code"] = EXIT_USAGE
        raise


class _Group(TyperGroup):
    parse_args = _error_statuses()(TyperGroup.parse_args)
    invoke = _error_statuses()(TyperGroup.invoke)


maelstrom = typer.Typer(
    cls=_Group,
    name="maelstrom",
    help="Test a Maelstrom node, written in any language.",
    no_args_is_help=True,
)


@maelstrom.command("test")
@guarded
def run_tests(
    program: Annotated[str, option("PROGRAM", "The program of a node.", "--bin")],
    arguments: Annotated[
        list[str] | None,
        typer.Argument(metavar="ARGUMENT", help="Passed to the program; put -- first."),
    ] = None,
    workload: Annotated[
        str,
        option(
            "NAME",
            "echo, unique-ids, broadcast, g-set, g-counter, pn-counter, lin-kv, kafka, "
            "txn-list-append or txn-rw-register.",
            "--workload",
            "-w",
        ),
    ] = "lin-kv",
    node_count: Annotated[
        int | None, option("N", "Run the nodes n0, n1, ... Default: n1 to n5.")
    ] = None,
    nodes: Annotated[
        list[str] | None,
        option("IDS", "Node ids, separated by commas.", "--nodes", "--node", "-n"),
    ] = None,
    time_limit: Annotated[float, option("SECONDS", "Duration of the workload.")] = 60,
    rate: Annotated[float, option("N", "Operations per second, in all.")] = 5,
    concurrency: Annotated[
        str, option("N", "Number of clients; 2n means two per node.")
    ] = "1n",
    latency: Annotated[float, option("MS", "Mean delay between nodes.")] = 0,
    latency_dist: Annotated[
        str, option("NAME", "constant, uniform or exponential.")
    ] = "constant",
    nemesis: Annotated[
        list[str] | None,
        option("FAULTS", "Any of partition, kill and pause, separated by commas."),
    ] = None,
    nemesis_interval: Annotated[
        float, option("SECONDS", "Mean duration of a fault, and of the gap after it.")
    ] = 10,
    recovery_time: Annotated[
        float, option("SECONDS", "Quiet time before the final reads.")
    ] = 10,
    topology: Annotated[
        str, option("NAME", "For broadcast: grid, line, total, tree, tree2 to tree4.")
    ] = "grid",
    availability: Annotated[
        str | None, option("SHARE", "Requests that must succeed: 0 to 1, or total.")
    ] = None,
    consistency_models: Annotated[
        str,
        option(
            "MODELS",
            "For transactions: read-uncommitted, read-committed, snapshot-isolation, "
            "repeatable-read, serializable, strict-serializable.",
        ),
    ] = "strict-serializable",
    key_count: Annotated[
        int, option("N", "Keys in use at a time, for kafka and transactions.")
    ] = 10,
    max_txn_length: Annotated[int, option("N", "Steps of a transaction.")] = 4,
    max_writes_per_key: Annotated[int, option("N", "Writes until a new key.")] = 16,
    log_stderr: Annotated[
        bool, option("", "Print the nodes' logs.", "--log-stderr")
    ] = False,
    log_net_send: Annotated[
        bool, option("", "Print each message when it is sent.", "--log-net-send")
    ] = False,
    log_net_recv: Annotated[
        bool, option("", "Print each message when it arrives.", "--log-net-recv")
    ] = False,
    test_count: Annotated[
        int, typer.Option(metavar="N", min=1, help="Repeat until a run is not valid.")
    ] = 1,
    seed: Annotated[
        int | None, option("N", "Seed of requests and faults. Default: random.")
    ] = None,
    store: Annotated[Path, option("FOLDER", "For reports and logs.")] = Path("store"),
    watch: Annotated[bool, option("", "Open the live view.", "--watch")] = False,
) -> None:
    """Run a workload against a program, and check the history.

    The exit status is 0 if the run is valid, 1 if not, and 2 if it is inconclusive.
    It is 254 if the test could not be run, as after a wrong option.
    """
    if sys.platform == "win32":
        fail("p2pkit maelstrom needs Linux or macOS; on Windows, use WSL")
    import secrets

    from p2pkit.harness.maelstrom import Options, run_test

    names = _split_values(nodes) or ("n1", "n2", "n3", "n4", "n5")
    if node_count is not None:
        names = tuple(f"n{index}" for index in range(min(node_count, 10_000)))
    clients = re.fullmatch(r"(\d{1,9})(n?)", concurrency) or fail(
        f"--concurrency must be a number such as 10 or 2n, not {concurrency!r}"
    )
    for word in arguments or ():
        if word.startswith(("\N{EN DASH}", "\N{EM DASH}")):  # as pasted from a web page
            warn(f"{word} is passed to the program; an option begins with two hyphens")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    first = secrets.randbelow(10**6) if seed is None else seed
    for run_seed in range(first, first + test_count):
        options = Options(
            command=(program, *(arguments or ())),
            workload=workload,
            nodes=names,
            concurrency=int(clients[1]) * (len(names) if clients[2] else 1),
            time_limit_s=time_limit,
            rate_hz=rate,
            latency_s=latency / 1000,
            latency_dist=latency_dist,
            nemesis=_split_values(nemesis),
            nemesis_interval_s=nemesis_interval,
            recovery_s=recovery_time,
            topology=topology,
            availability=_parse_availability(availability),
            consistency_models=_split_values([consistency_models]) or ("",),
            key_count=key_count,
            max_txn_length=max_txn_length,
            max_writes_per_key=max_writes_per_key,
            log_stderr=log_stderr,
            log_net_send=log_net_send,
            log_net_recv=log_net_recv,
            seed=run_seed,
            store=store,
        )
        result = run_test(
            options,
            say,
            _live_view if watch else nullcontext,
            _replay_command(run_seed),
        )
        say(f"\n{result.summary()}")
        if status := EXIT_CODES[result.played.outcome]:
            raise typer.Exit(status)


def _split_values(lists: list[str] | None) -> tuple[str, ...]:
    return tuple(",".join(lists or ()).replace(",", " ").split())


def _parse_availability(text: str | None) -> float | None:
    try:
        return None if text is None else 1.0 if text == "total" else float(text)
    except ValueError:
        fail(f"--availability must be total or a number from 0 to 1, not {text!r}")


def _replay_command(seed: int) -> str:
    """Return this command line with a seed; a later option overrides an earlier one."""
    words = sys.argv[1:]
    options_end = words.index("--") if "--" in words else len(words)
    return shlex.join(
        ["p2pkit", *words[:options_end], "--seed", str(seed), *words[options_end:]]
    )


@contextmanager
def _live_view(cluster: Cluster) -> Iterator[None]:
    from p2pkit.view.frontends.detection import open_browser
    from p2pkit.view.live import watch

    with closing(watch(cluster, layout="loop", where="browser", show=False)) as view:
        say(f"Live view: {view.url}")
        open_browser(view.url)
        yield
