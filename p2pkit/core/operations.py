"""Operations: the result of a public method that takes several round trips."""

from collections.abc import Callable, Generator
from itertools import count
from typing import Self

from msgspec.structs import replace

from p2pkit.core.addresses import Contact, Id
from p2pkit.core.errors import P2PError
from p2pkit.core.events import Finished, Step
from p2pkit.core.hops import last_answer, step_of_peer

_END_NUMBERS = count(1)  # shared by all runs, so only their order has a meaning


class Operation[T]:
    """A future: it completes once, then runs its callbacks.

    An ``async`` method of a protocol may await it, and continues after the handler
    that completes it has returned.

    Parameters
    ----------
    verb : str
        The name of the public method that started it.
    target : int
        Its key, or 0 if it has none.
    number : int
        Its sequence number at the node, from 1; 0 if unnumbered.
    began_s : float
        When it began, in seconds of the run.
    """

    steps: tuple[Step, ...] = ()  # its requests; filled in by the protocol
    _result_step: int | None = None  # its number, or 0 if unknown; else the last reply
    _is_turn = False  # at a lock: its end brings no news to the task that waits

    def __init__(
        self, verb: str, target: int = 0, number: int = 0, began_s: float = 0.0
    ) -> None:
        self.verb = verb
        self.target = target
        self.number = number
        self.began_s = began_s
        self.done = False
        self.error: P2PError | None = None
        self._result: T | None = None
        self._end_number = 0
        self._callbacks: tuple[Callable[[Operation[T]], object], ...] = ()

    @property
    def result(self) -> T:
        """The result; raises the operation's error if it failed.

        Raises
        ------
        P2PError
            The reason why the operation failed.
        """
        if self.error is not None:
            raise self.error
        assert self.done, f"{self.verb} has not ended yet"
        return self._result  # type: ignore[return-value]  # set by `finish`

    def finish(self, result: T) -> None:
        """Complete with a result; later completions are ignored."""
        if not self.done:
            self.done = True
            self._result = result
            self._end_number = next(_END_NUMBERS)
            if callbacks := self._callbacks:
                self._callbacks = ()
                for call in callbacks:
                    call(self)

    def fail(self, error: P2PError) -> None:
        """Complete with an error; later completions are ignored."""
        if not self.done:
            self.error = error
            self.finish(None)  # type: ignore[arg-type]  # `result` raises the error

    def then(self, call: Callable[[Operation[T]], object]) -> None:
        """Call `call` with this operation once it is done; immediately if it is."""
        if self.done:
            call(self)
        else:
            self._callbacks += (call,)

    def __await__(self) -> Generator[Self, None, T]:
        if not self.done:
            yield self  # to `tasks.AsyncTask`, which continues once this has ended
        return self.result

    def event(self) -> Finished:
        """Return the `Finished` event for the node to emit."""
        ok = self.error is None
        why = str(self.error or "")
        call = self.number, self.verb, self.target
        is_key = isinstance(self._result, Id)
        is_empty = ok and (is_key or is_miss(self._result))
        steps = self._marked_steps() if ok and not is_empty else self.steps
        return Finished(*call, ok, self.began_s, steps, why, is_empty)

    def _marked_steps(self) -> tuple[Step, ...]:
        """Return its steps, with `Step.is_result` on the one that gave the result."""
        steps = self.steps
        if not steps or steps[0].parent is None:
            return steps
        result: object = self._result
        closest = result[0] if isinstance(result, list | tuple) else result
        if isinstance(closest, Contact):
            number = step_of_peer(steps, closest)
        else:
            number = (
                last_answer(steps) if self._result_step is None else self._result_step
            )
        if not number:
            return steps
        marked = replace(steps[number - 1], is_result=True)
        return *steps[: number - 1], marked, *steps[number:]


def is_miss(result: object) -> bool:
    """Return whether a call's result is what a search returns if it finds nothing."""
    is_collection = isinstance(result, list | tuple | set | frozenset | dict)
    return result is None or result is False or (is_collection and not result)
