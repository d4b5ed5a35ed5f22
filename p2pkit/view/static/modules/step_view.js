// A step of the code view, drawn by a live view of its own. To that view, this is a guide with one slide.

import { make, swatch } from "./dom.js";

const SETTINGS = { color_by: "state", size_by: null, kinds: null, paused: false, at_s: null };
const NO_LEGEND = { colors: {}, hues: {}, edges: {} };
const INK = "ink"; // no category has this name, so a trail gets the color of text

// Each step has only the looks that it changed.
export function mergedLooks(steps) {
  const looks = Object.assign({}, ...steps.map((step) => step.looks));
  return { looks, legend: steps.findLast((step) => step.legend)?.legend };
}

export class StepView {
  constructor(View, side) {
    Object.assign(this, { View, side, places: side.places, slide: { messages: [] } });
    this.element = make("div", { className: "p2p-step-view" });
    this.rows = make("div", { className: "p2p-step-legend" });
  }

  // `step` has all looks. The view is built on first use.
  show(step) {
    const { palette, options, places } = this.side;
    this.view ??= Object.assign(new this.View(this.element, { send() {}, onMessage() {} }), { guide: this });
    this.view.onHello({
      about: { title: this.side.title || "the nodes", scene: "step", live: false, can: [], palette },
      model: { nodes: [], options },
      film: [this.frameOf(step)],
      places: { ...places },
      colors: {},
      settings: { ...SETTINGS, selected: step.node || null },
      play: { type: "play", number: -1, hops: [] },
    });
    this.update();
  }

  frameOf({ node, sender, targets = [], dead = [], at_s = 0, looks, legend }) {
    const nodes = Object.keys(this.places).map((name) => (
      { name, id: "", address: "", role: "", quantities: {}, state: dead.includes(name) ? "dead" : "alive" }
    ));
    const messages = [[[sender, node], "", INK, false], ...targets.map((to) => [[node, to], "", INK, true])]
      .filter(([[from, to]]) => from !== to && this.places[from] && this.places[to]);
    const own = this.places[node] && {
      [node]: { at: 0, ...looks[node], trails: [...looks[node]?.trails ?? [], ...messages] },
    };
    return {
      number: 1,
      at_s,
      nodes,
      linked: this.side.links.map((ends) => [...ends, "link"]),
      looks: { ...looks, ...own },
      legend: { ...NO_LEGEND, ...legend, chart: null },
      gone: [],
      unlinked: [],
      marks: [],
      notes: [],
    };
  }

  remove() {
    this.view?.close();
  }

  // What a view asks of its guide.

  arrange() {
    const { place, root } = this.view;
    place.inert = true;
    root.replaceChildren(make("div", { className: "p2p-stage" }, place), this.rows);
  }

  update() {
    if (!this.view.stage) return;
    const row = ([mark, color, text]) => make("span", {}, mark === "note" ? null : swatch(mark, color), text);
    this.rows.replaceChildren(...this.view.drawing.legend().map(row));
  }

  placeTargets() {}
  paintMessages() {}
  close() {}
}
