// The guided mode: a view shows one slide at a time. After the last, the reader kills nodes and runs the
// guide's action, which Python answers with more slides; one button opens all other controls.
//
// A slide is a scene, which the view draws as always. Until then, the view gets none of the cluster's frames.

import { paintMoving, trailCurve } from "./decorations.js";
import { button, make, setText, swatch } from "./dom.js";
import { closePacket, openPacket, packetBar } from "./packet.js";
import { writeSentence } from "./sentence.js";

const { document, matchMedia } = globalThis;

const LEG_MS = 900; // of a message from one node to the next
const MAX_FLIGHT_MS = 4000; // of a message over all its legs
const READ_MS = 2000; // for which Play shows a slide after its messages have arrived
const REACH_PX = 12; // how near to an arrow a click must be
const HELD_TYPES = ["hello", "ended", "silence"];
const STEPS = { ArrowRight: 1, PageDown: 1, ArrowLeft: -1, PageUp: -1 };
const SETTINGS = { color_by: "state", size_by: null, kinds: null, paused: false, at_s: null, selected: null };
const WITHOUT_PYTHON = "For the full controls, run this guide with p2pkit demo --guided, or in a notebook.";
const KILL_HINT = "Click a node to kill or restart it, an arrow to open it.";

export class Guide {
  constructor(view, hello) {
    Object.assign(this, hello.guide, { view, index: 0, held: { hello } });
    this.states = new Map(); // name -> its latest state in the cluster's frames
    this.isReaders = false; // whether the reader has taken the controls
    const looks = this.slides.flatMap(({ frame }) => Object.values(frame.looks));
    this.hasKeys = looks.some((look) => look.keys);
    this.hasGroups = looks.some((look) => look.group);
    this.remark = ""; // on the reader's answer, or an error
    this.text = make("p", { className: "p2p-sentence", role: "status" });
    this.count = make("span", { className: "p2p-note" });
    this.note = make("span", { className: "p2p-note p2p-guide-note" });
    this.extra = make("div", { className: "p2p-extra", hidden: !this.slides.some((one) => one.opened) });
    this.targets = make("div", { className: "p2p-targets" }); // a button over each node
    this.back = button("Back", "The step before (←)", () => this.step(-1));
    this.next = button("Next", "The next step (→)", () => this.advance(), { className: "p2p-primary" });
    this.act = button(this.action, "Run it on the nodes as they are now", () => this.tell(), { className: "p2p-act" });
    this.play = button("Play", "Go on without clicks", () => this.setPlaying(!this.isPlaying), {
      className: "p2p-play",
    });
    const more = button("All controls", "Tables, faults, time and other actions", () => this.openAll());
    this.controls = make("div", { className: "p2p-row", hidden: true }, this.act, this.play, more);
  }

  // Keeps the cluster's state for the hand-over.
  hold(message) {
    if (message.type === "frames") this.followStates(message.frames);
    if (!HELD_TYPES.includes(message.type)) return;
    this.held[message.type] = message;
    if (this.held.hello.guide) this.update();
    else this.handOver(); // to another cluster
  }

  // Another tab, or Python, may kill or restart a node.
  followStates(frames) {
    for (const { name, state } of frames.flatMap(({ nodes }) => nodes)) this.states.set(name, state);
    const isStale = this.slides.at(-1).frame.nodes.some(({ name, state }) =>
      state !== (this.states.get(name) ?? state)
    );
    if (isStale && this.isReaders && !this.isWaiting) this.catchUp("A node was killed or restarted elsewhere.");
  }

  get isLive() {
    return this.held.hello.about.live && !this.held.ended;
  }

  get slide() {
    return this.slides[this.index];
  }

  get isLast() {
    return this.index === this.slides.length - 1;
  }

  get flight_ms() {
    const legs = Math.max(0, ...this.slide.messages.map(([names]) => names.length - 1));
    return Math.min(legs * LEG_MS, MAX_FLIGHT_MS);
  }

  // --- what is shown ---------------------------------------------------------------

  // The view gets a slide as a film of one frame.
  show(remark = "") {
    const { view, places, held: { hello } } = this;
    const { opened } = this.slide;
    closePacket(view);
    this.extra.replaceChildren(...(opened ? [packetBar(opened.content, opened.options)] : []));
    this.remark = remark;
    this.shownAt = matchMedia("(prefers-reduced-motion: reduce)").matches ? -Infinity : performance.now();
    view.onHello({
      ...hello,
      about: { ...hello.about, scene: "guide", live: false, can: [], autoplay: false, flights: null },
      film: [this.slide.frame],
      places: { ...places },
      is_free: false,
      settings: { ...SETTINGS, show_dead: true },
      play: { type: "play", number: -1, hops: [] },
    });
    this.update();
    this.schedule();
  }

  // Replaces all that stands around the drawing.
  arrange() {
    const { view } = this;
    const heading = make(view.port.isPage ? "h1" : "h2", { textContent: this.title });
    const buttons = make("div", { className: "p2p-row" }, this.count, this.back, this.next);
    this.rows = make("div", { className: "p2p-legend" });
    const stage = make(
      "div",
      {
        className: "p2p-stage",
        onclick: (event) => this.open(this.sentAt(event)),
        onpointermove: (event) => stage.style.cursor = this.sentAt(event) ? "pointer" : "",
      },
      view.place,
      this.targets,
    );
    view.place.inert = true;
    view.root.replaceChildren(make(
      "div",
      { className: "p2p-guide", tabIndex: -1, onkeydown: (event) => this.onKey(event) },
      make("header", {}, heading, this.note, this.controls),
      this.text,
      stage,
      this.extra,
      make("footer", {}, this.rows, buttons),
    ));
    // A page of its own takes the keys at once; one in a frame must not take the focus.
    if (view.port.isPage && globalThis.top === globalThis.self) view.root.firstChild.focus();
  }

  // The colors are known only once the view has drawn the slide.
  update() {
    const { view, index, slides, slide, isLast, isLive, isReaders } = this;
    if (!view.stage) return;
    const color = (mark, name) => view.drawing[mark === "dot" ? "fillOf" : "color"](name);
    this.rows.replaceChildren(
      ...this.legend.map(([mark, name]) => make("span", {}, swatch(mark, color(mark, name)), name)),
    );
    writeSentence(this.text, this.remark || slide.text, view);
    this.text.classList.toggle("p2p-asking", Boolean(slide.question));
    this.count.textContent = `${index + 1} of ${slides.length}`;
    this.back.setAttribute("aria-disabled", index === 0);
    this.next.setAttribute("aria-disabled", isLast && isReaders);
    setText(this.next, !isLast || isReaders ? "Next" : isLive ? "Take the controls" : "Start again");
    setText(this.play, this.isPlaying ? "Pause" : "Play");
    setText(this.note, this.noteText());
    this.controls.hidden = !isReaders || !isLive;
    this.placeTargets();
  }

  noteText() {
    if (this.held.silence?.text) return this.held.silence.text;
    if (this.slide.question) return "Click a node to answer, or press Next.";
    if (this.isReaders) return this.held.ended?.text ?? KILL_HINT;
    if (this.slide.sent.length) return "Click an arrow to open its packet.";
    return this.isLast && !this.isLive ? this.view.port.withoutPython ?? WITHOUT_PYTHON : this.settings;
  }

  // Real buttons, so that a keyboard and a screen reader reach the nodes too.
  placeTargets() {
    const { view: { scene, labels }, targets } = this;
    const isClickable = labels?.half && (this.slide.question || (this.isReaders && this.isLive));
    const names = isClickable ? [...scene.nodes.keys()].filter((name) => labels.at(name)) : [];
    if (String(names) !== String(this.targeted)) {
      if (targets.contains(document.activeElement)) this.view.root.firstChild.focus({ preventScroll: true });
      targets.replaceChildren(...names.map((name) => button("", "", () => this.pick(name))));
      this.targeted = names;
    }
    names.forEach((name, i) => {
      const [x, y] = labels.at(name), size = `${2 * labels.radius(name) + 6}px`;
      const verb = this.slide.question ? "Answer" : scene.nodes.get(name).state === "dead" ? "Restart" : "Kill";
      Object.assign(targets.children[i], { title: `${verb} ${name}` }).setAttribute("aria-label", `${verb} ${name}`);
      Object.assign(targets.children[i].style, { left: `${x}px`, top: `${y}px`, width: size, height: size });
    });
  }

  // On the layer of messages; returns whether they still move.
  paintMessages(layer, now) {
    const share = Math.max(0, now - this.shownAt) / this.flight_ms, context = layer.begin();
    if (!(share < 1)) return false;
    paintMoving(this.view.drawing.tools(context, layer), this.slide.messages, share);
    return true;
  }

  // --- what the reader does --------------------------------------------------------

  // The message whose arrow is nearest to the pointer, if one is within reach.
  sentAt({ target, currentTarget, offsetX, offsetY }) {
    const { drawing, labels } = this.view;
    const isDrawn = ({ source, target }) =>
      drawing.trails.some(([names]) => names.some((name, i) => name === source && names[i + 1] === target));
    let found = null, reach = REACH_PX;
    for (const one of target === currentTarget && labels?.half ? this.slide.sent.filter(isDrawn) : []) {
      const arrow = trailCurve(drawing.tools(null, labels), one.source, one.target);
      for (let share = 0; arrow && share <= 1; share += 0.01) {
        const [x, y] = arrow.along(share), far = Math.hypot(x - offsetX, y - offsetY);
        if (far < reach) [found, reach] = [one, far];
      }
    }
    return found;
  }

  open(sent) {
    if (!sent) return;
    this.setPlaying(false);
    openPacket(this.view, `${sent.content.label}: ${sent.source} → ${sent.target}`, sent.content);
  }

  step(by, remark) {
    const index = Math.max(0, Math.min(this.slides.length - 1, this.index + by));
    if (index === this.index) return;
    this.index = index;
    this.show(remark);
  }

  advance() {
    if (!this.isLast || this.isReaders) return this.step(1);
    if (!this.isLive) return this.step(-this.index);
    if (!this.action) return this.openAll();
    this.takeControls();
  }

  // The cluster may have changed since the last slide was drawn.
  takeControls() {
    this.isReaders = true;
    const text = `Your turn: click a node to kill it, and then press ${this.action}.`;
    this.begin([{ ...this.slide, text, messages: [] }]);
    this.catchUp(text);
  }

  async catchUp(text) {
    this.states.clear();
    const { slides } = this, { value } = await this.view.call("catch_up", {});
    if (!value?.slides.length || this.view.guide !== this || this.slides !== slides) return;
    this.places = value.places;
    this.begin([{ ...value.slides[0], text }]);
  }

  begin(slides) {
    this.slides = slides;
    this.index = 0;
    this.show();
  }

  pick(name) {
    const { question } = this.slide;
    if (!question) return this.tell(name);
    if (name === question.answer) return this.step(1, `Right: ${this.slides[this.index + 1]?.text}`);
    this.remark = `Not ${name}. ${question.hint || this.slide.text}`;
    this.update();
  }

  // Runs the action, or kills or restarts a node.
  async tell(node) {
    if (this.isWaiting || !this.isLive) return;
    this.isWaiting = true;
    const { ok, value, error } = await this.view.call("narrate", { node });
    this.isWaiting = false;
    if (this.view.guide !== this) return;
    if (ok) {
      this.states.clear();
      this.places = value.places;
      return this.begin(value.slides);
    }
    this.remark = error;
    this.setPlaying(false);
  }

  setPlaying(isOn) {
    this.isPlaying = isOn;
    if (isOn) this.playOn();
    else this.schedule();
    this.update();
  }

  schedule() {
    clearTimeout(this.timer);
    if (this.isPlaying) this.timer = setTimeout(() => this.playOn(), this.flight_ms + READ_MS);
  }

  // Questions are left out, and nothing runs while the view is out of sight.
  playOn() {
    if (!this.view.isVisible || document.hidden) return this.schedule();
    const by = this.slides.slice(this.index + 1).findIndex((one) => !one.question) + 1;
    return by ? this.step(by) : this.tell();
  }

  openAll() {
    const { view } = this;
    this.handOver();
    view.askAll();
    view.command("run", { on: true });
  }

  handOver() {
    const { view } = this;
    this.close();
    view.guide = null;
    for (const message of Object.values(this.held)) view.receive(message);
  }

  close() {
    clearTimeout(this.timer);
  }

  onKey(event) {
    if (!(event.key in STEPS) || event.ctrlKey || event.metaKey || event.altKey) return;
    event.preventDefault();
    event.stopPropagation();
    this.step(STEPS[event.key]);
  }
}
