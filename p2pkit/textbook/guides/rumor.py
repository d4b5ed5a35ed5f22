"""The guide to rumor mongering: a rumor's rounds, and a spreader that crashes."""

from collections.abc import Sequence
from math import cos, sin, tau
from typing import NamedTuple

from p2pkit.core.description import Look, Script, Stage, Trail, expect
from p2pkit.core.guide import Guide, Sent, Slide
from p2pkit.textbook.guides.wording import CRASHED, counted, listed
from p2pkit.textbook.rumor import Feedback, Rumor, Tell

K = 2
ROUND_S = 1

MAX_TOLD_ROUNDS = 6
"""Later rounds get a slide only if they show a rule for the first time."""

UNAWARE = "has not heard it"
SPREADING = "spreads it"
STOPPED = "has stopped"
NEWS = "call with news"
WASTED = "wasted call"
CALL_COLORS = {True: NEWS, False: WASTED, None: "gray"}


class _Call(NamedTuple):
    source: str
    target: str
    was_news: bool | None  # None if there was no reply


def _state(node: Rumor, rumor: bytes) -> tuple[bool, int | None]:
    return node.knows(rumor), node.hot.get(rumor)


class _RumorStory:
    """The state that the slides draw, and the parts of the guide."""

    def __init__(self, stage: Stage, sent: list[Sent]) -> None:
        self.stage = stage
        self.sent = sent
        self.nodes = {one.name: one for one in stage.alive}
        self.rumor = b""
        self.round = 0
        self.informed: list[str] = []
        self.wasted: dict[str, int] = {}  # the counter of each spreader
        self.calls: list[_Call] = []  # of the latest round
        self.untold = [self.tell_waste, self.tell_stop]

    def slide(self, text: str, calls: Sequence[_Call] = ()) -> Slide:
        looks = {}
        for name, node in self.nodes.items():
            if not node.is_alive:
                look = Look(UNAWARE, CRASHED)
            elif name in self.wasted:
                look = Look(SPREADING, f"wasted\n{self.wasted[name]} of {K}")
            else:
                look = Look(STOPPED if name in self.informed else UNAWARE)
            angle = tau * node.index / len(self.nodes)
            looks[name] = look._replace(position=(0.85 * sin(angle), -0.5 * cos(angle)))
        trails = [
            Trail((source, target), "", CALL_COLORS[was_news], dashed=not was_news)
            for source, target, was_news in calls
        ]
        return Slide(text, looks, trails)

    def read_state(self) -> Script:
        alive = self.stage.alive
        states = yield [one.apply(_state, self.rumor) for one in alive]
        by_name = {one.name: x for one, x in zip(alive, states, strict=True)}
        self.informed = [name for name, (knows, _) in by_name.items() if knows]
        self.wasted = {
            k: count for k, (_, count) in by_name.items() if count is not None
        }

    def publish(self, origin: str, body: bytes) -> Script:
        yield ROUND_S - self.stage.now() % ROUND_S + ROUND_S / 4  # between two rounds
        self.rumor = yield self.nodes[origin].publish(body)
        self.round = 0
        yield from self.read_state()

    def run_round(self) -> Script:
        start = len(self.sent)
        yield ROUND_S
        sent = self.sent[start:]
        self.round = self.round + 1
        was_news = {
            (one.target, one.source): one.message.was_news
            for one in sent
            if isinstance(one.message, Feedback)
        }
        pairs = [(x.source, x.target) for x in sent if isinstance(x.message, Tell)]
        self.calls = [_Call(*pair, was_news.get(pair)) for pair in pairs]
        yield from self.read_state()

    def run_to_end(self) -> Script:
        while self.wasted:
            yield from self.run_round()

    def tell_waste(self) -> str | None:
        for source, target, was_news in self.calls:
            if was_news is False and self.wasted.get(source) == 1:
                return (
                    f"{source} happens to pick {target}, which replies that it knew "
                    f"the rumor, so {source} counts one wasted call."
                )
        return None

    def tell_stop(self) -> str | None:
        for source, target, _ in self.calls:
            if source not in self.wasted:
                return (
                    f"{source} picks {target} and has now wasted k = {K} calls in a "
                    "row, so it assumes that the rumor is old and stops."
                )
        return None

    def tell_round(self, before: list[str]) -> str:
        new = [one for one in self.informed if one not in before]
        if len(self.calls) == 1:
            picks = f"{self.calls[0].source} picks one peer at random"
        else:
            picks = f"each of the {len(self.calls)} spreaders picks one peer at random"
        if not new:
            return f"{picks}, but every call is wasted, so the counts go up."
        if len(new) == 1:
            return f"{picks}; the rumor is news to {new[0]}, so it spreads it too."
        return f"{picks}; the rumor is news to {listed(new)}, so they spread it too."

    def first_rule(self) -> str | None:
        """Return a sentence on a rule that this round is the first to show."""
        for tell in self.untold:
            if text := tell():
                self.untold.remove(tell)
                return text
        return None

    def outcome(self) -> str:
        alive = [one.name for one in self.stage.alive]
        if missed := [one for one in alive if one not in self.informed]:
            return (
                f"{len(self.informed)} of the {len(alive)} live nodes know the rumor, "
                f"and by chance no node ever picked {listed(missed)}"
            )
        return f"all {len(alive)} live nodes know the rumor, which is not guaranteed"

    def spread(self) -> Script:
        yield self.slide(
            "Each node can call any other, but none knows which of the others have "
            "heard a rumor."
        )
        origin = self.stage.pick().name
        yield from self.publish(origin, b"first")
        yield self.slide(
            f"{origin} starts a rumor, so from now on it calls one random peer in "
            f"every round, until it has wasted k = {K} calls in a row on peers that "
            "already know it."
        )
        while self.wasted:
            before = self.informed
            yield from self.run_round()
            rule = self.first_rule()
            if rule or self.round <= MAX_TOLD_ROUNDS:
                text = rule or self.tell_round(before)
                yield self.slide(f"Round {self.round}: {text}", self.calls)
        yield self.slide(
            f"After {counted(self.round, 'round')} every spreader has wasted {K} calls "
            f"in a row and stopped: {self.outcome()}."
        )

    def crash(self) -> Script:
        origin = self.stage.pick().name
        yield from self.publish(origin, b"second")
        yield from self.run_round()
        [(_, helper, _)] = self.calls
        yield self.slide(
            f"{origin} starts a second rumor, picks {helper} at random, and tells it.",
            self.calls,
        )
        yield self.nodes[origin].kill()
        yield from self.read_state()
        yield self.slide(
            f"Now {origin} crashes, although {len(self.nodes) - 2} nodes have not "
            "heard its rumor yet."
        )
        while len(self.informed) == 1:  # calls of the dead node time out
            expect(self.wasted, f"{helper} stopped before it told any node")
            yield from self.run_round()
        yield self.slide(
            f"No node has to notice the crash: {helper} follows the same rule as "
            f"{origin} did, so it picks {self.calls[0].target} at random and tells it.",
            self.calls,
        )
        yield from self.run_round()
        if any(call.was_news for call in self.calls):
            before = [call.source for call in self.calls]
            text = self.tell_round(before)
            yield self.slide(f"In the next round, {text}", self.calls)
        yield from self.run_to_end()
        yield self.slide(
            f"The rumor outlives its source: when all have stopped, {self.outcome()}."
        )


def _script(stage: Stage, sent: list[Sent]) -> Script:
    story = _RumorStory(stage, sent)
    yield from story.spread()
    yield from story.crash()
    yield story.slide(
        "That is rumor mongering: tell one random peer per round, and stop after k "
        "wasted calls in a row; a larger k misses fewer nodes and costs more calls."
    )


GUIDE = Guide(
    _script,
    {
        UNAWARE: "gray",
        SPREADING: "orange",
        STOPPED: "blue",
        NEWS: "red",
        WASTED: "purple",
    },
    options={"k": K, "round_s": ROUND_S},
)
