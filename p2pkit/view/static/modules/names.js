// Names for the back row: each is clear of the others, and a line ties it to its node.
// In the pixels of a layer.

import { around, beside } from "./room.js";
import { font } from "./shapes.js";

export const MAX_PRESENTED = 64; // nodes up to which a presentation names all

const SCALE = 400; // units of vis-network in one of the layout
const TYPE_PX = 13;
const LINE_PX = 14;
const RING_GAP_PX = 8; // between a node of a ring and its name
const GAPS_PX = [5, 10, 17, 26, 38, 54]; // the same elsewhere, the best first
const WORD_GAP_PX = 4; // so that two names side by side do not read as one
const TIE_STEP_PX = 5; // between the points at which a line is tested for crossings
const MIN_SLANT = Math.PI / 4; // of the names below a tight row

// The costs of a spot, in pixels of a longer line.
const CROSSING_COST = 30; // its line crosses a node or a name
const ARROW_COST = 14; // it covers the route
const NEIGHBOR_COST = 2; // for each pixel by which another node is too near

const nameFont = (isBold) => font(TYPE_PX, isBold ? 700 : 500);
const mix = (from, to, share) => from.map((part, i) => part + share * (to[i] - part));

// The room that names need around the drawing, as [across, down].
export function nameMargins(context, layer, names) {
  context.font = nameFont(false);
  const longest = Math.max(...names.map((name) => context.measureText(name).width));
  if (layer.view.drawing.axis?.isRow) return [1.2 * longest, LINE_PX];
  const hasLabelAbove = layer.view.faults.childElementCount > 0; // that of a partition
  const lines = isRing(layer, names) || hasLabelAbove ? 2.3 : 1;
  return [longest + 2.5 * RING_GAP_PX, lines * LINE_PX + 1.5 * RING_GAP_PX];
}

// Takes room for the names, and returns those that have found some. The first have priority.
export function placeNames(context, layer, names, boldNames) {
  const { drawing } = layer.view;
  const tags = names.map((name) => {
    const isBold = boldNames.includes(name);
    context.font = nameFont(isBold);
    const size = [context.measureText(name).width, LINE_PX - 0.5];
    return { name, isBold, size, node: layer.at(name), reach: drawing.reach(layer, name) + (isBold ? 4 : 0) };
  });
  if (drawing.axis?.isRow) return placeBelowRow(layer, tags);
  if (isRing(layer, names)) placeAroundRing(layer, tags.filter(({ name }) => !drawing.nameSide(name)));
  placeNearNodes(layer, tags);
  return tags.filter(({ spot }) => spot);
}

// By the places that the nodes are moving to, so that margins hold when they arrive.
function isRing({ stage }, names) {
  const places = names.map((name) => stage.places.get(name) ?? { x: 0, y: 0 });
  return places.every(({ x, y }) => Math.abs(Math.hypot(x, y) / SCALE - 1) < 0.01);
}

function placeBelowRow(layer, tags) {
  const pitch = layer.view.drawing.axis.gap * SCALE * layer.scale;
  const isTight = tags.some(({ size }) => size[0] + 5 > pitch);
  const slant = isTight ? Math.max(MIN_SLANT, Math.asin(Math.min(1, LINE_PX / pitch))) : 0;
  const placed = [];
  for (const tag of tags) {
    const [x, y] = tag.node;
    if (placed.some(({ node }) => Math.abs(node[0] - x) < TYPE_PX - 1)) continue;
    const top = y + layer.radius(tag.name) + 5;
    const [across, down] = slant ? [Math.cos(slant) * tag.size[0], Math.sin(slant) * tag.size[0]] : tag.size;
    const middle = [slant ? x - across / 2 : x, top + down / 2];
    placed.push({ ...tag, slant, spot: layer.room.take(middle, [across, down]) });
  }
  return placed;
}

// As on a pie chart: toward the top and the bottom of the ring, each name gets a line of its own.
function placeAroundRing(layer, tags) {
  const [middleX, middleY] = layer.toPage({ x: 0, y: 0 });
  const radius = SCALE * layer.scale;
  const sideOf = ({ node: [x, y] }) => Math.sign(Math.abs(x - middleX) < 0.5 ? middleY - y : x - middleX);
  for (const side of [-1, 1]) {
    const column = tags.filter((tag) => sideOf(tag) === side).sort((a, b) => a.node[1] - b.node[1]);
    const outer = column.map(({ reach }) => radius + reach + RING_GAP_PX);
    const wanted = column.map(({ node }, i) => middleY + (node[1] - middleY) * outer[i] / radius);
    const ys = spreadOut(wanted, middleY, [LINE_PX / 2, 2 * layer.half.y - LINE_PX / 2]);
    column.forEach((tag, i) => {
      const radial = Math.abs(tag.node[0] - middleX) * outer[i] / radius;
      const besideRing = Math.sqrt(Math.max(0, outer[i] ** 2 - (ys[i] - middleY) ** 2));
      const edges = [1, 4, 8].map((more) => middleX + side * (Math.max(radial, besideRing) + more));
      tag.spot = layer.room.find(edges.map((edge) => [edge + side * tag.size[0] / 2, ys[i]]), tag.size);
      if (tag.spot) tag.anchor = [tag.spot[0] - side * (tag.size[0] / 2 + 2), ys[i]];
    });
  }
}

// Moves ascending heights a line apart: away from the middle, and then back between the bounds.
function spreadOut(wanted, middle, [top, bottom]) {
  const ys = [...wanted];
  const pushUp = (first) => {
    for (let i = first; i >= 0; i--) ys[i] = Math.min(ys[i], i < ys.length - 1 ? ys[i + 1] - LINE_PX : bottom);
  };
  const above = ys.filter((y) => y < middle).length;
  pushUp(above - 1);
  for (let i = 0; i < ys.length; i++) ys[i] = Math.max(ys[i], i ? ys[i - 1] + LINE_PX : top);
  pushUp(ys.length - 1);
  return ys;
}

// The distance from the box of a name to a point.
function distance([x, y], [wide, high], [otherX, otherY]) {
  return Math.hypot(Math.max(0, Math.abs(x - otherX) - wide / 2), Math.max(0, Math.abs(y - otherY) - high / 2));
}

// Bold names choose first, and then those with the most neighbors.
function placeNearNodes(layer, tags) {
  const rest = tags.filter(({ spot }) => !spot);
  const route = rest.length ? routePoints(layer) : [];
  for (const tag of rest) {
    tag.neighbors = tags.filter((other) => other !== tag && distance(tag.node, tag.size, other.node) < 4 * LINE_PX);
  }
  rest.sort((a, b) => b.isBold - a.isBold || b.neighbors.length - a.neighbors.length);
  for (const tag of rest) {
    const nearby = route.filter((point) => distance(tag.node, tag.size, point) < tag.size[0] + GAPS_PX.at(-1));
    const best = cheapestSpot(layer, tag, nearby);
    if (!best) continue;
    const spaced = [tag.size[0] + 2 * WORD_GAP_PX, tag.size[1]];
    Object.assign(tag, { spot: layer.room.take(best.spot, spaced), anchor: best.anchor });
    for (const point of best.tie) layer.room.take(point, [1, 1]);
  }
}

// Points along the arrows of the route, less than a line apart.
function routePoints(layer) {
  const { player } = layer.view;
  return (player.route?.arrows ?? []).slice(0, MAX_PRESENTED).flatMap(({ source, target }) => {
    const ends = layer.ends(source, target);
    const length = ends ? Math.ceil(Math.hypot(ends[2] - ends[0], ends[3] - ends[1]) / LINE_PX) : 0;
    return Array.from({ length }, (_, i) => player.along(layer, ends, (i + 0.5) / length));
  });
}

function cheapestSpot(layer, { name, node, size, reach, neighbors }, route) {
  const { x, y } = layer.stage.at(name);
  const ways = around(layer.view.drawing.nameSide(name) ?? [x, y]);
  let best = null;
  for (const gap of GAPS_PX) {
    if (best?.cost <= gap) break;
    for (const way of ways) {
      const spot = beside(node, way, reach + gap, size);
      if (!layer.room.isFree(spot, size)) continue;
      const inset = [size[0] / 2 + 1, size[1] / 2 - 1];
      const anchor = spot.map((middle, i) => Math.max(middle - inset[i], Math.min(middle + inset[i], node[i])));
      const length = Math.floor(gap / TIE_STEP_PX);
      const tie = Array.from(
        { length },
        (_, i) => mix(node, anchor, (reach + (i + 0.6) * TIE_STEP_PX) / (reach + gap)),
      );
      const nearest = Math.min(...neighbors.map((other) => distance(spot, size, other.node) - other.reach));
      const cost = gap + NEIGHBOR_COST * Math.max(0, GAPS_PX[1] - nearest) +
        CROSSING_COST * tie.some((point) => !layer.room.isFree(point, [1, 1])) +
        ARROW_COST * route.some((point) => distance(spot, size, point) < 2);
      if (!best || cost < best.cost) best = { cost, spot, anchor, tie };
    }
  }
  return best;
}

export function paintNames(context, layer, tags) {
  for (const tag of tags.filter(({ anchor }) => anchor)) paintTie(context, layer, tag);
  for (const { name, isBold, spot, slant = 0 } of tags) {
    context.save();
    Object.assign(context, { font: nameFont(isBold), textAlign: "center" });
    context.translate(...spot);
    context.rotate(-slant);
    layer.write(context, name, 0, 0);
    context.restore();
  }
}

// It ends in a dot on the node, which shows even where an arrow covers that.
function paintTie(context, layer, { name, node, anchor }) {
  const { ink } = layer.looks.inks;
  const rim = mix(node, anchor, layer.radius(name) / Math.hypot(anchor[0] - node[0], anchor[1] - node[1]));
  Object.assign(context, { strokeStyle: ink, fillStyle: ink, lineWidth: 1.2 });
  context.beginPath();
  context.moveTo(...rim);
  context.lineTo(...anchor);
  context.stroke();
  context.beginPath();
  context.arc(...rim, 1.5, 0, 2 * Math.PI);
  context.fill();
}
