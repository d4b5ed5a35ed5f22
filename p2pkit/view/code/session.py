"""Sends a story to the tabs and cells that show it, and the new steps of a live one."""

from collections.abc import Callable, Mapping
from typing import Any

from p2pkit.core import P2PError
from p2pkit.view.code.clusters import ClusterRecorder, nodes_of
from p2pkit.view.code.pictures import merged_looks
from p2pkit.view.code.story import Narrator, Story, story_of
from p2pkit.view.sessions.broadcast import Broadcaster
from p2pkit.view.sessions.messages import encode_json


class CodeSession(Broadcaster):
    """What a widget or a page needs of a `Session`; it starts no thread.

    `source` is a finished story, or the recorder of a running cluster.
    """

    def __init__(self, source: Story | ClusterRecorder) -> None:
        super().__init__()
        self._recorder = source if isinstance(source, ClusterRecorder) else None
        if isinstance(source, ClusterRecorder):
            source.on_steps = self._send_steps
            source.on_change = self._on_change
            self._retell(source)
        else:
            self.story = source

    @property
    def has_ended(self) -> bool:
        """Whether no more steps will come."""
        return self._recorder is None or not self._recorder.is_live

    def _retell(self, recorder: ClusterRecorder) -> None:
        self._narrator = Narrator(recorder.run)
        self.story = story_of(self._narrator)

    def _on_change(self) -> None:
        assert self._recorder is not None
        with self._lock:
            if self._recorder.is_live:
                self._retell(self._recorder)
            self.broadcast_text(self.hello_text())

    def _send_steps(self) -> None:
        assert self._recorder is not None
        with self._lock:
            run = self._recorder.run
            tracer = run.tracer
            nodes = nodes_of(tracer.simulation)
            [chapter] = self.story["chapters"]
            known = chapter["first"] + len(chapter["steps"])
            rows = len(self._narrator.listing.rows)
            self._narrator.listing.add(list(tracer.functions.values()))
            if nodes != run.nodes or tracer.count - known > len(tracer.steps):
                opens_at = len(tracer.steps) - (tracer.count - known)
                self._recorder.run = run._replace(nodes=nodes, opens_at=opens_at)
                self._on_change()
                return
            latest = list(tracer.steps)[known - tracer.count :]
            steps = [[self._narrator.step(step)] for step in latest]
            all_steps = chapter["steps"] + steps
            dropped = len(all_steps) - len(tracer.steps)
            all_steps[dropped][0] |= merged_looks(
                step for [step] in all_steps[: dropped + 1]
            )
            chapter["steps"] = all_steps[dropped:]
            chapter["first"] = tracer.count - len(tracer.steps)
            message = {"type": "steps", "after": known, "steps": steps}
            message["is_cut_off"] = chapter["is_cut_off"] = not tracer.remaining
            if len(self._narrator.listing.rows) > rows:
                message["source"] = self._narrator.source()
                self.story["sides"][0] |= self._narrator.source()
            calls = [i for i, [step] in enumerate(chapter["steps"]) if step["is_call"]]
            self.story["opens"] = [0, max(calls, default=0)]
            self.broadcast_text(encode_json(message))

    def hello(self, *, live: bool = True) -> dict[str, Any]:
        """Return the message that gives a view the whole story."""
        about = {"live": live and not self.has_ended}
        return {"type": "hello", "about": about, "code": self.story}

    def handle_message(
        self, message: Mapping[str, Any], answer: Callable[[str], object]
    ) -> None:
        """Handle a view's only command, which asks for the next step."""
        if message.get("type") != "command":
            return
        error = ""
        if self._recorder is None or self.has_ended:
            error = "This view has ended; run its cell again."
        else:
            try:
                self._recorder.advance()
            except P2PError as failure:
                error = str(failure).partition("\n")[0]
        answer(
            encode_json({"type": "reply", "to": message.get("from"), "error": error})
        )

    def close(self) -> None:
        """Stop recording; the views keep their steps."""
        if self._recorder is not None and self._recorder.is_live:
            self._recorder.close()
            self._on_change()
