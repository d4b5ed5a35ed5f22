// Pulses: messages on their way. They come from three places: marks of the live feed, which
// fly by the wall clock; marks of the recording, placed by the moment shown; and, in slow or
// paused virtual time, the simulator's own queue ("flights").

import { FADED } from "./modules/decorations.js";
import { lostAt } from "./modules/partition.js";

const LOST_AT = 0.6; // the share of its way after which a lost message ends, if no partition stops it
const MAX_PULSES = 1500; // drawn or waiting; further ones are left out
const SHORTEST_MS = 400, LONGEST_MS = 2500; // how long a message is seen
const MAX_STRETCH = 10; // by which the speed lengthens or shortens a live pulse
const MAX_NAMED = 16; // flights up to which each has its type written beside it
const REACH_PX = 10; // how near a click must be

const lasts_ms = (mark, speed = 1) => clamp((1000 * mark.took_s) / speed, SHORTEST_MS, LONGEST_MS);
const arrivalKey = ({ source, target }, at_s) => edgeKey(source, target, at_s.toFixed(6));

const CAUSE_S = 0.02; // a node that sends so soon after receiving is taken to react
const MAX_DELAY_S = 2.4; // of a chain of reactions; a longer one starts over
const KEPT_ARRIVALS = 24; // for each node

// A flood is over in milliseconds, and its dots would all fly at once. So each mark gets a
// `delay_s`: it starts when the dot of the message that caused it has arrived.
class Causes {
  constructor() {
    this.arrivals = new Map(); // name -> [[time of the run, time at which it is seen]]
  }

  delay(marks) {
    for (const mark of marks.toSorted((a, b) => a.at_s - b.at_s)) {
      const arrivals = this.arrivals.get(mark.source) ?? [];
      const causes = arrivals.filter(([at_s]) => mark.at_s > at_s - 1e-6 && mark.at_s < at_s + CAUSE_S);
      const cause = causes.find(([at_s]) => Math.abs(at_s - mark.at_s) < 1e-6) ?? causes[0];
      const delay_s = cause ? cause[1] - mark.at_s : 0;
      mark.delay_s = delay_s > 0 && delay_s <= MAX_DELAY_S ? delay_s : 0;
      if (mark.kind !== "message" || !mark.ok) continue;
      const before = this.arrivals.get(mark.target) ?? [];
      before.push([mark.at_s + mark.took_s, mark.at_s + mark.delay_s + lasts_ms(mark) / 1000]);
      this.arrivals.set(mark.target, before.slice(-KEPT_ARRIVALS));
    }
  }
}

class Pulses extends Layer {
  constructor(view) {
    super(view);
    this.clear();
  }

  clear() {
    this.live = [];
    this.flights = new Map(); // id -> {message, sent_s, share, wanted}
    this.flown = new Set(); // arrivals that were drawn as flights already
    this.dots = []; // as last painted: {message, x, y}
    this.flown_s = -Infinity;
  }

  get isBusy() {
    return this.live.length > 0 || (this.view.isLive && [...this.flights.values()].some((one) => one.share !== one.wanted));
  }

  // `age_ms`: how long ago it happened; a pulse starts as far along as it is by now.
  add(mark, now, age_ms) {
    if (this.live.length >= MAX_PULSES) return;
    if (this.flown.size && this.flown.delete(arrivalKey(mark, mark.at_s + mark.took_s))) return;
    const { about, timeline } = this.view; // real time cannot be slowed, but its animation can
    const stretch = about.sockets ? clamp(1 / timeline.speed, 1 / MAX_STRETCH, MAX_STRETCH) : 1;
    const lasts = stretch * lasts_ms(mark);
    this.live.push({ mark, lasts, began: now + 1000 * stretch * mark.delay_s - clamp(age_ms, 0, 0.25 * lasts) });
  }

  // The queue knows when a message arrives. It was sent since the last look at the queue.
  setFlights({ flights, now_s, latency_s }) {
    const before = this.flights, lanes = new Map();
    this.flights = new Map();
    if (this.flown.size > 10 * MAX_PULSES) this.flown.clear();
    for (const message of flights ?? []) {
      const { id, source, target, arrives_s } = message, pair = edgeKey(source, target, "");
      const one = before.get(id) ?? { share: 0, sent_s: clamp(arrives_s - latency_s, this.flown_s, now_s) };
      const passed = arrives_s > one.sent_s ? (now_s - one.sent_s) / (arrives_s - one.sent_s) : 1;
      lanes.set(pair, (lanes.get(pair) ?? -1) + 1);
      this.flights.set(id, Object.assign(one, { message, wanted: 0.2 + 0.62 * passed, lane: lanes.get(pair) % 4 }));
      this.flown.add(arrivalKey(message, arrives_s));
    }
    for (const [id, one] of before) {
      if (!this.flights.has(id) && one.message.arrives_s <= now_s) this.flights.set(id, Object.assign(one, { wanted: 1 }));
    }
    this.movedAt = Math.max(this.movedAt ?? 0, performance.now() - 50);
    this.flown_s = flights ? now_s : -Infinity;
  }

  // [mark, how far along], of the feed or of the recording.
  passing(now) {
    const { view } = this;
    this.live = view.isLive ? this.live.filter((one) => now - one.began < one.lasts) : [];
    if (view.isLive) return this.live.filter((one) => now >= one.began).map(({ mark, began, lasts }) => [mark, (now - began) / lasts]);
    const { speed } = view.timeline, at_s = view.moment, found = [];
    for (const frame of view.film.between(at_s - speed * (MAX_DELAY_S + LONGEST_MS / 1000), at_s + LONGEST_MS / 1000)) {
      for (const mark of frame.marks) {
        const delay_s = 1000 * mark.took_s < speed * SHORTEST_MS ? speed * mark.delay_s : 0; // none in slow motion
        const share = (1000 * (at_s - mark.at_s - delay_s)) / (speed * lasts_ms(mark, speed));
        if (share > 0 && share < 1 && found.length < MAX_PULSES) found.push([mark, share]);
      }
    }
    return found;
  }

  paint(now) {
    const { view } = this, chosen = view.selection.message, { isAtRest, hidesTraffic, showsFlights } = view.player;
    const traffic = this.passing(now), passing = hidesTraffic ? [] : traffic;
    const isShown = ({ message }) => isAtRest && (!hidesTraffic || showsFlights || message.id === chosen?.id);
    const flights = view.isLive ? this.moveFlights(now).filter(isShown) : [];
    const blank = !passing.length && !flights.length && !view.player.hops.length && !chosen;
    if (blank && this.blank) return;
    const context = this.begin();
    this.blank = blank;
    this.large = [];
    this.dots = [];
    this.paintMessages(context, passing.filter(([mark]) => mark.kind === "message" && mark !== chosen));
    const isFaded = view.player.hasCall && !view.player.isOvertaken;
    const { workload = [], own = [] } = Object.groupBy(flights, ({ message }) => (isFaded && message.id !== chosen?.id && view.player.isOfWorkload(message) ? "workload" : "own"));
    for (const one of workload) this.paintLarge(context, one.message, one.share, one.lane, false);
    if (isFaded && (passing.length || workload.length)) this.fade(context);
    view.player.paint(context, this, now); // dims what is painted so far
    for (const one of own) this.paintLarge(context, one.message, one.share, one.lane, own.length <= MAX_NAMED);
    if (chosen && chosen.id === undefined) this.paintLarge(context, chosen, 0.5, 0, true);
    this.paintNames(context);
  }

  // What is painted so far is no part of the call in the headline.
  fade(context) {
    context.save();
    Object.assign(context, { globalCompositeOperation: "destination-out", globalAlpha: 1 - FADED, fillStyle: "#000" });
    context.fillRect(0, 0, 2 * this.half.x, 2 * this.half.y);
    context.restore();
  }

  moveFlights(now) {
    const ease = 1 - Math.exp(-Math.max(now - this.movedAt, 1) / 90);
    this.movedAt = now;
    for (const [id, one] of this.flights) {
      one.share = Math.abs(one.wanted - one.share) < 0.004 ? one.wanted : one.share + (one.wanted - one.share) * ease;
      if (one.share > 0.96) this.flights.delete(id);
    }
    return [...this.flights.values()];
  }

  // A dot with a tail; one path for each type, since each change of style costs.
  paintMessages(context, passing, isClickable = true) {
    const byType = new Map(), size = this.stage.shown.nodes.size > MAX_LABELS ? 3 : 4;
    for (const [mark, share] of passing) {
      const ends = this.ends(mark.source, mark.target);
      if (!ends) continue;
      const look = this.looks.message(mark.label);
      if (!byType.has(look)) byType.set(look, []);
      const last = lostAt(this.view, mark) ?? (mark.ok ? Infinity : LOST_AT);
      byType.get(look).push([mark, shortened(ends, this.radius(mark.source), this.radius(mark.target)), Math.min(share, last), share >= last]);
    }
    for (const [{ color, shape, isOther }, some] of [...byType].sort(([a], [b]) => b.isOther - a.isOther)) {
      Object.assign(context, { strokeStyle: color, fillStyle: color, lineWidth: isOther ? 1 : 1.5, globalAlpha: 0.45 });
      context.beginPath();
      for (const [, ends, share] of some) {
        context.moveTo(...this.along(ends, Math.max(0, share - 0.14)));
        context.lineTo(...this.along(ends, share));
      }
      context.stroke();
      context.globalAlpha = 1;
      context.beginPath();
      for (const [message, ends, share, isLost] of some) {
        const [x, y] = this.along(ends, share);
        outline(context, isLost ? "cross" : shape, x, y, isOther ? 2.5 : size);
        if (isClickable) this.dots.push({ message, x, y });
      }
      context.fill();
    }
  }

  // A message that stands still, to be clicked: beside its line, with an arrowhead.
  paintLarge(context, message, share, lane, isNamed) {
    const ends = this.ends(message.source, message.target), chosen = this.view.selection.message;
    if (!ends) return;
    const { color, shape } = this.looks.message(message.label), { inks } = this.looks;
    const isChosen = chosen === message || (message.id !== undefined && chosen?.id === message.id);
    const angle = Math.atan2(ends[3] - ends[1], ends[2] - ends[0]), aside = 12 * lane * Math.sin(Math.PI * share);
    const [along, over] = this.along(ends, share), [x, y] = [along - Math.sin(angle) * aside, over + Math.cos(angle) * aside];
    Object.assign(context, { strokeStyle: color, fillStyle: color, lineWidth: isChosen ? 3 : 1.5, globalAlpha: isChosen ? 0.9 : 0.5 });
    this.join(context, message.source, message.target);
    context.globalAlpha = 1;
    arrowhead(context, x + 16 * Math.cos(angle), y + 16 * Math.sin(angle), angle, 7);
    context.beginPath();
    outline(context, message.ok === false ? "cross" : shape, x, y, isChosen ? 8 : 6.5);
    Object.assign(context, { strokeStyle: isChosen ? inks.ink : inks.paper, lineWidth: 4 });
    context.stroke();
    context.fill();
    this.large.push({ label: message.label, x, y, isNamed, isChosen });
    this.dots.push({ message, x, y });
  }

  // Beside the large messages, where a name covers no other name, message or node.
  paintNames(context) {
    const named = this.large.filter((one) => one.isNamed || one.isChosen);
    for (const { x, y } of named) this.room.take([x, y], [14, 14]);
    Object.assign(context, { font: `600 11px ${FONT}`, textAlign: "center" });
    for (const { label, x, y, isChosen } of named) {
      const spots = [[x, y - 16], [x, y + 16]], size = [context.measureText(label).width, 12];
      const spot = isChosen ? this.room.findNear(spots, size) : this.room.find(spots, size);
      if (spot) this.write(context, label, ...spot);
    }
  }

  // The message nearest to a point, if one is within reach.
  hit({ x, y }, reach = REACH_PX) {
    let found = null;
    for (const dot of this.dots) {
      const far = Math.hypot(dot.x - x, dot.y - y);
      if (far <= reach) [found, reach] = [dot.message, far];
    }
    return found;
  }
}

const between = ([x1, y1, x2, y2], share) => [x1 + (x2 - x1) * share, y1 + (y2 - y1) * share];

// Corners for a radius of 1. Types differ in shape as well as in color.
const CORNERS = {
  square: [[-0.9, -0.9], [0.9, -0.9], [0.9, 0.9], [-0.9, 0.9]],
  diamond: [[0, -1.3], [1.3, 0], [0, 1.3], [-1.3, 0]],
  triangle: [[0, -1.3], [1.25, 0.9], [-1.25, 0.9]],
  cross: [[-1, -1.5], [0, -0.5], [1, -1.5], [1.5, -1], [0.5, 0], [1.5, 1], [1, 1.5], [0, 0.5], [-1, 1.5], [-1.5, 1], [-0.5, 0], [-1.5, -1]],
};

function outline(context, shape, x, y, radius) {
  if (shape === "dot") {
    context.moveTo(x + radius, y);
    return context.arc(x, y, radius, 0, 7);
  }
  const corners = CORNERS[shape];
  context.moveTo(x + radius * corners.at(-1)[0], y + radius * corners.at(-1)[1]);
  for (const [across, down] of corners) context.lineTo(x + radius * across, y + radius * down);
}

function arrowhead(context, x, y, angle, size) {
  context.beginPath();
  context.moveTo(x, y);
  for (const turn of [-0.5, 0.5]) context.lineTo(x - size * Math.cos(angle + turn), y - size * Math.sin(angle + turn));
  context.fill();
}
