// Runs the visitor's code, and routes Python's replies to the views, the report and the editor.

import { byId, reveal } from "./dom.js";
import { downloadJson } from "./download.js";
import { Python } from "./python.js";
import { clearReport, showError, showPrinted, showStatus, showVerdict } from "./report.js";
import { Views } from "./views.js";

const { document } = globalThis;

const TICK_MS = 50;
const READY = "Python is ready. Press Run.";
const OUTDATED = "Edited since this run. Press Run.";

export class Runner {
  constructor(sizes, scheme, workspace) {
    this.workspace = workspace;
    this.python = new Python(sizes, this);
    this.views = new Views(scheme, (message) => this.isLive && this.python.send({ type: "view", message }));
    this.run = null; // the latest, with what is known about it
    this.isLive = false; // whether Python has a session for the overlay's view
    setInterval(() => this.tick(), TICK_MS);
  }

  // Forgets the run, and plays the recording of a listing, which needs no Python.
  async showRecording(choice) {
    this.reset();
    this.views.reset("Recording of the original");
    if (this.python.state === "idle" || this.python.state === "busy") showStatus(READY);
    const wanted = this.recording = downloadJson(`recorded/${choice}.json`);
    try {
      const hello = await wanted;
      if (this.recording === wanted) this.views.overlay.deliver(hello);
    } catch ({ message }) {
      if (this.recording === wanted) showError(`The recording is missing: ${message}.`);
    }
  }

  // Python keeps the original's run, with which every edit is compared. It makes that while the visitor reads.
  prepare(choice, seed) {
    if (!this.run) this.python.send({ type: "prepare", choice, seed }, { isWanted: false });
  }

  start(request) {
    this.reset();
    this.run = { request, isRunning: true };
    byId("result").dataset.state = "running";
    if (this.python.state !== "loading") showStatus("Running", "unknown");
    this.views.markOutdated();
    const scenario = this.workspace.isScenarioOwn ? request.scenario : null; // null asks for one that fits the class
    this.run.awaitsScenario = scenario === null;
    this.python.send({ type: "run", ...request, scenario });
    reveal("result");
  }

  reset() {
    this.python.cancel();
    this.endSession();
    this.run = null;
    for (const editor of this.workspace.editors) editor.clearError();
    clearReport();
    delete byId("result").dataset.state;
    delete byId("result").dataset.digest;
  }

  endSession() {
    if (this.isLive) this.views.overlay.deliver({ type: "ended", text: "This run has ended." });
    this.isLive = false;
  }

  noteEdit() {
    if (!this.run) return;
    this.run.isOutdated = true;
    if (!this.run.isRunning && this.python.state !== "loading") showStatus(OUTDATED);
  }

  tick() {
    const isWatched = this.views.selected === this.views.overlay && !document.hidden;
    if (this.isLive && isWatched && this.python.state === "idle") this.python.send({ type: "tick" });
  }

  // --- what Python reports ---------------------------------------------------------

  onDownload(loaded_bytes, total_bytes) {
    showStatus(`Loading Python (${Math.round(total_bytes / 1e6)} MB)`, loaded_bytes / total_bytes);
  }

  onStarting() {
    showStatus(this.run?.isRunning ? "Starting Python for your run" : "Starting Python", "unknown");
  }

  onReady() {
    showStatus(READY);
  }

  onLost(text) {
    this.endSession();
    showError(text);
    showStatus("Stopped.");
    byId("result").dataset.state = "failed";
    if (!this.run) return;
    this.run.isRunning = false;
    reveal("error");
  }

  onReply(message) {
    switch (message.type) {
      case "status":
        return showStatus(message.text, "unknown");
      case "print":
        return showPrinted(message.text);
      case "error":
        return this.onError(message);
      case "scenario":
        return this.onScenario(String(message.text));
      case "code":
        return this.onCode(message);
      case "verdict":
        this.run.hasFailedCheck = !message.ok;
        return showVerdict(message);
      case "overlay":
        return this.onOverlay();
      case "view":
        return this.views.overlay.deliver(message.message);
      case "done":
        return this.run.isRunning && this.onFinished(message);
    }
  }

  onError({ text, line, in_scenario }) {
    const { request } = this.run;
    const editor = in_scenario ? this.workspace.scenario : this.workspace.editor;
    const isUnchanged = editor.source === (in_scenario ? request.scenario : request.source);
    const hasLine = Number.isInteger(line) && line > 0;
    showError(hasLine ? `${in_scenario ? "Scenario, line" : "Line"} ${line}: ${text}` : text);
    if (hasLine && isUnchanged) editor.markError(line, String(text));
    this.run.hasError = true;
  }

  // The visitor's code can send this reply too, so it never replaces lines that she has written.
  onScenario(scenario) {
    const { run, workspace } = this;
    if (!run.awaitsScenario || workspace.isScenarioOwn) return;
    const { isOutdated } = run;
    workspace.showGenerated(scenario);
    Object.assign(run, { request: { ...run.request, scenario }, awaitsScenario: false, isOutdated });
  }

  onCode({ hello, is_edited }) {
    const { lines } = this.views;
    lines.open(is_edited ? "What the edit changed" : "Result");
    lines.deliver(hello);
    this.views.select(lines);
    Object.assign(this.run, { hasLines: true, isComparison: is_edited });
  }

  onOverlay() {
    this.recording = null;
    this.isLive = true;
    this.views.overlay.open("Live view");
    this.python.send({ type: "view", message: { type: "hello" } });
  }

  onFinished({ digest }) {
    const { run } = this;
    run.isRunning = false;
    const result = byId("result");
    result.dataset.state = this.isLive ? "finished" : "failed";
    if (digest) result.dataset.digest = digest; // of all messages, to compare with a run on CPython
    if (!this.isLive) showStatus(run.hasLines ? "The run failed." : "The run failed. This is an earlier picture.");
    else if (run.isOutdated) showStatus(OUTDATED);
    else if (run.hasError) showStatus("Finished with an error.");
    else showStatus(run.hasFailedCheck ? "Finished, but a check failed." : "Finished.");
    if (run.hasError && !run.isComparison) reveal("error"); // a comparison tells of it in its first line
  }
}
