"""Scripts that the descriptions of several protocols share, see `core.description`."""

from collections.abc import Callable, Collection, Sequence
from dataclasses import replace
from itertools import count
from typing import Any

from p2pkit.core import Finished, Heard, RequestTimeout, short
from p2pkit.core.description import (
    SAMPLE_WORDS,
    Actor,
    Call,
    Contract,
    Script,
    Stage,
    expect,
)
from p2pkit.core.value_text import counted
from p2pkit.protocols.wording import listed

MAX_NAMED = 3

SPREAD_TIMEOUT_S = 20.0
"""Maximum seconds that a broadcast may take to reach every node."""


def await_spread(
    stage: Stage,
    what: str,
    reached: Callable[[], Collection[str]],
    among: Sequence[Actor] | None = None,
) -> Script:
    """Wait until a message has reached all running nodes; return a last clause on it.

    `reached` returns the names of the nodes reached; `among` limits those awaited. The
    script fails, and says who is missing, after `SPREAD_TIMEOUT_S`.
    """
    nodes = stage.alive if among is None else among

    def missing() -> list[str]:
        names = reached()
        return [node.name for node in nodes if node.is_alive and node.name not in names]

    try:
        yield from stage.until(lambda: not missing(), what, SPREAD_TIMEOUT_S)
    except RequestTimeout:
        names = missing()
        some = listed(names) if len(names) <= MAX_NAMED else f"{len(names)} nodes"
        reason = f"{what} did not reach {some} within {SPREAD_TIMEOUT_S:g} s"
        raise RequestTimeout(reason) from None
    count = sum(node.is_alive for node in nodes)
    return f"it reached {'all ' * (count > 1)}{counted(count, 'node')}"


def receivers(stage: Stage, what: bytes, kind: type[Heard] = Heard) -> set[str]:
    """Return the nodes that have received the message with this id during a script."""
    return {name for name, event in stage.events(kind) if event.what == what}


def broadcast(node: Actor, text: str = "hello") -> Script:
    """Send a message to every node."""
    stage = node.stage
    number = yield node.broadcast(text.encode())
    reach = yield from await_spread(stage, repr(text), lambda: receivers(stage, number))
    return f"{node} broadcast {text!r}; {reach}."


def publish_rumor(node: Actor, typed: str, id_of: Callable[[bytes], bytes]) -> Script:
    """Start a new rumor, and wait until no node spreads it.

    A text that some node knows would be no news, so it gets a number.
    """
    stage = node.stage
    text = typed
    numbers = count(2)
    while any((yield [peer.knows(id_of(text.encode())) for peer in stage.alive])):
        text = f"{typed} {next(numbers)}"
    rumor = id_of(text.encode())
    yield node.publish(text.encode())

    def is_over() -> Script:
        states = yield [peer.inspect() for peer in stage.alive]
        return not any(rumor in state["hot"] for state in states)

    yield from stage.until(is_over, f"the rumor {text!r} to die out", 60)
    knows = yield [peer.knows(rumor) for peer in stage.alive]
    expect(sum(knows) > 1, f"the rumor {text!r} reached no other node")
    why = "" if text == typed else f", since {typed!r} is no news"
    reach = f"it reached {sum(knows)} of {len(knows)} nodes"
    return f"{node} started {text!r}{why}; {reach}."


def put(node: Actor, value: str = "hello") -> Script:
    """Store a value under its hash."""
    key = yield node.put(value.encode())
    bits = getattr(node.stage.config, "id_bits", 160)
    return f"{node} stored {value!r} under key {short(key, bits)}."


def random_workload(
    action: Callable[[Actor, str], Script],
) -> Callable[[Stage], Script]:
    """Return a workload that calls `action` with a random node and a sample word."""
    return lambda stage: action(stage.pick(), stage.word())


# Contracts that several protocols share.


def _put_text(node: Actor, text: str) -> Script:
    return (yield node.put(text.encode()))


def _get_text(node: Actor, text: str, key: Any) -> Script:
    return (yield node.get(key)) == text.encode()


def _broadcast_text(node: Actor, text: str) -> Script:
    return (yield node.broadcast(text.encode()))


def _has_received(node: Actor, _text: str, number: bytes) -> Script:
    yield from ()  # the trace has the answer
    return node.name in receivers(node.stage, number)


def _publish_text(node: Actor, text: str) -> Script:
    return (yield node.publish(text.encode()))


def _knows_text(node: Actor, _text: str, rumor: bytes) -> Script:
    return (yield node.knows(rumor))


BASE_CONTRACT = Contract(max_idle_ratio=2.0)
RUMOR_CONTRACT = replace(
    BASE_CONTRACT, write=_publish_text, read=_knows_text, within_s=60.0
)
DHT_CONTRACT = replace(BASE_CONTRACT, write=_put_text, read=_get_text, readers=3)
BROADCAST_CONTRACT = replace(
    BASE_CONTRACT, write=_broadcast_text, read=_has_received, keeps_writes=False
)


# File sharing: every node shares one song, and searches ask for that of another node.


SONG_COUNT = 8
"""Number of distinct songs; each has several copies, as a search may miss rare ones."""

FIRST_HIT = "the first hit came"
"""The label for `describe_hits` of a search that ends with its first hit."""


def file_keyword(node: Actor) -> str:
    """Return the keyword in the name of the sample file that a demo node shares."""
    return SAMPLE_WORDS[node.index % SONG_COUNT]


def share(node: Actor, name: str = "my song.mp3") -> Script:
    """Share a file with this name."""
    yield node.share(name, name.encode() * 64)
    return f"{node} shares {name!r}."


def describe_hits(
    node: Actor, words: str, hits: Sequence[Any], label: str = "hits"
) -> str:
    """Return a search's outcome; `label` says so if it did not wait for all hits."""
    owners = ", ".join(sorted({node.stage.name_of(hit.address) for hit in hits}))
    outcome = f"{label} from {owners}" if hits else "hits from no node"
    return f"{node} searched for {words!r}: {outcome}{_first_hit(node, label)}."


def _first_hit(node: Actor, label: str) -> str:
    """Return when the first hit came, if the search went on to wait for all."""
    ended = [done for name, done in node.stage.events(Finished) if name == node.name]
    if label == FIRST_HIT or len(ended) != 1 or not ended[0].steps:
        return ""
    first_s = min(step.ended_s for step in ended[0].steps) - ended[0].began_s
    return f", the first after {1000 * first_s:,.0f} ms"


def share_songs(nodes: Sequence[Actor]) -> Script:
    """Have each of these nodes share a file."""
    songs = ((node, file_keyword(node)) for node in nodes)
    yield [node.share(f"{word} song.mp3", word.encode() * 64) for node, word in songs]
    yield 0.5  # let indexes and query routing tables update


def await_agreement(
    stage: Stage, what: str, read: Callable[[Actor], Call], near: Actor | None = None
) -> Script:
    """Wait until `read` gives the same result at every running node; return it.

    With `near`, only the nodes on that node's side of a partition must agree.
    """

    def results() -> Script:
        nodes = stage.alive if near is None else stage.side_of(near)
        first, *others = yield [read(node) for node in nodes or stage.alive]
        return [first] if all(other == first for other in others) else None

    (result,) = yield from stage.until(results, f"the replicas to agree on {what}")
    return result


def on_its_side(node: Actor) -> str:
    """Return the words that limit a claim about all nodes during a partition."""
    is_whole = len(node.stage.side_of(node)) == len(node.stage.alive)
    return "" if is_whole else " on its side of the partition"


def require_between(name: str, value: float, least: float, most: float) -> None:
    """Fail the running script unless a number that the user typed is in range."""
    reason = f"{name} must be between {least:,} and {most:,}, not {value}"
    expect(least <= value <= most, reason)


def star(nodes: int) -> list[tuple[int, int]]:
    """Return the topology in which every node is linked to the first."""
    return [(0, leaf) for leaf in range(1, nodes)]
