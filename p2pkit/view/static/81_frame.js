// What stands around the drawing: built when the film and vis-network are there, and again
// for another cluster.

import { Drawing } from "./modules/drawing.js";
import { Figure } from "./modules/figure.js";
import { Header } from "./modules/header.js";
import { distinctRows } from "./modules/legend.js";
import { isCut, paintSides } from "./modules/partition.js";
import { leaveWheelToPage } from "./modules/wheel.js";

const LASTING_CLASSES = ["p2pkit", "p2p-presenting", "p2p-with-side"]; // the others belong to one scene
// A running cluster's view keeps room for the sentences of an action, so that the drawing holds still.
const LIVE_SUMMARY = "Click a node to see its state, or to kill it.";
const RECORDING_HINTS = ["Press Play, or drag the time slider.", "Press Step to read one message after the other.", "Click a node to see its tables."];

Object.assign(View.prototype, {
  build(vis) {
    this.looks = new Looks(this.about.palette, this.theme, this.colors);
    this.drawing = this.looks.drawing = new Drawing(this);
    this.holder = make("div", { className: "p2p-canvas", tabIndex: 0, role: "img" });
    this.place = make("div", { className: "p2p-place" }, this.holder);
    const parts = {
      header: Header, toolbar: Toolbar, actions: Actions, history: History, conditions: Conditions, display: Display,
      timeline: Timeline, panel: Panel, pieces: Pieces, bars: Bars, blocks: Blocks, meters: Meters, figure: Figure,
    };
    this.parts = Object.entries(parts).map(([name, Part]) => (this[name] = new Part(this)));
    this.player = new Player(this);
    this.picker = new Picker(this);
    this.arrange();
    this.guide?.arrange();
    this.stage = new Stage(vis, this.holder, this.model, this.looks);
    this.pulses = new Pulses(this);
    this.labels = new Labels(this);
    this.place.append(this.picker.sheet);
    this.listen();
    this.resume();
    this.say(this.said ?? "");
    if (this.isPresent || !this.played.operation) this.player.replayOnce();
    if (!this.said) this.saySilentCall();
    this.guide?.update();
    if (this.about.autoplay && this.film.frames.length && !matchMedia("(prefers-reduced-motion: reduce)").matches) this.timeline.loop();
    if (this.refocus) this.root.querySelector(`[aria-label="${this.refocus}"]`)?.focus();
  },

  arrange() {
    this.hintList = make("ol", { className: "p2p-hints" });
    this.hints = section("Try this", true, this.hintList);
    this.hints.className = "p2p-try";
    this.legend = make("div", { className: "p2p-legend" });
    this.caption = make("span", { className: "p2p-caption" });
    this.status = make("p", { className: "p2p-status", role: "status" });
    this.summary = make("p", { className: "p2p-summary", textContent: this.about.summary || (this.about.can.includes("kill") ? LIVE_SUMMARY : "") });
    this.ticker = make("p", { className: "p2p-ticker" });
    this.faults = make("div", { className: "p2p-faults" });
    this.place.append(this.faults, this.notice);
    this.side = make("div", { className: "p2p-side" }, this.hints, this.toolbar.element, this.panel.head, this.actions.element, this.panel.tables.element,
      this.panel.flights.element, this.history.element, this.conditions.element, this.display.element);
    // It does not fold away under the hands of a reader who uses its controls.
    this.side.addEventListener("click", ({ target }) => target.closest(".p2p-close") || this.panel.isReading(target) || this.figure.keepPanel(true));
    const stage = make("div", { className: "p2p-stage" }, this.place, this.figure.element, this.pieces.element, this.bars.element, this.blocks.element, this.player.diagram.element);
    const story = make("div", { className: "p2p-story" }, this.summary, this.picker.element, this.player.element, this.ticker, this.status);
    const foot = make("div", { className: "p2p-foot", tabIndex: 0, role: "group", "aria-label": "Legend" }, this.legend, this.caption, this.figure.bar);
    this.root.replaceChildren(this.header.element, this.meters.element,
      make("div", { className: "p2p-middle" }, story, stage, this.timeline.element, this.side, foot));
  },

  // The whole film is new: draw what it shows now.
  resume() {
    this.stage.setPlaces(this.places);
    this.looks.messages = this.colors;
    this.pulses.clear();
    this.pulses.setFlights(this.about);
    this.follow();
    this.drawAll();
    this.fit();
    this.panel.refresh();
  },

  fit() {
    if (!this.isMoved) this.stage?.fit(this.scale, this.labels?.margins());
  },

  retheme() {
    if (!this.stage) return;
    this.looks.retheme();
    this.player.diagram.draw();
    this.drawing.update();
    this.guide?.update();
    this.changed.all = true;
    this.stage.redraw();
    this.chrome();
    this.wake();
  },

  listen() {
    const { stage, stage: { network }, holder } = this;
    const hover = (name) => { stage.hovered = name; this.labels.paint(); this.figure.mark(); };
    network.on("click", (event) => this.onClick(event));
    network.on("hoverNode", ({ node }) => hover(node));
    network.on("blurNode", () => hover(null));
    network.once("afterDrawing", () => { this.root.dataset.drawn = "yes"; });
    network.on("beforeDrawing", (context) => paintSides(context, this));
    network.on("afterDrawing", () => { this.labels.paint(); this.wake(); });
    network.on("zoom", () => { this.isMoved = true; });
    network.on("dragEnd", ({ nodes }) => { this.isMoved ||= !nodes.length; });
    leaveWheelToPage(this.place);
    leaveWheelToPage(this.figure.element);
    holder.addEventListener("keydown", (event) => this.onKey(event));
    holder.addEventListener("pointermove", ({ offsetX: x, offsetY: y }) => {
      holder.style.cursor = stage.hovered || this.messageAt({ x, y }) || (this.player.pointed && this.player.hasPackets) ? "pointer" : "";
    });
    const refresh = () => {
      stage.resize();
      this.fit();
      this.retheme();
    };
    this.sizes = new ResizeObserver(refresh);
    this.sizes.observe(holder);
    this.sizes.observe(this.faults); // names in a presentation make room for it
    // vis-network skips a frame while it is hidden. JupyterLab hides it for less than a frame
    // after a change of theme, which the observer does not notice.
    network.on("initRedraw", () => {
      if (!stage.hasSize) requestAnimationFrame(() => this.stage?.hasSize && refresh());
    });
  },

  messageAt({ x, y }, reach) {
    return this.pulses.hit({ x: x / this.scale, y: y / this.scale }, reach);
  },

  // A message that flies over a node does not take the node's click.
  onClick({ nodes, edges, pointer, event }) {
    const { picker, timeline, scene } = this;
    this.stage.network.unselectAll();
    if (nodes.length && event.srcEvent.shiftKey && this.about.can.includes("partition")) {
      picker.toggle();
      return picker.names.has(nodes[0]) || picker.flip(nodes[0]);
    }
    const message = nodes.length && timeline.isMoving ? null : this.messageAt(pointer.DOM, nodes.length ? 4 : undefined);
    if (message) return this.selectMessage(message);
    const hop = !nodes.length && this.player.hasPackets && this.player.hopAt(pointer.DOM.x / this.scale, pointer.DOM.y / this.scale);
    if (hop) return this.player.openHop(hop);
    return this.select(nodes[0] ?? (scene.pairs.has(edges[0]) ? edges[0].replace(APART, " ") : null));
  },

  // Arrows walk through the nodes, Escape leaves them, Space plays and pauses.
  onKey(event) {
    const { picker } = this, step = { ArrowRight: 1, ArrowDown: 1, ArrowLeft: -1, ArrowUp: -1 }[event.key];
    if (step) {
      const names = [...this.stage.shown.nodes.keys()].sort();
      this.select(names.at((Math.max(names.indexOf(this.selection.node), step > 0 ? -1 : 0) + step) % names.length));
    } else if (event.key === "Escape") picker.isOn ? picker.toggle() : this.select(null);
    else if (event.key === "Enter" && picker.isOn) picker.flip(this.selection.node);
    else if (event.key === " ") this.timeline.toggle();
    else return;
    event.preventDefault();
    event.stopPropagation();
  },

  // Highlights the nodes of a table's row.
  point(names) {
    this.pointed = names;
    this.figure.mark();
    this.labels?.paint();
  },

  chrome(now = performance.now()) {
    clearTimeout(this.later);
    this.later = undefined;
    this.chromeAt = now;
    if (!this.stage) return;
    for (const part of this.parts) part.update();
    this.player.update(); // its names follow the nodes' colors
    const { ticker, live } = this.about;
    const hints = live ? this.about.hints ?? [] : RECORDING_HINTS;
    if (hasChanged(this.hintList, hints)) this.hintList.replaceChildren(...hints.map((textContent) => make("li", { textContent })));
    this.hints.hidden = !hints.length;
    setText(this.ticker, ticker && live && this.isLive ? `Workload: ${ticker.ok ? "" : "failed: "}${ticker.text}` : "");
    this.describe();
  },

  // The legend's rows come and go, and each new height would rescale the drawing. So it only grows, while its width stays.
  keepFootHeight() {
    if (this.root.classList.contains("p2p-with-bar")) return;
    const foot = this.legend.parentElement;
    foot.style.setProperty("--p2p-kept-height", `${foot.offsetWidth === this.footWidth ? foot.offsetHeight : 0}px`);
    this.footWidth = foot.offsetWidth;
  },

  describe() {
    const { scene, looks } = this;
    const own = [...looks.legend(scene, this.settings), ...this.pieces.legend(), ...this.blocks.legend()];
    // A protocol that has its own word for the caller needs no second one.
    const ofRoute = this.player.legend();
    const [, callerColor] = ofRoute.find(([, , text]) => text === "caller") ?? [];
    const ownCaller = scene.legend.is_of_operation && looks.hasRouteFills && own.find(([mark, color]) => mark === "dot" && color === callerColor);
    if (ownCaller) ownCaller[0] = "ringed";
    const rows = distinctRows([...own, ...ofRoute.filter(([, , text]) => !(ownCaller && text === "caller"))]);
    if (!this.guide && !this.player.hidesTraffic) rows.push(...looks.messageRows());
    if (this.joined.size && this.isLive) rows.push(["ring dashed", looks.colors.roles.result, "has just joined"]);
    if (hasChanged(this.legend, rows)) {
      this.keepFootHeight();
      this.legend.replaceChildren(...rows.map(([mark, color, text]) => legendRow({ mark, color, text })));
    }
    const sizes = [];
    for (const side of scene.sides().values()) sizes[side] = (sizes[side] ?? 0) + 1;
    const sides = sizes.map((size, side) => ({ mark: "side", color: looks.sideColor(side), text: `${size} ${size === 1 ? "node" : "nodes"}` }));
    if (hasChanged(this.faults, sides)) this.faults.replaceChildren(...(sides.length ? [make("strong", { textContent: "Partition" }), ...sides.map(legendRow)] : []));
    const caption = this.captionText();
    if (this.caption.textContent === caption) return;
    this.keepFootHeight();
    this.caption.textContent = caption;
    this.holder.setAttribute("aria-label", `The overlay: ${caption}. Arrow keys select a node.`);
    this.root.setAttribute("aria-label", `Live view of ${this.about.title}`);
  },

  captionText() {
    const { scene, scene: { pairs } } = this, count = (value) => value.toLocaleString("en");
    const dead = scene.names("dead").length;
    const shown = this.stage.shown.edges.size, some = shown ? `${count(shown)} of them are drawn` : "point at a node to draw its own";
    const cut = this.shores ? [...pairs.keys()].filter((key) => isCut(this.sides, ...key.split(APART))).length : 0;
    const drawn = shown + cut === pairs.size ? (cut ? `, ${count(cut)} cut` : "") : `; ${shown || scene.kinds().some((kind) => this.isKindShown(kind) && this.drawing.isLocal(kind)) ? some : "none is drawn"}`;
    const lost = dead ? `, ${dead} dead${this.settings.show_dead ? "" : " (hidden)"}` : "";
    return `${count(scene.names().length)} nodes${lost}, ${count(pairs.size)} link${pairs.size === 1 ? "" : "s"}${drawn}${this.player.route?.note ? `; ${this.player.route.note}` : ""}`;
  },

  say(text, isError = false) {
    this.said = text;
    if (!this.stage) return void (text && (this.root.textContent = text));
    this.status.textContent = text;
    this.status.classList.toggle("p2p-error", isError);
  },

  takeDown() {
    this.sizes?.disconnect();
    clearTimeout(this.later);
    this.later = undefined;
    clearTimeout(this.panel?.timer);
    this.refocus = this.header?.element.contains(document.activeElement) && document.activeElement.ariaLabel;
    this.stage?.network.destroy();
    this.stage = this.building = this.labels = null;
    this.isMoved = false;
    this.root.classList.remove(...[...this.root.classList].filter((name) => !LASTING_CLASSES.includes(name)));
    delete this.root.dataset.drawn;
  },

  close() {
    this.observer.disconnect();
    this.stopSharingKeys();
    this.guide?.close();
    this.code?.close();
    this.theme.close();
    this.presentation.close();
    this.takeDown();
  },
});
