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
    written = Counter(
        (call.args[0], call.args[-1]) for call in calls if call.verb != "read"
    )
    repeating = {key for (key, _), times in written.items() if times > 1}
    unique = _resolve_unknown([call for call in calls if _key(call) not in repeating])
    every = unique + [call for call in calls if _key(call) in repeating]
    kept = {call.began_seq for call in every}
    unchecked = sum(
        call.outcome == "ok" and call.began_seq not in kept for call in calls
    )
    verdict = Verdict(PROPERTY, 0, 0)
    # A stale read has a shorter proof than the search gives, and needs no search.
    for what, claim, some in (
        ("A read misses a write that had taken effect:", _LAST_WRITE, unique),
        ("A read returns an older value than an earlier read:", _MONOTONIC, unique),
        ("No order explains these calls:", _LINEARIZABLE, every),
    ):
        verdict = claim(SimpleNamespace(history=some))
        if proof := verdict.evidence.get("calls"):
            shown = {
                call.began_seq: originals.get(call.began_seq, call) for call in proof
            }
            return violation(
                PROPERTY, verdict.exact, verdict.total, what, *shown.values()
            )
    if verdict and unchecked:
        detail = (
            f"Not checked: {unchecked:,} refusals of a cas after a change whose "
            "outcome never became known."
        )
        return Verdict(PROPERTY, verdict.exact, verdict.total, detail, verdict.evidence)
    return verdict


def _resolve_unknown(calls: Sequence[Call]) -> list[Call]:
    """Return a history without unknown outcomes that is linearizable if `calls` is.

    An unknown write whose value was read took effect before that. One whose value was
    never read is dropped, with the later failed ``cas`` calls that it could explain.
    """
    unknown = {
        (call.args[0], call.args[-1]): call
        for call in calls
        if call.outcome == "unknown" and call.verb != "read"
    }
    done = sorted(
        (call for call in calls if call.outcome == "ok"), key=attrgetter("ended_s")
    )
    for witness in tuple(done):
        call = witness
        while call.verb == "read" or call.result is True:
            observed = frozen(call.result) if call.verb == "read" else call.args[1]
            source = unknown.pop((call.args[0], observed), None)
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
        call
        for call in sorted(done, key=attrgetter("began_seq"))
        if not (call.verb == "cas" and call.result is False)
        or call.ended_s < doubt_s.get(call.args[0], inf)
    ]
