// The parts of the nodes' looks: groups, the id space, trails, and what is on a node.
// Each function takes the tools that `Drawing.paint` prepares.

import { clearBend, paintLargeKey, paintThinRing } from "./large.js";
import { placePill } from "./room.js";
import { arrowTip, circle, curve, font, inkOn, polygon } from "./shapes.js";

const MAX_DECORATED = 250; // nodes up to which badges, cells and rings are legible
const MAX_ENLARGED = 80; // nodes up to which there is room to enlarge each for a short badge
const MAX_BADGES_ON_ROUTE = 50; // nodes up to which badges do not hide the hop numbers of a route
const MAX_LABELED_KEYS = 12;
const MAX_EQUAL_LABELS = 3; // more would bury the picture, and say nothing new
const POINTED_SHAPES = ["triangle", "triangleDown", "star"]; // they fill about half of their radius
const CELLS_PER_ROW = 8;
const KEY_LANES = 3;
export const FADED = 0.4; // the opacity of the arrows that a sentence is not about
const LABEL_SHARES = [0.5, 0.4, 0.6, 0.3, 0.7]; // where along an arrow its label may stand
const TIGHT_GROUP_MARGIN = 4; // pixels, where the usual margin would take in another node
const MAX_GROUP_BOXES = 3; // a group that is scattered more widely among other nodes gets no box

export function paintGroups(tools, looks) {
  const { context, layer, inks, px, drawing } = tools;
  const groups = new Set([...looks.values()].map((look) => look.group).filter(Boolean));
  if (!groups.size) return;
  const nodes = [...drawing.view.scene.nodes.keys()].filter((name) => layer.at(name))
    .map((name) => ({ at: layer.at(name), reach: drawing.reach(layer, name), group: looks.get(name)?.group }));
  const usual = (drawing.isLarge ? 0.4 : 2) * px, above = 0.7 * px; // room for a name below the label
  const margins = [[usual, usual + above], [TIGHT_GROUP_MARGIN, TIGHT_GROUP_MARGIN + above]];
  for (const group of groups) {
    const members = nodes.filter((node) => node.group === group), others = nodes.filter((node) => node.group !== group);
    if (!members.length) continue;
    const color = drawing.color(group) ?? inks.edge;
    for (const [left, top, right, bottom] of groupBoxes(members, others, margins)) {
      Object.assign(context, { fillStyle: `${color}18`, strokeStyle: color, lineWidth: 1.5 });
      context.beginPath();
      context.roundRect(left, top, right - left, bottom - top, 10);
      context.fill();
      context.stroke();
      placePill(tools, group, [[(left + right) / 2, top]], color);
    }
  }
}

// Boxes around all members and none of the others; none if that fails.
// If one box will not do, the group is cut at the widest gaps along its longer side.
// The boxes must not overlap, or they would look like different groups.
function groupBoxes(members, others, margins) {
  const [left, top, right, bottom] = bounds(members, [0, 0]), axis = right - left >= bottom - top ? 0 : 1;
  const row = [...members].sort((a, b) => a.at[axis] - b.at[axis]);
  const gapBefore = (i) => row[i].at[axis] - row[i - 1].at[axis];
  const gaps = [...row.keys()].slice(1).sort((i, j) => gapBefore(j) - gapBefore(i));
  for (let cuts = 0; cuts < MAX_GROUP_BOXES; cuts++) {
    const starts = [0, ...gaps.slice(0, cuts).sort((i, j) => i - j)];
    for (const margin of margins) {
      const boxes = starts.map((start, i) => bounds(row.slice(start, starts[i + 1]), margin));
      const isApart = boxes.slice(1).every((box, i) => boxes[i][axis + 2] <= box[axis]);
      if (isApart && !boxes.some((box) => encloses(box, others))) return boxes;
    }
  }
  return [];
}

function bounds(nodes, [margin, topMargin]) {
  const sides = (axis, sign) => nodes.map(({ at, reach }) => at[axis] + sign * reach);
  return [
    Math.min(...sides(0, -1)) - margin,
    Math.min(...sides(1, -1)) - topMargin,
    Math.max(...sides(0, 1)) + margin,
    Math.max(...sides(1, 1)) + margin,
  ];
}

function encloses([left, top, right, bottom], nodes) {
  return nodes.some(({ at: [x, y] }) => left < x && x < right && top < y && y < bottom);
}

export function paintIdSpace(tools, axis) {
  const { viewer, living, isLarge, view } = tools.drawing, keys = new Map();
  for (const [, look] of living) {
    for (const key of look.keys ?? []) {
      if (!keys.has(String(key))) keys.set(String(key), { key, holders: [] });
      keys.get(String(key)).holders.push(look.at);
    }
  }
  const { keyAt } = view.player;
  if (!keys.size && keyAt !== undefined) keys.set("", { key: [keyAt, "key", "green"], holders: [] });
  if (axis.isRow) paintTree(tools, axis);
  else if (isLarge && (keys.size || viewer?.ranges || view.guide?.hasKeys)) paintThinRing(tools);
  else if (keys.size || living.some(([, look]) => look.ranges)) paintRing(tools, axis);
  for (const range of viewer?.ranges ?? []) (axis.isRow ? paintSubtree : paintArc)(tools, axis, range);
  if (axis.isRow) paintBits(tools, axis);
  if (viewer?.ranges) tools.layer.ring(tools.context, viewer.name, tools.inks.ink, 2.5);
  if (isLarge) return keys.forEach(({ key }) => paintLargeKey(tools, axis, key));
  [...keys.values()].sort((a, b) => a.key[0] - b.key[0])
    .forEach((one, i) => paintKey(tools, axis, one, i % KEY_LANES, keys.size <= MAX_LABELED_KEYS));
}

// The branches to the viewer are strong.
function paintTree({ context, layer, inks, point, drawing }, axis) {
  const own = axis.ids.indexOf(drawing.viewer?.at, 1),
    radius = drawing.living.length && layer.radius(drawing.living[0][0]);
  for (const isOwn of [false, true]) {
    Object.assign(context, {
      strokeStyle: isOwn ? inks.ink : inks.edge,
      lineWidth: isOwn ? 3 : 1.3,
      lineJoin: "round",
    });
    context.beginPath();
    for (const fork of axis.forks) {
      if (!fork.parent || (fork.first <= own && own <= fork.last) !== isOwn) continue;
      const [x, y] = point([fork.x, axis.forkY(fork)]), from = point([fork.parent.x, axis.forkY(fork.parent)]);
      context.moveTo(...from);
      context.lineTo(x, from[1]);
      context.lineTo(x, fork.level === Infinity ? y - radius : y);
    }
    context.stroke();
  }
}

// At the forks on the way to the viewer.
function paintBits({ context, layer, inks, px, point, unit, drawing }, axis) {
  const own = axis.ids.indexOf(drawing.viewer?.at, 1);
  Object.assign(context, { font: font(px, 400), textAlign: "center" });
  for (const { x, parent, bit } of axis.forks) {
    if (!parent || Math.abs(x - parent.x) * unit < 1.2 * px) continue;
    if (own > 0 && (own < parent.first || own > parent.last)) continue;
    const [across, down] = point([(x + parent.x) / 2, axis.forkY(parent)]);
    const spot = layer.room.find([[across, down - 0.65 * px]], [0.7 * px, px]);
    if (spot) layer.write(context, bit, ...spot, inks.muted);
  }
}

function paintRing({ context, layer, inks, px, point, unit }, axis) {
  Object.assign(context, { strokeStyle: `${inks.edge}30`, lineWidth: 0.06 * unit });
  circle(context, point([0, 0]), unit);
  context.stroke();
  Object.assign(context, { strokeStyle: inks.muted, lineWidth: 1.5, font: font(px, 400), textAlign: "center" });
  polygon(context, [-0.03, 0.06].map((inset) => point(axis.point(axis.stop(0), inset))));
  context.stroke();
  const spots = [1, 1.5, 2].map((far) => point(axis.point(axis.stop(0), 0.06 + far * px / unit)));
  layer.write(context, "id 0", ...layer.room.findNear(spots, [2.2 * px, px]), inks.muted);
}

// The nodes are on the canvas below: this uncovers them again.
export function uncoverNodes({ context, layer }) {
  const { nodes } = layer.stage.shown;
  if (nodes.size > MAX_DECORATED) return;
  context.save();
  Object.assign(context, { globalCompositeOperation: "destination-out", fillStyle: "#000000" });
  for (const name of nodes.keys()) {
    circle(context, layer.at(name), layer.radius(name));
    context.fill();
  }
  context.restore();
}

function paintSubtree(tools, axis, [first, last, label, name]) {
  const { context, inks, px, point, drawing } = tools;
  const found = axis.subtree(first, last), color = drawing.color(name) ?? inks.edge;
  if (!found) return;
  const [left, top] = point([found.left, axis.forkY(found.top)]), [right, bottom] = point([found.right, axis.gap / 2]);
  const y = found.top.parent ? point([0, axis.forkY(found.top.parent)])[1] + 5 : top - px;
  Object.assign(context, { fillStyle: `${color}26`, strokeStyle: color, lineWidth: 1.5 });
  context.beginPath();
  context.roundRect(left + 1, y, Math.max(1, right - left - 2), bottom - y, 7);
  context.fill();
  context.stroke();
  context.font = font(px);
  // A narrow box gets only the last word, such as a number.
  const text = [label, label.split(" ").at(-1)].find((one) => context.measureText(one).width + 10 < right - left);
  if (text) placePill(tools, text, [[(left + right) / 2, y + 0.5 * px]], color);
}

// Clockwise along the ring, or along the row, between two stops.
function trace({ context, point }, axis, from, to, inset) {
  polygon(context, Array.from({ length: 49 }, (_, i) => point(axis.point(from + (to - from) * i / 48, inset))));
  context.stroke();
}

function paintArc(tools, axis, [first, last, label, name]) {
  const { context, inks, px, point, unit, drawing } = tools, color = drawing.color(name) ?? inks.edge;
  const from = axis.stop(first), to = from + ((axis.stop(last) - from + 1) % 1 || 1);
  Object.assign(context, { strokeStyle: `${color}80`, lineWidth: 0.06 * unit });
  trace(tools, axis, from, to, 0);
  const spots = [2.4, 3.2, 4].map((far) => axis.point((from + to) / 2, -0.08 - far * px / unit));
  if (label) placePill(tools, label, spots.map(point), color, Math.max(-1, Math.min(1, 1.5 * spots[0][0])));
}

// A diamond at the key, on a line with a dot at each node that holds it.
function paintKey(tools, axis, { key: [at, label, name], holders }, lane, isLabeled) {
  const { context, layer, inks, px, point, unit, drawing } = tools, color = drawing.color(name) ?? inks.ink;
  const inset = axis.isRow ? axis.gap / 2 + (3.2 + 0.8 * lane) * px / unit : 0.08 + (0.5 + 0.9 * lane) * px / unit;
  const stop = axis.stop(at), [x, y] = point(axis.point(stop, inset)), size = 0.65 * px;
  // On a ring, holders usually follow their key.
  const stops = holders.map((one) => axis.stop(one)).map((
    one,
  ) => (axis.isRow ? one : stop + (one - stop + 2.2) % 1 - 0.2));
  Object.assign(context, { strokeStyle: color, fillStyle: color, lineWidth: 2.5 });
  trace(tools, axis, Math.min(stop, ...stops), Math.max(stop, ...stops), inset);
  for (const one of stops) {
    circle(context, point(axis.point(one, inset)), 0.34 * px);
    context.fill();
    if (axis.isRow) continue;
    polygon(context, [inset, 0.05].map((far) => point(axis.point(one, far))));
    context.stroke();
  }
  polygon(context, [[x - size, y], [x, y - size], [x + size, y], [x, y + size]]);
  context.fill();
  layer.room.take([x, y], [2 * size, 2 * size]);
  const spot = axis.point(stop, inset + 1.5 * px / unit);
  if (label && isLabeled) placePill(tools, label, [point(spot)], color, axis.isRow ? 0 : -spot[0]);
}

// The curve of an arrow from the rim of one node to that of another; null if either has no place.
export function trailCurve({ layer, px, drawing }, from, to, gap = 0) {
  const ends = from !== to && layer.ends(from, to);
  if (!ends) return null;
  // To one side, so that the way back does not cover the way there.
  const [x1, y1, x2, y2] = ends, aside = [(x1 + x2) / 2 + 0.1 * (y2 - y1), (y1 + y2) / 2 - 0.1 * (x2 - x1)];
  const isClear = drawing.isLarge && !drawing.axis?.isRow;
  return curve(
    ends,
    isClear ? clearBend({ layer, drawing }, from, to) : drawing.bend(layer, ends) ?? aside,
    drawing.reach(layer, from),
    drawing.reach(layer, to) + 0.5 * px + gap,
  );
}

// The trails among `marked` stand out from the others.
export function paintTrails(tools, marked = []) {
  const { context, px, drawing } = tools, labels = [], texts = marked.map(String);
  const { hasCall } = drawing.view.player; // they are no part of it, so they recede
  for (const trail of drawing.trails) {
    const [names, label, name, isDashed, width = 1] = trail, isMarked = texts.includes(String(trail));
    const color = drawing.trailColor(name);
    const tip = px * Math.max(1, 0.42 * width), gap = 0.75 * (tip - px); // a wide line ends at the base of its tip
    let last;
    Object.assign(context, { strokeStyle: color, fillStyle: color, lineWidth: 0.24 * px * width });
    context.setLineDash(isDashed ? [6, 5] : []);
    for (let i = 1; i < names.length; i++) {
      const arrow = trailCurve(tools, names[i - 1], names[i], gap);
      if (!arrow) continue;
      last = arrow;
      if (isMarked) paintBand(context, last.path, 0.75 * px);
      context.globalAlpha = hasCall || (marked.length && !isMarked) ? FADED : 1;
      context.stroke(last.path);
      const { end: [x, y], angle } = last, ahead = 0.7 * gap;
      arrowTip(context, [x + ahead * Math.cos(angle), y + ahead * Math.sin(angle)], angle, tip);
    }
    const isRepeated = !drawing.isLarge && labels.filter(([text]) => text === label).length >= MAX_EQUAL_LABELS;
    if (label && last && !isRepeated && color === (drawing.color(name) ?? color)) {
      labels.push([label, LABEL_SHARES.map(last.at), color]);
    }
  }
  context.setLineDash([]);
  context.globalAlpha = 1;
  for (const label of hasCall ? [] : labels) placePill(tools, ...label);
}

function paintBand(context, path, extra) {
  context.save();
  context.setLineDash([]);
  Object.assign(context, { globalAlpha: 0.16, lineWidth: context.lineWidth + extra });
  context.stroke(path);
  context.restore();
}

// A dot on each trail, at a share of its way from the first node to the last.
export function paintMoving(tools, trails, share) {
  const { context, inks, px, drawing } = tools;
  for (const [names, , name] of trails) {
    const far = Math.min(share, 0.999) * (names.length - 1), leg = Math.floor(far);
    const arrow = trailCurve(tools, names[leg], names[leg + 1]);
    if (!arrow) continue;
    Object.assign(context, { fillStyle: drawing.color(name) ?? inks.ink, strokeStyle: inks.paper, lineWidth: 2.5 });
    circle(context, arrow.along(far - leg), 0.62 * px);
    context.fill();
    context.stroke();
  }
}

export function paintNodeParts(tools) {
  const { context, layer, inks, px, drawing } = tools;
  if (drawing.living.length > MAX_DECORATED) return;
  const ringPx = drawing.ringPx(layer);
  const { hasRoomForBadges } = drawing;
  const wouldHideRoute = drawing.view.player.route && drawing.shown.legend.is_of_operation;
  const mayEnlarge = !hasRoomForBadges && !drawing.isLarge && !drawing.axis && !drawing.view.player.route &&
    drawing.living.length <= MAX_ENLARGED;
  const badges = drawing.living.map(([name]) => drawing.badgeOf(name));
  // The legend explains a color once for all the nodes that have it.
  const isInLegend = (badge) =>
    Object.hasOwn(drawing.shown.legend.colors, badge) &&
    badges.filter((other) => other === badge).length > (drawing.isLarge ? 1 : MAX_EQUAL_LABELS);
  for (const [name, { cells = [], rings = [] }] of drawing.living) {
    const at = layer.at(name), body = layer.stage.network.body.nodes[name];
    if (!at || !body) continue;
    const [x, y] = at, radius = layer.radius(name), reach = drawing.reach(layer, name);
    rings.forEach((color, i) => {
      Object.assign(context, { strokeStyle: drawing.color(color) ?? inks.edge, lineWidth: 0.7 * ringPx });
      circle(context, at, radius + ringPx * (i + 0.7));
      context.stroke();
    });
    const side = 0.75 * Math.min(px, 16), left = x - side * Math.min(cells.length, CELLS_PER_ROW) / 2;
    cells.forEach((color, i) => {
      context.fillStyle = drawing.color(color) ?? `${inks.edge}40`;
      context.fillRect(
        left + side * (i % CELLS_PER_ROW),
        y + reach + 3 + side * Math.floor(i / CELLS_PER_ROW),
        side - 1,
        side - 1,
      );
    });
    const badge = drawing.badgeOf(name), inside = drawing.linesInside(layer, name);
    if (!badge || inside.length > 1) continue;
    Object.assign(context, { font: font(px, 700), textAlign: "center", textBaseline: "middle" });
    const needed = Math.max(context.measureText(badge).width, px) / 2 + 1;
    const room = radius * (POINTED_SHAPES.includes(body.options.shape) ? 0.5 : 1);
    if (needed > radius && mayEnlarge && badge.length <= 2 && body.options.shape === "dot") {
      context.fillStyle = body.options.color.background;
      circle(context, at, needed + 1);
      context.fill();
      context.fillStyle = inkOn(body.options.color.background);
      context.fillText(badge, x, y + 0.5);
    } else if (inside.length || needed > room) {
      if (!hasRoomForBadges || isInLegend(badge) || wouldHideRoute) continue;
      const side = x + reach + context.measureText(badge).width + 10 < 2 * layer.half.x ? 1 : -1;
      const spots = [-1, 1].map((down) => [x + side * 0.5 * reach, y + down * (0.9 * reach + 0.5 * px + 3)]);
      placePill({ ...tools, px: px - 1 }, badge, [...spots, [x + side * (reach + 2), y]], inks.edge, side);
    } else if (!wouldHideRoute || drawing.living.length <= MAX_BADGES_ON_ROUTE) {
      context.fillStyle = inkOn(body.options.color.background);
      context.fillText(badge, x, y + 0.5);
    }
  }
}
