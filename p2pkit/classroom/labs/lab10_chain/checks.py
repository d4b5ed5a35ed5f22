"""The checks of lab 10: proofs, the tip, double spends, a locator, and questions."""

from collections.abc import Iterator
from dataclasses import replace
from itertools import pairwise

from p2pkit.classroom.labs._repeatable import same_contents
from p2pkit.classroom.labs._runs import also_visible, on_sockets, verdict_on
from p2pkit.classroom.labs.check import Case, check, deduction, essential, exact
from p2pkit.classroom.labs.evidence import seen_in
from p2pkit.classroom.labs.lab10_chain import wire
from p2pkit.core import LabError, brief, topologies
from p2pkit.core.driver import seeded
from p2pkit.faults import Constant, Link
from p2pkit.harness import (
    Act,
    Bands,
    Cut,
    Finding,
    OneNode,
    Run,
    Scenario,
    StudentError,
    Subject,
    Verdict,
    apart,
    ask,
    play_whole,
)

# Checks 1.1 and 1.2: Merkle proofs.


PROOF_HINTS = {
    "a valid proof is accepted": "at an odd index the sibling is on the left",
    "a proof with a wrong leaf, sibling, index or root is rejected":
        "compare the hash that you reach with the root",
    "an index outside the tree is rejected, also a negative one":
        "which index is left when you have reached the root?",
    "a tree of one leaf has an empty proof, for index 0 alone":
        "without siblings, the leaf must be the root",
}  # fmt: skip


def _proofs(
    case: Case, count: int
) -> Iterator[tuple[list[bytes], int, list[bytes], bytes]]:
    """Yield (all leaves, index, Merkle proof, root) for each leaf of a random tree."""
    rng = seeded(case.seed, "leaves", count)
    levels = [[rng.randbytes(32) for _ in range(count)]]
    while len(levels[-1]) > 1:
        levels.append(wire.level_above(levels[-1]))
    for index in rng.sample(range(count), count):
        path = [[*x, x[-1]][index >> up ^ 1] for up, x in enumerate(levels[:-1])]
        yield list(levels[0]), index, path, levels[-1][0]


@check(
    "1.1", "make_proof returns the Merkle proof of a leaf", points=12,
    kind="one peer", names=("make_proof",),
)  # fmt: skip
@also_visible("with 37 leaves", leaves=37)
def makes_proof(subject: Subject, case: Case) -> Verdict:
    def tree_of(count: int, hint: str) -> Finding:
        wrong = [
            index
            for leaves, index, path, _ in _proofs(case, count)
            if subject.call("make_proof", leaves, index) not in (path, tuple(path))
        ]
        came = f"other lists for leaves {brief(wrong)}" if wrong else ""
        claim = f"each leaf of a tree of {count} has its proof"
        return ask(claim, not wrong, "the siblings, lowest first", came, hint)

    findings = (
        tree_of(8, "nodes pair up from the left, and each pair has one parent"),
        tree_of(
            case["leaves"],
            "is the last node of an odd level its own sibling, on all levels?",
        ),
        apart(
            "each leaf of a tree of 1 has its proof",
            lambda: tree_of(1, "a single leaf is the root: its proof is []"),
        ),
        _check_second_tree(subject, case),
    )
    return Verdict(essential(findings, 0), case.seed)


def _check_second_tree(subject: Subject, case: Case) -> Finding:
    """Ask in turn for proofs in two trees of the same size."""
    other = replace(case, seed=case.seed + 1)
    pairs = zip(_proofs(case, 8), _proofs(other, 8), strict=True)
    right = [
        [subject.call("make_proof", x, index) == path for x, index, path, _ in pair]
        for pair in pairs
    ]
    in_first, in_second = map(sum, zip(*right, strict=True))
    finding = ask(
        "a second tree of the same size has its own proofs",
        in_second == 8 or in_first < 8,
        "8 right proofs",
        f"{in_second} right proofs",
        "is a level of a tree kept from one call to the next?",
    )
    return deduction(finding)


@check(
    "1.2", "check_proof accepts valid Merkle proofs and no others", points=12,
    kind="one peer", names=("check_proof",),
)  # fmt: skip
@also_visible("with 37 leaves", leaves=37)
def verifies_proof(subject: Subject, case: Case) -> Verdict:
    valid, forged, outside, alone = PROOF_HINTS
    tried: list[tuple[str, bool, tuple[bytes, int, list[bytes], bytes]]] = []
    for leaves, index, path, root in _proofs(case, case["leaves"]):
        leaf = leaves[index]
        width = 2 ** len(path)
        other = leaves[index - 1]
        tried += [
            (valid, True, (leaf, index, path, root)),
            (forged, False, (other, index, path, root)),
            (forged, False, (leaf, index, [*path[:-1], root], root)),
            (forged, False, (leaf, index, [other[::-1], *path[1:]], root)),
            (forged, False, (leaf, index ^ width // 2, path, root)),
            (forged, False, (leaf, index, path, other)),
            (forged, False, (leaf, 0, [], root)),
            (outside, False, (leaf, index + width, path, root)),
            (outside, False, (leaf, index - width, path, root)),
            (alone, True, (leaf, 0, [], leaf)),
            (alone, False, (leaf, 1, [], leaf)),
        ]
    seeded(case.seed, "order").shuffle(tried)  # the order gives no answer away
    wrong = dict.fromkeys(PROOF_HINTS, "")
    for claim, is_valid, (leaf, index, path, root) in tried:
        call = f"index {index} with {len(path)} siblings"
        try:
            accepts = subject.call("check_proof", leaf, index, [*path], root)
            if bool(accepts) != is_valid:
                wrong[claim] = f"{not is_valid} for {call}"
        except StudentError as error:
            if claim == valid:
                raise
            wrong[claim] = f"{error}, for {call}"
    hints = dict(PROOF_HINTS)
    if wrong[valid]:
        hints[forged] = ""  # the wrong order of siblings accepts a wrong index too
    if wrong[alone].startswith("True"):
        hints[alone] = hints[outside]
    findings = [
        ask(claim, not wrong[claim], "no wrong result", wrong[claim], hint)
        for claim, hint in hints.items()
    ]
    return Verdict(essential(findings, 0, 1), case.seed)


# Checks 2.1 and 3.1: a single node receives competing branches.


class BranchTester:
    """A node that follows a chain of three blocks, which spend coins 0, 1 and 2."""

    def __init__(self, subject: Subject, name: str, case: Case) -> None:
        kind = subject.protocol(name, wire.SPEC)
        self.rng = seeded(case.seed, "blocks")
        self.node = OneNode(kind, wire.Config(), neighbors=2, seed=case.seed)
        self.unit = self.rng.randint(2, 99)
        # Versions of a block among which its id is chosen; only fork choice has ties.
        self.candidates = 31 if name == "Follower" else 1
        self.ids = [wire.GENESIS]
        spent = (10, 0, 11), (1,), (2,)  # coin 0 is neither first nor last in its block
        moved = [self.moves_tip(n, 2, *coins) for n, coins in enumerate(spent)]
        self.follows_chain = all(moved)

    def moves_tip(self, parent: int, work: int, *coins: int) -> bool:
        """Send a child of block `parent`; return whether it becomes the node's tip."""
        shops = [self.rng.randbytes(4).hex() for _ in range(self.candidates)]
        paid = [
            tuple(wire.Payment(self.unit + coin, to) for coin in coins) for to in shops
        ]
        blocks = [
            wire.Block(self.ids[parent], self.unit * work, payments)
            for payments in paid
        ]
        # Middle, high and low ids take turns, so that no tie-break by id goes unseen.
        blocks.sort(key=lambda candidate: candidate.id)
        block = blocks[(self.candidates // 2, -1, 0)[len(self.ids) % 3]]
        self.ids.append(block.id)
        return wire.Have(block.id) in [
            packet.message for packet in self.node.hear(0, block)
        ]

    def grow(self, parent: int, coins: range) -> None:
        """Send a branch on top of block `parent`, with a block of work 1 per coin."""
        for coin in coins:
            payment = wire.Payment(self.unit + coin, "shop")
            block = wire.Block(self.ids[parent], self.unit, (payment,))
            parent = len(self.ids)
            self.ids.append(block.id)
            self.node.hear(0, block)


_LONG_BRANCH = {"Follower": 32, "Auditor": 105}
"""Blocks, by class; Bitcoin takes 6 as a confirmation, and 100 for a reward."""

_TIES = 12
"""Ties, of which a node that tosses a coin sits out all with probability 1 / 4,096."""


BlockArgs = tuple[int, ...]
"""The arguments of `BranchTester.moves_tip`."""


_REORGANIZATIONS: dict[str, list[tuple[BlockArgs, bool]]] = {
    "Follower": [
        ((1, 5), True), ((3, 1), False), ((5, 1), True), ((4, 1), False),
        ((7, 1), True), ((6, 1), False),
    ],
    "Auditor": [
        ((1, 5, 7), True), ((4, 1, 2), True), ((5, 9, 7), False), ((3, 3, 7), True),
        ((7, 9, 2), False), ((5, 9, 1), True), ((9, 9, 7), False),
    ],
}  # fmt: skip
"""By class, blocks on two branches that overtake each other, and if each wins."""


def _check_reorganizations(tester: BranchTester, name: str) -> Finding:
    offers = _REORGANIZATIONS[name]
    moves = ["stays", "moves"]
    right = ", ".join(moves[is_winner] for _, is_winner in offers)
    came = ", ".join(moves[tester.moves_tip(*block)] for block, _ in offers)
    finding = ask(
        "it still decides right after several reorganizations",
        came == right,
        right,
        came,
        "does a decision depend on an earlier tip, and not on the branches alone?",
    )
    return seen_in(tester.node, deduction(finding))


def _check_long_branch(tester: BranchTester, name: str) -> Finding:
    """Offer blocks whose fate depends on all of a long branch beside the tip."""
    length = _LONG_BRANCH[name]
    tester.candidates = 1  # among so many ties, ids of all sizes come up by chance
    tester.moves_tip(3, length - 5)  # the tip has 1 more work than that branch
    coins = range(100, 100 + length)
    tester.grow(0, coins)
    end = len(tester.ids) - 1
    tester.node._begin_case()
    losers: list[tuple[BlockArgs, str]]
    if name == "Follower":
        claim = f"a branch of {length} blocks wins with more work, and in no tie"
        losers = [((end, 1), "a tie")] * _TIES
        hint = "do all blocks of a branch count, and does every tie end the same way?"
    else:
        claim = f"a coin is still spent up to {length} blocks later"
        losers = [
            ((end, 2, coins[-depth]), f"a coin that was spent {depth} blocks earlier")
            for depth in (10, length // 2, length)
        ]
        hint = "does it look at all ancestors, back to the first block?"
    moves = (f"it moves for {what}" for x, what in losers if tester.moves_tip(*x))
    mistake = next(moves, "")
    if not mistake and not tester.moves_tip(end, 2, 7):
        mistake = "it stays for a valid branch with more work"
    expected = "it moves only for a valid branch with more work"
    finding = ask(claim, not mistake, expected, mistake, hint)
    return seen_in(tester.node, deduction(finding))


def _check_tip_choices(
    subject: Subject, name: str, case: Case, *tried: tuple[str, list[BlockArgs], str]
) -> Verdict:
    """Check that in each block sequence only the last block changes the chain tip.

    The first sequence tests the key idea of the exercise.
    """
    findings = []
    nodes = [BranchTester(subject, name, case) for _ in tried]
    for tester, (claim, offers, hint) in zip(nodes, tried, strict=True):
        right = ", ".join(["stays"] * (len(offers) - 1) + ["moves"])
        came = ", ".join(
            "moves" if tester.moves_tip(*offer) else "stays" for offer in offers
        )
        if not tester.follows_chain:
            came = "it does not follow a plain chain"
            hint = "does it move to a valid block that extends its tip?"
        findings.append(ask(claim, came == right, right, came, hint))
    worst = min(range(len(tried)), key=lambda place: findings[place].share)
    for later_test in _check_reorganizations, _check_long_branch:
        if all(finding.holds for finding in findings):  # or it would repeat a failure
            findings.append(later_test(BranchTester(subject, name, case), name))
    return Verdict(essential(findings, 0), case.seed, nodes[worst].node.last_events())


@check(
    "2.1", "Follower moves to the branch with the most work", points=15,
    kind="one peer", names=("Follower",),
)  # fmt: skip
def chooses_most_work(subject: Subject, case: Case) -> Verdict:
    return _check_tip_choices(
        subject,
        "Follower",
        case,
        (
            "a short branch wins once it has more work",
            [(0, 5), (4, 2)],
            "add up the work of all blocks of each branch",
        ),
        (
            "in a tie the first stays, until the other grows",
            [(2, 2, 7), (0, 6, 7), (2, 1, 7), (6, 1, 8), (4, 2, 8)],
            "switch only for strictly more work, whatever the lengths and ids",
        ),
        (
            "a long branch wins only when it has more work",
            [(0, 1), (4, 1), (5, 1), (6, 1), (7, 3)],
            "cheap blocks are easy to make",
        ),
    )


@check(
    "3.1", "Auditor rejects a double spend on the same branch", points=12,
    kind="one peer", names=("Auditor", "Follower"), needs=("2.1",),
)  # fmt: skip
def rejects_double_spend(subject: Subject, case: Case) -> Verdict:
    return _check_tip_choices(
        subject,
        "Auditor",
        case,
        (
            "a coin that the parent spent is rejected",
            [(3, 9, 2), (3, 9, 7)],
            "compare coins, not payments: a double spend has another recipient",
        ),
        (
            "so is one spent long ago",
            [(3, 9, 7, 0), (3, 9, 7)],
            "look at all payments of all the block's ancestors",
        ),
        (
            "no block spends a coin twice",
            [(3, 9, 7, 8, 7), (3, 9, 7, 8)],
            "the block's own payments count too",
        ),
        (
            "each branch has its own history",
            [(2, 1, 7), (4, 9, 7), (4, 9, 2)],
            "only the block's ancestors count, not your tip or other branches",
        ),
    )


# Checks 3.2, 5.1 and 5.2: a partitioned network, with a double spend across it.

DOUBLE_SPENT_COIN = 0
"""The coin that is spent on both sides, and once more in the last block."""


def partitioned_scenario(case: Case, seed: int, round_s: float = 1.0) -> Scenario:
    """Return a scenario with two blocks per round, most mined during a partition."""
    nodes = case["nodes"]
    count = case["blocks"]
    rng = seeded(seed, "mining")
    # Work in distinct powers of two: no two branches tie, so all have to agree.
    works = rng.sample([2**power for power in range(count)], count)
    acts = []
    for n, work in enumerate(works):
        cheat = {0: 0, 1: nodes - 1, count - 1: 0}.get(n)
        miner, coin = (
            (rng.randrange(nodes), n) if cheat is None else (cheat, DOUBLE_SPENT_COIN)
        )
        acts.append(Act((1 + n / 2) * round_s, miner, "mine", (work, coin, f"shop{n}")))
    halves = tuple(range(nodes // 2)), tuple(range(nodes // 2, nodes))
    return Scenario(
        nodes=nodes,
        seed=seed,
        config=wire.Config(round_s=round_s),
        acts=tuple(acts),
        links=topologies.ring(nodes),
        cuts=(Cut(0.0, count / 3 * round_s, halves),),
        lasts_s=200 * round_s,
        link=Link(latency=Constant(round_s / 50)),
    )


def _tips_agree(run: Run) -> bool:
    tips = {node: event.tip for _, node, event in run.events(wire.Moved)}
    is_mined = len(run.results) == len(run.scenario.acts)
    return is_mined and len(tips) == run.scenario.nodes and len(set(tips.values())) == 1


def _play(subject: Subject, scenario: Scenario) -> Run:
    return play_whole(subject.protocol("Auditor", wire.SPEC), scenario, _tips_agree)


def _branches(run: Run) -> dict[bytes, list[wire.Block]]:
    """Map each sent block's id to that block and its ancestors that were sent."""
    blocks = {
        entry.message.id: entry.message for entry in run.journal.of("sent", wire.Block)
    }
    branches = {tip: [block] for tip, block in blocks.items()}
    for branch in branches.values():
        while branch[-1].parent in blocks:
            branch.append(blocks[branch[-1].parent])
    return branches


def _best_tip(branches: dict[bytes, list[wire.Block]]) -> bytes:
    """Return the tip of the branch with the most work."""
    return max(branches, key=lambda x: sum(b.work for b in branches[x]), default=b"")


def _shops_paid(branch: list[wire.Block]) -> list[str]:
    return [
        x.to for block in branch for x in block.payments if x.coin == DOUBLE_SPENT_COIN
    ]


def _check_agreement(run: Run, *more: Finding) -> Verdict:
    """Check the nodes' tips against the blocks that were actually sent."""
    branches = _branches(run)
    best = _best_tip(branches)
    nodes = run.scenario.nodes
    there = sum(run.ask(number, "best") == best for number in range(nodes))
    spent = len(_shops_paid(branches.get(best, [])))
    finding = ask(
        "all end on the branch with the most work, and the attacker's coin paid once",
        there == nodes and spent <= 1,
        f"{nodes} nodes there, one payment at most",
        f"{there} nodes there, payments: {spent}",
        "do 2.1 and 3.1 pass in full?",
    )
    return verdict_on(run, [finding, *more])


@check(
    "3.2", "After a partition heals, all nodes have one chain", points=7,
    kind="simulated", names=("Auditor", "Follower"), needs=("3.1",),
)  # fmt: skip
def heals_partition(subject: Subject, case: Case) -> Verdict:
    run = _play(subject, partitioned_scenario(case, case.seed))
    again = same_contents(subject.protocol("Auditor", wire.SPEC), run, _tips_agree)
    return _check_agreement(run, deduction(again))


SHORT_CHAINS = 20


def _locator(subject: Subject, top: int) -> tuple[list[int], bool]:
    """Return the student's block locator for a height, and whether it is valid."""
    heights = subject.call("sketch", top)
    if not isinstance(heights, list) or {type(height) for height in heights} != {int}:
        reason = f"sketch({top}) must return a list of heights, not {brief(heights)}"
        raise LabError(reason)
    # The worst fork undoes the block at `upper`: all above `lower` is sent then.
    return heights, (heights[0], heights[-1]) == (top, 0) and all(
        0 < upper - lower <= top - upper + 2 for upper, lower in pairwise(heights)
    )


@check(
    "4.1", "sketch is a short block locator that finds any fork", points=16,
    kind="cost", names=("sketch",), height=5_000,
)  # fmt: skip
@also_visible("with 80,000 blocks", height=80_000)
def builds_locator(subject: Subject, case: Case) -> Verdict:
    top = case["height"] + case.seed % 100
    for height in range(1, SHORT_CHAINS):
        heights, is_sound = _locator(subject, height)
        if not is_sound:
            break
    else:
        heights, is_sound = _locator(subject, top)
    bands = Bands(((2.0, 1.0), (4.0, 0.5)), floor=0.0)
    least = top.bit_length()
    flaw = "" if is_sound else " that break this"
    finding = Finding(
        "from the tip down to 0, and no more blocks come needlessly than were undone",
        bands.share(len(heights), least) * is_sound,
        bands.says(least, "heights"),
        f"{len(heights)} heights{flaw}: {brief(heights)}",
        "the deeper the fork, the wider a step may be"
        if is_sound
        else "end at 0, and let no step be much wider than its distance from the tip",
    )
    return Verdict((finding,), case.seed)


@check(
    "5.1", "All nodes agree despite packet loss", points=8, kind="lossy",
    names=("Auditor", "Follower"), needs=("3.1",), loss=0.15,
)  # fmt: skip
def survives_loss(subject: Subject, case: Case) -> Verdict:
    link = Link(latency=Constant(0.02), loss=case["loss"])
    scenario = partitioned_scenario(case, case.seed).but(link=link)
    return _check_agreement(_play(subject, scenario))


@check(
    "5.2", "It works on real sockets", points=8, kind="sockets",
    names=("Auditor", "Follower"), needs=("3.1",), nodes=4, blocks=8,
)  # fmt: skip
def runs_on_sockets(subject: Subject, case: Case) -> Verdict:
    scenario = partitioned_scenario(case, case.seed, round_s=0.08)
    run = on_sockets(subject.protocol("Auditor", wire.SPEC), scenario, _tips_agree)
    return _check_agreement(run)


# Questions 6.1 and 6.2: about the student's own run, which is repeated here.


def own_run(subject: Subject, case: Case) -> Run:
    """Run the student's `Auditor`; the view shows who was paid, and blocks undone."""
    run = _play(subject, partitioned_scenario(case, case["seed"]))
    branches = _branches(run)
    undone = dict.fromkeys(run.names, 0)
    shops = dict.fromkeys(run.names, "no shop")
    for name in run.names:
        run.label(name, "no shop paid", "gray", badge="0")
    colors = {"no shop": "gray", "shop0": "orange", "shop1": "blue"}
    for at_s, name, moved in run.events(wire.Moved):
        undone[name] += moved.undone
        if moved.tip in branches:  # a tip may be replaced before anyone fetches it
            shops[name] = " and ".join(_shops_paid(branches[moved.tip])) or "no shop"
        color = colors.get(shops[name], "red")
        run.label(name, f"{shops[name]} paid", color, at_s, str(undone[name]))
    end_s = max((at_s for at_s, _, _ in run.events(wire.Moved)), default=0.0)
    best = _best_tip(branches)
    for number, name in enumerate(run.names):
        if run.ask(number, "best") != best:
            state = "not on the branch with the most work"
            run.label(name, state, "purple", end_s, str(undone[name]))
    return run


@check(
    "6.1", "How many blocks did all nodes together undo in your own run?", points=5,
    kind="question", names=("answer_1", "Auditor", "Follower"), needs=("3.1",),
)  # fmt: skip
def undone_blocks(subject: Subject, case: Case) -> Verdict:
    truth = sum(move.undone for _, _, move in own_run(subject, case).events(wire.Moved))
    return exact(subject, case, "answer_1", truth, "blocks were undone")


@check(
    "6.2", "How often was a block sent?", points=5, kind="question",
    names=("answer_2", "Auditor", "Follower"), needs=("3.1",),
)  # fmt: skip
def blocks_sent(subject: Subject, case: Case) -> Verdict:
    truth = len(list(own_run(subject, case).journal.of("sent", wire.Block)))
    return exact(subject, case, "answer_2", truth, "times a block was sent")
