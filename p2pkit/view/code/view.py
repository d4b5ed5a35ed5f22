"""What `watch` returns for ``code=True`` and ``original=``."""

import os
import secrets
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Self

from p2pkit.cluster import Cluster
from p2pkit.core import LocalProtocolError
from p2pkit.core.errors import close_on_error
from p2pkit.observe.guests import refuse_guest
from p2pkit.protocols.registry import require_protocol
from p2pkit.runtime.files import save_file, user_path
from p2pkit.scenes.scenario import scenario_of
from p2pkit.view.code import clusters
from p2pkit.view.code.comparison import (
    Experiment,
    ReplayExperiment,
    ScenarioExperiment,
    changed_defaults,
)
from p2pkit.view.code.differences import Comparison, story_of_example
from p2pkit.view.code.replaced import as_defined
from p2pkit.view.code.session import CodeSession
from p2pkit.view.code.source import require_own_messages, require_source
from p2pkit.view.code.still import CodeStill
from p2pkit.view.code.story import Narrator, Story, story_of
from p2pkit.view.frontends.detection import resolve_where
from p2pkit.view.frontends.live_view import CellOutput, LiveView
from p2pkit.view.sessions import recording
from p2pkit.view.sessions.guides import DEFAULT_SEED
from p2pkit.view.sessions.messages import Settings


def watch_code(
    shown: Any,
    original: Any,
    seed: int | None,
    layout: clusters.Layout,
    where: str,
    port: int,
    others: Mapping[str, Any],
) -> CodeView:
    """Return the view for `watch`; `others` are arguments that do not apply to it."""
    if inapplicable := [
        name
        for name, value in others.items()
        if value is not None and value is not False
    ]:
        reason = (
            f"{inapplicable[0]}= does not apply with code= or original=: leave it out"
        )
        raise LocalProtocolError(reason)
    form = resolve_where(where)
    if original is not None:
        return CodeView(_comparison(shown, original, seed, layout), None, form, port)
    if isinstance(shown, type):
        kind = _class_of(shown)
        seed = DEFAULT_SEED if seed is None else seed
        experiment = ScenarioExperiment(scenario_of(kind), seed, layout)
        story = story_of_example(experiment.run(kind), experiment.shown_scenario)
        return CodeView(story, None, form, port)
    if seed is not None:
        reason = f"seed={seed} is for a class: this run has a seed of its own"
        raise LocalProtocolError(reason)
    if isinstance(shown, Cluster):
        _class_of(shown)
        require_own_messages(shown.protocol_class)
        recorder = clusters.ClusterRecorder(shown, layout)
        return CodeView(recorder, shown, form, port)
    return CodeView(_finished(shown), None, form, port)


def _class_of(subject: Any) -> type[Any]:
    """Return the class of a cluster or a class, if its lines can be shown."""
    if isinstance(subject, Cluster):
        clusters.require_traceable(subject)
        subject = subject.protocol_class
    if not isinstance(subject, type):
        refuse_guest(subject)
        reason = (
            f"cannot compare {subject!r:.60}: pass a protocol class, or a cluster in "
            "virtual time"
        )
        raise LocalProtocolError(reason)
    kind = require_protocol(subject, repr(subject))
    require_source(kind)
    kind = as_defined(kind)
    require_own_messages(kind)
    return kind


def _comparison(
    edited: Any, original: Any, seed: int | None, layout: clusters.Layout
) -> Story:
    old = _class_of(original)
    new = _class_of(edited)
    model = next((x for x in (edited, original) if isinstance(x, Cluster)), None)
    if seed is None:
        seed = DEFAULT_SEED if model is None else model.seed
    experiment: Experiment
    if model is None:
        settings = list(changed_defaults(old, new))
        names = [old.__name__]
        experiment = ScenarioExperiment(scenario_of(old), seed, layout, names, settings)
    else:
        experiment = ReplayExperiment(model, seed, layout)
    before = experiment.run(old)
    return Comparison(before, experiment.run(new, before), experiment).story()


def _finished(shown: Any) -> Story:
    source = getattr(shown, "counterexample", shown)
    if source is None:
        reason = "this search found no counterexample, so it has no lines to show"
        raise LocalProtocolError(reason)
    source = source.playback() if hasattr(source, "playback") else source
    if not hasattr(source, "_code_run"):
        reason = (
            f"cannot show the lines of {shown!r:.60}: pass a cluster in virtual time, "
            "a class, a finished run or a counterexample"
        )
        raise LocalProtocolError(reason)
    run = source._code_run()
    require_source(run.tracer.kind)
    return story_of(Narrator(run))


class CodeView(LiveView):
    """A view that steps through the lines that ran; it prints its first step as text.

    It can be shown, saved, frozen and closed like any `LiveView`.
    """

    def __init__(
        self,
        source: Story | clusters.ClusterRecorder,
        cluster: Cluster | None,
        form: str,
        port: int,
    ) -> None:
        super().__init__(cluster, None, Settings(), "still", port, 1.0)
        self._code = CodeSession(source)
        self._cell = CellOutput(self.__repr__, self.still)
        if isinstance(source, clusters.ClusterRecorder):
            source.start()
        with close_on_error(self):
            self._connect(self._code, form, port)
            if form == "still" and (folder := os.environ.get(recording.FOLDER)):
                self._embed_recording(Path(folder))

    def _embed_recording(self, folder: Path) -> None:
        folder.mkdir(parents=True, exist_ok=True)
        path = self.save(folder / f"{secrets.token_hex(6)}.html")
        title = self._code.story["title"]
        self._cell.recording = recording.embedded(path, "recording code", title)

    def still(self) -> Any:
        """Return what the view shows first, as HTML without scripts."""
        return CodeStill(self._code.story)

    def play(self, what: Any, speed: float | None = None, step: bool = False) -> Self:
        """Raise `LocalProtocolError`: a code view plays no paths."""
        reason = "a view of code plays no path: use watch(cluster, path=...)"
        raise LocalProtocolError(reason)

    def to_pyvis(self) -> Any:
        """Raise `LocalProtocolError`: a code view has no overlay to convert."""
        reason = "a view of code has no pyvis network: use still(cluster).to_pyvis()"
        raise LocalProtocolError(reason)

    def save(self, path: str | Path, *, autoplay: bool = False) -> Path:
        """Save all steps as one HTML page, which has the source and needs no server."""
        path = user_path(path)
        if path.suffix != ".html":
            reason = (
                f"{path.name} should end in .html: a view of code is saved as a page"
            )
            raise LocalProtocolError(reason)
        save_file(path, recording.page_of(self._code.hello(live=False)).encode())
        return path

    def close(self) -> None:
        """Stop recording; the steps stay on the screen."""
        self._code.close()
        super().close()

    def __repr__(self) -> str:
        return repr(self.still())
