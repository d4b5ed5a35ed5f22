"""The messages of a summary as steps of a path, each with a caption.

A caption is the protocol's own sentence for the message, if it has one.
"""

from itertools import islice
from typing import TYPE_CHECKING

from p2pkit.calls.joined_log import LoggedMessage
from p2pkit.calls.summary import CallMessage
from p2pkit.calls.summary_builder import SummaryBuilder
from p2pkit.observe.paths import Hop
from p2pkit.protocols.registry import find_description, listing_of

if TYPE_CHECKING:
    from p2pkit.cluster.control.run import ClusterRun

MAX_STEPS = 1_500
"""Maximum messages of an operation that become steps; its cost counts them all."""

FATES = {
    "duplicate": "{target} has seen it before",
    "unneeded": "the lookup ends before the reply",
    "edge": "{target} does not forward it",
}
"""What is added to a caption, by the role of its hop."""


class Narrator:
    """Turns the first messages of a built summary into hops."""

    def __init__(self, run: ClusterRun, built: SummaryBuilder) -> None:
        kind = run.task.protocol_class
        narration = find_description(kind)[1]._narration
        self._narrate = narration.narrate if narration else None
        if (listing := listing_of(kind)) is not None:
            is_listing = kind is listing.protocol_class
            self._narrate = listing.explain if is_listing else listing.narrate
        self._codec = run.wire_class.codec
        self._name_of = run.frame_builder.names.of_address
        self._built = built
        self._continued = {message.parent for message in built.summary.forward}

    def hops(self) -> list[Hop]:
        """Return a hop for each of the first `MAX_STEPS` messages."""
        return [
            self._hop(*pair)
            for pair in islice(self._built.by_logged.items(), MAX_STEPS)
        ]

    def _hop(self, message: LoggedMessage, call_message: CallMessage) -> Hop:
        role = self._role_of(message, call_message)
        step = self._built.steps.get(message)
        if step and not (step.ok and message.arrived_s <= step.at_s + step.took_s):
            step = None
        fate = FATES.get(role, "").format(target=call_message.target)
        if message.refusal:
            fate = f"{call_message.target} drops it ({message.refusal})"
        elif call_message.held_by:
            fate = f"it is held back ({call_message.held_by})"
        elif role == "lost":
            reason = "cut link" if call_message.loss == "cut link" else message.loss
            fate = f"it is lost ({reason})"
        if sentence := self._own_sentence(message):
            has_fate = fate and role != "edge"
            ending = (
                fate
                if fate.startswith(call_message.target)
                else fate[:1].upper() + fate[1:]
            )
            caption = f"{sentence} {ending}." if has_fate else sentence
        elif step:
            caption = step.caption
        else:
            way = "back to" if role == "back" else "to"
            sends = (
                f"{call_message.source} sends {call_message.kind} "
                f"{way} {call_message.target}"
            )
            caption = f"{sends}; {fate}" if fate else sends
        if call_message.claimed not in ("", call_message.source):
            caption = f"With the address of {call_message.claimed}: {caption}"
        return Hop(
            call_message.at_s,
            call_message.took_s,
            call_message.source,
            call_message.target,
            call_message.kind,
            ok=role != "lost",
            number=call_message.number,
            depth=call_message.hop,
            caption=caption,
            returned=step.returned if step else (),
            role=role,
            size_bytes=message.sent.what[1],
            parent=call_message.parent,
            origin=self._built.summary.origin,
        )

    def _role_of(self, message: LoggedMessage, call_message: CallMessage) -> str:
        summary = self._built.summary
        if call_message.role == "lost" or call_message.held_by:
            return "lost"
        if call_message.is_answer:
            return "back"
        if not call_message.is_forward:
            return "back" if self._built.is_return(message) else ""
        if call_message.role == "wasted":
            return "unneeded" if message in self._built.steps else "duplicate"
        if call_message.role == "other":
            return "again"
        is_exact = summary.is_complete and not summary.is_lower_bound
        is_leaf = call_message.is_first and call_message.number not in self._continued
        return (
            "edge" if is_exact and is_leaf and self._built.is_copy(call_message) else ""
        )

    def _own_sentence(self, message: LoggedMessage) -> str:
        payload, size_bytes = message.sent.what
        if self._narrate is None or len(payload) < size_bytes:
            return ""
        try:
            decoded = self._codec.decode(payload)
            return self._narrate(message.source, message.target, decoded, self._name_of)
        except Exception:  # noqa: BLE001  # an edited listing may have other fields
            return ""
