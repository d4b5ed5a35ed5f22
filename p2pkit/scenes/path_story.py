"""The story of a path from a trace or a window, which lacks causes and bytes."""

from collections.abc import Sequence
from typing import Any

from msgspec.structs import replace

from p2pkit.core import Finished, Record
from p2pkit.observe.epidemic import receipt_of
from p2pkit.observe.paths import Hop
from p2pkit.protocols.wording import counted
from p2pkit.scenes.story import Role, Story, StoryMessage, mark_firsts, summarize_hops
from p2pkit.scenes.story_text import sentence_of

FIRST_COPIES_ONLY = "Only each node's first copy is shown; watch the call to see all."


def story_of_path(path: Any, hops: Sequence[Hop], nodes: int) -> Story:
    """Return the story of a path and its `hops_of`, among this many nodes."""
    if isinstance(path, list | tuple) and len(path) == 1:
        path = path[0]
    event = path.event if isinstance(path, Record) else path
    story = Story(
        title=hops[0].label if hops else "",
        origin=_origin_of(hops) if hops else getattr(path, "node", ""),
        shape="other",
        messages=[_message_of(hop, number) for number, hop in enumerate(hops, 1)],
        others=nodes - 1,
        may_have_more_hops=not all(hop.is_exact for hop in hops),
    )
    if isinstance(event, Finished):
        _tell_operation(story, event, hops)
    elif hops and _is_broadcast(path):
        _tell_broadcast(story, hops)
    else:
        _tell_steps(story)
    story.by_hop = summarize_hops(story.forward)
    return story


def by_level(story: Story) -> Story:
    """Return first copies by tree level; by hop, a walk's siblings share a column."""
    messages: list[StoryMessage] = []
    for message in story.messages:
        level = messages[message.parent - 1].hop + 1 if message.parent else 1
        messages.append(replace(message, hop=level))
    return replace(story, messages=messages, by_hop=summarize_hops(messages))


def _message_of(hop: Hop, number: int) -> StoryMessage:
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


def _origin_of(hops: Sequence[Hop]) -> str:
    """Return where a path began, or else the first node that it is known to pass."""
    return hops[0].origin or hops[0].source or hops[0].target


def _is_broadcast(path: Any) -> bool:
    if isinstance(path, list | tuple):
        return any(map(_is_broadcast, path))
    if isinstance(path, Record):
        return receipt_of(path.event) is not None
    return isinstance(path, bytes | str | int)


def _tell_operation(story: Story, finished: Finished, hops: Sequence[Hop]) -> None:
    story.title = finished.verb
    story.error = finished.error
    if not finished.target:  # its steps may be anything, such as a search's hits
        outcome = "recorded" if finished.ok else "failed after"
        steps = counted(len(finished.steps), "step")
        story.sentence = f"{story.origin}'s {story.title} {outcome} {steps}."
        return
    story.shape = "lookup"
    story.route = "requests"
    story.key = finished.target
    _make_tree(story, hops)
    # Only an answer shows that a request has arrived.
    answered = (sent for sent, hop in zip(story.messages, hops, strict=True) if hop.ok)
    mark_firsts(answered, story.origin)
    story.is_lower_bound = story.may_have_more_hops
    story.has_open_requests = story.reached < len({hop.target for hop in hops})
    if story.title != "lookup":  # the steps lack what followed, such as a put's stores
        story.title = f"lookup for {story.title}"
    story.sentence = sentence_of(story)
    story.title = finished.verb


def _tell_broadcast(story: Story, hops: Sequence[Hop]) -> None:
    story.title = "message"
    story.shape = "spreads"
    story.route = "copies"
    _make_tree(story, hops)
    mark_firsts(story.messages, story.origin)
    story.notes = [FIRST_COPIES_ONLY]
    reporting = {"", story.origin, *(hop.target for hop in hops)}
    story.is_lower_bound = any(hop.source not in reporting for hop in hops)
    story.sentence = sentence_of(story)
    if not hops[0].origin:  # no event says that it began there
        subject = f"{story.origin}'s message"
        story.sentence = story.sentence.replace(
            subject, f"From {story.origin} on, the message", 1
        )


def _tell_steps(story: Story) -> None:
    messages = story.messages
    nodes = {name for message in messages for name in (message.source, message.target)}
    text = f"{counted(len(messages), 'step')} among {counted(len(nodes), 'node')}"
    if lost := sum(message.role == "lost" for message in messages):
        text += f"; {lost:,} failed"
    story.sentence = f"{text}."


def _make_tree(story: Story, hops: Sequence[Hop]) -> None:
    for message, hop in zip(story.messages, hops, strict=True):
        message.is_forward = True
        message.parent = hop.parent
        message.hop = hop.depth
        if message.role == "other":
            message.role = "useful"
