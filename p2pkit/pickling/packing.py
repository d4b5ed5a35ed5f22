"""Pickle values together with the code that another process needs to load them.

The user's code goes by value, as it is in memory. Libraries go by name.

- `pickler` pickles one value, and `variables` tells it what the code uses.
- `modules` copies the user's modules, and `classes` and `wrappers` their definitions.
- `patches` repeats assignments into libraries, and `registrations` calls of them.
- `recipes` makes again what cannot be copied, and `outlines` checks the result.
- `failures` names the variable for which none of this works.
- `unpickling` loads the pickle.
"""

import pickle
from contextlib import suppress
from typing import Any

from p2pkit.observe.values import pickled
from p2pkit.pickling import classes, failures
from p2pkit.pickling.pickler import Pickler, Receivers, is_plain

unpack = pickle.loads


class Packer:
    """Pickles values for one group of processes, such as the hosts of a cluster.

    They get the patches of the libraries that the first value uses. Processes that run
    whole programs are `for_workers`: they also get the user's code in any other
    library, and the constants of all of p2pkit.
    """

    def __init__(self, *, for_workers: bool = False) -> None:
        self._receivers = Receivers(are_workers=for_workers)

    def pack(self, value: Any, *, first: bool = False) -> bytes:
        """Return a pickle of `value` for `unpack`.

        `first`: the value is code and settings. Every receiver loads the earliest such
        pickle before any other, so later ones omit its content. Raises
        `pickle.PicklingError`, or what the value's own code raises.
        """
        if is_plain(value):
            return pickle.dumps(value)
        receivers = self._receivers
        pickler = Pickler(receivers, is_setup=first, is_argument=not first)
        try:
            data = pickler.pack(value)
        except Exception as error:
            if pickler.is_optional and not receivers.is_thorough:
                receivers.is_thorough = True
                return self.pack(value, first=first)
            if recipes := failures.find_recipes(pickler, receivers.remade):
                receivers.remade |= recipes
                return self.pack(value, first=first)
            if reason := failures.explain(pickler, value, receivers.remade):
                raise pickle.PicklingError(reason) from error
            raise
        receivers.sent |= pickler.classes | pickler.spare_classes
        if first and not receivers.is_set_up:
            receivers.is_set_up = True
            receivers.classes = pickler.classes
            receivers.variables = pickler.variables
        return data

    def explain_loading(self, value: Any) -> str:
        """Name the variable that keeps a first value from loading; "" if none does."""
        remade = self._receivers.remade
        pickler = Pickler(Receivers(is_thorough=True, remade=remade), is_setup=True)
        pickler.pack(value)
        return failures.explain_loading(pickler, value, remade)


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
    return Pickler(None).pack(value)
