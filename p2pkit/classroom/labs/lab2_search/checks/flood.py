"""The checks of `Flood`: 1.1 to 1.5, 4.3, 4.4, and the questions."""

from collections.abc import Mapping

import networkx as nx

from p2pkit.classroom.labs._advice import advice_needs, builds_on, only_if
from p2pkit.classroom.labs._runs import also_visible, on_sockets, verdict_on
from p2pkit.classroom.labs.check import (
    Case,
    answer_finding,
    check,
    essential,
    exact,
    near,
)
from p2pkit.classroom.labs.evidence import seen_in
from p2pkit.classroom.labs.lab2_search.checks.harness import (
    HIT_RULE,
    ORIGIN,
    Library,
    check_later_hits,
    check_several_askers,
    like_the_first,
    searches_in_turn,
    settings,
    start_search,
)
from p2pkit.classroom.labs.lab2_search.runs import (
    TITLE,
    flood_depths,
    query_overlay,
    search,
    was_found,
    with_labels,
)
from p2pkit.classroom.labs.lab2_search.wire import (
    SPEC,
    UNLIMITED_TTL,
    Hit,
    Query,
    config_of,
    network_of,
)
from p2pkit.core import LabError, topologies
from p2pkit.core.driver import seeded
from p2pkit.core.topologies import Links
from p2pkit.core.value_text import counted
from p2pkit.faults import Constant, Link
from p2pkit.harness import (
    Fate,
    Finding,
    OneNode,
    Overlay,
    Run,
    Said,
    Subject,
    Verdict,
    ask,
    play_whole,
    seed_of,
    share_of,
    shown,
)
from p2pkit.harness.scenarios.comparison import compare, sends
from p2pkit.harness.scenarios.findings import in_turn
from p2pkit.harness.scenarios.mock_neighbors import Sent
from p2pkit.observe.search import flood as law_of

NEIGHBORS = 5

ID = b"question"
OTHER_ID = b"another!"

_NOTHING_FORWARDED = "a new query with a TTL of 4 was not forwarded"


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
    recipients = {packet.to for packet in sent}
    onward = _query(ttl=3, hops=3)
    right = [(peer, onward) for peer in others]
    claim = "a query is forwarded to every other neighbor"
    to_all = sends(claim, sent, right, holds=set(others) <= recipients)
    claim = "a query goes only to the neighbors other than its sender"
    no_echo = sends(claim, sent, right, holds=recipients <= set(others))
    counts = sends(
        "once to each, with a TTL of one less and one hop more",
        sent,
        f"one {shown(onward)} to each",
        "only the TTL and the hops change",
        holds=len(sent) == len(recipients) and all(x.message == onward for x in sent),
    )
    counts = builds_on(no_echo.holds, "it sends to others too", counts)
    findings = (
        to_all,
        only_if(sent, _NOTHING_FORWARDED, no_echo),
        only_if(sent, _NOTHING_FORWARDED, counts),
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
    rule = "a node remembers the id of each query, and drops a query with such an id"
    duplicate = sends("a duplicate query is dropped", again, [], rule, 2.0)
    rule = "the last link comes off the TTL; a query goes on only if some is left"
    expired = sends("a query with a TTL of 1 is not forwarded", last, [], rule, 2.0)
    own = sends("its own query is dropped when it comes back", came_back, [])
    findings = (
        only_if(first, _NOTHING_FORWARDED, duplicate),
        in_turn(
            sends("a duplicate is still dropped after another query", late, []),
            sends("a new query is forwarded", other, "its copies", holds=bool(other)),
        ),
        only_if(first, _NOTHING_FORWARDED, expired),
        seen_in(origin, only_if(came_back.log, "its search sent no query", own)),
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
    hits = sent.only(Hit)
    once = sends("once for each query", again, [], "a duplicate gets no hit")
    findings = (
        sends(
            "a node with the title sends the asker a Hit with the hop count",
            sent.holding([*hits, *(x for x in sent if x not in hits)]),  # hits first
            f"one {shown(Hit(TITLE, 3))} to the asker",
            HIT_RULE,
            holds=[(hit.to, hit.message) for hit in hits] == [(ORIGIN, Hit(TITLE, 3))],
        ),
        only_if(hits, "the first copy got no hit", once),
        sends(
            "it still forwards the query: others may have the title too",
            sent,
            [(ORIGIN, Hit(TITLE, 3))]
            + [(peer, _query(ttl=3, hops=3)) for peer in range(1, NEIGHBORS)],
            holds=len(sent) - len(hits) == NEIGHBORS - 1,
        ),
        sends(
            "at a TTL of 1 it sends only the Hit, to the asker and with the hop count",
            near,
            [(ORIGIN, Hit(TITLE, 7))],
        ),
        check_later_hits(_new_flood_node(subject, case), _query_for),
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
        asker = case.seed % (1 + max(b for _, b in links))
        run = play_whole(flood, search(links, case.seed, config, asker))
        rule = "each library forwards a query once, to all neighbors but its sender"
        findings.append(seen_in(run, _check_cost(run, asker, f"on {name}", rule)))
    if all(finding.holds for finding in findings):  # so that a flood ends
        findings.append(check_several_askers(flood, case, len(findings)))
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
        "a query starts with the full TTL and 0 hops, and each link changes both by 1",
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
    return (
        f"{place}, so a query should reach it with hops={depths[node] - 1}; "
        f"the lowest was hops={reached[node] - 1}"
    )


def _check_cost(
    run: Run, asker: int, where: str, rule: str, weight: float = 1.0
) -> Finding:
    nodes = run.scenario.nodes
    links = len(run.scenario.links or ())
    reached = len(flood_depths(run, asker))
    reach = compare(f"{where} a flood reaches all", "it reached", reached, nodes, rule)
    sent = run.journal.count("sent", Query)
    claim = f"{where} a flood costs 2E - n + 1 messages"
    what = f"with {links} links and {nodes} libraries, the number of queries was"
    cost = compare(claim, what, sent, 2 * links - nodes + 1, rule, weight)
    return in_turn(reach, cost)


def _new_flood_node(subject: Subject, case: Case) -> OneNode:
    flood = subject.protocol("Flood", SPEC)
    return Library(flood, settings(case), NEIGHBORS, case.seed)


def _query(query_id: bytes = ID, ttl: int = 4, hops: int = 0) -> Query:
    return Query(query_id, TITLE, ORIGIN, ttl, hops)


def _query_for(text: str, number: int) -> Query:
    return Query(b"query %02d" % number, text, ORIGIN, 4)


def _check_later_floods(subject: Subject, case: Case) -> Finding:
    node = _new_flood_node(subject, case)
    searches = searches_in_turn(node)
    ids = {getattr(sent[0].message, "id", None) for sent in searches.values() if sent}
    repeats = f"{len(searches)} searches had {counted(len(ids), 'different id')}"
    return like_the_first(node, searches, "" if len(ids) == len(searches) else repeats)


def _check_origin_query(subject: Subject, case: Case) -> Finding:
    """Check the queries that the origin of a search sends."""
    node = _new_flood_node(subject, case)
    sent = start_search(node)
    me = node.ctx.me.address
    right = [
        isinstance(packet.message, Query)
        and (packet.message.text, packet.message.asker) == (TITLE, me)
        and (packet.message.ttl, packet.message.hops) == (settings(case).ttl, 0)
        for packet in sent
    ]
    return sends(
        "the origin sends to all neighbors, with its own address and the full TTL",
        sent,
        f"Query(id, {TITLE!r}, {me}, ttl={settings(case).ttl}, hops=0) to "
        f"neighbors 0 to {NEIGHBORS - 1}",
        "one query goes to each of `self.contacts`, in their order",
        holds=all(right) and [packet.to for packet in sent] == list(node.neighbors),
    )


def _reply_to_own_query(node: OneNode) -> Sent:
    """Return what a node sends when its query comes back; no log if it sent none."""
    own = [packet.message for packet in start_search(node)]
    if not own or not isinstance(own[0], Query):
        return Sent([], node, [])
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


GRID_SIDE = 4
SOCKETS_S = 4.0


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
        "" if reached == theory.depth else _depth_error(run, reached, theory.depth),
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
    rule = "each library forwards a query once, whichever copy comes first"
    findings = (
        _check_cost(run, asker, "over UDP", rule, 2.0),
        ask(
            "the hit reaches the asker",
            was_found(run, asker),
            "a hit",
            counted(run.ask(asker, "found", TITLE), "hit"),
            "a library with the title sends a hit, as check 1.3 requires",
        ),
    )
    return verdict_on(run, findings)


def _is_quiet(run: Run) -> bool:
    """Return whether a tenth of a second has passed without a message."""
    entries = run.journal.entries
    return bool(entries) and run.journal.now() - entries[-1].at_s > 0.1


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
