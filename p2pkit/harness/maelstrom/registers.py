"""Linearizability of the lin-kv workload.

The search for a linearization is exponential in the calls with an unknown outcome, and
a partition leaves many. Where values are unique, reads tell which of them took effect.
"""

from collections import Counter
from collections.abc import Hashable, Sequence
from math import inf
from operator import attrgetter
from types import SimpleNamespace

from msgspec.structs import replace

from p2pkit.harness.checkers import history
from p2pkit.harness.checkers.eventual import violation
from p2pkit.observe.calls import Call
from p2pkit.observe.values import frozen
from p2pkit.observe.verdict import Verdict

PROPERTY = "the history is linearizable"


def _key(call: Call) -> Hashable:
    key: Hashable = call.args[0]
    return key


_LAST_WRITE = history.last_write(key=_key)
_LINEARIZABLE = history.linearizable(key=_key)
_MONOTONIC = history.monotonic_reads(key=_key, client=history.whole)


def linearizable(calls: Sequence[Call]) -> Verdict:
    """Check ``read(key)``, ``write(key, value)`` and ``cas(key, old, new)``."""
    originals = {call.began_seq: call for call in calls}
    written = Counter((x.args[0], x.args[-1]) for x in calls if x.verb != "read")
    repeating = {key for (key, _), times in written.items() if times > 1}
    unique = _resolve_unknown([call for call in calls if _key(call) not in repeating])
    every = unique + [call for call in calls if _key(call) in repeating]
    kept = {one.began_seq for one in every}
    unchecked = sum(x.outcome == "ok" and x.began_seq not in kept for x in calls)
    found = Verdict(PROPERTY, 0, 0)
    # A stale read has a shorter proof than the search gives, and needs no search.
    for what, claim, some in (
        ("A read misses a write that had taken effect:", _LAST_WRITE, unique),
        ("A read returns an older value than an earlier read:", _MONOTONIC, unique),
        ("No order explains the last of these calls:", _LINEARIZABLE, every),
    ):
        found = claim(SimpleNamespace(history=some))
        if proof := found.evidence.get("calls"):
            shown = {x.began_seq: originals.get(x.began_seq, x) for x in proof}
            return violation(PROPERTY, found.exact, found.total, what, *shown.values())
    if found and unchecked:
        detail = (
            f"Not checked: {unchecked:,} refusals of a cas after a change whose "
            "outcome never became known."
        )
        return Verdict(PROPERTY, found.exact, found.total, detail, found.evidence)
    return found


def _resolve_unknown(calls: Sequence[Call]) -> list[Call]:
    """Return a history without unknown outcomes that is linearizable if `calls` is.

    An unknown write whose value was read took effect before that. One whose value was
    never read is dropped, with the later failed ``cas`` calls that it could explain.
    """
    unknown = {
        (one.args[0], one.args[-1]): one
        for one in calls
        if one.outcome == "unknown" and one.verb != "read"
    }
    done = sorted((x for x in calls if x.outcome == "ok"), key=attrgetter("ended_s"))
    for witness in tuple(done):
        call = witness
        while call.verb == "read" or call.result is True:
            seen = frozen(call.result) if call.verb == "read" else call.args[1]
            source = unknown.pop((call.args[0], seen), None)
            if source is None or source.began_s > witness.ended_s:
                break
            call = replace(
                source,
                outcome="ok",
                result=True if source.verb == "cas" else None,
                ended_s=witness.ended_s,
                ended_seq=witness.ended_seq,
            )
            done.append(call)
    doubt_s: dict[Hashable, float] = {}  # by key: when the first unseen change began
    for (key, _), call in unknown.items():
        doubt_s.setdefault(key, call.began_s)
    return [
        one
        for one in sorted(done, key=attrgetter("began_seq"))
        if not (one.verb == "cas" and one.result is False)
        or one.ended_s < doubt_s.get(one.args[0], inf)
    ]
