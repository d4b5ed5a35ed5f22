"""The `p2pkit` command: the kit's subcommands, and those that add-ons register.

To start fast, only the chosen subcommand's options are parsed, its code is imported
when it runs, and typer runs without rich, which alone would double the startup time.
"""

import inspect
import keyword
import sys
from collections.abc import Callable
from typing import Annotated, Any

import typer

from p2pkit import __version__, addons
from p2pkit.cli import commands
from p2pkit.cli.guard import EXIT_INTERRUPTED, loaded, say, warn
from p2pkit.cli.links import handlers
from p2pkit.runtime.origin import commit

CORE_COMMANDS = ("demo", "node", "call", "get", "capture", "rack", "doctor")


def _print_version(is_asked: bool) -> None:
    if is_asked:
        say(f"p2pkit {__version__} (commit {commit()})")
        raise typer.Exit


_VERSION_FLAG = typer.Option(
    "--version",
    callback=_print_version,
    is_eager=True,
    help="Print the version and exit.",
)


def _main_options(version: Annotated[bool, _VERSION_FLAG] = False) -> None:
    """Run, watch and test peer-to-peer protocols."""


def build(chosen: str | None = None) -> typer.Typer:
    """Build the Typer app; if a subcommand is `chosen`, the others are stubs."""
    app = typer.Typer(
        name="p2pkit",
        callback=_main_options,
        no_args_is_help=True,
        add_completion=False,
        rich_markup_mode=None,
        pretty_exceptions_enable=False,
        context_settings={"help_option_names": ["-h", "--help"]},
    )
    for name, command in _commands(chosen).items():
        is_group = isinstance(command, typer.Typer)
        text = command.info.help if is_group else inspect.getdoc(command)
        text = text if isinstance(text, str) else ""  # typer's placeholder for no help
        if chosen not in (None, name):
            app.command(name, help=text)(lambda: None)
        elif is_group:
            app.add_typer(command, name=name)
        else:
            if name == "node":
                command = _with_options(command, loaded(addons.NODE_OPTIONS))
            elif name == "get":
                kinds = "; ".join(handler.kinds for handler in handlers())
                text = f"{text}\n\nIt accepts {kinds or 'nothing without an add-on'}."
            settings = getattr(command, "context_settings", None)
            app.command(name, help=text, context_settings=settings)(command)
    return app


def _commands(chosen: str | None) -> dict[str, Any]:
    """Return the chosen command if it is one of p2pkit's own; otherwise all."""
    kit = {name: getattr(commands, name) for name in CORE_COMMANDS}
    if chosen in kit:
        return {chosen: kit[chosen]}
    if chosen in addons.bundled_targets(addons.COMMANDS):
        return {chosen: addons.load(addons.COMMANDS, chosen)}
    return kit | loaded(addons.COMMANDS) | kit


def _with_options(
    command: Callable[..., None], options: dict[str, Any]
) -> Callable[..., None]:
    """Return `command` with a signature that has `options` in place of ``**kwargs``."""
    *own, _ = inspect.signature(command, eval_str=True).parameters.values()
    taken = {parameter.name for parameter in own} | {
        "id",
        "set",
        "help",
        "plan",
        *keyword.kwlist,
    }
    for name, declared in list(options.items()):
        if name.isidentifier() and name not in taken:
            kind = inspect.Parameter.KEYWORD_ONLY
            own.append(inspect.Parameter(name, kind, default=None, annotation=declared))
        else:
            why = "its name is taken or invalid"
            warn(f"an add-on's option {name!r} is ignored: {why}")
            del options[name]

    def run(**arguments: Any) -> None:
        command(**arguments)

    vars(run)["__signature__"] = inspect.Signature(own)
    run.__annotations__ = {parameter.name: parameter.annotation for parameter in own}
    return run


def __getattr__(name: str) -> typer.Typer:
    """Build `app`, the application with every subcommand, on first use."""
    if name != "app":
        reason = f"module {__name__!r} has no attribute {name!r}"
        raise AttributeError(reason)
    return build()


def main() -> None:
    """Run the command line."""
    if sys.argv[1:] == ["--version"]:  # it needs no add-on
        say(f"p2pkit {__version__} (commit {commit()})")
        return
    try:
        build(next((arg for arg in sys.argv[1:] if arg[:1] != "-"), ""))()
    except KeyboardInterrupt:
        raise SystemExit(EXIT_INTERRUPTED) from None
