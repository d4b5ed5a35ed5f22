"""Builds the story of a followed operation from its causes and what its class says.

The cause log gives the tree. `Heard` events say which copies were new, the steps of a
`Finished` event which requests were unneeded, and a description's `_Narration` which
messages carry a result. A class that says none of this gets only the tree.
"""

from collections.abc import Iterator, Mapping, Sequence
from math import inf
from typing import NamedTuple, get_args

from p2pkit.core.description import _Narration
from p2pkit.observe.paths import Hop
from p2pkit.scenes.story import (
    CostPart,
    Role,
    Story,
    StoryMessage,
    is_passed_along,
    mark_firsts,
    summarize_hops,
)

MAX_KINDS = 3
"""Maximum classes of messages that a part of the bar names."""


class Facts(NamedTuple):
    """What is certain about one message."""

    hop: Hop
    cause: int  # the number of the message that caused it; 0 for the call
    wire_bytes: int
    arrived_s: float  # infinite unless it has arrived
    step: Hop | None  # what a lookup recorded about this request
    is_return: bool  # it goes to an earlier node of its chain of causes
    is_copy: bool  # of a broadcast
    is_news: bool  # its receiver reported the broadcast as new
    has_result: bool
    is_accepted: bool  # its result is the one that the call returned
    ends_call: bool  # the call returned on its receipt


def message_of(hop: Hop, number: int) -> StoryMessage:
    """Return a hop as a message that has no place in the tree yet."""
    role: Role = "other" if hop.ok else "lost"
    if hop.role in ("duplicate", "unneeded"):
        role = "wasted"
    return StoryMessage(
        number=number,
        source=hop.source,
        target=hop.target,
        kind=hop.label,
        at_s=hop.at_s,
        took_s=hop.took_s,
        role=role,
    )


def referrer_of(step: Hop, earlier: Mapping[int, Hop]) -> int:
    """Return the number of the step whose reply first named a step's peer, or 0."""
    replies = [
        (other.at_s + other.took_s, number)
        for number, other in earlier.items()
        if other.depth == step.depth - 1 and step.target in other.returned
    ]
    return min(replies)[1] if replies else 0


class StoryBuilder:
    """Gives a story its messages, shape, finders and bar."""

    def __init__(
        self, story: Story, facts: Sequence[Facts], narration: _Narration | None
    ) -> None:
        self._story = story
        self._facts = {fact.hop.number: fact for fact in facts}
        self._narration = narration
        self._messages = {
            number: message_of(fact.hop, number) for number, fact in self._facts.items()
        }
        self._labels: dict[Role, str] = {"lost": "lost", "result": "carries the result"}
        story.messages = list(self._messages.values())

    def build(self, returned_s: float) -> None:
        """Fill in the story; a result that arrived after `returned_s` was too late."""
        story = self._story
        if any(fact.is_copy for fact in self._facts.values()):
            self._tell_broadcast()
        elif story.key is not None:
            self._tell_lookup()
        else:
            self._tell_causes()
        for message, fact in self._pairs():
            message.wire_bytes = fact.wire_bytes
            if fact.has_result and fact.hop.ok:
                message.role = "result"
        if not story.error:
            self._trace_result(returned_s)
        story.by_hop = summarize_hops(story.forward)
        story.bar = list(self._bar())

    def _pairs(self) -> Iterator[tuple[StoryMessage, Facts]]:
        return zip(self._messages.values(), self._facts.values(), strict=True)

    def _causes(self, message: StoryMessage) -> Iterator[StoryMessage]:
        """Yield the chain of messages that caused one, the latest first."""
        while cause := self._facts[message.number].cause:
            message = self._messages[cause]
            yield message

    def _attach(self, message: StoryMessage, parent: StoryMessage | None) -> None:
        message.parent = parent.number if parent else 0
        message.hop = (parent.hop if parent else 0) + message.is_forward

    def _forward_cause(self, message: StoryMessage) -> StoryMessage | None:
        return next(
            (cause for cause in self._causes(message) if cause.is_forward), None
        )

    def _mark_firsts(self) -> None:
        arrivals = sorted(
            (fact.arrived_s, not fact.is_news, message.number)
            for message, fact in self._pairs()
            if message.is_forward and fact.arrived_s < inf
        )
        in_order = (self._messages[number] for *_, number in arrivals)
        mark_firsts(in_order, self._story.origin)

    def _grow_tree(self) -> None:
        """Put each forward message below the one that its sender had received."""
        self._mark_firsts()
        first_at: dict[str, StoryMessage] = {}
        for message in self._story.messages:
            if not message.is_forward:
                self._attach(message, self._forward_cause(message))
                continue
            received = (
                cause
                for cause in self._causes(message)
                if cause.is_forward and cause.target == message.source
            )
            self._attach(message, next(received, first_at.get(message.source)))
            if message.is_first:
                first_at[message.target] = message
            if message.role == "other":
                message.role = "useful"
        is_passed = is_passed_along(self._story.forward)
        self._story.shape = "passed" if is_passed else "spreads"

    def _tell_broadcast(self) -> None:
        self._labels |= {"useful": "new copy", "wasted": "wasted copy: seen before"}
        for message, fact in self._pairs():
            message.is_forward = fact.is_copy
        # It may begin at another node, as at the end of a stem.
        first = self._story.forward[0]
        if first.source != self._story.origin:
            for cause in self._causes(first):
                cause.is_forward = not self._facts[cause.number].is_return
        self._grow_tree()

    def _outward_kinds(self) -> set[str]:
        """Return the classes of the messages that went to a new node of their chain."""
        return {message.kind for message, fact in self._pairs() if not fact.is_return}

    def _tell_causes(self) -> None:
        self._labels |= {"useful": "first to reach a node"}
        kinds = self._outward_kinds()
        for message, fact in self._pairs():
            message.is_forward = message.kind in kinds
            message.role = "other" if fact.hop.ok else "lost"
        self._grow_tree()
        for message, fact in self._pairs():
            if message.is_forward and fact.arrived_s < inf and not message.is_first:
                message.role = "other"
        if len(kinds) != 1:
            self._story.shape = "other"
        elif all(message.is_forward for message in self._story.messages):
            self._labels["other"] = "to a node already reached"

    def _request_kinds(self) -> set[str]:
        """Return the classes of a lookup's requests, from the best source there is."""
        declared = self._narration.requests if self._narration else ()
        sent = {message.kind for message in self._story.messages}
        recorded = {message.kind for message, fact in self._pairs() if fact.step}
        return sent.intersection(declared) or recorded or self._outward_kinds()

    def _tell_lookup(self) -> None:
        self._story.shape = "lookup"
        self._labels |= {
            "useful": "request or reply",
            "wasted": "unneeded request or reply",
            "lost": "lost or timed out",
        }
        kinds = self._request_kinds()
        steps: dict[int, Hop] = {}
        for message, fact in self._pairs():
            cause = self._messages.get(fact.cause)
            is_relayed = cause and cause.is_forward and cause.kind == message.kind
            is_own = message.source == self._story.origin
            message.is_forward = message.kind in kinds and bool(is_own or is_relayed)
            self._attach(message, self._forward_cause(message))
            if message.is_forward:
                self._tell_request(message, fact.step, steps)
                continue
            message.role = "other" if fact.hop.ok else "lost"
            if cause and cause.is_forward and message.target == cause.source:
                self._tell_reply(message, cause)
        self._mark_firsts()

    def _tell_request(
        self, request: StoryMessage, step: Hop | None, steps: dict[int, Hop]
    ) -> None:
        """Give a request its role and its referrer, and add it to `steps`."""
        if request.role == "other":
            request.role = "lost" if step and not step.ok else "useful"
        if self._narration and (path := self._narration.path):
            causes = (cause for cause in self._causes(request) if cause.is_forward)
            on_path = (cause for cause in causes if cause.kind in path)
            self._attach(request, next(on_path, None))
            return
        same_peer = (
            other for other in steps.values() if other.target == request.target
        )
        if known := step or next(same_peer, None):
            request.parent = referrer_of(known, steps)
            request.hop = known.depth
        if step and request.role != "lost":
            steps[request.number] = step

    def _tell_reply(self, reply: StoryMessage, request: StoryMessage) -> None:
        if self._narration and reply.kind not in self._narration.replies:
            return  # such as a ping of the asker
        if reply.role == "lost":
            request.role = "lost"
        else:
            reply.role = request.role

    def _trace_result(self, returned_s: float) -> None:
        """Find the nodes from which the result came, and the way to the first."""
        story = self._story
        last = [message for message, fact in self._pairs() if fact.ends_call]
        if self._narration is None:
            self._labels["result"] = "completed the call"
            for message in last:
                if not message.is_forward:
                    message.role = "result"
                    self._mark_way(message)
            return
        arrivals = sorted(
            (fact.arrived_s, message.number)
            for message, fact in self._pairs()
            if fact.has_result and message.target == story.origin
            if fact.arrived_s < returned_s or fact.ends_call
        )
        results = [
            self._first_sent(number)
            for _, number in arrivals
            # A search returns all hits, but a lookup may reject a value.
            if story.shape != "lookup" or self._facts[number].is_accepted
        ]
        story.finders = list(dict.fromkeys(message.source for message in results))
        if results:
            self._mark_way(results[0])

    def _first_sent(self, number: int) -> StoryMessage:
        """Return the message with which a result began its way back."""
        while (cause := self._facts[number].cause) and self._facts[cause].has_result:
            number = cause
        return self._messages[number]

    def _mark_way(self, message: StoryMessage) -> None:
        while message.parent:
            message = self._messages[message.parent]
            message.leads = True

    def _bar(self) -> Iterator[CostPart]:
        for role in get_args(Role):
            part = [message for message in self._story.messages if message.role == role]
            kinds = list(dict.fromkeys(message.kind for message in part))
            if len(kinds) > MAX_KINDS:
                kinds[MAX_KINDS:] = ["…"]
            label = self._labels.get(role, f"{role}: {', '.join(kinds)}")
            wire_bytes = sum(message.wire_bytes for message in part)
            if part:
                yield CostPart(role, label, len(part), wire_bytes)
