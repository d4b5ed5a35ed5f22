"""The code view: a class's source beside the picture, and what an edit changed.

`tracer` records steps, with `state` for the changes in a node. `clusters` records a
cluster, and `comparison` two of them. `source` reads the lines, and `story` turns all
of it into plain data, which `still` and ``static/modules/code.js`` draw. `view` is what
`watch` returns; nothing before it needs a thread.
"""
