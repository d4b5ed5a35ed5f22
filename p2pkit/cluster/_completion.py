"""Tab completion of a protocol's methods after ``cluster[3].`` in IPython.

IPython completes that expression from the annotation `Node`, which lacks them.
"""

import re
from ast import literal_eval
from typing import Any

from p2pkit.cluster.control.run import ClusterRun
from p2pkit.core import P2PError
from p2pkit.core.context import public_methods
from p2pkit.runtime.notebooks import ipython_shell

_NODE_ATTRIBUTE = re.compile(r"(?<![\w.])(\w+)\[([^][:]+)\]\.(\w*)$")


def offer_methods() -> None:
    """Add the matcher to the running shell, if there is one."""
    completer = getattr(ipython_shell(), "Completer", None)
    if completer is not None and _match not in completer.custom_matchers:
        completer.custom_matchers.append(_match)


def _match(token: str) -> list[str]:
    """Return the completions of the word at the cursor, without evaluating code."""
    shell = ipython_shell()
    match = _NODE_ATTRIBUTE.search(shell.Completer.text_until_cursor)
    if match is None:
        return []
    variable, index, prefix = match.groups()
    run = getattr(shell.user_ns.get(variable), "__dict__", {}).get("_run")
    if not isinstance(run, ClusterRun):
        return []
    names = public_methods(_class_at(run, index))
    start = token.removesuffix(prefix)
    return [start + name for name in names if name.startswith(prefix)]


def _class_at(run: ClusterRun, index: str) -> type[Any]:
    """Return the class of a node, or the cluster's unless the index is a literal."""
    try:
        record = run.record_of(literal_eval(index))
    except P2PError, LookupError, SyntaxError, TypeError, ValueError:
        return run.task.protocol_class
    return run.kinds[record.kind].protocol_class
