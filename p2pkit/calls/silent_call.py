"""The line of a call that has sent nothing, and so leaves the picture as it is."""

from functools import cached_property
from typing import TYPE_CHECKING

from p2pkit.calls.summary_text import (
    error_text,
    main_clause,
    result_text,
    uncounted_note,
)
from p2pkit.cluster.control.operations import FollowedOperation

if TYPE_CHECKING:
    from p2pkit.cluster.control.run import ClusterRun


class SilentCall:
    """A call that has ended without a message, though a timer of it may yet send."""

    def __init__(self, run: ClusterRun, operation: FollowedOperation) -> None:
        self._run = run
        self.operation = operation

    def line(self) -> str:
        """Return who called, what came of it, and what may still send for it."""
        call = self.operation
        until = " so far" if call.is_open and not call.is_silent else ""
        subject = f"{call.origin}'s {call.title}"
        sentence = f"Latest call: {subject} sent no message{until}; it {self._outcome}."
        return f"{sentence} {self._note}".rstrip()

    @cached_property
    def _outcome(self) -> str:
        names = self._run.frame_builder.names
        if error := self.operation.error:
            return f"failed ({main_clause(error_text(error, names.of_address))})"
        id_bits = getattr(self._run.task.config, "id_bits", 160)
        return f"returned {result_text(self.operation.result, names, id_bits)}"

    @cached_property
    def _note(self) -> str:
        call = self.operation
        assert call.ended_s is not None
        entries = list(call.entries)
        titles = {
            entry.kind
            for entry in entries
            if entry.way == "standing" and entry.cause != call.cause
        }
        sent_s = (entry.at_s for entry in entries if entry.way == "sent")
        others = sum(call.began_s <= at_s <= call.ended_s for at_s in sent_s)
        return uncounted_note(titles, others) if titles else ""
