"""Pickles the user's code, as it is in memory, for other processes.

Those are *hosts*, which run nodes, and *workers*, which run trials and sweeps. Start at
`packing`, which runs a `pickler` based on cloudpickle; `unpickling` is the other end.

1. Code of a cell, a script or the user's own module is pickled by value, with the
   variables that it uses. The receiver does not import the module's file.
   Files: `variables`, `modules`, `classes`, `wrappers`, `resources`, `random_state`.
2. A library is pickled by reference. The receiver repeats the user's assignments to
   it (*patches*), Python's own settings, and the calls that register code with it.
   Files: `patches`, `library_state`, `registrations`, `interpreter`, `protobuf`.
3. A module's variable that cannot be pickled is rebuilt by the top-level statements
   that made it, and must then have the same state.
   Files: `reconstruction`, `statements`, `comparison`.
4. Anything else is an error that names the variable and a remedy (`failures`). If the
   code may not need the variable, the error is raised when it is used.

These rules are closed: a new case gets a clear error, not a new mechanism.
"""
