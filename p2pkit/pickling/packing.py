"""Pickle values together with the code that another process needs to load them."""

import pickle
from contextlib import suppress
from typing import Any

from p2pkit.observe.values import pickled
from p2pkit.pickling import classes, failures
from p2pkit.pickling.pickler import Pickler, Purpose, Receivers, is_plain

unpack = pickle.loads


class Packer:
    """Pickles values for one group of `Receivers`, such as the hosts of a cluster."""

    def __init__(self, *, for_workers: bool = False) -> None:
        self._receivers = Receivers(are_workers=for_workers)
        self.unseeded: list[Any] = []  # the random generators without a seed, so far

    def pack(self, value: Any, *, first: bool = False) -> bytes:
        """Return a pickle of `value` for `unpack`.

        With `first` it is a `Purpose.SETUP`, otherwise a `Purpose.ARGUMENT`. Raises
        `pickle.PicklingError`, or what the value's own code raises.
        """
        if is_plain(value):
            return pickle.dumps(value)
        receivers = self._receivers
        pickler = Pickler(Purpose.SETUP if first else Purpose.ARGUMENT, receivers)
        try:
            data = pickler.pack(value)
        except Exception as error:
            if pickler.in_optional_part and not receivers.checks_optional_code:
                receivers.checks_optional_code = True
                return self.pack(value, first=first)
            if more := failures.find_rebuilds(pickler, receivers.rebuilds):
                receivers.rebuilds |= more
                return self.pack(value, first=first)
            if reason := failures.explain(pickler, value, receivers.rebuilds):
                raise pickle.PicklingError(reason) from error
            raise
        self.unseeded += pickler.unseeded
        receivers.sent |= pickler.classes | pickler.fallback_classes
        if first and not receivers.is_set_up:
            receivers.is_set_up = True
            receivers.classes = pickler.classes
            receivers.variables = pickler.variables
        return data

    def explain_loading(self, value: Any) -> str:
        """Name the variable that keeps a first value from loading; "" if none does."""
        rebuilds = self._receivers.rebuilds
        receivers = Receivers(checks_optional_code=True, rebuilds=rebuilds)
        pickler = Pickler(Purpose.SETUP, receivers)
        pickler.pack(value)
        return failures.explain_loading(pickler, value, rebuilds)


def pack(value: Any) -> bytes:
    """Return a self-contained pickle of a value."""
    return Packer().pack(value, first=True)


def pack_for_parent(value: Any) -> bytes:
    """Pickle a value for the process that this one has received its code from."""
    if is_plain(value):
        return pickle.dumps(value)
    if not classes.received_from_cells:  # others go by name, which is faster
        # It fails for a lambda or a local class, which must go by value.
        with suppress(pickle.PicklingError, AttributeError, TypeError):
            return pickled(value)
    return Pickler(Purpose.REPLY).pack(value)
