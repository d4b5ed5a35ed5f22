// Layers: canvases over the drawing, so that what changes often does not redraw the graph.

import { paintInside } from "./modules/large.js";
import { MAX_PRESENTED, nameMargins, paintNames, placeNames } from "./modules/names.js";
import { isCut } from "./modules/partition.js";
import { around, beside, Room } from "./modules/room.js";
import { arrowTip, curve } from "./modules/shapes.js";

const THE_KEY = "the key"; // its name among the places
const NAME_HEIGHT_PX = 12; // the height of a node's name
const OUTSIDER_AT = [36, 36]; // where a route begins that comes from no node
const MAX_NEEDED = 40; // names that take their room before all other labels
const MAX_MISSED_SHARE = 0.25; // of the nodes, up to which those that a call missed are named
const TIP_PX = 14; // the head of an arrow to the selected node
const MAX_TURNED = 64; // nodes up to which any name may stand on any side

class Layer {
  constructor(view) {
    this.view = view;
    this.stage = view.stage;
    this.looks = view.looks;
    this.canvas = make("canvas", { className: "p2p-layer", "aria-hidden": "true" });
    view.place.append(this.canvas);
  }

  // Sizes itself to the drawing, and looks where that has moved. A layer's pixel is
  // `view.scale` CSS pixels, so all that is painted on it grows in a presentation.
  begin() {
    const { canvas, stage } = this, { scale } = this.view;
    const { clientWidth: wide, clientHeight: high } = stage.holder;
    const dense = globalThis.devicePixelRatio || 1;
    if (canvas.width !== Math.round(wide * dense) || canvas.height !== Math.round(high * dense)) {
      canvas.width = Math.round(wide * dense);
      canvas.height = Math.round(high * dense);
    }
    const context = canvas.getContext("2d");
    context.setTransform(dense * scale, 0, 0, dense * scale, 0, 0);
    context.clearRect(0, 0, wide, high);
    this.scale = stage.network.getScale() / scale;
    this.middle = stage.network.getViewPosition();
    this.half = { x: wide / 2 / scale, y: high / 2 / scale };
    this.taken = null;
    return context;
  }

  // Labels keep clear of the names too, which are on a layer of their own.
  get room() {
    return this.taken ??= new Room(this, this.view.labels?.taken?.boxes);
  }

  // Where a node is, or the key, in pixels; null if it has no place.
  at(name) {
    if (name && name === this.view.player?.route?.outsider) return OUTSIDER_AT;
    const at = this.stage.at(name);
    return at ? this.toPage(at) : null;
  }

  toPage({ x, y }) {
    const { scale, middle, half } = this;
    return [(x - middle.x) * scale + half.x, (y - middle.y) * scale + half.y];
  }

  ends(source, target) {
    const a = this.at(source), b = this.at(target);
    return a && b ? [...a, ...b] : null;
  }

  // A point on the way between two nodes, which is a curve if they lie on a ring or in a row.
  along(ends, share) {
    const [x1, y1, x2, y2] = ends, [x, y] = this.view.drawing.bend(this, ends) ?? [(x1 + x2) / 2, (y1 + y2) / 2];
    const mix = (from, by, to) => (1 - share) ** 2 * from + 2 * (1 - share) * share * by + share ** 2 * to;
    return [mix(x1, x, x2), mix(y1, y, y2)];
  }

  // Strokes that way, from the rim of one node to the rim of the other.
  join(context, a, b) {
    const ends = this.ends(a, b), bent = ends && this.view.drawing.bend(this, ends);
    if (bent) context.stroke(curve(ends, bent, this.radius(a), this.radius(b)).path);
    else if (ends) line(context, shortened(ends, this.radius(a), this.radius(b)));
  }

  radius(name) {
    if (name && name === this.view.player?.route?.outsider) return 10;
    return (this.stage.network.body.nodes[name]?.options.size ?? 5) * this.scale;
  }

  ring(context, name, color, width, dashes = [], gap = 0) {
    const at = this.at(name);
    if (!at) return;
    Object.assign(context, { strokeStyle: color, lineWidth: width });
    context.setLineDash(dashes);
    context.beginPath();
    context.arc(...at, this.view.drawing.reach(this, name) + gap + (this.view.drawing.isLarge ? 3.5 : 4.5), 0, 7);
    context.stroke();
    context.setLineDash([]);
  }

  // Text with a rim of the background's color, readable over lines.
  write(context, text, x, y, color = this.looks.inks.ink) {
    Object.assign(context, { fillStyle: color, strokeStyle: this.looks.inks.paper, lineWidth: 3, lineJoin: "round", textBaseline: "middle" });
    context.strokeText(text, x, y);
    context.fillText(text, x, y);
  }
}

const MAX_LABELS_BESIDE_ROUTE = 48; // nodes up to which a route leaves room for all names

// What changes only with the graph or the selection: names, faulty links, highlights.
class Labels extends Layer {
  paint() {
    const { view, stage, looks: { inks } } = this;
    const context = this.begin(), { node, link } = view.selection;
    const pointed = [...view.pointed].filter((name) => stage.shown.nodes.has(name));
    const { axis, viewer } = view.drawing, onRing = axis && !axis.isRow ? viewer?.name : null;
    const usual = view.guide || view.player.route ? null : onRing;
    this.paintNeighbors(context, stage.hovered ?? (pointed.length ? null : view.player.hops.length ? usual : node ?? usual));
    if (view.sides.size) this.room.take([0, 0], [2 * (view.faults.offsetLeft + view.faults.offsetWidth), 2 * (view.faults.offsetTop + view.faults.offsetHeight)]);
    // The nodes that the reader looks for get their names first; captions name those of a path.
    const first = [node, stage.hovered, ...pointed.slice(0, MAX_NEEDED)], { involved, current, route } = view.player;
    const dead = view.guide ? [] : view.scene.names("dead"), joined = view.isLive && !view.guide ? [...view.joined.keys()].filter((name) => !dead.includes(name)) : [];
    const news = [...dead, ...joined, ...this.missed()];
    const needed = [...new Set([...first, ...(current ? [current.source, current.target] : []), ...(route?.named ?? (involved.size <= MAX_NEEDED ? involved : [])), ...(news.length <= MAX_NEEDED ? news : [])])]
      .filter((name) => stage.shown.nodes.has(name));
    const bold = [...first, ...route?.ends ?? []];
    const presented = this.presented(needed), tags = presented.length ? placeNames(context, this, presented, bold) : [];
    const names = presented.length ? [] : needed.flatMap((name) => this.placeName(context, name, true, bold.includes(name)));
    view.drawing.paint(context, this);
    if (link) this.paintLines(context, [link], `${inks.accent}88`, 7);
    for (const fault of view.scene.faults().filter(isLinkFault)) this.paintFault(context, fault);
    if (node) this.paintLines(context, pointed.map((name) => [node, name]), inks.accent, 2.5);
    if (route?.outsider) this.paintOutsider(context, route);
    for (const usual of new Set(route?.ends.map((name) => route.fills[name]))) {
      const color = this.looks.endColor(usual);
      for (const name of route.ends) if (route.fills[name] === usual) this.ring(context, name, color, 3);
    }
    for (const name of joined) this.ring(context, name, this.looks.colors.roles.result, 3, [4, 3]);
    for (const name of dead) if (stage.shown.nodes.has(name)) this.paintCrash(context, name);
    for (const name of pointed) this.ring(context, name, inks.accent, 4);
    for (const name of view.picker.names) this.ring(context, name, this.looks.sideColor(0), 4);
    if (node) this.ring(context, node, inks.ink, 2.5, [], route?.ends.includes(node) || joined.includes(node) ? 4 : 0);
    paintNames(context, this, tags);
    const others = !presented.length && stage.shown.nodes.size <= (route ? MAX_LABELS_BESIDE_ROUTE : MAX_LABELS) ? [...stage.shown.nodes.keys()].filter((name) => !needed.includes(name)) : [];
    for (const placed of [...names, ...others.flatMap((name) => this.placeName(context, name, false, false))]) this.name(context, ...placed);
    for (const name of view.drawing.isLarge ? stage.shown.nodes.keys() : []) {
      const lines = view.drawing.linesInside(this, name);
      if (lines.length) paintInside(context, this, name, lines);
    }
    view.guide?.placeTargets();
  }

  // The few nodes that a call has not reached, if it has reached nearly all.
  missed() {
    const { player: { route, isGrowing }, scene } = this.view;
    if (!route || isGrowing) return [];
    const alive = scene.names("alive"), missed = alive.filter((name) => !(name in route.fills));
    return missed.length <= MAX_MISSED_SHARE * alive.length ? missed : [];
  }

  // The names that a presentation writes in large type, `first` before the others. Large nodes hold their own.
  presented(first = []) {
    const { presentation, drawing, guide } = this.view, { nodes } = this.stage.shown;
    if (!presentation.isOn || guide || drawing.isLarge || nodes.size > MAX_PRESENTED) return [];
    return [...new Set([...first, ...nodes.keys()])];
  }

  // The room that those names need around the drawing; undefined if there are none.
  margins() {
    const names = this.presented();
    return names.length ? nameMargins(this.canvas.getContext("2d"), this, names) : undefined;
  }

  paintOutsider(context, { outsider, fills }) {
    const [x, y] = OUTSIDER_AT;
    context.fillStyle = this.looks.endColor(fills[outsider]);
    context.beginPath();
    context.arc(x, y, this.radius(outsider), 0, 7);
    context.fill();
    Object.assign(context, { fillStyle: this.looks.inks.ink, font: `bold 12px ${FONT}`, textAlign: "center", textBaseline: "middle" });
    context.fillText(outsider, x, y - 24);
  }

  // A cross on a dead node; a large one says it in words.
  paintCrash(context, name) {
    if (this.view.drawing.linesInside(this, name).length > 1) return;
    const [x, y] = this.at(name), arm = Math.max(5.5, 0.7 * this.radius(name));
    for (const [strokeStyle, lineWidth] of [[this.looks.inks.paper, 7], [this.looks.inks.ink, 3]]) {
      Object.assign(context, { strokeStyle, lineWidth });
      for (const way of [arm, -arm]) line(context, [x - arm, y - way, x + arm, y + way]);
    }
  }

  paintNeighbors(context, name) {
    const { scene } = this.view, { shown } = this.stage;
    if (!shown.nodes.has(name)) return;
    const visible = ([source, target, kind]) => shown.nodes.has(source) && shown.nodes.has(target) && this.view.isKindShown(kind);
    const isIncoming = (kind) => scene.legend.edges[kind] === "incoming";
    const touching = [...scene.edges.values()].filter(([source, target, kind]) => (isIncoming(kind) ? target : source) === name).filter(visible);
    const edges = touching.filter((edge) => !isIncoming(edge[2]));
    for (const [source, , kind] of touching) if (isIncoming(kind)) this.paintIncoming(context, source, name);
    const { drawing, looks } = this.view, drawn = edges.filter((edge) => !drawing.isLocal(edge[2]));
    const peers = new Set(drawn.map((edge) => edge[1]));
    for (const edge of edges) if (!peers.has(edge[1])) this.paintLines(context, [edge], `${drawing.localColor(edge[2])}99`, 1.5);
    // A link that is drawn anyway is stressed in its own color, unless a partition has cut it.
    for (const peer of peers) {
      if (!isCut(this.view.sides, name, peer)) this.paintLines(context, [[name, peer]], looks.kindColor(this.view.kindOf(pairKey(name, peer))), 2.5);
    }
    this.paintLines(context, edges.filter((edge) => scene.isPoisoned(edge)), this.looks.colors.attacker, 2.5);
  }

  // The arrow lies on the straight link that it marks.
  paintIncoming(context, source, target) {
    const ends = this.ends(source, target), color = this.view.scene.legend.hues.orange;
    if (!ends) return;
    const arrow = shortened(ends, this.radius(source), this.radius(target) + TIP_PX);
    Object.assign(context, { strokeStyle: color, fillStyle: color, lineWidth: 3.5 });
    line(context, arrow);
    arrowTip(context, arrow.slice(2), Math.atan2(ends[3] - ends[1], ends[2] - ends[0]), TIP_PX);
  }

  paintLines(context, pairs, color, width) {
    Object.assign(context, { strokeStyle: color, lineWidth: width });
    for (const [a, b] of pairs) this.join(context, a, b);
  }

  paintFault(context, { groups: [[a], [b]], latency_s }) {
    const ends = this.ends(a, b), { inks } = this.looks;
    if (!ends) return;
    const color = latency_s === null ? inks.danger : inks.ink;
    context.setLineDash(latency_s === null ? [8, 6] : [2, 5]);
    this.paintLines(context, [[a, b]], color, 3);
    context.setLineDash([]);
    Object.assign(context, { font: `600 12px ${FONT}`, textAlign: "center" });
    this.write(context, latency_s === null ? "✕ cut" : milliseconds(latency_s), (ends[0] + ends[2]) / 2, (ends[1] + ends[3]) / 2, color);
  }

  // Returns the arguments of `name` for a spot that is free, preferably outward of its node; or else none.
  placeName(context, name, isNeeded, isBold) {
    const { drawing } = this.view, { x, y } = this.stage.at(name), [left, top] = this.at(name), far = Math.hypot(x, y);
    if (drawing.linesInside(this, name).length) return [];
    const outward = drawing.nameSide(name) ?? (far ? [x / far, y / far] : [0, 1]);
    const font = context.font = `${isBold ? "700 12px" : "11px"} ${FONT}`;
    const size = [context.measureText(name).width, NAME_HEIGHT_PX], reach = drawing.reach(this, name) + (isBold ? 7 : 4);
    let spots;
    if (drawing.axis?.isRow) {
      // In a tight row, every other name is on a second line. An external peer's, an address, may need more.
      const isTight = drawing.axis.gap * SCALE * this.scale < size[0] + 5, place = Math.floor((x / SCALE + 1) / drawing.axis.gap);
      const lines = this.view.scene.nodes.get(name)?.state === "foreign" ? [2, 3, 4] : isTight && place % 2 ? [1, 0] : [0, 1];
      const middle = left > 0 && left < 2 * this.half.x ? clamp(left, size[0] / 2, 2 * this.half.x - size[0] / 2) : left;
      spots = lines.map((line) => [middle, top + this.radius(name) + 6 + (line + 0.5) * (NAME_HEIGHT_PX + 0.5)]);
    } else {
      const ways = isNeeded || this.stage.shown.nodes.size <= MAX_TURNED ? around(outward) : [outward];
      spots = ways.map((way) => beside([left, top], way, reach, size));
    }
    const spot = isNeeded ? this.room.findNear(spots, size) : this.room.find(spots, size);
    return spot ? [[name, spot, font, isNeeded]] : [];
  }

  name(context, name, spot, font, isNeeded) {
    Object.assign(context, { font, textAlign: "center" });
    this.write(context, name, ...spot, isNeeded ? this.looks.inks.ink : this.looks.inks.muted);
  }
}

function line(context, [x1, y1, x2, y2]) {
  context.beginPath();
  context.moveTo(x1, y1);
  context.lineTo(x2, y2);
  context.stroke();
}

function shortened([x1, y1, x2, y2], first, last) {
  const long = Math.hypot(x2 - x1, y2 - y1) || 1, [across, down] = [(x2 - x1) / long, (y2 - y1) / long];
  return [x1 + across * first, y1 + down * first, x2 - across * last, y2 - down * last];
}
