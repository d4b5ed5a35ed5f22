// A path as a space-time diagram: one lane per node, time to the right, one arrow per hop.

import { duration, styleOf } from "./operation.js";
import { make } from "./dom.js";

const { document, ResizeObserver } = globalThis;

const MARGIN = { left: 44, right: 14, top: 24, bottom: 24 };
const MAX_LANE_PX = 44, MIN_NAMED_LANE_PX = 9;
const LETTER_PX = 7.5, MAX_LEFT_PX = 110; // a long name widens the left margin
const LOST_GAP_PX = 6; // a lost message ends in a cross this far before its receiver's lane

function shape(tag, attributes, ...children) {
  const element = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  element.append(...children);
  return element;
}

// The smallest of 1, 2, 5, 10, 20 ... that is at least `least`.
function niceStep(least) {
  const power = 10 ** Math.floor(Math.log10(least));
  return power * [1, 2, 5, 10].find((one) => power * one >= least);
}

export class SpaceTime {
  // `player` has `hops` and `color(hop)`, and is told what the pointer is on.
  constructor(player) {
    this.player = player;
    this.arrows = [];
    this.lanes = new Map();
    this.element = make("div", { className: "p2p-diagram", hidden: true, onpointerleave: () => player.point(null) });
    new ResizeObserver(() => this.draw()).observe(this.element);
  }

  draw() {
    const { hops } = this.player, { clientWidth: wide, clientHeight: high } = this.element;
    if (!wide || !hops.length) return;
    const names = [...new Set(hops.flatMap((hop) => [hop.source, hop.target]))];
    const first_s = hops.reduce((first, hop) => Math.min(first, hop.at_s), Infinity);
    const span_s = hops.reduce((span, hop) => Math.max(span, hop.at_s + hop.took_s - first_s), 1e-4);
    const lane_px = Math.min(MAX_LANE_PX, (high - MARGIN.top - MARGIN.bottom) / names.length);
    const rows = new Map(names.map((name, row) => [name, MARGIN.top + (row + 0.5) * lane_px]));
    const right = wide - MARGIN.right, bottom = MARGIN.top + names.length * lane_px;
    const letters = names.reduce((most, name) => Math.max(most, name.length), 0);
    const left = Math.min(MAX_LEFT_PX, Math.max(MARGIN.left, LETTER_PX * letters + 8));
    const x = (at_s) => left + ((at_s - first_s) / span_s) * (right - left);

    this.lanes = new Map(names.map((name) => {
      const y = rows.get(name), size = Math.min(12, Math.max(lane_px, MIN_NAMED_LANE_PX));
      const label = shape(
        "text",
        { x: left - 5, y: y + size / 3, "text-anchor": "end", "font-size": size },
        name,
      );
      const className = lane_px < MIN_NAMED_LANE_PX ? "p2p-lane p2p-unnamed" : "p2p-lane";
      return [name, shape("g", { class: className }, shape("path", { d: `M${left} ${y}H${right}` }), label)];
    }));
    const ticks = [], step_s = niceStep(span_s / Math.max(1, wide / 90));
    for (let count = 0; count * step_s <= span_s * 1.001; count++) {
      const at = x(first_s + count * step_s), anchor = at > right - 16 ? "end" : "middle";
      ticks.push(shape("text", { x: at, y: bottom + 15, "text-anchor": anchor }, duration(count * step_s)));
    }
    this.arrows = hops.map((hop) =>
      this.arrow(hop, [x(hop.at_s), rows.get(hop.source)], [x(hop.at_s + hop.took_s), rows.get(hop.target)])
    );
    const title = shape("text", { x: MARGIN.left, y: 15 }, "Space-time diagram");
    const label = `Space-time diagram of ${hops.length} steps among ${names.length} nodes`;
    this.element.replaceChildren(
      shape("svg", { role: "img", "aria-label": label }, title, ...this.lanes.values(), ...ticks, ...this.arrows),
    );
    this.marked = null;
    this.player.view.wake();
  }

  arrow(hop, [x1, y1], [x2, y2]) {
    const { player } = this, { dashes, width, isFailed } = styleOf(hop);
    const share = isFailed ? Math.max(0.6, 1 - LOST_GAP_PX / Math.abs(y2 - y1)) : 1;
    const [x, y] = [x1 + (x2 - x1) * share, y1 + (y2 - y1) * share];
    const angle = Math.atan2(y - y1, x - x1), d = `M${x1} ${y1}L${x} ${y}`;
    const barb = (turn) => `${x - 7 * Math.cos(angle + turn)} ${y - 7 * Math.sin(angle + turn)}`;
    const head = isFailed ? `M${x - 4} ${y - 4}l8 8m0 -8l-8 8` : `M${barb(-0.35)}L${x} ${y}L${barb(0.35)}`;
    const arrow = shape(
      "g",
      { class: "p2p-arrow", stroke: player.color(hop), "stroke-width": 1.6 * width },
      shape("path", { d, "stroke-dasharray": dashes.join(" ") || "none" }),
      shape("path", { d: head }),
      shape("path", { d, class: "p2p-reach" }),
    );
    arrow.addEventListener("pointerenter", () => player.point(hop.number));
    arrow.addEventListener("pointerleave", () => player.point(null));
    arrow.addEventListener("click", () => player.openHop(hop.number));
    return arrow;
  }

  // Fades the hops that have not begun, and highlights one hop and the lanes of some nodes.
  mark(begun, number, names) {
    const marked = JSON.stringify([begun, number, names]);
    if (marked === this.marked) return;
    this.marked = marked;
    this.arrows.forEach((arrow, index) => {
      arrow.classList.toggle("p2p-later", index >= begun);
      arrow.classList.toggle("p2p-current", index + 1 === number);
    });
    this.element.classList.toggle("p2p-has-current", Boolean(number));
    for (const [name, lane] of this.lanes) lane.classList.toggle("p2p-current", names.includes(name));
  }
}
