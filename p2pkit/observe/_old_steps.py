"""Rebuilds from timestamps what steps without a `Step.parent` do not record.

Runs stored before format 5 have such steps, and so may a class that makes its own.
"""

from collections.abc import Sequence

from msgspec.structs import replace

from p2pkit.core import Finished, Step
from p2pkit.core.hops import CALL, Trigger, last_answer
from p2pkit.observe.trees import has_forwarded

MAX_REACTION_S = 0.002
"""On sockets, a request this long after every reply was sent by a timer."""


def steps_of(finished: Finished) -> Sequence[Step]:
    """Return the steps of an operation, each with its parent and its hop."""
    if all(step.parent is not None for step in finished.steps):
        return finished.steps
    triggers = _triggers(finished.steps)
    steps = [
        replace(step, hop=trigger.next_hop, parent=trigger.step)
        for step, trigger in zip(finished.steps, triggers, strict=True)
    ]
    number = _result_step(finished, steps)
    if number and finished.ok and not finished.is_empty:
        steps[number - 1] = replace(steps[number - 1], is_result=True)
    return steps


def _triggers(steps: Sequence[Step]) -> list[Trigger]:
    """Return for each request the reply on which it seems to have been sent."""
    triggers: list[Trigger] = []
    replaced = set[int]()  # the slow requests in whose place another was sent
    reaction_s = _reaction_s(steps)
    for index, step in enumerate(steps):
        if index and has_forwarded(steps[index - 1], step):
            triggers.append(Trigger(index, step.hop - 1))
            continue
        earlier = [n for n in range(index) if steps[n].asked_s < step.asked_s]
        ended = [n for n in earlier if _has_ended(steps[n], step.asked_s)]
        last = max(
            ended,
            key=lambda n: (
                steps[n].ended_s,
                triggers[n].hop,
                step.peer in steps[n].returned,
            ),
            default=None,
        )
        if last is None or steps[last].ended_s < step.asked_s - reaction_s:
            slow = (n for n in earlier if n not in ended and n not in replaced)
            if (first := next(slow, None)) is not None:
                replaced.add(first)
                triggers.append(triggers[first])
                continue
        if last is None:  # a search's hit may come from afar
            triggers.append(Trigger(0, step.hop - 1) if step.hop > 1 else CALL)
        elif steps[last].outcome == "failed":  # it takes the place of that request
            triggers.append(triggers[last])
        else:
            triggers.append(triggers[last].reply_to(last + 1))
    return triggers


def _reaction_s(steps: Sequence[Step]) -> float:
    """Return how long after a reply a request may have been sent on it."""
    ends_s = {step.ended_s for step in steps if step.outcome != "unanswered"}
    is_virtual = any(step.asked_s in ends_s for step in steps)  # reacting takes no time
    return 0.0 if is_virtual else MAX_REACTION_S


def _has_ended(step: Step, by_s: float) -> bool:
    return step.outcome != "unanswered" and step.ended_s <= by_s


def _result_step(finished: Finished, steps: Sequence[Step]) -> int:
    """Return the number of the step that seems to have given the result, or 0."""
    answered = {n: x for n, x in enumerate(steps, start=1) if x.outcome == "answered"}
    parents = [step.parent for step in answered.values()]
    if not any(parents):  # a search's first hit
        return next(iter(answered), 0)
    if finished.verb == "lookup" and len(set(parents)) < len(parents):
        # It asked several peers at once, as Kademlia does, and returns the closest.
        return min(answered, key=lambda n: answered[n].peer ^ finished.target)
    return last_answer(steps)
