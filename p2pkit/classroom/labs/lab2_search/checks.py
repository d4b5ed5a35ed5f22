"""Checks of lab 2: flooding, expanding-ring search, random walks, and questions."""

from collections import Counter
from collections.abc import Callable, Mapping
from functools import partial
from itertools import chain
from math import sqrt
from statistics import fmean
from typing import Any, NamedTuple

import msgspec
import networkx as nx

from p2pkit.classroom.labs._advice import advice_needs, first_advice_only, only_if
from p2pkit.classroom.labs._deadlines import is_on_schedule, wait_longer
from p2pkit.classroom.labs._repeatable import same_run
from p2pkit.classroom.labs._runs import (
    also_visible,
    configured,
    on_sockets,
    play_each,
    success_rate,
    verdict_on,
)
from p2pkit.classroom.labs.check import (
    Case,
    answer_finding,
    check,
    deduction,
    essential,
    exact,
    near,
)
from p2pkit.classroom.labs.evidence import seen_in, worst
from p2pkit.classroom.labs.lab2_search.runs import (
    TITLE,
    flood_depths,
    query_overlay,
    search,
    visited,
    was_found,
    with_labels,
)
from p2pkit.classroom.labs.lab2_search.wire import (
    SPEC,
    UNLIMITED_TTL,
    Config,
    Hit,
    Query,
    Walk,
    config_of,
    network_of,
)
from p2pkit.core import Address, LabError, Rng, topologies
from p2pkit.core.driver import seeded
from p2pkit.core.topologies import Links
from p2pkit.core.value_text import counted
from p2pkit.faults import Constant, Link
from p2pkit.harness import (
    Act,
    Bands,
    Fate,
    Finding,
    OneNode,
    Overlay,
    Run,
    Said,
    Scenario,
    Subject,
    Verdict,
    apart,
    ask,
    fewest,
    listed,
    play_whole,
    seed_of,
    seeds_of,
    share_of,
)
from p2pkit.observe.search import flood as law_of
from p2pkit.observe.search import floods

RING_DEPS = ("Ring", "Flood")

_TITLES = TITLE, "Emma", "Ulysses", "Walden"


# Checks 1.1 to 1.5: floods.

NEIGHBORS = 5

ORIGIN: Address = ("127.9.9.9", 7000)

ID = b"question"
OTHER_ID = b"another!"

_NO_HIT_HINT = (
    "this query has a new id and a TTL of 1: is it taken for a duplicate, or does the "
    "TTL stop the hit as well as the forwarding?"
)
_NOTHING_FORWARDED = "a new query with a TTL of 4 was not forwarded"
FORWARD_HINT = "send to every neighbor, and leave out the sender"


class _Library(OneNode):
    """A node under test, which gets the queries and walkers of a distant asker."""

    def name_of(self, address: Address) -> str:
        """Return the display name of an address."""
        return "the asker" if address == ORIGIN else super().name_of(address)


@check(
    "1.1", "Flood forwards a query to its other neighbors", points=6,
    kind="one peer", names=("Flood",),
)  # fmt: skip
@also_visible("with a TTL of 5", ttl=5)
def forwards_query(subject: Subject, case: Case) -> Verdict:
    node = _new_flood_node(subject, case)
    query = _query(ttl=4, hops=2)
    sent = node.hear(1, query)
    others = [peer for i, peer in enumerate(node.neighbors) if i != 1]
    findings = (
        ask(
            "a query is forwarded to every other neighbor",
            set(others) <= {packet.to for packet in sent},
            f"{NEIGHBORS - 1} neighbors",
            listed(sent, node),
            FORWARD_HINT,
        ),
        only_if(
            sent,
            "it forwards the query to no neighbor",
            ask(
                "but not back to the one it came from, and nowhere else",
                {packet.to for packet in sent} <= set(others),
                "no echo",
                listed(sent, node),
                FORWARD_HINT,
            ),
        ),
        ask(
            "once to each, with a TTL of one less and one hop more",
            bool(sent)
            and len(sent) == len({packet.to for packet in sent})
            and all(packet.message == _query(ttl=3, hops=3) for packet in sent),
            "ttl=3, hops=3 for what came with ttl=4, hops=2",
            listed(sent, node),
            "change the TTL and the hops, and nothing else" if sent else "",
        ),
        _check_origin_query(subject, case),
        _check_later_floods(subject, case),
    )
    pictures = (_recipients_overlay(node, sent),)
    return Verdict(essential(findings, 0), case.seed, node.last_events(), pictures)


@check(
    "1.2", "Flood drops duplicates and queries whose TTL has expired",
    points=6, kind="one peer", names=("Flood",), needs=("1.1",),
)  # fmt: skip
def drops_duplicates_and_expired(subject: Subject, case: Case) -> Verdict:
    node = _new_flood_node(subject, case)
    first = node.hear(0, _query(ttl=4, hops=2))
    again = node.hear(1, _query(ttl=5, hops=1)) + node.hear(0, _query(ttl=4, hops=2))
    other = node.hear(2, _query(OTHER_ID, ttl=4, hops=2))
    last = node.hear(3, _query(b"nearby!!", ttl=1, hops=6))
    late = node.hear(4, _query(ttl=3, hops=3))
    origin = _new_flood_node(subject, case)
    came_back = _reply_to_own_query(origin)
    findings = (
        only_if(
            first,
            _NOTHING_FORWARDED,
            ask(
                "a duplicate query is dropped",
                not again,
                "no message",
                listed(again, node),
                "remember the id of each query",
                2.0,
            ),
        ),
        ask(
            "a query with another id is forwarded, and the first is still dropped",
            bool(other) and not late,
            "only the new query",
            listed(late or other, node),
            "" if again else "keep all ids: only the same id is a duplicate",
        ),
        only_if(
            first,
            _NOTHING_FORWARDED,
            ask(
                "a query with a TTL of 1 is not forwarded",
                not last,
                "no message",
                listed(last, node),
                "take the last link off the TTL, and forward only if some is left",
                2.0,
            ),
        ),
        seen_in(
            origin,
            ask(
                "its own query is dropped when it comes back",
                came_back == [],
                "no message",
                "it sent no query" if came_back is None else listed(came_back, node),
                "the origin must remember its own query too"
                if came_back and not again
                else "",
            ),
        ),
    )
    return Verdict(essential(findings, 0), case.seed, node.last_events())


@check(
    "1.3", "Flood sends a hit if it has the title", points=4, kind="one peer",
    names=("Flood",), needs=("1.1",),
)  # fmt: skip
def sends_hit(subject: Subject, case: Case) -> Verdict:
    node = _new_flood_node(subject, case)
    node.ask("share", TITLE)
    sent = node.hear(0, _query(ttl=4, hops=2))
    again = node.hear(1, _query(ttl=4, hops=2))
    near = node.hear(2, _query(OTHER_ID, ttl=1, hops=6))
    hits = [
        (packet.to, packet.message)
        for packet in sent
        if isinstance(packet.message, Hit)
    ]
    forwarded = len(sent) - len(hits)
    advice = _hit_advice(sent, 3)
    near_advice = _hit_advice(near, 7) if near else _NO_HIT_HINT
    is_right = hits == [(ORIGIN, Hit(TITLE, 3))]
    findings = (
        ask(
            "a node with the title sends the asker a Hit with the hop count",
            is_right,
            "one Hit(text, hops=3) to the asker",
            listed(sent, node),
            advice,
        ),
        only_if(
            hits,
            "the first copy got no hit",
            ask(
                "once for each query",
                not again,
                "no message on a copy",
                f"for a second copy: {listed(again, node)}",
                "drop a duplicate before you look at the shelf" if again else "",
            ),
        ),
        ask(
            "it still forwards the query: others may have the title too",
            forwarded == NEIGHBORS - 1,
            f"{NEIGHBORS - 1} neighbors are asked",
            listed(sent, node),
            FORWARD_HINT if forwarded else "a hit does not end the flood",
        ),
        ask(
            "at a TTL of 1 it sends only the Hit, to the asker and with the hop count",
            [(packet.to, packet.message) for packet in near]
            == [(ORIGIN, Hit(TITLE, 7))],
            "one Hit(text, hops=7) to the asker, and no query",
            listed(near, node),
            near_advice if is_right or near_advice != advice else "",
        ),
        _check_later_hits(_new_flood_node(subject, case), _query_for),
    )
    graded = findings if hits else essential(findings, 0)
    return Verdict(graded, case.seed, node.last_events())


@check(
    "1.4", "A flood reaches all, for exactly 2E - n + 1 messages", points=8,
    kind="simulated", names=("Flood",), needs=("1.1", "1.2"), side=5,
)  # fmt: skip
@advice_needs(forwards_query)
def flood_message_cost(subject: Subject, case: Case) -> Verdict:
    flood = subject.protocol("Flood", SPEC)
    findings = []
    config = config_of(case, ttl=UNLIMITED_TTL)
    for name, links in _topologies(case).items():
        nodes = 1 + max(b for _, b in links)
        asker = case.seed % nodes
        run = play_whole(flood, search(links, case.seed, config, asker))
        theory = 2 * len(links) - nodes + 1
        sent = run.journal.count("sent", Query)
        reached = len(flood_depths(run, asker))
        ok = sent == theory and reached == nodes
        findings.append(
            seen_in(
                run,
                ask(
                    f"on {name} a flood reaches all, for 2E - n + 1 messages",
                    ok,
                    f"2 x {len(links)} - {nodes} + 1 = {theory:,}; {nodes} libraries",
                    f"{sent:,} messages, {reached} libraries",
                    "too many: is a query sent twice or back? Too few: is a "
                    "neighbor left out?",
                ),
            )
        )
    if all(finding.holds for finding in findings):  # so that a flood ends
        findings.append(_check_several_askers(flood, case, len(findings)))
    return Verdict(tuple(findings), case.seed)


@check(
    "1.5", "A flood with a TTL sees as far as its horizon", points=5, kind="simulated",
    names=("Flood",), needs=("1.1", "1.2"),
)  # fmt: skip
@advice_needs(forwards_query)
def respects_ttl(subject: Subject, case: Case) -> Verdict:
    flood = subject.protocol("Flood", SPEC)
    links = network_of(case, case.seed)
    asker = case.seed % case["nodes"]
    right = []
    errors = []
    runs = []
    for ttl in (1, 2, 3):
        scenario = search(links, case.seed, config_of(case, ttl=ttl), asker)
        runs.append(run := play_whole(flood, scenario))
        theory = law_of(nx.Graph(links), asker, ttl)
        reached = flood_depths(run, asker)
        right.append(reached == theory.depth)
        if not right[-1]:
            errors.append(f"TTL {ttl}: {_depth_error(run, reached, theory.depth)}")
    finding = Finding(
        "a TTL of t reaches exactly the nodes within t hops, and counts those hops",
        share_of(right),
        "breadth-first search, for t of 1, 2 and 3",
        "; ".join(errors) or "exactly those",
        "if 1.1 and 1.2 pass: which TTL does `flood` send out?",
    )
    index = right.index(False) if errors else len(runs) - 1
    title = f"Nodes reached with a TTL of {index + 1}"
    return verdict_on(runs[index], [finding], query_overlay(runs[index], asker, title))


def _depth_error(run: Run, reached: dict[int, int], depths: Mapping[int, int]) -> str:
    """Describe how a flood's hop counts, by node, differ from the true depths."""
    if len(reached) != len(depths):
        return f"it reaches {counted(len(reached), 'node')} instead of {len(depths)}"
    node = next(node for node in depths if reached.get(node) != depths[node])
    place = f"{run.names[node]} is {counted(depths[node], 'hop')} away"
    if node not in reached:
        return f"{place}, and is not reached"
    return f"{place}, but the query's hop count says {reached[node]}"


def _config(case: Case) -> Config:
    return configured(config_of(case), case)


def _check_several_askers(protocol: type[Any], case: Case, weight: float) -> Finding:
    """Let three nodes of a line search for the title at its end, two of them at once.

    Each is compared with the same search in a network in which no other node searches.
    """
    links = [(0, 1), (1, 2), (2, 3), (3, 4)]
    line = search(links, case.seed, _config(case), 0, [4], lasts_s=12.0)
    share, _ = line.acts
    searches = [
        Act(at_s, asker, "search", (TITLE,))
        for asker, at_s in enumerate((0.1, 0.1, 6.0))
    ]

    def play(*acts: Act) -> Run:
        return play_whole(protocol, line.but(acts=(share, *acts)))

    run = play(*searches)
    failed = [
        run.names[act.node]
        for act in searches
        if not was_found(run, act.node) and was_found(play(act), act.node)
    ]
    finding = ask(
        "several libraries can search in one network",
        not failed,
        f"a hit for each of {len(searches)} askers",
        f"no hit for {', '.join(failed)}, unless no other searches" if failed else "",
        "can the queries of two libraries have the same id, or does a library keep "
        "something of another's search? `self.new_id()` draws an id at random",
        weight,
    )
    return seen_in(run, deduction(finding))


def _new_flood_node(subject: Subject, case: Case) -> OneNode:
    flood = subject.protocol("Flood", SPEC)
    return _Library(flood, _config(case), NEIGHBORS, case.seed)


def _query(query_id: bytes = ID, ttl: int = 4, hops: int = 0) -> Query:
    return Query(query_id, TITLE, ORIGIN, ttl, hops)


def _query_for(text: str, number: int) -> Query:
    return Query(b"query %02d" % number, text, ORIGIN, 4)


def _walk_for(text: str, _number: int) -> Walk:
    return Walk(text, ORIGIN, 4)


def _hit_advice(sent: list[Said], hops: int) -> str:
    """Name what is wrong with the reaction of a node that has the title."""
    hits = [reply for reply in sent if isinstance(reply.message, Hit)]
    if len(hits) != 1:
        return "send one Hit if the title is on the shelf"
    if hits[0].to != ORIGIN:
        return "a hit goes straight to the asker, not to the neighbor that sent this"
    if hits[0].message.text != TITLE:
        return "a Hit has the title first, and then the hops"
    if hits[0].message.hops != hops:
        return "count each link once, also the one on which the message arrived"
    return "nothing is left to pass on after this hit"


def _check_later_hits(node: OneNode, request: Callable[[str, int], Any]) -> Finding:
    """Ask a node for titles that it has and lacks, also for one that it gets later."""
    first, second, third, _ = _TITLES
    node.ask("share", first)
    node.ask("share", second)

    def hits(text: str, number: int) -> list[str]:
        replies = [reply.message for reply in node.hear(0, request(text, number))]
        return [reply.text for reply in replies if isinstance(reply, Hit)]

    answers = [hits(text, n) for n, text in enumerate((first, third, second, first))]
    node.ask("share", third)
    answers.append(hits(third, len(answers)))
    right = [[first], [], [second], [first], [third]]
    finding = ask(
        "each later search gets a hit exactly if its title is on the shelf",
        answers == right or answers[0] != right[0],
        f"hits for {right}",
        answers,
        "these searches have one asker and different ids: does anything that an "
        "earlier one left behind decide whether this one gets a hit?",
    )
    return seen_in(node, deduction(finding))


def _check_later_floods(subject: Subject, case: Case) -> Finding:
    node = _new_flood_node(subject, case)
    searches = _searches_in_turn(node)
    ids = {getattr(sent[0].message, "id", None) for sent in searches.values() if sent}
    return _like_the_first(node, searches, len(ids) == len(searches))


def _searches_in_turn(node: OneNode) -> dict[str, list[Said]]:
    """Start a search for each title; only the second gets a hit."""
    searches: dict[str, list[Said]] = {}
    for text in _TITLES:
        node.ask("search", text)
        searches[text] = node.take()
        if text == _TITLES[1]:
            node.hear(0, Hit(text, 1))
    return searches


def _like_the_first(
    node: OneNode, searches: dict[str, list[Said]], is_new: bool
) -> Finding:
    """Judge whether each search sends what the first does, but for its own title."""

    def shape(text: str) -> list[tuple[bool, int]]:
        messages = [sent.message for sent in searches[text]]
        reaches = [getattr(x, "ttl", getattr(x, "steps", 0)) for x in messages]
        return list(zip((x.text == text for x in messages), reaches, strict=True))

    odd = max(_TITLES[1:], key=lambda text: shape(text) != shape(TITLE))
    finding = ask(
        "a later search, for another title, starts like the first",
        not searches[TITLE] or (is_new and shape(odd) == shape(TITLE)),
        "as many messages, with its own title and its own random draws",
        f"for {odd!r}: {listed(searches[odd], node)}",
        "keep nothing of one search for the next: make its messages anew",
    )
    return seen_in(node, deduction(finding))


def _start_search(node: OneNode) -> list[Said]:
    node.ask("search", TITLE)
    return node.take()


def _check_origin_query(subject: Subject, case: Case) -> Finding:
    """Check the queries that the origin of a search sends."""
    node = _new_flood_node(subject, case)
    sent = _start_search(node)
    me = node.ctx.me.address
    right = [
        isinstance(packet.message, Query)
        and (packet.message.text, packet.message.asker) == (TITLE, me)
        and (packet.message.ttl, packet.message.hops) == (_config(case).ttl, 0)
        for packet in sent
    ]
    return seen_in(
        node,
        ask(
            "the origin sends to all neighbors, with its own address and the full TTL",
            bool(right)
            and all(right)
            and [packet.to for packet in sent] == list(node.neighbors),
            f"{NEIGHBORS} times Query(id, text, me, ttl={_config(case).ttl}, hops=0)",
            listed(sent, node),
            "make one query, and send it in the order of `self.contacts`"
            if all(right)
            else "does it have the title, your address, the given TTL and 0 hops?",
        ),
    )


def _reply_to_own_query(node: OneNode) -> list[Said] | None:
    """Return what a node sends when its query comes back; None if it has sent none."""
    own = [packet.message for packet in _start_search(node)]
    if not own or not isinstance(own[0], Query):
        return None
    back = own[0]
    return node.hear(3, Query(back.id, back.text, back.asker, 3, 2))


def _topologies(case: Case) -> dict[str, Links]:
    side = case["side"]
    seed = seed_of(case.seed, "shapes")
    return {
        "a tree": topologies.tree(side * side, 3),
        "a ring": topologies.ring(side * side),
        "a grid": topologies.grid(side, side),
        "a random network": topologies.regular(2 * side, 4, seed),
        "all linked to all": topologies.complete(2 * side),
    }


def _recipients_overlay(node: OneNode, sent: list[Said]) -> Overlay:
    asked = {node.name_of(packet.to) for packet in sent}
    names = [node.name_of(neighbor) for neighbor in node.neighbors]
    groups = {name: "asked" if name in asked else "not asked" for name in names}
    links = tuple(("your node", name) for name in names if name in asked)
    title = "Where your node forwarded the query from neighbor 1"
    return Overlay(title, {"your node": "your node", **groups}, links)


# Checks 2.1 and 2.2: the expanding ring.

RING_NEIGHBORS = 4

LATE_HIT_CLAIM = "a hit in the second half of the wait ends the search too"
LATE_HIT_SHARE = 0.55
"""When that hit arrives, as a share of the patience: before an answer's last poll."""

COST_BANDS = Bands(((1.05, 1.0), (1.5, 0.5), (2.5, 0.2)), floor=0.95)


@check(
    "2.1", "Ring raises the TTL only while there is no hit", points=6,
    kind="one peer", names=RING_DEPS, needs=("1.1",),
)  # fmt: skip
@also_visible("with other TTLs and half the patience", ttls=(2, 4, 6), patience_s=0.5)
def expands_ring(subject: Subject, case: Case) -> Verdict:
    ring = subject.protocol("Ring", SPEC)
    config = _config(case)
    node = _Library(ring, config, RING_NEIGHBORS, case.seed)
    rings, after = _unanswered_rings(node, config)
    ttls = [[packet.message.ttl for packet in sent[:1]] for sent in rings if sent]
    ids = [sent[0].message.id for sent in rings if sent]
    findings = (
        ask(
            "it asks all neighbors, ring after ring",
            [len(sent) for sent in rings[: len(config.ttls)]]
            == [RING_NEIGHBORS] * len(config.ttls),
            f"{RING_NEIGHBORS} queries a ring, a ring each {config.patience_s:g} s",
            f"{[len(sent) for sent in rings]} queries",
            "is there one flood for each TTL, with `self.config.patience_s` between?",
        ),
        ask(
            "each ring reaches farther",
            ttls == [[ttl] for ttl in config.ttls],
            f"TTLs {list(config.ttls)}",
            f"TTLs {[ttl for ring_ttls in ttls for ttl in ring_ttls]}",
            "use `self.config.ttls`, in order",
        ),
        ask(
            "each ring is a new query",
            len(ids) > 1 and len(set(ids)) == len(ids),
            "a new id for each ring",
            f"{counted(len(set(ids)), 'id')} in {counted(len(ids), 'ring')}",
            "the neighbors drop an old id as a duplicate" if len(ids) > 1 else "",
        ),
        _check_after_hit(subject, case),
        only_if(
            ids,
            "it sent no ring",
            ask(
                "after the last ring it gives up",
                not after,
                "no message",
                listed(after, node),
                "is there a ring left?" if after else "",
            ),
        ),
        _check_later_rings(subject, case),
    )
    graded = essential(first_advice_only(findings), 1, 3)
    if all(finding.holds for finding in graded):  # or it would repeat a failure
        starts_s = [sent[0].at_s for sent in rings if sent]
        patient = ask(
            "each ring waits for the whole patience",
            is_on_schedule(starts_s, config.patience_s),
            f"rings {config.patience_s:g} s apart",
            f"rings at {[round(at_s, 2) for at_s in starts_s]} s",
            "wait `self.config.patience_s` after each flood, and no less",
        )
        late_hit = apart(LATE_HIT_CLAIM, lambda: _check_late_hit(subject, case))
        graded = (*graded, deduction(patient), deduction(late_hit))
    return Verdict(graded, case.seed, node.last_events())


def _check_late_hit(subject: Subject, case: Case) -> Finding:
    config = _config(case)
    node = _Library(subject.protocol("Ring", SPEC), config, RING_NEIGHBORS, case.seed)
    _start_search(node)
    node.wait(LATE_HIT_SHARE * config.patience_s)
    more = node.hear(0, Hit(TITLE, 1)) + wait_longer(node, 2 * config.patience_s)
    finding = ask(
        LATE_HIT_CLAIM,
        not more,
        "no message",
        listed(more, node),
        "look for a hit at the end of the wait, just before the next ring",
    )
    return seen_in(node, finding)


def _unanswered_rings(
    node: OneNode, config: Config
) -> tuple[list[list[Said]], list[Said]]:
    """Search in vain; return the queries of each ring, and those after the last.

    Queries that do not keep the schedule are grouped by the ring that was due.
    """
    due = [_start_search(node), *(node.wait(config.patience_s) for _ in config.ttls)]
    after = node.wait(10 * config.patience_s)
    by_time: dict[float, list[Said]] = {}
    for sent in (*due, after):
        for packet in sent:
            by_time.setdefault(packet.at_s, []).append(packet)
    times_s = list(by_time)
    if len(times_s) == len(config.ttls) and is_on_schedule(times_s, config.patience_s):
        return list(by_time.values()), []
    return due, after


@check(
    "2.2", "Ring pays for the rings that it needs", points=10, kind="cost",
    names=RING_DEPS, needs=("1.1", "2.1"), runs=6, holders=4,
)  # fmt: skip
def ring_message_cost(subject: Subject, case: Case) -> Verdict:
    ring = subject.protocol("Ring", SPEC)
    runs = case["runs"]
    searches = [_search(ring, case, seed) for seed in seeds_of(case.seed, runs)]
    successes = sum(map(_found, searches))
    spent = sum(search.run.journal.count("sent", Query) for search in searches)
    costs = [_ring_costs(case, search) for search in searches]
    ideal, flood = map(sum, zip(*costs, strict=True))
    findings = (
        ask(
            "it finds a title that exists",
            successes == runs,
            f"a hit in each of {runs} searches",
            f"a hit in {successes} of {runs} searches",
            "pass 1.1 to 2.1 first: they show where a query or a hit gets lost",
        ),
        Finding(
            "it sends the messages of the rings that it needs, and no others",
            COST_BANDS.share(spent, ideal) if successes == runs else 0.0,
            f"{ideal:,} messages in {runs} searches; floods would take {flood:,}",
            f"{spent:,} messages",
            "if 1.1 to 2.1 pass: does a ring start before the last has ended?"
            if successes == runs
            else "",
            2.0,
        ),
        _check_several_askers(ring, case, 3.0),
    )
    run, asker, _ = worst(searches, _found)
    picture = query_overlay(run, asker, "Nodes reached in one of the searches")
    return verdict_on(run, essential(findings, 1), picture)


class _Search(NamedTuple):
    """One search: its run, its origin, and the nodes that have the title."""

    run: Run
    asker: int
    holders: list[int]


def _search(
    protocol: type[Any], case: Case, seed: int, copies: int = 0, **changes: Any
) -> _Search:
    """Search for a title with `copies` holders; by default, as many as the case has."""
    nodes = range(case["nodes"])
    copies = copies or case["holders"]
    asker, *holders = seeded(seed, "holders").sample(nodes, 1 + copies)
    links = network_of(case, seed)
    config = _config(case)
    scenario = search(links, seed, config, asker, holders, **changes)
    return _Search(play_whole(protocol, scenario), asker, holders)


def _found(search: _Search) -> bool:
    return was_found(search.run, search.asker)


def _ring_costs(case: Case, search: _Search) -> tuple[int, int]:
    """Return the minimum cost of an expanding-ring search, and the cost of a flood."""
    config = _config(case)
    holders = search.holders
    laws = floods(nx.Graph(search.run.scenario.links), search.asker, config.ttls)
    farthest = laws[max(config.ttls)]
    nearest = min(farthest.depth.get(holder, case["nodes"]) for holder in holders)
    # A ring is needed if the previous one did not reach the nearest holder.
    before = (0, *config.ttls)
    needed = [t for t, b in zip(config.ttls, before, strict=False) if b < nearest]
    return sum(laws[ttl].messages for ttl in needed), farthest.messages


_SEARCHES = dict(zip(_TITLES, ((0, 5), (1, None), (40, None), (42, 43)), strict=True))
"""By title, the start of a search and the time of its hit, in quarters of the patience:
two searches that overlap, and two more after those have ended."""


def _check_later_rings(subject: Subject, case: Case) -> Finding:
    """Compare each search of a busy node with the same search of a new node."""
    ring = subject.protocol("Ring", SPEC)
    config = _config(case)
    quarter_s = config.patience_s / 4

    def ttls_of(node: OneNode, titles: tuple[str, ...]) -> dict[str, list[int]]:
        sent: list[Said] = []
        for step in range(80):
            for text in titles:
                start, hit = _SEARCHES[text]
                if step == start:
                    node.ask("search", text)
                elif step == hit:
                    sent += node.hear(0, Hit(text, 1))
            sent += node.wait(quarter_s)
        queries = [x.message for x in sent if x.to == node.neighbors[0]]
        rounds = len(config.ttls) + 1  # of a search that never ends, the first suffice
        return {
            text: [getattr(x, "ttl", 0) for x in queries if x.text == text][:rounds]
            for text in titles
        }

    def new_node() -> OneNode:
        return _Library(ring, config, RING_NEIGHBORS, case.seed)

    together = ttls_of(node := new_node(), _TITLES)
    alone = {text: ttls_of(new_node(), (text,))[text] for text in _TITLES}
    odd = min(_TITLES, key=lambda text: together[text] == alone[text])
    finding = ask(
        "a search is not affected by the searches for other titles",
        together == alone,
        f"for {odd!r}, as on a new node: TTLs {alone[odd]}",
        f"TTLs {together[odd]}",
        "look for hits of this title alone, and keep the ring in a local variable",
        3.0,
    )
    return seen_in(node, deduction(finding))


def _check_after_hit(subject: Subject, case: Case) -> Finding:
    ring = subject.protocol("Ring", SPEC)
    config = _config(case)
    node = _Library(ring, config, RING_NEIGHBORS, case.seed)
    asked = _start_search(node)
    node.hear(0, Hit(TITLE, 1))
    more = node.wait(10 * config.patience_s)
    finding = ask(
        "after a hit it asks no more",
        not more,
        "no message",
        listed(more, node),
        "look for a hit after each wait",
        2.0,
    )
    return seen_in(node, only_if(asked, "it sent no ring", finding))


# Checks 3.1 to 3.4: walkers.

WALK_NEIGHBORS = 6

TRIALS = 60

STEP_DRAWS = 800
MAX_STEPS_TO_ONE = 215
"""Uniform draws exceed this with probability 5e-6. A neighbor that gets the sender's
share too stays below it with probability 5e-5."""


SLACK = 0.01
"""Allowed error of the oracle's mean coverage, as a share of the network."""

DEVIATIONS = 4.0
"""Margin in standard deviations: a correct solution fails once in 16,000 cases."""

COVERAGE_STDDEV = 0.065
"""Standard deviation of the share visited, between runs, at 40 to 80 libraries."""

COST_STDDEV = 0.32
"""Standard deviation of the cost of a search, relative to its mean."""

ORACLE_RUNS = 10
"""Number of reference searches that the oracle simulates per network."""


@check(
    "3.1", "A walker goes on to one random neighbor", points=6, kind="one peer",
    names=("Walkers",),
)  # fmt: skip
def forwards_walker(subject: Subject, case: Case) -> Verdict:
    node = _walker(subject, case)
    sent = node.hear(2, Walk(TITLE, ORIGIN, 5, 3))
    again = node.hear(2, Walk(TITLE, ORIGIN, 5, 3))
    chosen = set[str]()
    went_back = node  # or a node whose walker did
    for seed in seeds_of(case.seed, TRIALS):
        other = _walker(subject, case, seed)
        # The asker is a neighbor like any other.
        onward = other.hear(2, Walk(TITLE, other.neighbors[0], 5))
        names = {other.name_of(packet.to) for packet in onward}
        chosen |= names
        went_back = other if "neighbor 2" in names else went_back
    end = _Library(subject.protocol("Walkers", SPEC), _config(case), 1, case.seed)
    turned = end.hear(0, Walk(TITLE, ORIGIN, 5, 3))
    findings = (
        ask(
            "a walker goes on to one neighbor, a step less and a hop more",
            [packet.message for packet in sent] == [Walk(TITLE, ORIGIN, 4, 4)],
            "one Walk(steps=4, hops=4) for what came with steps=5, hops=3",
            listed(sent, node),
            "send one copy, with both counts updated",
            2.0,
        ),
        seen_in(
            went_back,
            ask(
                "to a random one, but not back",
                len(chosen) == WALK_NEIGHBORS - 1 and "neighbor 2" not in chosen,
                f"each of the {WALK_NEIGHBORS - 1} others at one time or another",
                f"{', '.join(sorted(chosen)) or 'no neighbor'}",
                "draw with `self.ctx.rng`, among all neighbors but the sender",
            ),
        ),
        seen_in(
            end,
            ask(
                "unless there is no other way",
                [packet.to for packet in turned] == list(end.neighbors),
                "back at a dead end",
                listed(turned, end),
                "without others, the sender is the only choice",
            ),
        ),
        ask(
            "the second walker that comes by goes on as well",
            len(again) == 1,
            "one Walk",
            listed(again, node),
            "a walker may visit a node twice: it is no duplicate" if sent else "",
        ),
    )
    if len(sent) != 1 or len(chosen) < 2:  # not one neighbor, or always the same
        return Verdict(essential(findings, 0, 1), case.seed, node.last_events())
    if all(finding.holds for finding in findings):  # or they would repeat a failure
        draws = _check_uniform_steps(subject, case), _check_first_steps(subject, case)
        return Verdict((*findings, *draws), case.seed, node.last_events())
    return Verdict(findings, case.seed, node.last_events())


@check(
    "3.2", "A walker ends where the title is, or with its last step", points=4,
    kind="one peer", names=("Walkers",), needs=("3.1",),
)  # fmt: skip
@also_visible("with 6 walkers of 7 steps", walkers=6, steps=7)
def walker_terminates(subject: Subject, case: Case) -> Verdict:
    node = _walker(subject, case)
    config = _config(case)
    expired = node.hear(0, Walk(TITLE, ORIGIN, 1, 6))
    on = node.hear(0, Walk(TITLE, ORIGIN, 2, 6))
    node.ask("share", TITLE)
    at_holder = node.hear(1, Walk(TITLE, ORIGIN, 5, 3))
    at_last = node.hear(1, Walk(TITLE, ORIGIN, 1, 3))
    asker = _walker(subject, case, seed_of(case.seed, "asker"))
    sent = _start_search(asker)
    me = asker.ctx.me.address
    findings = (
        ask(
            "with its last step a walker ends, and not before",
            len(on) == 1 and not expired,
            "no message where steps is 1, and one where it is 2",
            f"at 1: {listed(expired, node)}; at 2: {listed(on, node)}",
            "a walker with steps=1 has used them up, and one with 2 has not",
        ),
        ask(
            "where the title is, it ends with a hit",
            [(packet.to, packet.message) for packet in at_holder]
            == [(ORIGIN, Hit(TITLE, 4))],
            "one Hit(text, hops=4) to the asker, and no walker",
            listed(at_holder, node),
            _hit_advice(at_holder, 4),
        ),
        deduction(
            ask(
                "it finds the title with its last step too",
                any(isinstance(packet.message, Hit) for packet in at_last),
                "a Hit for what came with steps=1",
                listed(at_last, node),
                "look at the shelf first, and then at the steps",
            )
        ),
        seen_in(
            asker,
            ask(
                "the origin sends all walkers, each with all its steps",
                [packet.message for packet in sent]
                == [Walk(TITLE, me, config.steps, 0)] * config.walkers,
                f"{config.walkers} times Walk(text, me, steps={config.steps}, hops=0)",
                listed(sent, asker),
                "send `self.config.walkers` of them, with `self.config.steps` each",
            ),
        ),
        _check_later_walkers(subject, case),
        _check_later_hits(_walker(subject, case), _walk_for),
    )
    return Verdict(essential(findings, 0, 1), case.seed, node.last_events())


@check(
    "3.3", "Walkers meet as many libraries as random walkers do", points=5,
    kind="simulated", names=("Walkers",), needs=("3.1",), runs=25,
)  # fmt: skip
@advice_needs(walker_terminates)
@also_visible("with 4 walkers of 12 steps", degree=5, walkers=4, steps=12, runs=4)
def walker_coverage(subject: Subject, case: Case) -> Verdict:
    walkers = subject.protocol("Walkers", SPEC)
    nodes = case["nodes"]
    shares = []
    costs = []
    laws = []
    for run in (runs := play_each(walkers, case, _hopeless_search)):
        seed = run.scenario.seed
        asker = run.scenario.acts[0].node
        shares.append(len(visited(run, asker)) / nodes)
        costs.append(run.journal.count("sent", Walk))
        ideal = _ideal_searches(case, seed, asker)
        laws += [len({asker}.union(*walks)) / nodes for walks in ideal]
    mean = fmean(shares)
    theory = fmean(laws)
    price = case["walkers"] * case["steps"]
    margin = SLACK + DEVIATIONS * COVERAGE_STDDEV / sqrt(len(shares))
    findings = (
        ask(
            "walkers that find nothing take all their steps",
            set(costs) == {price},
            f"{case['walkers']} x {case['steps']} = {price}",
            f"{min(costs)} to {max(costs)} messages",
            "a walker must neither stop early nor split",
        ),
        Finding(
            "they meet as many libraries as random walkers do",
            1.0 if abs(mean - theory) <= margin else 0.0,
            f"{theory:.1%} of {nodes}, plus or minus {margin:.1%}",
            f"{mean:.1%} in {len(shares)} runs",
            "too few: do they go back and forth, or all the same way?",
        ),
    )
    last = worst(runs, lambda run: run.journal.count("sent", Walk) == price)
    title = "Nodes that the walkers visited in one of the runs"
    picture = query_overlay(last, last.scenario.acts[0].node, title)
    return verdict_on(last, essential(findings, 1), picture)


def _hopeless_search(case: Case, seed: int) -> Scenario:
    """Return a scenario with a search for a title that no node has."""
    return search(network_of(case, seed), seed, _config(case), seed % case["nodes"])


@check(
    "3.4", "Walkers find it as often, for as many messages", points=10, kind="cost",
    names=("Walkers",), needs=("3.1", "3.2"), runs=25, holders=4,
)  # fmt: skip
@advice_needs(walker_terminates)
@also_visible("with 4 walkers of 12 steps", degree=5, walkers=4, steps=12, runs=5)
def walker_message_cost(subject: Subject, case: Case) -> Verdict:
    walkers = subject.protocol("Walkers", SPEC)
    runs = case["runs"]
    searches = [_search(walkers, case, seed) for seed in seeds_of(case.seed, runs)]
    successes = sum(map(_found, searches))
    ideal = 0.0
    hits = 0.0
    spent = sum(search.run.journal.count("sent", Walk) for search in searches)
    for run, asker, holders in searches:
        model = _ideal_searches(case, run.scenario.seed, asker)
        ideal += fmean(
            sum(_steps_to(holders, path) for path in paths) for paths in model
        )
        hits += fmean(any(node in holders for node in chain(*paths)) for paths in model)
    # The bands are wide enough that ideal walkers pass with few searches.
    first = 1 + DEVIATIONS * COST_STDDEV / sqrt(runs)
    bands = Bands(((first, 1.0), (1.4 * first, 0.5), (2.0 * first, 0.2)), floor=0.3)
    # Rule of succession: success is not certain even if the oracle never missed.
    tried = runs * ORACLE_RUNS
    least = max(1, fewest(runs, (hits * ORACLE_RUNS + 1) / (tried + 2)))
    findings = (
        ask(
            "walkers find it as often as random walkers do",
            successes >= least,
            f"in about {hits:.0f} of {runs} searches, and at least {least}",
            f"a hit in {successes} of {runs} searches",
            "does a walker look at the shelf wherever it comes?",
        ),
        Finding(
            "they send as many messages as random walkers do",
            bands.share(spent, ideal) if successes >= least else 0.0,
            bands.says(ideal, f"messages in {runs} searches"),
            f"{spent:,} messages",
            "a walker stops where it finds the title",
            2.0,
        ),
        _check_several_askers(walkers, case, 3.0),
    )
    return verdict_on(searches[-1].run, essential(findings, 1))


def _walker(subject: Subject, case: Case, seed: int | None = None) -> OneNode:
    walkers = subject.protocol("Walkers", SPEC)
    number = case.seed if seed is None else seed
    return _Library(walkers, _config(case), WALK_NEIGHBORS, number)


def _check_uniform_steps(subject: Subject, case: Case) -> Finding:
    node = _walker(subject, case)
    steps = [node.hear(2, Walk(TITLE, ORIGIN, 5)) for _ in range(STEP_DRAWS)]
    counts = Counter(node.name_of(walker.to) for sent in steps for walker in sent)
    finding = ask(
        "each of the other neighbors is equally likely",
        # Check 3.2 reports a node that sends all walkers the same way.
        len(counts) == 1 or max(counts.values()) <= MAX_STEPS_TO_ONE,
        f"about {STEP_DRAWS // (WALK_NEIGHBORS - 1)} of {STEP_DRAWS} walkers to each",
        ", ".join(f"{counts[name]} to {name}" for name in sorted(counts)),
        "does one neighbor get the sender's share? Leave out the sender, then draw",
    )
    return seen_in(node, deduction(finding))


def _check_first_steps(subject: Subject, case: Case) -> Finding:
    node = _walker(subject, case)
    searches = []
    for number in range(TRIALS):
        node.ask("search", f"{TITLE}, volume {number}")
        searches.append([walker.to for walker in node.take()])
    ways = [set(peers) for peers in searches if len(peers) > 1]
    finding = ask(
        "each walker of a search takes its own random first step",
        not ways
        or (max(map(len, ways)) > 1 and len(set().union(*ways)) == WALK_NEIGHBORS),
        f"walkers that part, and reach all {WALK_NEIGHBORS} neighbors in time",
        f"in {len(ways)} searches they went to {len(set().union(*ways))} neighbors, "
        f"and to at most {max(map(len, ways), default=0)} in one search",
        "draw a neighbor for each walker",
    )
    return seen_in(node, deduction(finding))


def _check_later_walkers(subject: Subject, case: Case) -> Finding:
    node = _walker(subject, case)
    searches = _searches_in_turn(node)
    onward = [node.hear(2, _walk_for(TITLE, number)) for number in range(TRIALS)]
    chosen = {walker.to for sent in onward for walker in sent}
    return _like_the_first(node, searches, len(chosen) != 1)


def _ideal_searches(case: Case, seed: int, asker: int) -> list[list[list[int]]]:
    """Simulate reference searches; each is a list of the paths of its walkers."""
    graph = nx.Graph(network_of(case, seed))
    walkers = range(case["walkers"])
    rngs = (seeded(seed, "oracle", number) for number in range(ORACLE_RUNS))
    return [[_walk(graph, asker, case["steps"], rng) for _ in walkers] for rng in rngs]


def _steps_to(holders: list[int], path: list[int]) -> int:
    """Return the steps that a walker takes, if it stops at the first holder."""
    return next((i for i, node in enumerate(path, 1) if node in holders), len(path))


def _walk(graph: Any, asker: int, max_steps: int, rng: Rng) -> list[int]:
    """Return the nodes visited by a non-backtracking random walk."""
    reached = []
    before = -1
    here = asker
    for _ in range(max_steps):
        others = [neighbor for neighbor in graph[here] if neighbor != before] or [
            *graph[here]
        ]
        before = here
        here = rng.choice(others)
        reached.append(here)
    return reached


# Checks 4.1 to 4.4: determinism, packet loss, crashes, and real sockets.

GRID_SIDE = 4
SOCKETS_S = 4.0


@check(
    "4.1", "The same seed gives the same run", points=5, kind="lossy",
    names=("Flood", "Walkers"), needs=("1.1", "3.1"),
)  # fmt: skip
def is_deterministic(subject: Subject, case: Case) -> Verdict:
    links = network_of(case, case.seed)
    asker = case.seed % case["nodes"]
    findings = []
    for name, changes in ("Flood", {"ttl": UNLIMITED_TTL}), ("Walkers", {"steps": 20}):
        scenario = search(links, case.seed, config_of(case, **changes), asker)
        finding = same_run(subject.protocol(name, SPEC), scenario)
        findings.append(
            msgspec.structs.replace(finding, claim=f"{name}: {finding.claim}")
        )
    return Verdict(tuple(findings), case.seed)


@check(
    "4.2", "Ring finds the title despite packet loss", points=5, kind="lossy",
    names=RING_DEPS, needs=("2.1",), runs=8, loss=0.2,
)  # fmt: skip
def survives_loss(subject: Subject, case: Case) -> Verdict:
    link = Link(latency=Constant(0.01), loss=case["loss"])
    play = partial(_search, subject.protocol("Ring", SPEC), case, copies=4, link=link)
    rate, searches = success_rate(case, play, _found)
    finding = ask(
        f"with {case['loss']:.0%} packet loss, an expanding ring finds a title with "
        "four replicas",
        rate.is_enough,
        f"{rate.needed} of {rate.planned} searches",
        rate,
        "if 1.1 to 2.2 pass: is the next ring asked, whatever was lost?",
    )
    return verdict_on(worst(searches, _found).run, [finding])


@check(
    "4.3", "A flood reaches all live nodes", points=5, kind="lossy",
    names=("Flood",), needs=("1.1", "1.2"),
)  # fmt: skip
def survives_crashes(subject: Subject, case: Case) -> Verdict:
    flood = subject.protocol("Flood", SPEC)
    config = config_of(case, ttl=UNLIMITED_TTL)
    links = network_of(case, case.seed)
    rng = seeded(case.seed, "deaths")
    order = rng.sample(range(case["nodes"]), case["nodes"])
    asker = order[0]
    dead = order[1 : 1 + case["nodes"] // 3]
    fates = tuple(Fate(0.05, node, "kill") for node in dead)
    run = play_whole(flood, search(links, case.seed, config, asker, fates=fates))
    graph = nx.Graph(links)
    graph.remove_nodes_from(dead)
    theory = law_of(graph, asker)
    reached = flood_depths(run, asker)
    finding = ask(
        "with a third of all libraries dead a flood reaches the others",
        reached == theory.depth,
        f"{theory.reached} libraries, by shortest paths",
        f"{len(reached)} libraries",
        "forward to all other neighbors: any may be dead",
    )
    picture = query_overlay(run, asker, "Nodes reached after a third have crashed")
    return verdict_on(run, [finding], picture)


@check(
    "4.4", "It works on real sockets", points=5, kind="sockets", names=("Flood",),
    needs=("1.1", "1.2"),
)  # fmt: skip
def runs_on_sockets(subject: Subject, case: Case) -> Verdict:
    flood = subject.protocol("Flood", SPEC)
    links = topologies.grid(GRID_SIDE, GRID_SIDE)
    nodes = GRID_SIDE * GRID_SIDE
    theory = 2 * len(links) - nodes + 1
    asker = case.seed % nodes
    scenario = search(
        links,
        case.seed,
        config_of(case, ttl=UNLIMITED_TTL),
        asker,
        [nodes - 1 - asker],
        lasts_s=SOCKETS_S,
        most_messages=20 * theory,
        link=Link(latency=Constant(0.001)),
    )
    run = on_sockets(flood, scenario, _is_quiet)
    sent = run.journal.count("sent", Query)
    reached = len(flood_depths(run, asker))
    findings = (
        ask(
            "a flood over UDP costs 2E - n + 1 messages, in any order of arrival",
            sent == theory and reached == nodes,
            f"{theory} messages, {nodes} libraries",
            f"{sent} messages, {reached} libraries",
            "if 1.1 to 1.4 pass: does it need messages in a certain order?",
            2.0,
        ),
        ask(
            "the hit reaches the asker",
            was_found(run, asker),
            "a hit",
            counted(run.ask(asker, "found", TITLE), "hit"),
            "pass 1.3 first",
        ),
    )
    return verdict_on(run, findings)


def _is_quiet(run: Run) -> bool:
    """Return whether a tenth of a second has passed without a message."""
    entries = run.journal.entries
    return bool(entries) and run.journal.now() - entries[-1].at_s > 0.1


# Questions 5.1 to 5.4: about the student's own flood, which is repeated here.


def own_run(subject: Subject, case: Case) -> Run:
    """Run the student's `Flood` in the student's network.

    Raises `LabError` if the run does not finish.
    """
    flood = subject.protocol("Flood", SPEC)
    links = network_of(case, case["seed"])
    config = config_of(case, ttl=UNLIMITED_TTL)
    run = play_whole(flood, search(links, case["seed"], config, case["asker"]))
    return with_labels(run, case["asker"])


@check(
    "5.1", "How many queries of your own run were duplicates?", points=2,
    kind="question", names=("answer_1", "Flood"), needs=("1.1",),
)  # fmt: skip
def duplicates(subject: Subject, case: Case) -> Verdict:
    run = _checked_own_run(subject, case)
    news = len(flood_depths(run, case["asker"])) - 1
    truth = run.journal.count("heard", Query) - news
    return exact(subject, case, "answer_1", truth, "queries were duplicates")


@check(
    "5.2", "How many links away is the farthest library?", points=2, kind="question",
    names=("answer_2", "Flood"), needs=("1.1",),
)  # fmt: skip
def farthest_hops(subject: Subject, case: Case) -> Verdict:
    run = _checked_own_run(subject, case)
    truth = max(flood_depths(run, case["asker"]).values())
    return exact(subject, case, "answer_2", truth, "links to the farthest library")


@check(
    "5.3", "Which share would a TTL of 2 have reached?", points=3, kind="question",
    names=("answer_3", "Flood"), needs=("1.1",),
)  # fmt: skip
def within_two_hops(subject: Subject, case: Case) -> Verdict:
    run = _checked_own_run(subject, case)
    near_by = [hops for hops in flood_depths(run, case["asker"]).values() if hops <= 2]
    truth = len(near_by) / case["nodes"]
    return near(subject, case, "answer_3", truth, "within a TTL of 2")


@check(
    "5.4", "What would the flood cost with one link more?", points=3, kind="question",
    names=("answer_4",),
)  # fmt: skip
def one_link_more(subject: Subject, case: Case) -> Verdict:
    links = case["nodes"] * case["degree"] // 2 + 1
    truth = 2 * links - case["nodes"] + 1
    what = "how many messages with one link more"
    hint = "count the messages of your own flood, and add those on the new link"
    finding = answer_finding(subject, "answer_4", truth, 0, what, hint)
    return Verdict((finding,), case["seed"])


def _checked_own_run(subject: Subject, case: Case) -> Run:
    run = own_run(subject, case)
    if len(flood_depths(run, case["asker"])) < case["nodes"] / 2:
        reason = "these questions are about a run of your Flood that spreads: fix it"
        raise LabError(reason)
    return run
