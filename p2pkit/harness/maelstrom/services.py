"""The services that nodes can call: three key-value stores and a timestamp oracle."""

from bisect import bisect_right
from collections import defaultdict, deque
from collections.abc import Callable, Hashable
from functools import partial
from itertools import count
from operator import itemgetter
from typing import Any

from p2pkit.core import Rng, brief
from p2pkit.harness.checkers.eventual import canonical_json
from p2pkit.harness.maelstrom import wire
from p2pkit.harness.maelstrom.wire import Body, error

Service = Callable[[str, Body], Body]
"""Takes the sender and the body of a request, and returns the body of the reply."""

ABSENT = object()

SEQUENTIAL_STATES = 32
"""Number of recent states from which ``seq-kv`` answers, as in Maelstrom."""

LWW_REPLICAS = 5


def _is_same(a: Any, b: Any) -> bool:
    """Compare as JSON, since in Python 1 equals 1.0 and True."""
    return a is b or (a == b and canonical_json(a) == canonical_json(b))


def _apply(request: Body, value: Any) -> tuple[Body, Any]:
    """Apply a request to a key's current value; return the reply and new value."""
    kind = request.get("type")
    if kind not in ("read", "write", "cas"):
        text = f"unknown type {brief(kind)}: use read, write or cas"
        return error(wire.NOT_SUPPORTED, text), value
    # A missing field counts as null: Go's omitempty leaves it out.
    if kind == "write":
        return {"type": "write_ok"}, request.get("value")
    if value is ABSENT and not (kind == "cas" and request.get("create_if_not_exists")):
        return error(wire.NO_SUCH_KEY, "key does not exist"), value
    if kind == "read":
        return {"type": "read_ok", "value": value}, value
    if value is not ABSENT and not _is_same(value, request.get("from")):
        text = f"current value {brief(value)} is not {brief(request.get('from'))}"
        return error(wire.PRECONDITION_FAILED, text), value
    return {"type": "cas_ok"}, request.get("to")


class SequentialStore:
    """A sequentially consistent store that reads from its last `states` states.

    Each client's reads are monotonic, and writes apply to the newest state. With one
    state it is linearizable.
    """

    def __init__(self, rng: Rng, states: int) -> None:
        self._rng = rng
        self._states = states
        self._newest = 0
        self._seen: dict[str, int] = {}  # the latest state of each client
        # By key: the states in which it changed, each with its value
        self._versions: dict[Hashable, deque[tuple[int, Any]]] = defaultdict(
            lambda: deque([(0, ABSENT)], states)
        )

    def __call__(self, client: str, request: Body) -> Body:
        """Answer a request."""
        versions = self._versions[canonical_json(request.get("key"))]
        oldest = max(self._seen.get(client, 0), self._newest - self._states + 1)
        state = self._rng.randint(oldest, self._newest)
        old = versions[bisect_right(versions, state, key=itemgetter(0)) - 1][1]
        reply, new = _apply(request, old)
        if not _is_same(new, old):
            reply, new = _apply(request, versions[-1][1])
            state = self._newest = self._newest + 1
            versions.append((state, new))
        self._seen[client] = state
        return reply


class LastWriteWinsStore:
    """A store that answers from a random replica; they converge as a key is used."""

    def __init__(self, rng: Rng) -> None:
        self._rng = rng
        self._clock = count(1)
        # By key: the timestamp and value at each replica
        self._replicas: dict[Hashable, list[tuple[int, Any]]] = defaultdict(
            lambda: [(0, ABSENT)] * LWW_REPLICAS
        )

    def __call__(self, client: str, request: Body) -> Body:
        """Answer a request."""
        copies = self._replicas[canonical_json(request.get("key"))]
        a, b, asked = self._rng.choices(range(LWW_REPLICAS), k=3)
        copies[a] = copies[b] = max(copies[a], copies[b], key=itemgetter(0))
        reply, new = _apply(request, copies[asked][1])
        if reply["type"] in ("write_ok", "cas_ok"):
            copies[asked] = next(self._clock), new
        return reply


def _timestamp_oracle(rng: Rng) -> Service:
    clock = count()

    def answer(client: str, request: Body) -> Body:
        if request.get("type") == "ts":
            return {"type": "ts_ok", "ts": next(clock)}
        text = f"unknown type {brief(request.get('type'))}: use ts"
        return error(wire.NOT_SUPPORTED, text)

    return answer


SERVICES: dict[str, Callable[[Rng], Service]] = {
    "lin-kv": partial(SequentialStore, states=1),
    "seq-kv": partial(SequentialStore, states=SEQUENTIAL_STATES),
    "lww-kv": LastWriteWinsStore,
    "lin-tso": _timestamp_oracle,
}
