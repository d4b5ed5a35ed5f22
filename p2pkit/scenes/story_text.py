"""The words of a story: its sentence, and a call's result."""

import re
from collections import Counter
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from typing import Any

from msgspec import Struct

from p2pkit.cluster.telemetry.standing import BUILT_IN_TITLES
from p2pkit.core import Address, Contact, Id, brief, short
from p2pkit.protocols.wording import counted, listed
from p2pkit.scenes.story import DOWN, USEFUL, Story

MAX_RESULT_CHARS = 40
MAX_ERROR_CHARS = 90
MAX_NAMED = 3

GAPS = {
    "full": "Incomplete: there was too much traffic to record.",
    "late": "Incomplete: it was still active at the time limit.",
    "replaced": "Incomplete: it was still active when the next call began.",
    "closed": "Incomplete: it was still active when the cluster closed.",
    "exchanged": "Incomplete: it woke, or was woken by, another call or a background "
    "method, whose messages are not counted.",
    "rounds": "Incomplete: timers that it did not start may carry it further, and "
    "their messages are not counted.",
    "raw": "Incomplete: crafted packets that are no whole datagrams are not counted.",
}
"""The reasons for which a count of messages is a lower bound."""

LOSSES = {"loss": "packet loss", "isolated": "isolation"}
"""What a sentence calls some of the drivers' reasons for a loss."""

STORM = (
    "This is a broadcast storm: its messages keep returning to the same nodes. "
    "Does each node drop a message that it has seen before?"
)

_ADDRESS = re.compile(r"(\d+\.\d+\.\d+\.\d+):(\d+)")


def result_text(value: Any, name_of: Callable[[Address], str], id_bits: int) -> str:
    """Return what a call returned in a few words, with names for contacts."""
    match value:
        case None:
            return "nothing"
        case float():
            return f"{value:.6g}"
        case Contact():
            return name_of(value.address)
        case Id():
            return f"key {short(value, id_bits)}"
        case bytes():
            return quoted(value)
        case list() if not value:
            return "no results"
        case list() if all(isinstance(item, Contact) for item in value):
            return some_names([name_of(contact.address) for contact in value])
        case list() if _is_long(value):
            return counted(len(value), "result")
        case Struct() if _is_long(value) and len(value.__struct_fields__) > 1:
            first = value.__struct_fields__[0]
            shown = result_text(getattr(value, first), name_of, id_bits)
            return f"{type(value).__name__}({first}={shown}, …)"
    return _cut(brief(value), MAX_RESULT_CHARS)


def quoted(text: str | bytes) -> str:
    """Return the beginning of a text in quotes; in hex, if it is not printable."""
    data = text.encode(errors="replace") if isinstance(text, str) else text
    if not _is_text(data):
        return _cut(f"0x{data.hex()}", 11)
    return f"“{_cut(data.decode(), MAX_RESULT_CHARS)}”"


def error_text(error: str, name_of: Callable[[Address], str]) -> str:
    """Replace the addresses in an error message with the names in the picture."""
    return _ADDRESS.sub(lambda match: name_of((match[1], int(match[2]))), error)


def duration_text(span_s: float) -> str:
    """Return a duration with three digits and its unit."""
    return f"{1000 * span_s:.3g} ms" if span_s < 0.9995 else f"{span_s:.3g} s"


def gap_notes(gaps: Collection[str], class_error: str = "") -> list[str]:
    """Return the sentences for some keys of `GAPS`, and for an error of the class."""
    notes = [note for gap, note in GAPS.items() if gap in gaps]
    if class_error:
        notes.append(class_error)
    return notes


def uncounted_note(
    titles: Collection[str], others: int, *, has_events: bool = False
) -> str:
    """Return the line on timers and tasks that may send for a call unnoticed.

    `has_events` says that the class already reports who has learned a rumor.
    """
    note = f"Not counted: messages of {some_names(sorted(titles))}"
    if others:
        note += f" ({counted(others, 'other message')} seen meanwhile)"
    if BUILT_IN_TITLES.issuperset(titles):
        return f"{note}."
    remedy = "use both working_for and as_queue_worker"
    if not has_events:
        remedy = f"emit a Heard event when a node starts or learns a rumor, or {remedy}"
    return f"{note}; to count them, {remedy} (see p2pkit.core)."


def sentence_of(story: Story, outcome: str = "", gaps: Collection[str] = ()) -> str:
    """Return who asked, how far it went, what was wasted, and what came of it.

    `outcome` is an action's own message, which then comes first; if the action has
    sent nothing, it stands alone. `gaps` are keys of `GAPS`.
    """
    subject = f"{story.origin}'s {story.title}"
    if not story.origin:
        subject = story.title.capitalize()
    if outcome and not story.messages:
        return f"{subject} failed: {story.error}." if story.error else outcome
    if outcome and not story.error:
        subject = f"{without_reach(outcome).rstrip('.')}; it"
    until = "" if story.is_complete else " so far"
    if "closed" in gaps:
        until = " before the cluster closed"
    clauses = [
        f"{subject} {_reach(story, until)}{until}",
        *_fates(story),
        held_back_text([sent.delayed_by for sent in story.messages], has_arrived=True),
        held_back_text([sent.held_by for sent in story.messages]),
        paused_text(story.held),
        _spread(story),
        _ending(story, is_action=bool(outcome)),
    ]
    return with_caveat("; ".join(filter(None, clauses)) + ".", story, gaps)


def without_reach(outcome: str) -> str:
    """Return an action's message without its own count: a view shows the story's."""
    start, reach, _ = outcome.partition("; it reached ")
    return f"{start}." if reach else outcome


def with_caveat(sentence: str, story: Story, gaps: Collection[str]) -> str:
    """Return a story's sentence, and after it the main reason to doubt its counts."""
    sentences = [sentence]
    if story.is_storm:
        sentences.append(STORM)
    elif notes := gap_notes({*gaps} - {"closed"}):
        sentences.append(notes[0].removeprefix("Incomplete: ").capitalize())
    return " ".join(filter(None, [*sentences, story.uncounted]))


def paused_text(held: Mapping[str, int]) -> str:
    """Return a clause on some paused nodes and the messages that wait at them."""
    if not held:
        return ""
    is_single = len(held) == 1
    clause = f"{some_names(sorted(held))} {'is' if is_single else 'are'} paused"
    if count := sum(held.values()):
        clause += f" and {'holds' if is_single else 'hold'} {counted(count, 'message')}"
    return clause


def held_back_text(faults: Sequence[str], *, has_arrived: bool = False) -> str:
    """Return a clause on the messages whose streams a fault has stalled.

    `faults` has an item for each message, which is empty if it was not held back.
    """
    held = list(filter(None, faults))
    if not held:
        return ""
    verb = "is" if len(held) == 1 else "are"
    if has_arrived:
        verb = _were(len(held))
    whole = counted(len(faults), "message")
    reasons = ", ".join(sorted({LOSSES.get(fault, fault) for fault in held}))
    clause = f"{len(held):,} of {whole} {verb} held back ({reasons})"
    return f"{clause} and arrived late" if has_arrived else clause


def _spread(story: Story) -> str:
    if story.spread_s is None:
        return ""
    verb = "took" if story.is_complete else "has taken"
    return f"{story.rumor or 'it'} {verb} {duration_text(story.spread_s)} to spread"


def _ending(story: Story, *, is_action: bool) -> str:
    after = f" after {duration_text(story.took_s)}" if story.took_s else ""
    if story.error:
        return f"it failed{after} ({main_clause(story.error)})"
    if story.result:
        return f"it returned {story.result}{_finders(story)}{after}"
    if is_action and story.took_s and story.spread_s is None:
        return f"it took {duration_text(story.took_s)}"
    is_running = not story.is_complete and story.took_s is None
    return "it has not returned yet" if is_running else ""


def main_clause(error: str) -> str:
    """Return an error message; a long one without the advice after its last colon."""
    error = " ".join(error.split())
    if len(error) > MAX_ERROR_CHARS:
        error = error.rsplit(": ", 1)[0]
    return _cut(error, MAX_ERROR_CHARS)


def _finders(story: Story) -> str:
    if not story.finders:
        return ""
    hop = story.result_hops or 0
    first, *rest = story.finders
    return f" from {some_names([f'{first} (hop {hop})', *rest])}"


def _reach(story: Story, until: str) -> str:
    if not story.messages:
        return "sent no message"
    if not story.forward:
        return f"sent {counted(len(story.messages), 'message')}"
    if story.has_open_requests and not story.may_have_more_hops:
        asked = {message.target for message in story.forward}
        hops = counted(max(message.hop for message in story.forward), "hop")
        return f"asked {len(asked):,} of {counted(story.others, 'other')} in {hops}"
    may_be_more = story.is_lower_bound and story.reached < story.others and not until
    verb = "reached at least" if may_be_more else "reached"
    reach = f"{verb} {story.reached:,} of {counted(story.others, 'other')}"
    bound = "at least " if story.may_have_more_hops else ""
    return f"{reach} in {bound}{counted(story.hops, 'hop')}" if story.hops else reach


def _fates(story: Story) -> Iterator[str]:
    """Yield how many messages were wasted or repeated, and how many were lost."""
    forward = story.forward
    kinds = {message.kind for message in forward}
    noun = f"{min(kinds)} message" if len(kinds) == 1 else "message"
    wasted = sum(message.role == "wasted" for message in forward)
    if wasted and story.route == "requests":
        yield f"{wasted:,} of {counted(len(forward), 'request')} proved unneeded"
    elif wasted:
        yield f"{wasted:,} of {counted(len(forward), noun)} {_were(wasted)} wasted"
    elif story.route == "all" and len(kinds) == 1 and not story.cost.parts.get(USEFUL):
        alike = sum(message.kind in kinds for message in story.messages)
        if again := sum(message.role == "other" for message in forward):
            noun = f"forwarded {noun}" if alike > len(forward) else noun
            whole = counted(len(forward), noun)
            yield f"{again:,} of {whole} went to a node already reached"
    if lost := sum(message.role == "lost" for message in story.messages):
        if not story.cost.parts and story.route == "requests":  # a trace cannot tell
            yield f"{lost:,} of {counted(len(forward), 'request')} got no reply"
            return
        whole = counted(len(story.messages), "message")
        yield f"{lost:,} of {whole} {_were(lost)} lost{_reasons(story)}"


def _reasons(story: Story) -> str:
    """Return why messages were lost; with counts, if there are several reasons."""
    counts = Counter[str]()
    for message in story.messages:
        if message.loss == DOWN:
            verb = "is" if len(story.down) == 1 else "are"
            counts[f"{some_names(story.down)} {verb} down"] += 1
        elif message.loss:
            counts[LOSSES.get(message.loss, message.loss)] += 1
    if len(counts) <= 1:
        return "".join(f" ({reason})" for reason in counts)
    reasons = (f"{reason}: {count:,}" for reason, count in counts.most_common())
    return f" ({', '.join(reasons)})"


def _were(count: int) -> str:
    return "was" if count == 1 else "were"


def some_names(names: list[str]) -> str:
    """Return the first names as a list in words, and how many more there are."""
    if len(names) > MAX_NAMED:
        names = [*names[:MAX_NAMED], f"{len(names) - MAX_NAMED} more"]
    return listed(names)


def _is_long(value: Any) -> bool:
    return len(brief(value)) > MAX_RESULT_CHARS


def _is_text(data: bytes) -> bool:
    return data.decode(errors="surrogateescape").isprintable()


def _cut(text: str, max_chars: int) -> str:
    return text if len(text) <= max_chars else f"{text[: max_chars - 1]}…"
