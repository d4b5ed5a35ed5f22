"""What the checks of several exercises share."""

from collections.abc import Callable
from typing import Any, NamedTuple

from p2pkit.classroom.labs._runs import configured
from p2pkit.classroom.labs.check import Case, deduction
from p2pkit.classroom.labs.evidence import seen_in
from p2pkit.classroom.labs.lab2_search.runs import TITLE, search, was_found
from p2pkit.classroom.labs.lab2_search.wire import Config, Hit, config_of, network_of
from p2pkit.core import Address
from p2pkit.core.driver import seeded
from p2pkit.harness import Act, Finding, OneNode, Run, ask, listed, play_whole
from p2pkit.harness.scenarios.comparison import compare, sends
from p2pkit.harness.scenarios.mock_neighbors import Sent

TITLES = TITLE, "Emma", "Ulysses", "Walden"

ORIGIN: Address = ("127.9.9.9", 7000)
HIT_RULE = "a hit goes straight to the asker, and counts each link, also the last"


class Library(OneNode):
    """A node under test, which gets the queries and walkers of a distant asker."""

    def name_of(self, address: Address) -> str:
        """Return the display name of an address."""
        return "the asker" if address == ORIGIN else super().name_of(address)


def settings(case: Case) -> Config:
    return configured(config_of(case), case)


def check_several_askers(protocol: type[Any], case: Case, weight: float) -> Finding:
    """Let three nodes of a line search for the title at its end, two of them at once.

    Each is compared with the same search in a network in which no other node searches.
    """
    links = [(0, 1), (1, 2), (2, 3), (3, 4)]
    line = search(links, case.seed, settings(case), 0, [4], lasts_s=12.0)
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
        "the searches of different libraries share nothing, not even an id: "
        "`self.new_id()` draws one at random",
        weight,
    )
    return seen_in(run, deduction(finding))


def check_later_hits(node: OneNode, request: Callable[[str, int], Any]) -> Finding:
    """Ask a node for titles that it has and lacks, also for one that it gets later."""
    first, second, third, _ = TITLES
    node.ask("share", first)
    node.ask("share", second)

    def hits(text: str, number: int) -> list[str]:
        replies = [reply.message for reply in node.hear(0, request(text, number))]
        return [reply.text for reply in replies if isinstance(reply, Hit)]

    answers = [hits(text, n) for n, text in enumerate((first, third, second, first))]
    node.ask("share", third)
    answers.append(hits(third, len(answers)))
    right = [[first], [], [second], [first], [third]]
    finding = compare(
        "each later search gets a hit exactly if its title is on the shelf",
        f"asked for {first}, {third} (not shared yet), {second}, {first} and "
        f"{third} (now shared), it sent hits for",
        answers,
        right,
        "searches of one asker are independent: only the shelf decides on a hit",
        holds=answers == right or answers[0] != right[0],
    )
    return seen_in(node, deduction(finding))


def searches_in_turn(node: OneNode) -> dict[str, Sent]:
    """Start a search for each title; only the second gets a hit."""
    searches: dict[str, Sent] = {}
    for text in TITLES:
        node.ask("search", text)
        searches[text] = node.take()
        if text == TITLES[1]:
            node.hear(0, Hit(text, 1))
    return searches


def like_the_first(node: OneNode, searches: dict[str, Sent], repeats: str) -> Finding:
    """Judge whether each search sends what the first does, but for its own title.

    `repeats` says which random draw was not made anew, if any.
    """

    def shape(text: str) -> list[tuple[bool, int]]:
        messages = [sent.message for sent in searches[text]]
        reaches = [getattr(x, "ttl", getattr(x, "steps", 0)) for x in messages]
        return list(zip((x.text == text for x in messages), reaches, strict=True))

    odd = max(TITLES[1:], key=lambda text: shape(text) != shape(TITLE))
    claim = "a later search, for another title, starts like the first"
    rule = "each search has new messages, with its own title and its own random draws"
    if not searches[TITLE] or shape(odd) == shape(TITLE):
        holds = not (searches[TITLE] and repeats)
        finding = ask(claim, holds, "a new draw each time", repeats, rule)
    else:
        first = f"for {odd!r}, the like of {listed(searches[TITLE], node)}"
        finding = sends(claim, searches[odd], first, rule, holds=False)
    return seen_in(node, deduction(finding))


def start_search(node: OneNode) -> Sent:
    node.ask("search", TITLE)
    return node.take()


class Search(NamedTuple):
    """One search: its run, its origin, and the nodes that have the title."""

    run: Run
    asker: int
    holders: list[int]


def play_search(
    protocol: type[Any], case: Case, seed: int, copies: int = 0, **changes: Any
) -> Search:
    """Search for a title with `copies` holders; by default, as many as the case has."""
    nodes = range(case["nodes"])
    copies = copies or case["holders"]
    asker, *holders = seeded(seed, "holders").sample(nodes, 1 + copies)
    links = network_of(case, seed)
    config = settings(case)
    scenario = search(links, seed, config, asker, holders, **changes)
    return Search(play_whole(protocol, scenario), asker, holders)


def got_hit(search: Search) -> bool:
    return was_found(search.run, search.asker)
