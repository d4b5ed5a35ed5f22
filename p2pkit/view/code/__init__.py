"""The code view: a class's source beside the picture, and what an edit changed.

`tracer` records steps, with `state` for the changes in a node. `clusters` records a
cluster, and `comparison` two of them. `source` reads the lines, `pictures` makes the
live view's drawings, and `story`, `differences` and `answer` turn all of it into plain
data, which `still` and ``static/modules/code.js`` show. `view` is what `watch` returns;
nothing before it needs a thread.
"""
