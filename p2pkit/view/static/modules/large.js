// The form of a small cluster: large nodes with their names and badges inside, where they can cover nothing.
// Each painter takes the tools that `Drawing.paint` prepares.

import { circle, font, inkOn, pill, pillSize, polygon } from "./shapes.js";

export const MAX_LARGE_NODES = 16;
export const BELOW_ROW = 0.36; // room for the arcs, in units of the layout

const RADIUS_SHARE = 0.045; // of the drawing's width
const GAP_SHARES = { row: 0.44, free: 0.32 }; // of the distance between the two closest nodes
const MIN_RADIUS = 16; // in units of vis-network
const MIN_WIDTH = 600; // in those units, so that one or two nodes have a size too
const BENDS = [0.1, 0.15, 0.2, 0.25, 0.3, 0.4, 0.5, 0.6, 0].flatMap((one) => [one, -one]); // in lengths of an arrow
const RETURN_BEND = 0.2; // more for an arrow that has to take the side of the opposite one
const CLEAR_RADII = 1.5; // between an arrow and the middle of a node that it passes
const EDGE_RADII = 0.5; // between an arrow and the upper or lower edge of the drawing
const SAMPLES = 30; // points of an arrow at which that is checked

const apart = ([x, y], [across, down]) => Math.hypot(x - across, y - down);

// `points` are the nodes' places. Screens are about twice as wide as high.
export function largeRadius(points, isRow) {
  const span = (i) => Math.max(...points.map((one) => one[i])) - Math.min(...points.map((one) => one[i]));
  const gap = Math.min(...points.flatMap((one, i) => points.slice(i + 1).map((other) => apart(one, other))));
  const width = Math.max(span(0), 2 * span(1), MIN_WIDTH);
  return Math.round(Math.max(MIN_RADIUS, Math.min(RADIUS_SHARE * width, GAP_SHARES[isRow ? "row" : "free"] * gap)));
}

// The control point of an arrow: the first that keeps clear of the other nodes, or else the clearest.
export function clearBend({ layer, drawing }, from, to) {
  const [x1, y1, x2, y2] = layer.ends(from, to), wanted = CLEAR_RADII * layer.radius(from);
  const others = [...layer.stage.shown.nodes.keys()].filter((name) => name !== from && name !== to)
    .map((name) => layer.at(name));
  const clearance = ([x, y]) =>
    Math.min(...Array.from({ length: SAMPLES + 1 }, (_, i) => {
      const t = i / SAMPLES, mix = (from, by, to) => (1 - t) ** 2 * from + 2 * (1 - t) * t * by + t ** 2 * to;
      const point = [mix(x1, x, x2), mix(y1, y, y2)];
      const isInside = Math.abs(point[1] - layer.half.y) < layer.half.y - EDGE_RADII * layer.radius(from);
      return isInside ? Math.min(wanted, ...others.map((at) => apart(at, point))) : 0;
    }));
  const hasOpposite = drawing.trails.some(([names]) => names.some((name, i) => name === to && names[i + 1] === from));
  let best = { clear: -1 };
  for (const bend of BENDS) {
    const share = hasOpposite && bend <= 0 ? bend - RETURN_BEND : bend;
    const control = [(x1 + x2) / 2 + share * (y2 - y1), (y1 + y2) / 2 - share * (x2 - x1)];
    const clear = clearance(control);
    if (clear > best.clear) best = { clear, control };
    if (clear === wanted) break;
  }
  return best.control;
}

export function paintThinRing({ context, inks, px, point, unit }) {
  Object.assign(context, { strokeStyle: `${inks.edge}30`, lineWidth: px });
  circle(context, point([0, 0]), unit);
  context.stroke();
}

// A diamond beside the ring or the row, out of the arrows' way, with a line to its label.
export function paintLargeKey({ context, layer, inks, px, point, unit, drawing }, axis, [at, label, name]) {
  const color = drawing.color(name) ?? inks.ink, size = 0.7 * px, beside = drawing.radiusInLayout + 1.2 * px / unit;
  const insets = axis.isRow ? [beside, BELOW_ROW - 0.6 * px / unit] : [-1.3 * px / unit, -beside - 0.6 * px / unit];
  const spots = insets.map((inset) => axis.point(axis.stop(at), inset));
  const [[x, y], end] = spots.map(point);
  Object.assign(context, { fillStyle: color, strokeStyle: color, lineWidth: 1 });
  polygon(context, [[x - size, y], [x, y - size], [x + size, y], [x, y + size]]);
  context.fill();
  if (!label) return;
  const box = pillSize(context, label, px), wanted = end[0] + (axis.isRow ? 0 : 0.35 * spots[0][0] * box[0]);
  const inside = Math.max(box[0] / 2 + 1, Math.min(wanted, 2 * layer.half.x - box[0] / 2 - 1));
  const level = Math.max(box[1] / 2 + 1, Math.min(end[1], 2 * layer.half.y - box[1] / 2 - 1));
  const fits = inside === wanted && level === end[1];
  const middle = fits ? [wanted, level] : layer.room.findNear([[inside, level]], box);
  polygon(context, [[x, y], fits ? end : middle]);
  context.stroke();
  pill(context, label, middle, color, inks, px);
}

export function paintInside(context, layer, name, lines) {
  const [x, y] = layer.at(name),
    radius = layer.radius(name),
    px = radius * [0.6, 0.52, 0.44][Math.min(lines.length, 3) - 1];
  const fill = layer.stage.network.body.nodes[name].options.color.background;
  Object.assign(context, { textAlign: "center", textBaseline: "middle", fillStyle: inkOn(fill) });
  lines.forEach((line, i) => {
    const down = (i - (lines.length - 1) / 2) * 1.15 * px;
    context.font = i ? font(0.92 * px, 500) : font(px, 700);
    context.fillText(line, x, y + down, 1.85 * Math.sqrt(radius ** 2 - (Math.abs(down) + 0.3 * px) ** 2));
  });
}
