"""The waits of a station: for the next round, and for a reply."""

from bisect import bisect_left
from collections.abc import Callable
from itertools import pairwise
from statistics import median

from p2pkit.classroom.labs._pace import seconds, timed, times_of, watch_until
from p2pkit.classroom.labs.check import Case
from p2pkit.classroom.labs.evidence import seen_in
from p2pkit.classroom.labs.lab1_gossip.checks.harness import (
    NEIGHBORS,
    ROUNDS,
    RUMOR,
    is_copy,
    next_recipient,
    run_rounds,
    slowest_reply_s,
)
from p2pkit.classroom.labs.lab1_gossip.wire import (
    SPEC,
    Config,
    Known,
    Tell,
    config_of,
    rumor_id,
)
from p2pkit.harness import Finding, OneNode, Subject, ask

PACE = "a hot rumor is sent once per round"
PACE_RULE = (
    "each copy waits for `self.next_round()`, and the wait for a reply ends before the "
    "next round"
)
MAX_DRIFT = 0.04  # of a round: in twelve rounds, more would change the number of copies

TIMEOUT = "it waits long enough for a reply"
TICK_S = 0.001  # the precision of a measured timeout


def time_waits(subject: Subject, case: Case) -> Finding:
    """Return the finding on the first wait that is wrong; it holds if none is."""
    for time_wait in time_rounds, _time_round_after_reply:
        if not (pace := time_wait(subject, case)).holds:
            return pace
    return _time_known(subject, case)


def time_rounds(subject: Subject, case: Case) -> Finding:
    """Time the copies of a rumor that no peer answers, however slow they are."""
    config = config_of(case)
    node = _new_monger(subject, case, k=100)
    watch_until(node, lambda: len(times_of(node, Tell)) >= ROUNDS, config.round_s)
    # The first copy may have left at once, which is another mistake.
    gap_s = usual_gap_s(times_of(node, Tell)[1:], config.round_s)
    is_right = abs(gap_s / config.round_s - 1) <= MAX_DRIFT
    what = "with no reply, its copies were {} apart"
    return seen_in(node, timed(PACE, is_right, what, gap_s, config.round_s, PACE_RULE))


def usual_gap_s(times_s: list[float], default_s: float) -> float:
    """Return the median time between the moments at which a node sent something."""
    gaps_s = [later - earlier for earlier, later in pairwise(sorted(set(times_s)))]
    return median(gaps_s or [default_s])


def _time_round_after_reply(subject: Subject, case: Case) -> Finding:
    """Answer the first copy, and time the second."""
    round_s = config_of(case).round_s
    node = _new_monger(subject, case, k=100)
    peer = next_recipient(node, case, 2 * round_s, is_copy)
    node.hear(peer or 0, Known(rumor_id(RUMOR)))
    copies = len(times_of(node, Tell))
    watch_until(node, lambda: len(times_of(node, Tell)) > copies, round_s)
    gap_s = usual_gap_s(times_of(node, Tell)[copies - 1 : copies + 1], round_s)
    what = "after a Known, its copies were {} apart"
    pace = timed(PACE, gap_s < 1.5 * round_s, what, gap_s, round_s, PACE_RULE)
    return seen_in(node, pace)


def _time_known(subject: Subject, case: Case) -> Finding:
    """Time the wait for the reply to the first copy."""
    copies = run_rounds(_new_monger(subject, case, k=1), case, 1)
    if not copies:
        return ask(TIMEOUT, True)

    def replied_after(delay_s: float) -> tuple[OneNode, bool]:
        node = _new_monger(subject, case, k=1)
        node.wait(copies[0].at_s + delay_s)
        node.hear(copies[0].to, Known(rumor_id(RUMOR)))
        return node, bool(run_rounds(node, case, 2))

    limit = f", and less than the {seconds(config_of(case).round_s)} of a round"
    return time_timeout(case, Known, replied_after, limit)


def time_timeout(
    case: Case,
    reply: type,
    replied_after: Callable[[float], tuple[OneNode, bool]],
    limit: str = "",
) -> Finding:
    """Find the delay from which a reply is ignored, if our neighbors are that slow.

    `replied_after` returns a node whose request got a reply, and whether it ignored it.
    """
    reply_s = slowest_reply_s(case)
    delays_s = [(tick + 0.5) * TICK_S for tick in range(round(reply_s / TICK_S))]
    node, is_ignored = replied_after(reply_s)
    if not is_ignored or replied_after(delays_s[0])[1]:  # or it ignores any reply
        return ask(TIMEOUT, True)
    ticks = bisect_left(delays_s, True, key=lambda delay_s: replied_after(delay_s)[1])
    waited = f"it waited {ticks * TICK_S:g} s for a {reply.__name__}"
    finding = ask(
        TIMEOUT,
        False,
        f"more than {reply_s:g} s{limit}",
        f"{waited}, and ignored a later one",
        "the default timeout of `self.ask` is half a round",
    )
    return seen_in(node, finding)


def _new_monger(subject: Subject, case: Case, k: int) -> OneNode:
    """Return a node that has just learned `RUMOR`."""
    config = Config.of(config_of(case), k=k)
    node = OneNode(subject.protocol("Monger", SPEC), config, NEIGHBORS, case.seed)
    node.hear(0, Tell(RUMOR))
    return node
