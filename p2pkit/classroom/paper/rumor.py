"""A problem on rumor mongering: given all calls, which node hears the rumor last."""

from collections.abc import Iterator, Mapping

from p2pkit.classroom.paper.problem import OpenQuestion, Part, Problem
from p2pkit.classroom.paper.runs import LETTERS, Run
from p2pkit.classroom.pictures import diagrams
from p2pkit.core import Rng
from p2pkit.core.guide import Sent
from p2pkit.textbook.guides.wording import listed
from p2pkit.textbook.rumor import Feedback, Rumor, RumorConfig, Tell

NAMES = LETTERS[:8]
ROUNDS = 5
CALLS = 11
MISSED = 2

EFFORT = f"{CALLS} calls in {ROUNDS} rounds among {len(NAMES)} nodes"

SHOWN_ROUNDS = range(1, ROUNDS + 2)
"""One more than the rumor lives, so that the table does not give away its end."""

WHY = OpenQuestion(
    "What if every node must get the update? Is a larger k enough, and what would be?",
    [
        "No: fewer nodes are missed, but the spreaders can still all stop too early.",
        "Anti-entropy: each node keeps comparing its data with random peers.",
    ],
)


def spread(rng: Rng) -> Problem | None:
    """Return the problem of a random rumor, if it takes `CALLS` in `ROUNDS`."""
    run = Run(Rumor, RumorConfig(k=1, round_s=1), rng)
    for name in NAMES:
        run.add(name)
    for node in run.nodes.values():
        node.bootstrap([run.address_of(name) for name in NAMES])
    origin = rng.choice(NAMES)
    rumor = run.nodes[origin].publish(b"rumor")
    run.simulation.advance(SHOWN_ROUNDS[-1] + 0.5)
    calls = {(round(call.at_s), call.source): call for call in run.of_type(Tell)}
    heard_in = {
        name: node.learned_in[rumor]
        for name, node in run.nodes.items()
        if node.knows(rumor)
    }
    last = [name for name in heard_in if heard_in[name] == max(heard_in.values())]
    missed = [name for name in NAMES if name not in heard_in]
    rounds = max(number for number, _ in calls)
    if (rounds, len(calls), len(missed), len(last)) != (ROUNDS, CALLS, MISSED, 1):
        return None

    def callee(number: int, name: str) -> str:
        """Return whom a node called; a random peer if it made no call."""
        if call := calls.get((number, name)):
            return call.target
        return rng.choice([peer for peer in NAMES if peer != name])

    callees = {
        name: [callee(number, name) for number in SHOWN_ROUNDS] for name in NAMES
    }
    informed = {origin}
    for index in range(ROUNDS):  # the classic mistake: no spreader ever stops
        informed |= {callees[name][index] for name in informed}
    if informed.isdisjoint(missed):
        return None
    return Problem(
        "A rumor",
        f"Node {origin} starts a rumor, and spreads it from round 1 on. The table says "
        "whom each node calls in each round, if it is spreading the rumor then.",
        [
            "In a round, all spreaders call at the same time. A node that hears the "
            "rumor in one round spreads it from the next round on.",
            "A call is wasted if the called node knew the rumor before that round "
            "began. So two calls to the same new node in one round are both useful.",
            "After its first wasted call (k = 1), a node never calls again. It still "
            "knows the rumor. No message is lost.",
        ],
        diagrams.graph(
            diagrams.ring(NAMES, radius=0.8),
            colors=dict.fromkeys(NAMES, "white") | {origin: "gray"},
        ),
        [
            Part("Of the nodes that hear the rumor, which hears it last?", last),
            Part("Which nodes never hear it?", missed, is_ordered=False),
        ],
        WHY,
        [
            *_explain(run, calls),
            f"All spreaders have stopped, and the rumor has missed {listed(missed)}.",
        ],
        [
            ("caller", *(f"round {number}" for number in SHOWN_ROUNDS)),
            *((name, *callees[name]) for name in NAMES),
        ],
    )


def _explain(run: Run, calls: Mapping[tuple[int, str], Sent]) -> Iterator[str]:
    for number in range(1, ROUNDS + 1):
        clauses = []
        for call in (calls[number, name] for name in NAMES if (number, name) in calls):
            if run.reply_to(call, Feedback).message.was_news:
                clauses.append(f"{call.source} tells {call.target}")
            else:
                clauses.append(
                    f"{call.source} wastes a call on {call.target} and stops"
                )
        yield f"Round {number}: {'; '.join(clauses)}."
