"""The guide to rumor mongering: a rumor's rounds, and a spreader that crashes."""

from collections.abc import Sequence
from math import cos, sin, tau
from typing import NamedTuple

from p2pkit.core.description import Look, Script, Stage, Trail, expect
from p2pkit.core.guide import Guide, Listing, Sent, Slide
from p2pkit.core.value_text import counted
from p2pkit.protocols.spread_drawing import is_a
from p2pkit.textbook.guides import scenarios, sentences
from p2pkit.textbook.guides.roles import all_nodes, choose_actor, note_action
from p2pkit.textbook.guides.wording import listed
from p2pkit.textbook.rumor import Rumor

MAX_ROUNDS = 200
"""A timeout is no wasted call, so among dead peers a node spreads a rumor forever."""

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
    sent: list[Sent]  # the call and its reply


def _arrow(call: _Call) -> Trail:
    color = CALL_COLORS[call.was_news]
    return Trail((call.source, call.target), "", color, dashed=not call.was_news)


def _state(node: Rumor, rumor: bytes) -> tuple[bool, int | None]:
    return node.knows(rumor), node.hot.get(rumor)


class _RumorStory:
    """The state that the slides draw, and the parts of the guide."""

    def __init__(self, stage: Stage, sent: list[Sent]) -> None:
        self.stage = stage
        self.sent = sent
        self.nodes = all_nodes(stage)
        self.k = stage.config.k
        self.round_s = stage.config.round_s
        self.body = self.rumor = b""
        self.round = 0
        self.informed: list[str] = []
        self.wasted: dict[str, int] = {}  # the counter of each spreader
        self.calls: list[_Call] = []  # of the latest round
        self.untold = [self.tell_waste, self.tell_stop]

    def slide(self, text: str, calls: Sequence[_Call] = ()) -> Slide:
        looks = {}
        for name, node in self.nodes.items():
            if name in self.wasted:
                look = Look(SPREADING, f"wasted\n{self.wasted[name]} of {self.k}")
            else:
                look = Look(STOPPED if name in self.informed else UNAWARE)
            angle = tau * node.index / len(self.nodes)
            looks[name] = look._replace(position=(0.85 * sin(angle), -0.5 * cos(angle)))
        return Slide(
            text,
            looks,
            [_arrow(call) for call in self.calls if calls and call not in calls],
            [_arrow(call) for call in calls],
            sent=[message for call in calls for message in call.sent],
        )

    def read_state(self) -> Script:
        alive = self.stage.alive
        states = yield [node.apply(_state, self.rumor) for node in alive]
        by_name = {node.name: state for node, state in zip(alive, states, strict=True)}
        self.informed = [name for name, (knows, _) in by_name.items() if knows]
        self.wasted = {
            k: count for k, (_, count) in by_name.items() if count is not None
        }

    def publish(self, origin: str) -> Script:
        note_action(self.stage, origin)
        # Between two rounds
        yield self.round_s - self.stage.now() % self.round_s + self.round_s / 4
        self.body = self.stage.rng.randbytes(8)
        self.rumor = yield self.nodes[origin].publish(self.body)
        self.round = 0
        yield from self.read_state()

    def run_round(self) -> Script:
        start = len(self.sent)
        yield self.round_s
        sent = self.sent[start:]
        self.round += 1
        replies = {
            (packet.target, packet.message.tid): packet
            for packet in sent
            if is_a(packet.message, "Feedback")
        }
        self.calls = []
        for tell in sent:
            if is_a(tell.message, "Tell") and tell.message.body == self.body:
                reply = replies.get((tell.source, tell.message.tid))
                was_news = reply.message.was_news if reply else None
                both = [tell, reply] if reply else [tell]
                self.calls.append(_Call(tell.source, tell.target, was_news, both))
        yield from self.read_state()

    def tell_waste(self) -> Slide | None:
        for call in self.calls:
            if call.was_news is False and self.wasted.get(call.source) == 1:
                text = f"{call.target} knew it, so {call.source} counts a wasted call."
                return self.slide(text, [call])
        return None

    def tell_stop(self) -> Slide | None:
        for call in self.calls:
            if call.source not in self.wasted:
                text = (
                    f"{call.source} has wasted k = {self.k} calls in a row, and stops."
                )
                return self.slide(text, [call])
        return None

    def tell_round(self) -> Slide:
        if not self.calls:
            text = f"Round {self.round}: each spreader still waits for a dead peer."
            return self.slide(text)
        new = sorted({call.target for call in self.calls if call.was_news})
        who = f"{len(self.calls)} spreaders call"
        if len(self.calls) == 1:
            who = f"{self.calls[0].source} calls at random"
        text = f"Round {self.round}: {who}, and it is news to {listed(new)}."
        return self.slide(text, self.calls)

    def tell_rounds(self, shown_rounds: int) -> Script:
        """Narrate the first rounds, each rule when it first applies, and the end."""
        while self.wasted and self.round < MAX_ROUNDS:
            yield from self.run_round()
            if self.round <= shown_rounds:
                yield self.tell_round()
            for tell in list(self.untold):
                if slide := tell():
                    self.untold.remove(tell)
                    yield slide
        state = "the calls still go on" if self.wasted else "all spreaders have stopped"
        if self.round > shown_rounds + 1:
            yield self.slide(f"We skip to round {self.round}: {state}.")
        else:
            yield self.slide(f"After {counted(self.round, 'round')}, {state}.")
        alive = [node.name for node in self.stage.alive]
        if missed := [node for node in alive if node not in self.informed]:
            yield self.slide(f"By chance, the rumor never reached {listed(missed)}.")
        else:
            yield self.slide(
                "Every live node knows the rumor, which is not guaranteed."
            )

    def crash(self) -> Script:
        origin = self.stage.pick().name
        yield from self.publish(origin)
        yield from self.run_round()
        [(_, helper, _, _)] = self.calls
        text = f"{origin} starts a second rumor, and tells {helper}."
        yield self.slide(text, self.calls)
        yield self.nodes[origin].kill()
        yield from self.read_state()
        yield self.slide(f"Now {origin} crashes, and only {helper} knows the rumor.")
        while len(self.informed) == 1:  # calls of the dead node time out
            expect(self.wasted, f"{helper} stopped before it told any node")
            yield from self.run_round()
        yield self.slide(
            f"No node needs to notice: {helper} tells {self.calls[0].target}.",
            self.calls,
        )
        self.untold = []
        yield from self.tell_rounds(self.round + 2)


def _script(stage: Stage, sent: list[Sent]) -> Script:
    story = _RumorStory(stage, sent)
    yield story.slide("Each node can call any other, but not see what it knows.")
    origin = stage.pick().name
    yield from story.publish(origin)
    yield story.slide(f"{origin} starts a rumor.")
    yield story.slide("In each round, every spreader calls one random peer.")
    yield from story.tell_rounds(MAX_TOLD_ROUNDS)
    yield from story.crash()
    yield story.slide("A larger k misses fewer nodes, and costs more calls.")
    yield story.slide(
        "That is rumor mongering: tell random peers until the news is old."
    )


def start_a_rumor(stage: Stage, sent: list[Sent]) -> Script:
    """Spread a new rumor from one node, until no node spreads it any more."""
    story = _RumorStory(stage, sent)
    yield story.slide("No node has heard the next rumor yet.")
    origin = choose_actor(stage)
    yield from story.publish(origin)
    yield story.slide(f"{origin} starts the rumor.")
    yield from story.tell_rounds(MAX_TOLD_ROUNDS)
    # The cost that follows is of all rounds, also those that had no slide.
    yield story.slide("Here is what all its rounds cost.")._replace(sent=list(sent))


GUIDE = Guide(
    _script,
    {
        UNAWARE: "gray",
        SPREADING: "orange",
        STOPPED: "blue",
        NEWS: "red",
        WASTED: "purple",
    },
    options={"k": 2, "round_s": 1},
    action=start_a_rumor,
    _listing=Listing(
        Rumor,
        scenarios.RUMOR,
        sentences.rumor,
        sentences.explain_rumor,
        other_options={"k": 4},  # "a larger k"
    ),
)
