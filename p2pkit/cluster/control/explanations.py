"""Add what the cluster knows of its nodes to an error on its way to the user.

A node whose request times out cannot tell why, and a host keeps no record of why a node
died. The controller has seen the crashes and drops of all nodes. It raises a copy of
the error, so the history and the node's own operation keep the original.
"""

from collections.abc import Callable, Mapping
from concurrent.futures import Future
from copy import copy
from typing import Any

from p2pkit.cluster.control.members import NodeRecord
from p2pkit.core import Address, Dropped, Record, RequestTimeout
from p2pkit.core.driver import LOST_TRAFFIC
from p2pkit.core.recent import Recent
from p2pkit.core.rpc import LOST_ANSWER

MAX_LOST_ANSWERS = 10_000
"""How many requests are remembered whose answers were dropped."""


class ErrorExplainer:
    """The failures of one run; as a context manager, it explains its block's error.

    `nodes` is the run's own mapping by name, and `name_of` names an address.
    """

    def __init__(
        self, nodes: Mapping[str, NodeRecord], name_of: Callable[[Address], str]
    ) -> None:
        self._nodes = nodes
        self._name_of = name_of
        self._failed: dict[str, str] = {}  # by node: its crash, or its process's exit
        self._drops: dict[str, dict[str, str]] = {}  # by node, then by `what`
        self._lost_answers = Recent[tuple[str, bytes], Record](MAX_LOST_ANSWERS)

    def on_failure(self, node: NodeRecord) -> None:
        """Note a node that has died although no one asked for that."""
        self._failed[node.name] = node.cause_of_death

    def on_drop(self, record: Record, drop: Dropped) -> None:
        """Note a drop, if it may leave a request without its reply."""
        if drop.what.startswith((LOST_ANSWER, LOST_TRAFFIC)):
            earlier = self._drops.get(record.node, {})
            self._drops[record.node] = earlier | {drop.what: _describe(record)}

    def on_lost_answer(self, tid: bytes, record: Record) -> None:
        """Note the drop that has left the request with this `tid` unanswered."""
        self._lost_answers.put((record.node, tid), record)

    def forget(self, node: NodeRecord) -> None:
        """Forget the failures of a node that starts again."""
        self._failed.pop(node.name, None)
        self._drops.pop(node.name, None)

    def explain(self, error: BaseException) -> BaseException:
        """Return an error that also names its cause; the same one if none is known."""
        if hasattr(error, "_is_explained") or not (message := self._message(error)):
            return error
        explained = copy(error).with_traceback(error.__traceback__)
        explained.args = (message,)
        explained.__cause__ = error.__cause__
        vars(explained)["_is_explained"] = True
        return explained

    def outcome_of(self, future: Future[Any]) -> Any:
        """Return the result of a call that has ended, or else its explained error."""
        error = future.exception()
        return future.result() if error is None else self.explain(error)

    def __enter__(self) -> None:
        pass

    def __exit__(self, kind: object, error: BaseException | None, tb: object) -> None:
        if error is not None and (explained := self.explain(error)) is not error:
            raise explained from error.__cause__

    def _message(self, error: BaseException) -> str:
        """Return the error's message with its cause; empty if none is known."""
        if node := self._nodes.get(getattr(error, "_dead_node", "")):
            return node.with_cause(str(error))
        if type(error) is not RequestTimeout:  # a subclass may build its own message
            return ""
        address, tid = getattr(error, "_unanswered", (None, b""))
        peer = self._node_at(address) if address else None
        if peer and (cause := self._why_unanswered(peer, tid)):
            what, _, _guesses = str(error).partition(": ")
            return f"{what}. The likely cause: {cause}"
        if failure := self._latest_failure(peer.name if peer and tid else ""):
            return f"{error}\nThis failure may be related: {failure}"
        return ""

    def _node_at(self, address: Address) -> NodeRecord | None:
        node = self._nodes.get(self._name_of(address))
        return node if node is not None and node.address == address else None

    def _why_unanswered(self, peer: NodeRecord, tid: bytes) -> str:
        """Return why a peer has not answered a request; empty if that is unknown."""
        if peer.state != "alive":
            return peer.cause_of_death or f"{peer.name} is {peer.state}"
        record = self._lost_answers.get((peer.name, tid))
        return _describe(record) if record else ""

    def _latest_failure(self, asked: str) -> str:
        """Return the latest crash, or else a drop; empty if there is neither.

        The answers that the node `asked` has dropped belong to other requests.
        """
        # Copies, since the control thread may add to them
        if causes := list(self._failed.values()):
            return causes[-1]
        for name, drops in reversed(list(self._drops.items())):
            for what, text in reversed(drops.items()):
                if name != asked or not what.startswith(LOST_ANSWER):
                    return text
        return ""


def _describe(record: Record) -> str:
    drop = record.event
    assert isinstance(drop, Dropped)
    return f"at {record.at_s:.1f} s, {record.node} dropped {drop.what}; {drop.remedy}"
