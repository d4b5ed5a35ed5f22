// The route of a story on the overlay, as model/route.py has chosen and colored it.

// The `Hop.role` in whose style an arrow is drawn.
const HOP_ROLES = { useful: "", wasted: "duplicate", other: "again", lost: "lost", result: "answer" };

const MAX_BENT = 12; // arrows of one name up to which they leave their links, where others would hide them
const IDLE_COLOR = { light: "#c5ccd6", dark: "#4a5566" };

export class Route {
  // With a `step`, it is the route while the call is under way, which has no result yet.
  constructor(
    { arrows, fills, ends, named, legend, note, outsider, fill_legend, spare_colors, step_colors },
    step = null,
  ) {
    Object.assign(this, { ends, named, legend, note, outsider, fill_legend, spare_colors });
    this.caller = named[0];
    this.stepColors = step_colors;
    this.fills = Object.assign(Object.create(null), fills); // a node may be called "constructor"
    this.arrows = arrows
      .map(([source, target, role, number, label, leads, at_s, recedes, name]) => (
        { source, target, role: HOP_ROLES[role], ok: role !== "lost", number, label, leads, at_s, recedes, name }
      ))
      .sort((a, b) => Boolean(a.name) - Boolean(b.name) || a.leads - b.leads || Boolean(b.role) - Boolean(a.role));
    this.byName = Map.groupBy(this.arrows, ({ name }) => name);
    const isFew = ({ name }) => name && this.byName.get(name).length <= MAX_BENT;
    this.bent = new Set(this.arrows.filter(isFew).map(({ number }) => number));
    if (step !== null) this.cutAt(step, this.caller);
  }

  cutAt(step, caller) {
    const arrows = this.arrows.filter(({ number }) => number <= step);
    const reached = new Set([caller, ...arrows.filter(({ ok }) => ok).map(({ target }) => target)]);
    const isKnown = (name) => name === caller || (reached.has(name) && !this.ends.includes(name));
    for (const name of Object.keys(this.fills)) if (!isKnown(name)) delete this.fills[name];
    this.arrows = arrows.map((arrow) => ({ ...arrow, leads: false, recedes: false }));
    this.ends = [caller];
    this.legend = this.legend.filter(([, , text]) => !/result/.test(text));
  }

  // Of a message that its protocol has named; undefined for any other.
  namedColor({ number }) {
    return this.stepColors?.[number];
  }

  // A node's color, in a picture whose protocol colors no node.
  fillOf(name, isDark) {
    return this.fills[name] ?? IDLE_COLOR[isDark ? "dark" : "light"];
  }

  // The rows of the legend for the colors that `fillOf` gives these nodes.
  fillRows(names, isDark) {
    const used = new Set(names.map((name) => this.fillOf(name, isDark)));
    const themed = (color) => (color === IDLE_COLOR.light && isDark ? IDLE_COLOR.dark : color);
    return this.fill_legend.map(([mark, color, text]) => [mark, themed(color), text])
      .filter(([, color]) => used.has(color));
  }
}
