"""The words of a story: its sentence, and a call's result."""

import re
from collections import Counter
from collections.abc import Callable
from typing import Any

from msgspec import Struct

from p2pkit.core import Address, Contact, Id, brief, short
from p2pkit.protocols.wording import counted, listed
from p2pkit.scenes.story import Story

MAX_RESULT_CHARS = 40
MAX_ERROR_CHARS = 90
MAX_NAMED = 3

_ADDRESS = re.compile(r"(\d+\.\d+\.\d+\.\d+):(\d+)")


def result_text(value: Any, name_of: Callable[[Address], str], id_bits: int) -> str:
    """Return what a call returned in a few words, with names for contacts."""
    match value:
        case Contact():
            return name_of(value.address)
        case Id():
            return f"key {short(value, id_bits)}"
        case bytes() if not _is_text(value):
            return _cut(f"0x{value.hex()}", 11)
        case bytes():
            return f"“{_cut(value.decode(), MAX_RESULT_CHARS)}”"
        case list() if not value:
            return "no results"
        case list() if all(isinstance(item, Contact) for item in value):
            return _some([name_of(contact.address) for contact in value])
        case list() if _is_long(value):
            return counted(len(value), "result")
        case Struct() if _is_long(value) and len(value.__struct_fields__) > 1:
            first = value.__struct_fields__[0]
            shown = result_text(getattr(value, first), name_of, id_bits)
            return f"{type(value).__name__}({first}={shown}, …)"
    return _cut(brief(value), MAX_RESULT_CHARS)


def error_text(error: str, name_of: Callable[[Address], str]) -> str:
    """Return an error message with names for addresses, as the picture has them."""
    return _ADDRESS.sub(lambda found: name_of((found[1], int(found[2]))), error)


def sentence_of(story: Story, outcome: str = "", until: str = "") -> str:
    """Return who asked, what came of it, how far it went and what was wasted.

    `outcome` is an action's own message, which then takes the place of the result.
    `until` qualifies counts that may still grow, as ``so far`` does.
    """
    subject = f"{story.origin}'s {story.title}"
    if story.shape == "spreads":  # the rest of an action's message is its reach
        outcome = outcome.partition("; ")[0]
    if story.error:
        outcome = f"{subject} failed ({_main_clause(story.error)})"
    elif story.result and not outcome:
        outcome = f"{subject} returned {story.result}{_finders(story)}"
    if outcome:
        subject = f"{outcome.rstrip('.')}; it"
    clauses = [f"{subject} {_reach(story)} {until}".rstrip(), _waste(story)]
    return "; ".join(filter(None, clauses)) + "."


def _main_clause(error: str) -> str:
    """Return an error message; a long one without the advice after its last colon."""
    error = " ".join(error.split())
    if len(error) > MAX_ERROR_CHARS:
        error = error.rsplit(": ", 1)[0]
    return _cut(error, MAX_ERROR_CHARS)


def _finders(story: Story) -> str:
    if not story.finders:
        return ""
    hop = max((message.hop for message in story.messages if message.leads), default=0)
    first, *rest = story.finders
    return f" from {_some([f'{first} (hop {hop})', *rest])}"


def _reach(story: Story) -> str:
    forward = story.forward
    if not story.messages:
        return "sent no message"
    if not forward:
        return f"sent {counted(len(story.messages), 'message')}"
    verb = "asked"
    if story.shape != "lookup":
        verb = "reached at least" if story.is_lower_bound else "reached"
        forward = [message for message in forward if message.is_first]
    nodes = {message.target for message in forward} - {story.origin}
    reach = f"{verb} {len(nodes):,} of {counted(story.others, 'other')}"
    if hops := max((message.hop for message in forward), default=0):
        reach += f" in {counted(hops, 'hop')}"
    return reach


def _waste(story: Story) -> str:
    forward = story.forward
    roles = Counter(message.role for message in forward)
    if story.shape == "lookup":
        noun = "request"
        fates = {"wasted": "proved unneeded", "lost": _no_reply(story)}
    else:
        noun = "message"
        fates = {
            "wasted": "{were} wasted",
            "lost": "{were} lost",
        }
        if len(kinds := {message.kind for message in forward}) == 1:
            noun = f"{kinds.pop()} message"
            fates["other"] = "went to a node already reached"
    parts = []
    whole = f" of {counted(len(forward), noun)}"
    for role, count in sorted(roles.items(), reverse=True):
        if role in fates:
            fate = fates[role].format(were="was" if count == 1 else "were")
            parts.append(f"{count:,}{whole} {fate}")
            whole = ""
    return listed(parts) if parts else ""


def _no_reply(story: Story) -> str:
    """Name the silent peers if they were asked again, since each has only one cross."""
    targets = [message.target for message in story.forward if message.role == "lost"]
    peers = list(dict.fromkeys(targets))
    if len(peers) == len(targets):
        return "got no reply"
    return f"got no reply from {_some(peers)}"


def _some(names: list[str]) -> str:
    if len(names) > MAX_NAMED:
        names = [*names[:MAX_NAMED], f"{len(names) - MAX_NAMED} more"]
    return listed(names)


def _is_long(value: Any) -> bool:
    return len(brief(value)) > MAX_RESULT_CHARS


def _is_text(data: bytes) -> bool:
    return data.decode(errors="surrogateescape").isprintable()


def _cut(text: str, max_chars: int) -> str:
    return text if len(text) <= max_chars else f"{text[: max_chars - 1]}…"
