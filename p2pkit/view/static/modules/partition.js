// A partition: its sides become islands, with a gap between them; as in model/partition.py.
// `sides` maps a node's name to the number of its side.

import { MAX_LARGE_NODES } from "./large.js";

const { Path2D } = globalThis;

const MAX_ISLANDS = 4; // more would be too narrow
const ISLANDS_WIDTH = 1.6; // of all together, in a layout that is 2 wide
const GAP_WIDTH = 0.4;
const GAP_BETWEEN_LARGE_NODES = 0.7;
const GROUND_MARGIN = 16; // around the nodes of a side, in units of vis-network
const HALO_RADII = 2.3;

const sum = (values) => values.reduce((total, value) => total + value, 0);
const turnOf = ([x, y]) => (Math.atan2(x, -y) / (2 * Math.PI) + 1) % 1;

export const isCut = (sides, a, b) => sides.has(a) && sides.has(b) && sides.get(a) !== sides.get(b);

function separates({ groups }, a, b) {
  const [first, second] = [a, b].map((name) => groups.findIndex((names) => names.includes(name)));
  return first >= 0 && second >= 0 && first !== second;
}

// The names on each side that has any of these nodes.
function membersOf(sides, isThere) {
  const members = new Map();
  for (const [name, side] of sides) {
    if (!isThere(name)) continue;
    if (!members.has(side)) members.set(side, []);
    members.get(side).push(name);
  }
  return members;
}

// Places with the sides in columns, and the nodes on no side in between; null if the sides stay.
export function islandPlaces(places, sides) {
  const columns = [...membersOf(sides, (name) => places.has(name)).values()];
  if (columns.length < 2 || columns.length > MAX_ISLANDS) return null;
  const middle = (names) => Math.round(100 * sum(names.map((name) => places.get(name)[0])) / names.length);
  columns.sort((a, b) => middle(a) - middle(b));
  const others = [...places.keys()].filter((name) => !sides.has(name));
  if (others.length) columns.splice(1, 0, others);
  const isRound = [...places.values()].every((place) => Math.abs(Math.hypot(...place) - 1) < 0.01);
  const weights = columns.map((names) => Math.sqrt(names.length));
  const islands = new Map();
  const gap = places.size <= MAX_LARGE_NODES ? GAP_BETWEEN_LARGE_NODES : GAP_WIDTH;
  let left = -(ISLANDS_WIDTH + gap * (columns.length - 1)) / 2;
  columns.forEach((names, index) => {
    const halfWidth = ISLANDS_WIDTH / 2 * weights[index] / sum(weights);
    const halfHeight = weights[index] / Math.max(...weights);
    for (const [name, x, y] of (isRound ? closedCircle : spread)(names, places)) {
      islands.set(name, [left + halfWidth * (x + 1), halfHeight * y]);
    }
    left += 2 * halfWidth + gap;
  });
  return islands;
}

function closedCircle(names, places) {
  return names.toSorted((a, b) => turnOf(places.get(a)) - turnOf(places.get(b))).map((name, index) => {
    const angle = 2 * Math.PI * (index + 0.5) / names.length;
    return [name, Math.sin(angle), -Math.cos(angle)];
  });
}

// Over the square from -1 to 1, in their order on each axis.
function spread(names, places) {
  const [xs, ys] = [0, 1].map((axis) => {
    const values = names.map((name) => places.get(name)[axis]);
    const ranks = new Map([...new Set(values)].sort((a, b) => a - b).map((value, rank) => [value, rank]));
    const last = ranks.size - 1;
    return values.map((value) => (2 * ranks.get(value) - last) / (last || 1));
  });
  return names.map((name, index) => [name, xs[index], ys[index]]);
}

// Side -> the x of its left and of its right shore, halfway to the next nodes.
export function shoresOf(islands, sides) {
  const xs = [...islands.values()].map(([x]) => x), shores = new Map();
  for (const [side, names] of membersOf(sides, (name) => islands.has(name))) {
    const own = names.map((name) => islands.get(name)[0]), low = Math.min(...own), high = Math.max(...own);
    const before = Math.max(...xs.filter((x) => x < low)), after = Math.min(...xs.filter((x) => x > high));
    shores.set(side, [(before + low) / 2, (high + after) / 2]);
  }
  return shores;
}

// The share of its way after which a lost message ends; undefined if no partition stopped it.
export function lostAt({ scene, sides, shores, places }, { source, target, ok, at_s, took_s, is_stream }) {
  const mayBeHeld = is_stream && !took_s; // on sockets, a mark is made when its message is sent
  if ((ok && !mayBeHeld) || !isCut(sides, source, target)) return undefined;
  if (!scene.faults().some((fault) => fault.at_s <= at_s && separates(fault, source, target))) return undefined;
  if (!shores || !places[source] || !places[target]) return 0.5;
  const [start] = places[source], [end] = places[target];
  return (shores.get(sides.get(source))[end > start ? 1 : 0] - start) / (end - start);
}

// Under the graph, in its own units: one ground for each side if they lie apart, or else a halo for each node.
export function paintSides(context, { sides, stage, looks }) {
  const { nodes } = stage.network.body;
  const groups = [...membersOf(sides, (name) => nodes[name])].map(([side, names]) => {
    const bodies = names.map((name) => nodes[name]);
    return { color: looks.sideColor(side), bodies, box: boxAround(bodies) };
  });
  const areApart = groups.every(({ box }, i) => groups.slice(0, i).every((other) => !overlaps(box, other.box)));
  for (const { color, bodies, box: [left, top, right, bottom] } of groups) {
    const ground = new Path2D();
    if (areApart) ground.roundRect(left, top, right - left, bottom - top, 2 * GROUND_MARGIN);
    for (const { x, y, options: { size } } of areApart ? [] : bodies) {
      const radius = Math.min(HALO_RADII * size, size + GROUND_MARGIN);
      ground.moveTo(x + radius, y);
      ground.arc(x, y, radius, 0, 2 * Math.PI);
    }
    Object.assign(context, { fillStyle: color + (areApart ? "22" : "cc"), strokeStyle: color, lineWidth: 4 });
    context.fill(ground);
    if (areApart) context.stroke(ground);
  }
}

function boxAround(bodies) {
  const rims = (axis, sign) => bodies.map((body) => body[axis] + sign * (body.options.size + GROUND_MARGIN));
  return [Math.min(...rims("x", -1)), Math.min(...rims("y", -1)), Math.max(...rims("x", 1)), Math.max(...rims("y", 1))];
}

const overlaps = (a, b) => a[0] < b[2] && b[0] < a[2] && a[1] < b[3] && b[1] < a[3];
