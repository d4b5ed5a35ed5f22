"""Random programs that know their own messages, hops and losses.

A program is a table of steps, which every node interprets. Each message names the call
that it works for and counts its hops, and each node notes what it sends and receives.
None of this uses the cause log.
"""

import random
from contextlib import suppress

import pytest

from p2pkit.core import (
    Lock,
    Message,
    MsgpackCodec,
    Protocol,
    Reply,
    Request,
    RequestTimeout,
    Settings,
)
from p2pkit.faults import Link, Uniform

KINDS = "send", "ask", "ask", "gather", "sleep", "timer", "spawn", "lock"


class Note(Message, frozen=True):
    call: str
    number: str
    chain: list[int]
    block: int


class Question(Request, frozen=True):
    call: str
    number: str
    chain: list[int]
    block: int


class Answer(Reply, frozen=True):
    call: str
    number: str
    chain: list[int]


def generate(seed, nodes, blocks_of_call=3):
    """Return a list of blocks of steps, and the first block of three separate roots."""
    rng = random.Random(seed)
    blocks = [[]]

    def block(depth, kinds, least=0):
        steps = [step(depth, kinds) for _ in range(rng.randint(least, depth))]
        blocks.append(steps)
        return len(blocks) - 1

    def step(depth, kinds):
        kind = rng.choice(kinds)
        offset = rng.randrange(1, nodes)
        delay = rng.choice([0, 0.1, 0.5, 2.0])
        if kind == "gather":
            return [kind, rng.sample(range(1, nodes), 3), delay, 0]
        # The holder of a lock waits only for answers that need no lock.
        inner = {"lock": ("send", "gather", "sleep")}.get(kind, kinds)
        if kind == "ask":
            inner = [other for other in kinds if other not in ("ask", "lock", "gather")]
        return [
            kind,
            [offset],
            delay,
            block(depth - 1, inner, kind == "lock" and depth > 1),
        ]

    roots = [block(depth, KINDS, 2) for depth in (blocks_of_call + 1, 3, 2)]
    # A class that only ever goes to nodes that were reached could be an answer.
    blocks[roots[0]][:0] = [["send", [1], 0, 0], ["gather", [2, 3], 0, 0]]
    return blocks, roots


class ProgramConfig(Settings, frozen=True):
    pace: float = 1.0  # multiplies all delays


class Interpreter(Protocol):
    codec = MsgpackCodec(Note, Question, Answer)
    Config = ProgramConfig

    def __init__(self, ctx, config):
        super().__init__(ctx, config)
        self._lock = Lock()
        self._sent, self._received = [], []
        self._one_way = []

    def load(self, blocks, peers, index):
        self._blocks, self._index = blocks, index
        self._peers = [tuple(peer) for peer in peers]

    def get_busy(self, block):
        self.spawn(self._keep_busy(block))

    async def _keep_busy(self, block):
        while True:
            async with self._lock:
                await self.sleep(0.7 * self.config.pace)
            await self._run("background", [0], block)
            await self.sleep(3 * self.config.pace)

    def notes(self):
        return self._sent, self._received

    def one_way(self):
        """Return the call and the target of each `Note` that the node has sent."""
        return self._one_way

    async def run(self, call, block):
        await self._run(call, [0], block)

    async def _run(self, call, chain, block):
        """Run a block, and return the chain of causes at its end."""
        for kind, offsets, delay, inner in self._blocks[block]:
            targets = [(self._index + by) % len(self._peers) for by in offsets]
            delay_s = delay * self.config.pace
            if kind == "send":
                note = Note(*self._stamp(call, chain, targets[0]), inner)
                self._one_way.append((call, targets[0]))
                self.ctx.send(self._peers[targets[0]], note)
            elif kind == "ask":
                chain = await self._ask(call, chain, targets[0], inner)
            elif kind == "gather":
                ends = []
                await self.gather(
                    [self._ask(call, chain, to, 0, ends) for to in targets]
                )
                chain = ends[-1]
            elif kind == "sleep":
                await self.sleep(delay_s)
            elif kind == "timer":
                self.ctx.after(delay_s, self._starter(call, chain, inner))
            elif kind == "spawn":
                self.spawn(self._run(call, chain, inner))
            else:
                async with self._lock:
                    chain = await self._run(call, chain, inner)
        return chain

    def _starter(self, call, chain, block):
        def start():
            self.spawn(self._run(call, chain, block))

        return start

    def _stamp(self, call, chain, target, *, is_answer=False):
        """Note a message; a chain holds its count of hops."""
        number = f"{call} {self._index}.{len(self._sent)};"
        if not is_answer:
            chain = [chain[0] + 1]
        self._sent.append((call, number, self._index, target, chain[0]))
        return call, number, chain

    async def _ask(self, call, chain, target, block, ends=None):
        question = Question(*self._stamp(call, chain, target), block)
        timeout_s = (7.5 if block else 0.5) * self.config.pace
        with suppress(RequestTimeout):  # it goes on from where it asked
            chain = (await self.ask(self._peers[target], question, timeout_s)).chain
        if ends is not None:
            ends.append(chain)
        return chain

    def receive(self, sender, message):
        if isinstance(message, Note):
            self.spawn(self._run(message.call, message.chain, message.block))
            return None
        return self._answer(self._peers.index(sender), message)

    async def _answer(self, asker, question):
        chain = await self._run(question.call, question.chain, question.block)
        return Answer(*self._stamp(question.call, chain, asker, is_answer=True))


class Witness(Interpreter):
    """Also notes each arrival, even of an answer that comes too late."""

    def __init__(self, ctx, config):
        super().__init__(ctx, config)
        handle = self.receive

        def receive(sender, message):
            self._received.append(message.number)
            return handle(sender, message)

        self.receive = receive


def load(cluster, seed):
    """Give each node a new program, and return the first blocks of two calls."""
    blocks, (first, second, background) = generate(seed, len(cluster))
    peers = [node.address for node in cluster]
    for index, node in enumerate(cluster):
        node.load(blocks, peers, index)
    for node in cluster[::2]:
        node.get_busy(background)
    return first, second


def truth(cluster, call):
    """Return the source, target, hop and loss of each message of a call, sorted."""
    notes = [node.notes() for node in cluster]
    arrived = {number for _, received in notes for number in received}
    return sorted(
        (cluster[source].name, cluster[target].name, hop, number not in arrived)
        for sent, _ in notes
        for owner, number, source, target, hop in sent
        if owner == call
    )


def looks_like_gossip(cluster, call):
    """Return whether the target of a call's `Note` sent one for other work.

    From outside, that may be a round that carries the call on, so its cost may be
    given as a lower bound.
    """
    sent = [node.one_way() for node in cluster]
    targets = {target for notes in sent for owner, target in notes if owner == call}
    return any(owner != call for target in targets for owner, _ in sent[target])


def disturb(cluster, seed, pace):
    rng = random.Random(f"{seed}/link")
    latency = Uniform(0, rng.choice([0.001, 0.05, 0.2]) * pace)
    cluster.link(Link(latency=latency, loss=rng.choice([0, 0, 0.1])))
    cluster.advance(rng.uniform(0, 2) * pace)


def told(summary):
    messages = summary.messages
    return sorted((x.source, x.target, x.hop, x.role == "lost") for x in messages)


def seeds(small, large, per_test):
    """Return ranges of seeds; those beyond `small` run only in `make thorough`."""
    return [
        pytest.param(
            range(start, start + per_test),
            id=str(start),
            marks=[pytest.mark.thorough] if start >= small else [],
        )
        for start in range(0, large, per_test)
    ]
