"""What `lab.parameters` is while a check loads or runs a student's code.

It is the parameters of the case, so that code which reads it earns the same points for
every student. A ticket stands for them, since a node's process may lack their module.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager

_tickets = [""]  # a stack for the whole process, since nodes may run in other threads
_reloads: list[Callable[[], None]] = []


def case_ticket() -> str:
    """Return the ticket of the current case's parameters; empty outside a case."""
    return _tickets[-1]


@contextmanager
def parameters_from(ticket: str) -> Iterator[None]:
    """Derive `lab.parameters` from a ticket; an empty one stands for the student's."""
    _tickets.append(ticket)
    try:
        yield
    finally:
        _tickets.pop()


@contextmanager
def reloading(reload: Callable[[], None]) -> Iterator[None]:
    """Let `other_parameters` run the cells that this process has loaded once more."""
    _reloads.append(reload)
    try:
        yield
    finally:
        _reloads.pop()


@contextmanager
def other_parameters(ticket: str) -> Iterator[None]:
    """Change the parameters for the rest of a case, also in the code's constants."""
    with parameters_from(ticket):
        for reload in _reloads:
            reload()
        yield
