// Timeline: play, pause and step. In the present of a virtual cluster they move its clock;
// everywhere else they move through the recording, while a real cluster goes on.

const TICK_ROWS = 3; // what happens at the same time stands in rows
const TICK_PX = 3;
const ROUNDING = 1e-12; // relative; Chromium keeps 15 digits of a slider's value
const SPEEDS = [0.002, 0.01, 0.1, 0.25, 1, 4, 16];

class Timeline {
  constructor(view) {
    this.view = view;
    this.playing = null;
    this.speed = view.about.speed ?? 1;
    this.play = button("Play", "", () => this.toggle(), { className: "p2p-play p2p-primary" });
    this.back = button("Back", "Show the previous message of the recording", () => this.stepRecording(-1));
    const step = button("Step", "Go on to the next message", () => this.step());
    this.speeds = choice("Speed", [], "", (value) => this.setSpeed(Number(value)));
    this.input = make("input", { type: "range", step: "any", "aria-label": "Time of the run", oninput: () => this.slide() });
    this.ticks = make("div", { className: "p2p-ticks", "aria-hidden": "true" });
    this.said = make("span", { className: "p2p-now" });
    this.rewind = button("Rewind here", "Take the cluster back to this moment, and go on from there", () => view.rewind(view.moment));
    this.live = button("Live", "Return to the present", () => { view.player.rest(); view.toPresent(); }, { className: "p2p-live" });
    this.start = make("span", { className: "p2p-note" });
    const track = make("div", { className: "p2p-track" }, this.input, this.ticks);
    this.element = make("div", { className: "p2p-bar p2p-time", role: "group", "aria-label": "Time" },
      this.play, this.back, step, this.speeds, this.start, track, this.said, this.rewind, this.live);
  }

  get hasClock() { return this.view.about.can.includes("run"); }
  // Time also passes while nothing changes that a frame would report.
  get last_s() { return Math.max(this.view.film.last_s, this.view.about.now_s ?? 0); }

  get isMoving() {
    const { isLive, about } = this.view;
    return Boolean(this.playing) || (isLive && about.live && (!this.hasClock || about.is_running));
  }

  toggle() {
    const { view } = this;
    if (view.isLive && this.hasClock) return view.command("run", { on: !view.about.is_running });
    if (this.isMoving) return this.scrub(view.moment);
    const isAtEnd = view.moment >= this.last_s;
    if (isAtEnd && view.about.live) return this.arrive();
    if (view.selection.message) view.selectMessage(null);
    view.set({ at_s: isAtEnd ? view.film.first_s : view.moment, paused: true });
    view.figure.showOverlay();
    this.playing = { at: performance.now() };
    return view.chrome();
  }

  // Plays from the beginning, again and again, until the user touches a control of time.
  loop() {
    this.scrub(this.view.film.first_s);
    this.playing = { at: performance.now(), loops: true };
  }

  // The recording has caught up with the present.
  arrive() {
    this.view.toPresent();
    if (this.hasClock) this.view.command("run", { on: true });
  }

  setSpeed(speed) {
    this.speed = speed;
    if (this.hasClock) this.view.command("run", { speed });
    this.view.wake();
  }

  // A browser rounds the slider's value, so its end may fall just before the last frame.
  slide() {
    const at_s = Number(this.input.value), end_s = Number(this.input.max);
    this.scrub(end_s - at_s < ROUNDING * end_s ? end_s : at_s);
  }

  scrub(at_s) {
    this.playing = null;
    if (this.hasClock && this.view.about.is_running) this.view.command("run", { on: false });
    this.view.set({ at_s, paused: true });
  }

  step() {
    const { view } = this;
    view.player.rest();
    view.player.showsFlights = true;
    if (view.isLive && this.hasClock) return view.command("step");
    return this.stepRecording(view.isLive && view.about.live ? -1 : 1);
  }

  // Selects the recorded message after, or before, the selected one or the moment shown.
  stepRecording(way) {
    const { view } = this, chosen = view.selection.message;
    const order = (a, b) => way * (a.at_s - b.at_s || a.frame - b.frame || a.index - b.index);
    const at_s = view.isLive && way > 0 ? view.film.first_s : view.moment;
    const from = chosen?.frame !== undefined && chosen.at_s === view.moment ? chosen : { at_s, frame: -way * Infinity };
    let next = null;
    for (const frame of view.film.frames) {
      for (const mark of frame.marks) {
        if (mark.kind === "message" && order(mark, from) > 0 && (!next || order(mark, next) < 0)) next = mark;
      }
    }
    if (!next) return view.say(`The recording has no ${way > 0 ? "later" : "earlier"} message.`);
    view.selectMessage(next);
    return view.say(`${next.at_s.toFixed(3)} s: ${next.source} sends ${next.label} to ${next.target}.`);
  }

  // Called once an animation frame.
  advance(now) {
    if (!this.playing) return;
    const at_s = this.view.moment + (this.speed * clamp(now - this.playing.at, 0, 1000)) / 1000;
    this.playing.at = now;
    if (at_s < this.last_s) this.view.moveTo(at_s);
    else if (this.view.about.live) this.arrive();
    else if (this.playing.loops) this.loop();
    else this.scrub(this.last_s);
  }

  update() {
    const { film, about, isLive, moment } = this.view, { last_s, input } = this;
    input.min = film.first_s;
    input.max = Math.max(last_s, film.first_s + 0.001);
    input.value = isLive ? input.max : moment;
    const now = isLive ? precise(last_s) : `${precise(moment)} of ${seconds(last_s)}`;
    input.setAttribute("aria-valuetext", now);
    setText(this.said, now);
    const lacksStart = about.missing_s > 0 || film.isShortened;
    setText(this.start, lacksStart ? `Begins at ${seconds(film.first_s)}; earlier moments were not kept.` : "");
    this.start.hidden = !lacksStart;
    setText(this.play, this.isMoving ? "Pause" : "Play");
    this.play.title = isLive && this.hasClock ? "Run or stop virtual time" : "Play or pause the picture";
    this.live.hidden = !about.live;
    this.live.setAttribute("aria-pressed", String(isLive && !this.view.notice.textContent));
    setText(this.live, this.view.notice.textContent ? "Offline" : "Live");
    this.rewind.hidden = !about.can.includes("rewind");
    this.rewind.setAttribute("aria-disabled", String(isLive));
    if (hasChanged(this.speeds, this.speed)) {
      const speeds = [...new Set([...SPEEDS, this.speed])].sort((a, b) => a - b);
      fillChoice(this.speeds.control, speeds.map((one) => [one, one < 1 ? `1/${Math.round(1 / one)}` : `${one}×`]), this.speed);
    }
    this.updateTicks();
  }

  updateTicks() {
    const { film } = this.view, { last_s } = this;
    const span_s = Math.max(last_s - film.first_s, 0.01);
    const notes = [...film.latest.notes.values()].slice(-100).map(({ at_s, until_s, text }) => ({ at_s, until_s, text }));
    if (!hasChanged(this, [notes, Math.round(film.first_s), Math.round(5 * last_s)])) return;
    const place = (at_s) => 100 * clamp((at_s - film.first_s) / span_s, 0, 1);
    const ends = []; // of the last tick in each row, so that no two hide each other
    this.ticks.replaceChildren(...notes.map((note) => {
      const until_s = note.until_s ?? last_s;
      const free = ends.findIndex((end) => end < place(note.at_s));
      const row = free >= 0 ? free : Math.min(ends.length, TICK_ROWS - 1);
      ends[row] = Math.max(place(until_s), place(note.at_s) + 0.5);
      const tick = make("span", { title: `${seconds(note.at_s)}: ${note.text}` });
      tick.style.top = `${row * TICK_PX}px`;
      tick.style.left = `${place(note.at_s)}%`;
      tick.style.width = `max(2px, ${place(until_s) - place(note.at_s)}%)`;
      return tick;
    }));
  }
}
