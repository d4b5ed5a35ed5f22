"""The checks of lab 10: proofs, the tip, double spends, a locator, and questions."""

from collections.abc import Iterator
from dataclasses import replace
from itertools import pairwise

from msgspec import structs

from p2pkit.classroom.labs._advice import builds_on, only_if, true_or_false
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
from p2pkit.harness.scenarios.comparison import (
    Call,
    Text,
    abridged,
    calls_of,
    compare,
    compare_calls,
    result_of,
)
from p2pkit.harness.scenarios.findings import in_turn
from p2pkit.harness.scenarios.mock_neighbors import Sent

# Checks 1.1 and 1.2: Merkle proofs.


PROOF_RULES = {
    "a valid proof is accepted":
        "the sibling is on the left at an odd index, which halves with each level",
    "a proof with a wrong leaf, sibling, index or root is rejected":
        "the hash that the proof leads to must equal the root",
    "an index outside the tree is rejected, also a negative one":
        "n siblings prove an index from 0 to 2**n - 1",
    "a tree of one leaf has an empty proof, for index 0 alone":
        "without siblings, the leaf must be the root, and the index 0",
}  # fmt: skip


class _Hash(bytes):
    """A hash, which a report shows by its first bytes."""

    def __repr__(self) -> str:
        return f"<{self[:3].hex()}>"


def _short(value: object) -> object:
    """Return an equal value whose hashes are shown briefly."""
    if type(value) is list:
        return [*map(_short, value)]
    return _Hash(value) if type(value) is bytes and len(value) == 32 else value


def _shortened(call: Call) -> Call:
    args = tuple(map(_short, call.args))
    return Call(call.name, args, _short(call.result), _short(call.expected))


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
    def tree_of(count: int, rule: str) -> Finding:
        return compare_calls(
            f"each leaf of a tree of {count} has its proof",
            _proof_calls(subject, [x[:3] for x in _proofs(case, count)]),
            rule,
            same=lambda result, path: result in (path, tuple(path)),
        )

    findings = (
        tree_of(8, "a proof lists the siblings, lowest first; pairs start at the left"),
        tree_of(case["leaves"], "the last node of an odd level is its own sibling"),
        apart(
            "each leaf of a tree of 1 has its proof",
            lambda: tree_of(1, "a single leaf is the root: its proof is []"),
        ),
        _check_second_tree(subject, case),
    )
    return Verdict(essential(findings, 0), case.seed)


def _proof_calls(subject: Subject, cases: list[tuple[object, ...]]) -> list[Call]:
    return [*map(_shortened, calls_of(subject, "make_proof", cases))]


def _check_second_tree(subject: Subject, case: Case) -> Finding:
    """Ask in turn for proofs in two trees of the same size."""
    other = replace(case, seed=case.seed + 1)
    pairs = zip(_proofs(case, 8), _proofs(other, 8), strict=True)
    calls = _proof_calls(subject, [proof[:3] for pair in pairs for proof in pair])
    claim = "a second tree of the same size has its own proofs"
    if not compare_calls(claim, calls[::2]).holds:  # another finding reports that
        return deduction(ask(claim, True))
    rule = "a proof depends only on the arguments of its call"
    return deduction(compare_calls(claim, calls[1::2], rule))


@check(
    "1.2", "check_proof accepts valid Merkle proofs and no others", points=12,
    kind="one peer", names=("check_proof",),
)  # fmt: skip
@also_visible("with 37 leaves", leaves=37)
def verifies_proof(subject: Subject, case: Case) -> Verdict:
    valid, forged, outside, alone = PROOF_RULES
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
    calls: dict[str, list[Call]] = {claim: [] for claim in PROOF_RULES}
    for claim, is_valid, (leaf, index, path, root) in tried:
        try:
            result = subject.call("check_proof", leaf, index, [*path], root)
        except StudentError as error:
            if claim == valid:
                raise
            result = Text(f"no result: {error}")
        args = leaf, index, path, root
        calls[claim].append(_shortened(Call("check_proof", args, result, is_valid)))
    findings = [
        true_or_false(claim, calls[claim], rule) for claim, rule in PROOF_RULES.items()
    ]
    return Verdict(essential(findings, 0, 1), case.seed)


# Checks 2.1 and 3.1: a single node receives competing branches.


PLAIN_RULES = {
    "Follower": "`is_better` returns True for a block that extends the tip",
    "Auditor": "`spends_twice` returns False if each coin is spent once",
}


class BranchTester:
    """A node that follows a chain of three blocks, which spend coins 0, 1 and 2."""

    def __init__(self, subject: Subject, name: str, case: Case) -> None:
        kind = subject.protocol(name, wire.SPEC)
        self.name = name
        self.rng = seeded(case.seed, "blocks")
        self.node = OneNode(kind, wire.Config(), neighbors=2, seed=case.seed)
        self.unit = self.rng.randint(2, 99)
        # Versions of a block among which its id is chosen; only fork choice has ties.
        self.candidates = 31 if name == "Follower" else 1
        self.ids = [wire.GENESIS]
        self.branches: list[list[wire.Block]] = [[]]  # that end in those blocks
        self.tip = 0  # an index of both lists
        spent = (10, 0, 11), (1,), (2,)  # coin 0 is neither first nor last in its block
        claim = "its tip follows a plain chain of three valid blocks"
        steps = [
            self.decides(claim, [((parent, 2, *coins), True)], PLAIN_RULES[name])
            for parent, coins in enumerate(spent)
        ]
        self.follows_chain = structs.replace(in_turn(*steps), weight=0.0)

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
        moves = wire.Have(block.id) in [x.message for x in self._send(parent, block)]
        if moves:
            self.tip = len(self.ids) - 1
        return moves

    def _send(self, parent: int, block: wire.Block) -> Sent:
        self.ids.append(block.id)
        self.branches.append([*self.branches[parent], block])
        return self.node.hear(0, block)

    def _branch_text(self, number: int) -> str:
        branch = self.branches[number]
        text = (
            f"a branch of length {len(branch)} with work {sum(x.work for x in branch)}"
        )
        coins = [[payment.coin for payment in block.payments] for block in branch]
        if self.name == "Follower" or not coins:
            return text
        return f"{text} that spends the coins {abridged(coins[:-1])}, then {coins[-1]}"

    def _answers(self) -> str:
        """Return what the exercises have returned for the last block."""
        values = self.node.ask("_answers_for_check")
        answers = zip(("spends_twice", "is_better"), values, strict=False)
        texts = [f"`{name}` returned {value}" for name, value in answers]
        texts = texts[1:] if self.name == "Follower" else texts
        return f": {' and '.join(texts)}" if texts else ""

    def decides(
        self, claim: str, offers: list[tuple[BlockArgs, bool]], rule: str
    ) -> Finding:
        """Send blocks, each with whether it wins; show the first wrong decision."""
        for args, wins in offers:
            tip = self.tip
            if self.moves_tip(*args) != wins:
                actions = "its tip stays", "its tip moves"
                measured = (
                    f"it is on {self._branch_text(tip)}; given the last block of "
                    f"{self._branch_text(-1)}, {actions[not wins]}{self._answers()}"
                )
                finding = ask(claim, False, actions[wins], measured, rule)
                return seen_in(self.node, finding)
        return ask(claim, True)

    def grow(self, parent: int, coins: range) -> None:
        """Send a branch on top of block `parent`, with a block of work 1 per coin."""
        for coin in coins:
            payment = wire.Payment(self.unit + coin, "shop")
            block = wire.Block(self.ids[parent], self.unit, (payment,))
            self._send(parent, block)
            parent = len(self.ids) - 1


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


def _check_long_branch(tester: BranchTester, name: str) -> Finding:
    """Offer blocks whose fate depends on all of a long branch beside the tip."""
    length = _LONG_BRANCH[name]
    tester.candidates = 1  # among so many ties, ids of all sizes come up by chance
    tester.moves_tip(3, length - 5)  # the tip has 1 more work than that branch
    coins = range(100, 100 + length)
    tester.grow(0, coins)
    end = len(tester.ids) - 1
    tester.node._begin_case()
    if name == "Follower":
        claim = f"a branch of {length} blocks wins with more work, and in no tie"
        losers: list[BlockArgs] = [(end, 1)] * _TIES
        rule = "all blocks of a branch count, and in every tie the tip stays"
    else:
        claim = f"a coin is still spent up to {length} blocks later"
        losers = [(end, 2, coins[-depth]) for depth in (10, length // 2, length)]
        rule = "the payments of all ancestors count, back to the first block"
    offers = [*((loser, False) for loser in losers), ((end, 2, 7), True)]
    return deduction(tester.decides(claim, offers, rule))


def _check_tip_choices(
    subject: Subject, name: str, case: Case, *tried: tuple[str, list[BlockArgs], str]
) -> Verdict:
    """Check that in each block sequence only the last block changes the chain tip.

    The first sequence tests the key idea of the exercise.
    """
    findings: list[Finding] = []
    testers = [BranchTester(subject, name, case) for _ in tried]
    for tester, (claim, blocks, rule) in zip(testers, tried, strict=True):
        offers = [(block, n == len(blocks)) for n, block in enumerate(blocks, 1)]
        finding = tester.decides(claim, offers, rule)
        reason = "its tip does not follow a plain chain of three valid blocks"
        if not (plain := tester.follows_chain).holds:
            finding = structs.replace(plain, claim=claim, weight=finding.weight)
        elif findings:
            reason = "it decides wrongly in the first case, which is simpler"
            finding = builds_on(findings[0].holds, reason, finding)
        findings.append(only_if(plain.holds, reason, finding))
    if all(finding.holds for finding in findings):  # or it would repeat a failure
        finding = BranchTester(subject, name, case).decides(
            "it still decides right after several reorganizations",
            _REORGANIZATIONS[name],
            "a decision depends on the branches and the tip, not on earlier tips",
        )
        findings.append(deduction(finding))
    if all(finding.holds for finding in findings):
        findings.append(_check_long_branch(BranchTester(subject, name, case), name))
    chains = (tester.follows_chain for tester in testers)
    causes = [finding for finding in chains if not finding.holds][:1]
    shown = *causes, *essential(findings, 0)
    return Verdict(shown, case.seed, testers[0].node.last_events())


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
            "the work of a branch is the sum over its blocks",
        ),
        (
            "in a tie the first stays, until the other grows",
            [(2, 2, 7), (0, 6, 7), (2, 1, 7), (6, 1, 8), (4, 2, 8)],
            "switch only for strictly more work, whatever the lengths and ids",
        ),
        (
            "a long branch wins only when it has more work",
            [(0, 1), (4, 1), (5, 1), (6, 1), (7, 3)],
            "the work of a branch counts, and not its length",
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
            "a coin is spent once on a branch, whoever receives it",
        ),
        (
            "so is one spent long ago",
            [(3, 9, 7, 0), (3, 9, 7)],
            "all payments of all the block's ancestors count",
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
    rule = "each node follows the valid branch with the most work, as in 2.1 and 3.1"
    finding = in_turn(
        ask("the attacker's coin pays once", spent <= 1, "1 payment", spent, rule),
        compare("all end on the best branch", "nodes that do:", there, nodes, rule),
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


def _locator(subject: Subject, top: int) -> tuple[list[int], Finding]:
    """Return the student's block locator for a height, and whether it is valid."""
    heights = result_of(subject, "sketch", top)
    if not isinstance(heights, list) or {type(height) for height in heights} != {int}:
        reason = f"sketch({top}) must return a list of heights, not {brief(heights)}"
        raise LabError(reason)
    call = f"sketch({top}) returned {abridged(heights)}"
    ends = heights[0], heights[-1]
    if ends != (top, 0):
        claim = "it goes from the tip down to 0"
        return heights, compare(claim, f"{call}, whose ends are", ends, (top, 0))
    claim = "no more blocks come needlessly than were undone"
    for upper, lower in pairwise(heights):
        # The worst fork undoes the block at `upper`: all above `lower` is sent then.
        widest = top - upper + 2
        if not 0 < upper - lower <= widest:
            rule = "a step may be about as wide as its distance from the tip, no wider"
            if lower >= upper:
                claim, rule = "the heights decrease strictly", ""
            measured = f"{call}, which goes from {upper} to {lower}"
            return heights, ask(claim, False, f"down by 1 to {widest}", measured, rule)
    return heights, ask(claim, True)


@check(
    "4.1", "sketch is a short block locator that finds any fork", points=16,
    kind="cost", names=("sketch",), height=5_000,
)  # fmt: skip
@also_visible("with 80,000 blocks", height=80_000)
def builds_locator(subject: Subject, case: Case) -> Verdict:
    top = case["height"] + case.seed % 100
    flawed = (x for x in range(1, SHORT_CHAINS) if not _locator(subject, x)[1].holds)
    heights, valid = _locator(subject, next(flawed, top))
    bands = Bands(((2.0, 1.0), (4.0, 0.5)), floor=0.0)
    least = top.bit_length()
    short = Finding(
        "the locator is short",
        bands.share(len(heights), least),
        bands.says(least, "heights"),
        f"sketch({top}) returned {len(heights)} heights: {brief(heights)}",
        "each doubling of the chain may add only two heights, so the steps must widen",
    )
    return Verdict((in_turn(valid, short),), case.seed)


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
