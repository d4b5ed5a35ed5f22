"""Pickles the user's code, as it is in memory, for hosts and for workers.

Start at `packing`, which runs a `pickler`; `unpickling` is the other end. The rules:

1. Code of a cell, a script or the user's own module is pickled by value, with the
   variables that it uses. The receiver does not import the module's file.
   Files: `variables`, `modules`, `classes`, `wrappers`, `resources`, `random_state`.
2. A library is pickled by reference. The receiver repeats the user's patches of it,
   and the top-level calls that register the user's code with it.
   Files: `patches`, `library_state`, `registrations`, `interpreter`, `protobuf`.
3. A module's variable that cannot be pickled is rebuilt by the top-level statements
   that made it, and must then have the same state.
   Files: `reconstruction`, `statements`, `comparison`.
4. Anything else is an error that names the variable and a remedy (`failures`). If the
   code may not need the variable, the error is raised when it is used.

These rules are closed: a new case gets a clear error, not a new mechanism.
This file imports nothing, so that importing the package costs nothing.
"""
