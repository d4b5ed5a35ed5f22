// The id space as a ring or a row: where any id lies between the nodes. As `IdAxis` in
// layout.py. Positions are in the layout's units, from -1 to 1.

import { MAX_LARGE_NODES } from "./large.js";

const TREE_HEIGHT = 0.6;
const LOW_TREE_HEIGHT = 0.46; // over large nodes, whose size it would limit
const MAX_DEPTH = 50; // bits of an id that a fraction holds

const turnOf = ([x, y]) => (Math.atan2(x, -y) / (2 * Math.PI) + 1) % 1;
const isSorted = (values) => values.every((value, i) => !i || values[i - 1] <= value);

// `nodes` are [id fraction, position]. Null unless they lie in the order of their ids.
export function axisOf(nodes) {
  if (nodes.length < 2) return null;
  nodes.sort((a, b) => a[0] - b[0]);
  const ids = nodes.map(([at]) => at), points = nodes.map(([, point]) => point);
  const xs = points.map(([x]) => x), first = turnOf(points[0]);
  if (points.every(([, y]) => y === 0) && isSorted(xs)) return new Axis(true, [0, ...ids, 1], [-1, ...xs, 1]);
  const turns = points.map((point) => first + (turnOf(point) - first + 1) % 1);
  if (!points.every((point) => Math.abs(Math.hypot(...point) - 1) < 0.01) || !isSorted(turns)) return null;
  return new Axis(false, [ids.at(-1) - 1, ...ids, ids[0] + 1], [turns.at(-1) - 1, ...turns, turns[0] + 1]);
}

class Axis {
  // A stop is an x on a row and a turn on a ring. Both lists have an extra entry at each end.
  constructor(isRow, ids, stops) {
    Object.assign(this, { isRow, ids, stops });
    const gaps = stops.slice(2, isRow ? -1 : undefined).map((stop, i) => stop - stops[i + 1]);
    this.gap = Math.min(...gaps) * (isRow ? 1 : 2 * Math.PI);
    this.forks = []; // {x, depth, parent, bit}, leaves too
    this.deepest = 1;
    this.height = ids.length - 2 <= MAX_LARGE_NODES ? LOW_TREE_HEIGHT : TREE_HEIGHT;
    if (isRow) this.split(1, ids.length - 2, null, "");
  }

  // Adds the subtree over the nodes from `first` to `last`; returns its root.
  split(first, last, parent, bit) {
    const prefix = (i, depth) => Math.floor(this.ids[i] * 2 ** depth);
    const fork = { x: this.stops[first], depth: parent?.depth ?? 0, parent, bit, first, last };
    while (fork.depth < MAX_DEPTH && prefix(first, fork.depth + 1) === prefix(last, fork.depth + 1)) fork.depth++;
    fork.level = fork.depth < MAX_DEPTH ? (parent?.level ?? -1) + 1 : Infinity;
    this.forks.push(fork);
    if (fork.depth === MAX_DEPTH) return fork;
    this.deepest = Math.max(this.deepest, fork.level + 1);
    let middle = first;
    while (prefix(middle, fork.depth + 1) % 2 === 0) middle++;
    fork.middle = middle;
    fork.x = (this.split(first, middle - 1, fork, "0").x + this.split(middle, last, fork, "1").x) / 2;
    return fork;
  }

  forkY({ level }) {
    return -this.height * Math.max(0, 1 - level / (this.deepest + 0.6));
  }

  // The smallest subtree with all nodes of a range; undefined if it has none.
  subtree(from, to) {
    const first = this.ids.findIndex((at, i) => i && at >= from), last = this.ids.findLastIndex((at) => at < to);
    if (last < first) return undefined;
    const top = this.forks.findLast((fork) => fork.first <= first && last <= fork.last);
    return top && { left: this.stops[first] - this.gap / 2, right: this.stops[last] + this.gap / 2, top };
  }

  stop(at) {
    const { ids, stops } = this;
    const i = Math.max(1, ids.findIndex((id) => id >= at));
    // In a tree, an id stays on its own side of the fork between two leaves.
    const fork = this.forks.find((one) => one.middle === i);
    if (fork) {
      const border = Math.floor(ids[i] * 2 ** (fork.depth + 1)) / 2 ** (fork.depth + 1), k = at < border ? i - 1 : i;
      return stops[k] + ((stops[i - 1] + stops[i]) / 2 - stops[k]) * (at - ids[k]) / (border - ids[k] || 1);
    }
    return stops[i - 1] + (stops[i] - stops[i - 1]) * (at - ids[i - 1]) / (ids[i] - ids[i - 1] || 1);
  }

  // `inset` is toward the middle of the ring, or below the row.
  point(stop, inset = 0) {
    const angle = 2 * Math.PI * stop;
    return this.isRow ? [stop, inset] : [Math.sin(angle) * (1 - inset), -Math.cos(angle) * (1 - inset)];
  }

  // What must be in sight besides the nodes: the tree above a row, and the arcs below it.
  corners() {
    return this.isRow ? [[-0.96, -this.height], [0.96, 0.24]] : [[-1, -1], [1, 1]];
  }
}
