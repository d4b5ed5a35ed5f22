// The picture of an operation, which covers the overlay. Python draws it (render/operation);
// this replays it hop by hop, and lets the reader click, drag and zoom.

import { button, hasChanged, make } from "./dom.js";

const { CSS, DOMPoint, matchMedia } = globalThis;

const REPLAY_MS = 4000; // at most, unless the user set a speed
const HOP_MS = 700; // at most
const RETURN_MS = 400; // for the nodes' way back to the overlay
const DRAG_PX = 4; // a shorter move is a click
const MAX_ZOOM = 12;

const prefersStill = () => matchMedia("(prefers-reduced-motion: reduce)").matches;

export class Figure {
  constructor(view) {
    this.view = view;
    this.isShown = false;
    this.animations = [];
    this.element = make("div", {
      className: "p2p-figure",
      hidden: true,
      onpointerdown: (event) => this.press(event),
      onpointermove: (event) => this.move(event),
      onpointerup: (event) => this.release(event),
      onpointercancel: () => this.held = null,
      onpointerleave: () => view.player.point(null),
      onwheel: (event) => this.zoom(event),
    });
    this.bar = make("div", { className: "p2p-cost-bar" });
    const small = { className: "p2p-small", hidden: true };
    this.overlayButton = button("Overlay", "Show the route on the overlay", () => this.toggle(), small);
    this.overlayButton.classList.add("p2p-to-overlay");
    this.panelButton = button("Panel", "Show the side panel", () => this.keepPanel(this.isFolded), small);
    this.panelButton.classList.add("p2p-at-desk"); // a presentation has its own
  }

  get isReplaying() {
    return this.animations.some(({ playState }) => playState === "running");
  }

  // `parts` is null for a path without a figure. While the figure `waits`, the overlay stays.
  load(parts, isNew, waits) {
    const isChanged = parts?.route !== this.parts?.route;
    const wasReplaying = this.isReplaying;
    const wasShown = this.isShown;
    if (isNew || waits !== this.waits) this.isSuspended = waits;
    Object.assign(this, { parts, waits });
    this.bar.innerHTML = parts?.bar ?? "";
    if (isChanged) {
      // Each view needs arrowheads of its own: those of a hidden view are not drawn.
      this.element.innerHTML = parts?.route.replaceAll("p2p-tip-", `p2p-tip-${this.view.me}-`) ?? "";
      this.svg = this.element.firstElementChild;
      this.shown = this.held = null;
    }
    this.update();
    if (!this.isShown || !wasShown || this.view.player.isStepping) return;
    // A replay goes on with the new picture, or a loop of calls would show only beginnings.
    if (wasReplaying) this.replay(this.beganAt);
    else if (isNew) this.replay();
  }

  toggle() {
    this.isWanted = !this.isShown;
    this.suspend(false);
  }

  // Gives way to the overlay, until the next operation.
  suspend(isSuspended = true) {
    this.isSuspended = isSuspended;
    this.update();
  }

  // Another moment, another style, a link and a message can be seen only on the overlay.
  followSettings() {
    const { settings, selection } = this.view;
    const before = this.settings;
    this.settings = { ...settings };
    const differs = (name) => before && String(before[name]) !== String(settings[name]);
    if (differs("at_s")) this.isSuspended = settings.at_s !== null || this.waits;
    if (["color_by", "size_by", "kinds"].some(differs) || selection.link || selection.message) this.isSuspended = true;
    this.update();
  }

  // The picture is of the past, so it names a fault that it cannot show.
  onFrame({ notes }) {
    const { view } = this;
    const later = this.isShown && notes.findLast(({ at_s }) => at_s > view.player.hops.at(-1).at_s);
    if (later) view.say(`Latest change after this call: ${later.text}. Overlay shows the cluster as it is now.`);
  }

  keepPanel(isKept) {
    this.isPanelKept = isKept;
    if (!isKept) this.view.select(null);
    this.update();
  }

  update() {
    const { view, parts } = this;
    const isShown = Boolean(parts && (this.isWanted ?? parts.is_preferred) && !this.isSuspended);
    this.isFolded = isShown && !this.isPanelKept && !Object.keys(view.selection).length;
    view.root.classList.toggle("p2p-with-figure", isShown);
    view.root.classList.toggle("p2p-folded-side", this.isFolded);
    if (hasChanged(this.panelButton, [!parts, isShown, this.isFolded])) {
      Object.assign(this.overlayButton, { hidden: !parts, ariaPressed: !isShown });
      Object.assign(this.panelButton, { hidden: !isShown, ariaPressed: !this.isFolded });
    }
    if (isShown !== this.isShown) {
      this.isShown = isShown;
      if (isShown) this.enter();
      else this.leave();
    }
    this.mark();
  }

  enter() {
    const { player, pulses } = this.view;
    this.element.hidden = false;
    pulses.live = [];
    this.stop();
    if (player.isStepping) player.show(player.count);
    else player.begin();
  }

  leave() {
    this.stop();
    this.view.changed.all = true;
    this.view.wake();
    const hide = () => this.element.hidden = !this.isShown;
    if (!this.svg || prefersStill()) return hide();
    const timing = { duration: RETURN_MS, easing: "ease-in-out" };
    this.animations = [...this.waysHome()].map(([node, transform]) => node.animate({ transform }, timing));
    const fading = this.element.animate({ opacity: [1, 0.9, 0] }, timing);
    fading.onfinish = fading.oncancel = hide;
    this.animations.push(fading);
  }

  // For each node, the transform that takes it to its place on the overlay.
  waysHome() {
    const { stage, holder } = this.view;
    const { left, top } = holder.getBoundingClientRect();
    const toSheet = this.svg.getScreenCTM()?.inverse();
    return new Map(
      this.all("[data-node]").map((node) => {
        const place = stage.at(node.dataset.node);
        if (!place || !stage.hasSize) return [node, "none"];
        const onCanvas = stage.network.canvasToDOM(place);
        const home = new DOMPoint(left + onCanvas.x, top + onCanvas.y).matrixTransform(toSheet);
        const [x, y] = node.dataset.at.split(" ");
        return [node, `translate(${home.x - x || 0}px, ${home.y - y || 0}px)`];
      }),
    );
  }

  // Nodes glide in from the overlay hop by hop, and an arrow appears as its node lands.
  replay(beganAt = performance.now()) {
    this.stop();
    if (prefersStill()) return;
    this.beganAt = beganAt;
    const elements = this.all("[data-hop]");
    const beats = 1.5 + Math.max(...elements.map(({ dataset }) => dataset.hop));
    const duration = (this.parts.replay_ms ?? Math.min(HOP_MS * beats, REPLAY_MS)) / beats;
    const ways = this.waysHome();
    const passed = performance.now() - beganAt;
    this.animations = elements.map((element) => {
      const transform = ways.get(element);
      const from = transform ? { transform, opacity: 0.15 } : { opacity: 0 };
      const delay = (Number(element.dataset.hop) + (transform ? 0 : 0.5)) * duration - passed;
      return element.animate([{ ...from, offset: 0 }], { duration, delay, easing: "ease-in-out", fill: "backwards" });
    });
  }

  stop() {
    for (const animation of this.animations.splice(0)) animation.cancel();
  }

  // Shows the reader's step and selection, and which nodes are dead by now.
  mark() {
    if (!this.isShown || !this.svg) return;
    const { player, selection, pointed, film } = this.view;
    const { current } = player;
    const last = player.isStepping ? player.count : Infinity;
    const chosen = [selection.node, ...pointed, current?.source, current?.target];
    const dead = film.latest.names("dead");
    if (!hasChanged(this, [last, current?.number, chosen, dead])) return;
    if (player.isStepping) this.stop();
    for (const { classList, dataset } of this.all("[data-hop]")) {
      const step = Number(dataset.step);
      classList.toggle("p2p-later", step > last);
      classList.toggle("p2p-current", dataset.node ? chosen.includes(dataset.node) : step === current?.number);
      classList.toggle("p2p-down", dead.includes(dataset.node));
    }
  }

  // The color of a node where it first appears.
  fillOf(name) {
    const spots = this.all(`[data-node="${CSS.escape(name)}"]`);
    const [first] = spots.sort((a, b) => (a.dataset.step ?? 0) - (b.dataset.step ?? 0));
    return first && [...first.querySelectorAll("circle, rect")].at(-1).getAttribute("fill");
  }

  all(selector) {
    return [...this.svg.querySelectorAll(selector)];
  }

  press({ target, clientX, clientY, pointerId, button }) {
    if (button) return;
    this.held = { part: target.closest("[data-hop]"), x: clientX, y: clientY };
    this.element.setPointerCapture(pointerId);
  }

  move({ target, clientX, clientY }) {
    const { held, svg, view } = this;
    if (!held) return view.player.point(this.stepOf(target.closest("[data-step]:not([data-node])")));
    if (!held.isDragged && Math.hypot(clientX - held.x, clientY - held.y) < DRAG_PX) return;
    const scale = svg.getScreenCTM().a;
    const shift = [(clientX - held.x) / scale, (clientY - held.y) / scale];
    Object.assign(held, { x: clientX, y: clientY, isDragged: true });
    if (held.part?.dataset.node) return this.drag(held.part, shift);
    svg.viewBox.baseVal.x -= shift[0];
    svg.viewBox.baseVal.y -= shift[1];
  }

  // A link is one cubic curve: its first two points follow its source, and the others its target.
  drag(node, shift) {
    const { spot } = node.dataset;
    node.shift = shift.map((part, axis) => part + (node.shift?.[axis] ?? 0));
    node.setAttribute("transform", `translate(${node.shift})`);
    for (const path of this.all(`[data-from="${spot}"] path, [data-to="${spot}"] path`)) {
      const { from, to } = path.parentNode.dataset;
      const numbers = path.getAttribute("d").match(/[-\d.e]+/g).map(Number);
      const moved = numbers.map((value, i) => ((i < 4 ? from : to) === spot ? value + shift[i % 2] : value));
      path.setAttribute("d", `M${moved.slice(0, 2)} C${moved.slice(2)}`);
    }
  }

  release() {
    const { held, view } = this;
    this.held = null;
    if (!held || held.isDragged) return;
    const name = held.part?.dataset.node;
    const step = this.stepOf(held.part);
    if (step && !name) view.player.openHop(step);
    else view.select(name ?? null);
  }

  // Null also for a message beyond those that the player holds.
  stepOf(part) {
    const step = Number(part?.dataset.step);
    return step <= this.view.player.hops.length ? step : null;
  }

  zoom(event) {
    event.preventDefault();
    const { svg } = this;
    const box = svg.viewBox.baseVal;
    const whole = Number(svg.getAttribute("width"));
    const width = Math.min(whole, Math.max(whole / MAX_ZOOM, box.width * 1.15 ** Math.sign(event.deltaY)));
    const factor = width / box.width;
    const { x, y } = new DOMPoint(event.clientX, event.clientY).matrixTransform(svg.getScreenCTM().inverse());
    const corner = width === whole ? [0, 0] : [x - (x - box.x) * factor, y - (y - box.y) * factor];
    svg.setAttribute("viewBox", [...corner, width, box.height * factor].join(" "));
  }
}
