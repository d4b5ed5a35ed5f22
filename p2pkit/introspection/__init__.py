"""Reads the user's code and objects, for the packages that run, copy or show them.

- `user_code`, `sources`: which modules are the user's, and their text when imported.
- `type_hints`: signatures and annotations.
- `functions`, `named_values`, `call_sites`: a class's functions, the variables that
  they use, and what a line does with the result of a call.
- `attributes`, `attributed`: which attributes of a node are its state.
- `library_objects`: objects that a library holds, which a copy must not replace.
- `own_settings`, `read_only`: each node's copy of its settings.
"""
