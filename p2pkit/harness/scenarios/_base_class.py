"""A `Protocol` as the interface of an exercise, in place of a `ProtocolSpec`."""

import sys
from functools import partial
from typing import Any

from p2pkit.core import Event, LabError, Operation, Protocol
from p2pkit.core.context import public_methods
from p2pkit.core.events import Dropped
from p2pkit.core.tasks import Canceled
from p2pkit.harness.scenarios.plain_values import plain
from p2pkit.harness.scenarios.scenario import ProtocolSpec
from p2pkit.harness.scenarios.student_protocol import Examined, examined, with_face


class Returned(Event, frozen=True):
    """A method that had to wait has returned; an event also leaves the sandbox."""

    method: str
    value: Any


class _DerivedSpec(ProtocolSpec):
    """The interface of a base class, whose subclasses follow the lectures' rules."""


class _ReportsResults(Examined):
    """A wrapper for a class whose methods may return a value after an ``await``."""

    def _call_plain(self, verb: str, *args: Any) -> Any:
        result = self._call_wrapped(verb, *args)
        if not isinstance(result, Operation):
            return plain(result)
        if result.done:
            return plain(self._guard(verb, lambda: result.result))
        result.then(partial(self._report, verb))
        return None

    def _report(self, verb: str, ended: Operation[Any]) -> None:
        if not isinstance(ended.error, Canceled):
            self.ctx.emit(Returned(verb, plain(ended.result)))


def spec_of(base: ProtocolSpec | type[Protocol]) -> ProtocolSpec:
    """Return a base class's messages, settings and methods, and its module's events."""
    if isinstance(base, ProtocolSpec):
        return base
    messages = getattr(getattr(base, "codec", None), "types", None)
    if messages is None:
        reason = (
            f"cannot take an exercise's messages from {base!r}: give it "
            "codec = MsgpackCodec(...), or pass a ProtocolSpec"
        )
        raise LabError(reason)
    methods = [name for name in public_methods(base) if not hasattr(Protocol, name)]
    events = [
        value
        for value in vars(sys.modules[base.__module__]).values()
        if isinstance(value, type) and issubclass(value, Event) and value is not Event
    ]
    return _DerivedSpec(
        codec=base.codec,
        config=base.Config,
        verbs=(*methods, "maintain", "inspect"),
        events=(*events, Returned, Dropped),
        messages=messages,
        carrier=base.carrier,
    )


def has_derived_spec(protocol: type[Any]) -> bool:
    """Return whether a wrapped class has its interface from a base class."""
    return isinstance(getattr(protocol, "spec", None), _DerivedSpec)


def wrapped(inside: type[Any], spec: ProtocolSpec | type[Protocol]) -> type[Examined]:
    """Wrap a student's class so that drivers can run it; raises as `examined` does."""
    protocol = examined(inside, spec_of(spec))
    if not has_derived_spec(protocol):
        return protocol
    attributes = {"inside": inside, "__doc__": inside.__doc__}
    return with_face(_ReportsResults, inside.__name__, protocol.spec, attributes)
