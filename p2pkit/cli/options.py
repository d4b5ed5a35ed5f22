"""Options that several commands share, also those of add-ons."""

from collections.abc import Callable
from typing import Annotated, Any

import typer

ADDRESS = "HOST:PORT"
"""Metavar that marks a ``p2pkit node`` option to be parsed as an address."""


def option(metavar: str, text: str, *names: str) -> Any:
    """Return an option with this placeholder for its value, help text and flags."""
    return typer.Option(*names, metavar=metavar, help=text)


ProtocolName = Annotated[
    str,
    typer.Argument(help="A protocol such as kademlia, or FILE.py:Class for your own."),
]
Bootstrap = Annotated[
    list[str] | None,
    option(ADDRESS, "A node to join through; repeatable.", "--bootstrap", "-b"),
]
OutsideFlag = Annotated[
    bool,
    typer.Option("--allow-outside", help="Allow traffic to and from other machines."),
]


def parsed_with[F: Callable[..., None]](**context_settings: Any) -> Callable[[F], F]:
    """Return a decorator that sets how a command's arguments are parsed."""

    def decorate(command: F) -> F:
        vars(command)["context_settings"] = context_settings
        return command

    return decorate
