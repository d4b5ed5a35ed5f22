"""A `Protocol` as the interface of an exercise, in place of a `ProtocolSpec`."""

import sys
from typing import Any

from p2pkit.core import Event, LabError, Protocol
from p2pkit.core.context import public_methods
from p2pkit.core.events import Dropped
from p2pkit.harness.scenarios.scenario import ProtocolSpec
from p2pkit.harness.scenarios.student_protocol import Examined, _Returned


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
    return ProtocolSpec(
        codec=base.codec,
        config=base.Config,
        verbs=(*methods, "maintain", "inspect"),
        events=(*events, _Returned, Dropped),
        messages=messages,
        carrier=base.carrier,
    )


def has_derived_spec(protocol: type[Any]) -> bool:
    """Return whether a wrapped class has its interface from a base class."""
    return issubclass(protocol, Examined) and _Returned in protocol.spec.events
