// Player: a path on the overlay, step by step or in its own time, with a caption for each step.

import { changesSince } from "./modules/calls.js";
import { costDetails, costText, dimOthers, styleOf } from "./modules/operation.js";
import { closePacket, openPacket } from "./modules/packet.js";
import { lostAt } from "./modules/partition.js";
import { Pictures } from "./modules/pictures.js";
import { Route } from "./modules/route.js";
import { writeSentence } from "./modules/sentence.js";
import { SpaceTime } from "./modules/space_time.js";

const HOVER_PX = 7; // how near the pointer must be to a hop
const SHORTEST_HOP_MS = 250;
const ROUTE_MS = 3500, ROUTE_STEP_MS = 300; // the replay of a route takes at most this, in all and for each step
const MAX_NUMBERED = 40; // hops up to which each has its number on it
const RECEDED = 0.3; // the opacity of an arrow that gives way to the route to the result
const MAX_THICK = 24; // arrows of a route up to which all are thick
const NUMBER_SHARES = [0.72, 0.62, 0.52, 0.82, 0.42, 0.32]; // where along a hop its number may stand
const BEND = 0.45; // how far a hop bends toward the middle of a circle
const ASIDE_PX = 48; // how far a named arrow bends to its side
const prefersStill = () => matchMedia("(prefers-reduced-motion: reduce)").matches;
const KEY_AWAY = 1.16; // how far from the middle the key is, if nodes stand on a circle

class Player {
  constructor(view) {
    this.view = view;
    this.hops = [];
    this.path = []; // the hops that are drawn, with their times on the page's clock
    this.momentStep = null; // the step at which the time slider stands, if that is within the call
    this.pictures = new Pictures();
    this.involved = new Set();
    this.counter = make("span", { className: "p2p-badge" });
    this.caption = make("span", { className: "p2p-told" });
    this.diagram = new SpaceTime(this);
    this.costLine = make("strong", { className: "p2p-cost" });
    const small = (text, title, act) => button(text, title, act, { "aria-label": title, className: "p2p-small" });
    this.element = make("div", { className: "p2p-row p2p-path", role: "group", "aria-label": "Path", hidden: true },
      ...this.stepButtons = [small("‹", "Previous step of the path", () => this.step(-1)), small("›", "Next step of the path", () => this.step(1))],
      this.counter, this.caption, this.costLine, ...view.figure.sizeButtons.map(([, element]) => element), view.figure.panelButton,
      this.packetButton = small("Packet", "Show the packet of this step", () => this.openHop(this.count || 1)),
      this.opener = small("Diagram", "Show the space-time diagram", () => this.openDiagram(this.diagram.element.hidden)),
      this.replayButton = small("Replay", "Replay the path", () => this.begin()), small("Clear", "Clear the path", () => this.clear()));
    view.holder.addEventListener("pointermove", (event) => this.point(this.hopAt(event.offsetX, event.offsetY)));
    view.holder.addEventListener("pointerleave", () => this.point(null));
  }

  get isBusy() { return this.path.some((hop) => hop.moving); }

  get isFollowing() { return Boolean(this.cost) && this.hops.length > 0; }

  // Whether the operation has yet to return.
  get isPending() { return this.cost?.result_s === null; }

  get hasPackets() { return this.isFollowing && this.message === this.view.played && this.view.about.can.includes("hop"); }

  // Whether the headline is about a call, which may have sent nothing.
  get hasCall() { return Boolean(this.route || this.cost); }

  get isOvertaken() { return Boolean(this.since) && this.view.about.can.includes("work"); }

  // Whether a demo's message in flight is like none of the call's.
  isOfWorkload({ source, target, label }) {
    return this.view.about.can.includes("work") && !this.hops.some((hop) => hop.source === source && hop.target === target && hop.label === label);
  }

  // Other traffic would hide the picture of an operation, and is of another time than its steps.
  // But after a fault, the reader of a demo wants to see how its nodes react.
  get hidesTraffic() {
    const { figure, isLive } = this.view, { isOvertaken } = this;
    return !this.isAtRest || (this.hops.length > 0 && (figure.isShown || this.pictures.isOfOperation) && isLive && !isOvertaken);
  }

  // The sentence, with what has happened to the cluster since, and a later call that sent nothing.
  get summary() {
    if (this.momentStep === null) return [this.sentence, this.since, this.cost && this.view.silentLine].filter(Boolean).join(" ");
    const { origin, title = "The path", returned_s, outcome } = this.message;
    if (returned_s !== null && returned_s <= this.view.moment) return `${outcome} Its messages go on.`;
    return `${origin ? `${origin}'s ` : ""}${title} is under way. ${this.hops[this.momentStep - 1]?.caption ?? ""}`.trim();
  }

  // The hop that the reader has stepped to or points at.
  get current() { return this.hops[(this.pointed ?? (this.isStepping ? this.count : 0)) - 1]; }

  // Whether the path is over, so that the picture is of the present again.
  get isAtRest() { return this.shownStep === null; }

  // The step that the whole picture shows: the last one that has arrived, with all before it.
  get shownStep() {
    if (!this.hops.length) return null;
    if (this.momentStep !== null) return this.momentStep;
    if (this.isStepping) return this.count;
    const moving = this.path.findIndex((hop) => hop.moving && hop.ok);
    return moving < 0 ? null : moving;
  }

  // The time of the run at that step.
  get at_s() {
    const step = this.shownStep, hop = this.hops[step - 1];
    return step === null || this.momentStep !== null ? null : hop ? hop.at_s + (hop.ok ? hop.took_s : 0) : this.hops[0].at_s;
  }

  // The protocol's drawing of that step; null if the scene's own looks apply.
  get picture() {
    const { pictures } = this;
    if (!this.isAtRest) return pictures.at(this.shownStep);
    return pictures.isOfOperation ? pictures.outcome : null;
  }

  // Ends a replay or the stepping, for the time slider to take over.
  rest() {
    if (!this.isAtRest && this.momentStep === null) this.show(this.hops.length, false, false);
  }

  // Shows the call as far as it had come at the moment of the slider; all of it for null.
  seek(step) {
    if (step === this.momentStep) return;
    this.show(step ?? this.hops.length, false, false);
    this.setMomentStep(step);
    this.say(this.count);
  }

  // Before its end, neither the result of a call nor its cost is known.
  setMomentStep(step) {
    if (step === this.momentStep) return;
    this.momentStep = step;
    const { view, message: { route } } = this;
    this.route = route && new Route(route, step);
    this.costLine.hidden = !this.cost || step !== null;
    view.root.classList.toggle("p2p-under-way", step !== null);
    view.changed.all = true;
  }

  // Follows the scene; the names in the sentence have their nodes' colors.
  update() {
    const { view, since: before } = this;
    this.since = this.message ? changesSince(this.message, view.frozen ?? view.film.latest) : "";
    if (this.since && this.since !== before) this.rest(); // a step shows the past, which would hide the news
    this.say(this.count);
  }

  replayOnce() {
    // In virtual time, the reader delivers and drops an operation's messages as they come.
    const isDelivered = this.isGrowing && (this.message.is_action || this.isPending) && this.view.timeline.hasClock;
    if (!this.isReplayed && !isDelivered && !this.isStepping && !(this.route && prefersStill())) this.begin();
  }

  // A path without hops clears the last one. With a cost it is an operation's messages, which
  // grow until it is complete. Only news is replayed.
  play(message, isNews) {
    const { hops, speed, has_speed, title, step, key, key_at, cost, pictures, sentence, figure, route, operation, is_action, is_attack, notes = [], is_complete = true } = message;
    this.setMomentStep(null);
    if (this.hops.length && !hops.length && !cost) this.view.drawing.clearTrails();
    this.message = message;
    this.since = changesSince(message, this.view.frozen ?? this.view.film.latest);
    const { view } = this, isNew = !operation || operation !== this.operation;
    const stepped = step ? 0 : !isNew && this.isStepping ? Math.min(this.count, hops.length) : null;
    const beganAt = !isNew && this.isBusy ? this.beganAt : null;
    view.changed.all ||= Boolean(route) !== Boolean(this.route); // the links give way to it
    for (const name of Object.keys({ ...this.route?.fills, ...route?.fills })) view.changed.nodes.add(name);
    this.route = route && new Route(route);
    this.isAttack = Boolean(is_attack);
    this.hasSpeed = has_speed;
    this.isReplayed &&= !isNew;
    if (isNew && operation) view.joined.clear();
    Object.assign(this, { hops, speed, title, key, keyAt: key_at ?? undefined, cost, sentence, operation, path: [], pointed: null, isGrowing: !is_complete });
    this.showsFlights = !is_complete; // or once the reader steps through virtual time
    this.pictures = new Pictures(pictures);
    this.involved = new Set(hops.flatMap((hop) => [hop.source, hop.target]));
    this.element.hidden = !hops.length && !cost;
    this.costLine.hidden = !cost;
    this.packetButton.hidden = !this.hasPackets;
    for (const element of [...this.stepButtons, this.opener, this.replayButton]) element.hidden = !hops.length && is_complete;
    if (isNews && isNew && operation && !is_action && view.about.live) view.say(""); // it was about something earlier
    if (is_action && message.outcome && view.said === message.outcome) view.say(""); // the headline has it now
    if (isNew) closePacket(this.view);
    const [amount, ...bytes] = cost ? costText(cost, is_complete).split(/(?=;)/) : [""];
    this.costLine.replaceChildren(amount, make("span", {}, ...bytes));
    this.costLine.title = cost && is_complete ? costDetails(is_attack ? { ...cost, result_s: null } : cost, notes) : "";
    this.show(stepped ?? hops.length, false, stepped !== null);
    view.figure.load(figure ?? null);
    if (beganAt) this.begin(beganAt);
    else if (isNews) this.replayOnce();
    this.openDiagram(hops.length > 0 && !isNew && !this.diagram.element.hidden);
    view.drawing.isUnpainted = true; // painted in the next frame, after the fills
    this.view.wake();
  }

  openDiagram(isOpen) {
    this.diagram.element.hidden = !isOpen;
    this.opener.setAttribute("aria-pressed", isOpen);
    this.view.figure.update();
    this.diagram.draw();
  }

  // Highlights a hop, by its number, in the graph and in the diagram.
  point(number) {
    if (number === this.pointed) return;
    this.pointed = number;
    this.say(this.count);
    this.view.wake();
  }

  // Goes to a step, and shows its message with the headers if it is one of an action.
  async openHop(number) {
    this.show(number);
    if (!this.hasPackets) return;
    const { label, source, target } = this.hops[number - 1], answer = await this.view.ask("hop", { number });
    openPacket(this.view, `${label}: ${source} → ${target}`, answer.ok ? answer.value : { note: answer.error });
  }

  // The hops that have an arrow at this step: of a route only its own, and those on their way.
  get arrows() {
    if (!this.route) return this.path;
    const last = this.shownStep ?? Infinity, fixed = this.route.arrows.filter(({ number }) => number <= last);
    return [...fixed, ...this.path.filter((hop) => hop.moving)];
  }

  hopAt(x, y) {
    const layer = this.view.pulses;
    let found = null, reach = HOVER_PX;
    for (const hop of layer.half && this.path.length && !this.view.stage.hovered ? this.arrows : []) {
      const ends = this.endsOf(layer, hop), at = ends && hop.number <= this.hops.length && ((share) => this.along(layer, ends, share * (lostAt(this.view, hop) ?? 1)));
      const samples = at ? 2 * Math.hypot(ends[2] - ends[0], ends[3] - ends[1]) / HOVER_PX : 0;
      for (let sample = 1; sample < samples; sample++) {
        const [along, over] = at(sample / samples), far = Math.hypot(along - x, over - y);
        if (far < reach) [found, reach] = [hop.number, far];
      }
    }
    return found;
  }

  // A route goes step by step, since its few long waits would hide all else.
  begin(now = performance.now()) {
    const first_s = this.hops.reduce((first, hop) => Math.min(first, hop.at_s), Infinity);
    const step_ms = Math.min(ROUTE_STEP_MS, ROUTE_MS / this.hops.length);
    const timing = (hop, place) => (this.route && !this.hasSpeed ? [place * step_ms, Math.max(step_ms, SHORTEST_HOP_MS)]
      : [(1000 * (hop.at_s - first_s)) / this.speed, Math.max((1000 * hop.took_s) / this.speed, SHORTEST_HOP_MS)]);
    this.setMomentStep(null);
    this.caption.removeAttribute("role"); // a screen reader could not keep up
    this.path = this.hops.map((hop, place) => {
      const [after_ms, lasts_ms] = timing(hop, place);
      return this.drawn(hop, now + after_ms, lasts_ms);
    });
    this.beganAt = now;
    this.isReplayed = true;
    this.isStepping = false;
    this.say(0);
    this.view.wake();
  }

  drawn(hop, began, lasts_ms) {
    return { ...hop, depth: hop.depth || 1, began, lasts_ms, moving: true };
  }

  // From the end, a step forward starts over.
  step(by) {
    this.show(this.count + by > this.hops.length ? 1 : Math.max(this.count + by, 0), by > 0);
    if (this.count && this.view.root.querySelector(".p2p-opened")) this.openHop(this.count);
  }

  show(count, moves, isStepping = true) {
    const now = performance.now();
    this.setMomentStep(null);
    this.caption.setAttribute("role", "status");
    this.path = this.hops.slice(0, count).map((hop, place) => this.drawn(hop, moves && place === count - 1 ? now : now - 1e6, 400));
    for (const hop of this.path) hop.moving = hop.began === now;
    this.isStepping = isStepping;
    this.say(count);
    this.view.wake();
  }

  say(count) {
    const step = this.pointed ?? count, hop = this.hops[step - 1];
    this.count = count;
    setText(this.counter, this.hops.length ? `${this.title}: step ${step} of ${this.hops.length}` : this.title ?? "");
    const tellsResult = this.sentence && !this.pointed && (this.isAtRest || this.momentStep !== null || (this.route && !this.isStepping));
    writeSentence(this.caption, tellsResult ? this.summary : hop ? hop.caption || `${hop.source} to ${hop.target}` : "", this.view);
    this.view.figure.mark();
  }

  paint(context, layer, now) {
    const begun = this.path.filter((hop) => now >= hop.began), { looks } = this.view;
    if (!this.isStepping && this.path.length && begun.length !== this.count) this.say(begun.length);
    const current = this.pointed ? this.drawn(this.hops[this.pointed - 1], -Infinity, 1) : this.isStepping ? this.path.at(-1) : null;
    this.diagram.mark(begun.length, current?.number, current ? [current.source, current.target] : [this.view.stage.hovered]);
    const wasBusy = this.isBusy;
    for (const hop of begun) hop.moving = now - hop.began < hop.lasts_ms;
    if (wasBusy) {
      this.view.figure.mark();
      this.view.wake(); // for the picture of the step that has just arrived
    }
    if (this.isFollowing && !this.route && !this.view.scene.looks.size) dimOthers(context, layer, this.involved, looks.inks.paper);
    const [muted, others] = [true, false].map((is) => begun.filter((hop) => Boolean(styleOf(hop).isMuted) === is));
    const arrows = this.route ? this.arrows.filter((hop) => !(hop.began > now)) : [...muted, ...others];
    for (const hop of [...arrows, ...(current ? [current] : [])]) {
      const ends = this.endsOf(layer, hop), share = hop.moving ? Math.min(1, (now - hop.began) / hop.lasts_ms) : 1;
      context.globalAlpha = current && hop !== current ? 0.3 : hop.recedes ? RECEDED : styleOf(hop).isMuted && !current && !this.route ? 0.55 : 1;
      if (ends) this.paintHop(context, layer, hop, ends, share, hop === current);
    }
    context.globalAlpha = 1;
    for (const name of current?.returned ?? []) layer.ring(context, name, this.color(current), 2.5, [4, 3]);
    if (this.route) for (const hop of arrows.toSorted((a, b) => Boolean(b.leads) - Boolean(a.leads))) if (hop.began === undefined && hop.label) this.paintNumber(context, layer, hop, hop.label);
    if (!this.route && begun.length <= MAX_NUMBERED) for (const hop of begun) this.paintNumber(context, layer, hop, String(hop.number));
    const key = this.hops.length && this.key && !this.view.drawing.axis && layer.at(THE_KEY);
    if (!key) return;
    context.fillStyle = looks.colors.key;
    context.beginPath();
    outline(context, "cross", ...this.beyondNames(layer, key), 5);
    context.fill();
  }

  color(hop) {
    const { looks } = this.view, { isFailed, isMuted } = styleOf(hop);
    if (this.route?.namedColor(hop)) return this.route.namedColor(hop);
    if (isFailed || (isMuted && !(hop.leads && this.route))) return isFailed ? looks.colors.failed : looks.colors.roles.wasted;
    if (hop.role === "answer" || (hop.leads && this.route)) return looks.colors.roles.result;
    return looks.colors.roles[["back", "again"].includes(hop.role) ? "other" : "useful"];
  }

  paintHop(context, layer, hop, ends, share, isCurrent) {
    const { dashes, width } = styleOf(hop.name && hop.ok ? { ok: true } : hop);
    const [x1, y1, x2, y2] = ends, [bent_x, bent_y] = this.bend(layer, ends);
    // From rim to rim, so that many arrows do not hide the color of their node.
    const length = Math.hypot(x2 - x1, y2 - y1), start = Math.min(0.3, layer.radius(hop.source) / length);
    const cut = lostAt(this.view, hop);
    const reach = Math.max(start, share * (cut ?? Math.max(0.5, 1 - (layer.radius(hop.target) + 3) / length)));
    const [x, y] = this.along(layer, ends, reach);
    const by = between([...between([x1, y1, bent_x, bent_y], reach), x, y], start / reach);
    context.strokeStyle = context.fillStyle = this.color(hop);
    const count = (this.route ? this.route.byName.get(hop.name ?? "") ?? this.route.arrows : this.hops).length;
    context.beginPath();
    context.moveTo(...this.along(layer, ends, start));
    context.quadraticCurveTo(...by, x, y);
    if (hop.leads) {
      Object.assign(context, { strokeStyle: `${this.view.looks.colors.roles.result}70`, lineWidth: 9 });
      context.stroke();
      context.strokeStyle = context.fillStyle;
    }
    context.lineWidth = isCurrent ? 3.5 : Math.max(width, this.route ? 0.7 : 0) * (hop.leads || (!hop.recedes && count <= (this.route ? MAX_THICK : MAX_NUMBERED)) ? 2.5 : 1.5);
    context.setLineDash(dashes);
    context.stroke();
    context.setLineDash([]);
    if (cut === undefined || share < 1) return arrowhead(context, x, y, Math.atan2(y - by[1], x - by[0]), 4 * context.lineWidth + 1);
    context.fillStyle = this.view.looks.inks.danger;
    context.beginPath();
    outline(context, "cross", x, y, 3);
    context.fill();
  }

  // The two points of a hop, and how far it bends to its side.
  endsOf(layer, { source, target, number }) {
    const ends = layer.ends(source, target);
    return ends && [...ends, this.route?.bent.has(number) ? ASIDE_PX : 0];
  }

  bend(layer, ends) {
    const [x1, y1, x2, y2, aside = 0] = ends, [x, y] = this.inward(layer, ends);
    const share = aside / (Math.hypot(x2 - x1, y2 - y1) || 1);
    return [x - share * (y2 - y1), y + share * (x2 - x1)];
  }

  // Inward on a circle, as in stills, or neighbors would hide it.
  inward(layer, [x1, y1, x2, y2]) {
    if (this.view.drawing.axis) return this.view.drawing.bend(layer, [x1, y1, x2, y2]);
    const [middle_x, middle_y] = layer.toPage({ x: 0, y: 0 }), rim = SCALE * layer.scale;
    const isOnRim = (x, y) => Math.abs(Math.hypot(x - middle_x, y - middle_y) - rim) < 1;
    const bend = isOnRim(x1, y1) && isOnRim(x2, y2) ? BEND * Math.min(1, Math.hypot(x2 - x1, y2 - y1) / rim) : 0;
    return between([(x1 + x2) / 2, (y1 + y2) / 2, middle_x, middle_y], bend);
  }

  along(layer, ends, share) {
    const [x1, y1, x2, y2] = ends, [x, y] = this.bend(layer, ends), left = 1 - share;
    const mix = (from, by, to) => left * left * from + 2 * left * share * by + share * share * to;
    return [mix(x1, x, x2), mix(y1, y, y2)];
  }

  // The names of a circle's nodes stand where its key would be: it moves beyond them.
  beyondNames(layer, [x, y]) {
    const [middle_x, middle_y] = layer.toPage({ x: 0, y: 0 });
    const far = Math.hypot(x - middle_x, y - middle_y), rim = SCALE * layer.scale;
    if (Math.abs(far - KEY_AWAY * rim) > 1) return [x, y];
    const [across, down] = [(x - middle_x) / far, (y - middle_y) / far], out = rim + 34 + 16 * Math.abs(across);
    return [clamp(middle_x + across * out, 8, 2 * layer.half.x - 8), clamp(middle_y + down * out, 8, 2 * layer.half.y - 8)];
  }

  paintNumber(context, layer, hop, text) {
    const ends = this.endsOf(layer, hop), { inks } = this.view.looks;
    if (!ends || hop.moving || hop.role === "back") return;
    const reach = lostAt(this.view, hop) ?? 1;
    const spot = layer.room.find(NUMBER_SHARES.map((share) => this.along(layer, ends, share * reach)), [17, 17]);
    if (!spot) return;
    const [x, y] = spot;
    Object.assign(context, { fillStyle: inks.paper, strokeStyle: this.color(hop), lineWidth: 1.5 });
    context.beginPath();
    context.arc(x, y, 8, 0, 7);
    context.fill();
    context.stroke();
    Object.assign(context, { fillStyle: inks.ink, font: `10px ${FONT}`, textAlign: "center", textBaseline: "middle" });
    context.fillText(text, x, y + 0.5);
  }

  legend() {
    const { looks } = this.view;
    const key = this.hops.length && this.key && !this.view.drawing.axis && this.view.stage.at(THE_KEY) ? [["cross", looks.colors.key, this.key]] : [];
    const cut = this.arrows.some((hop) => lostAt(this.view, hop)) ? [["cross small", looks.inks.danger, "stopped by the partition"]] : [];
    if (this.route) return [...looks.routeRows(this.view.scene), ...cut, ...key];
    const styled = new Map(this.path.map((hop) => [styleOf(hop).legend, hop]));
    styled.delete(undefined);
    const others = [...[...styled].map(([[mark, text], hop]) => [mark, this.color(hop), text]), ...cut, ...key];
    return this.hops.length ? [["line", looks.colors.roles.useful, "route"], ...others] : others;
  }

  // The latest call is cleared in every view of the cluster, and in those that open later.
  clear() {
    const { view, message } = this;
    if (message === view.played) {
      view.played = { hops: [], number: message.number };
      view.port.send({ type: "clear" });
    }
    if (!view.isPresent) view.drawnCalls.forget(message);
    this.play({ hops: [] });
    view.holder.focus();
  }
}
