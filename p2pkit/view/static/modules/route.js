// The route of a story on the overlay, as model/route.py has chosen and colored it.

// The `Hop.role` in whose style an arrow is drawn.
const HOP_ROLES = { useful: "", wasted: "duplicate", other: "again", lost: "lost", result: "answer" };

const IDLE_COLOR = { light: "#c5ccd6", dark: "#4a5566" };

export class Route {
  // With a `step`, it is the route while the call is under way, which has no result yet.
  constructor({ arrows, fills, ends, named, legend, note, outsider }, step = null) {
    Object.assign(this, { ends, named, legend, note, outsider });
    this.fills = Object.assign(Object.create(null), fills); // a node may be called "constructor"
    this.arrows = arrows
      .map(([source, target, role, number, label, leads, at_s, recedes]) => (
        { source, target, role: HOP_ROLES[role], ok: role !== "lost", number, label, leads, at_s, recedes }
      ))
      .sort((a, b) => a.leads - b.leads || Boolean(b.role) - Boolean(a.role));
    if (step !== null) this.cutAt(step, named[0]);
  }

  cutAt(step, caller) {
    const arrows = this.arrows.filter(({ number }) => number <= step);
    const reached = new Set([caller, ...arrows.filter(({ ok }) => ok).map(({ target }) => target)]);
    const isKnown = (name) => name === caller || (reached.has(name) && !this.ends.includes(name));
    for (const name of Object.keys(this.fills)) if (!isKnown(name)) delete this.fills[name];
    this.arrows = arrows.map((arrow) => ({ ...arrow, leads: false, recedes: false }));
    this.ends = [caller];
    this.legend = this.legend.filter(([, , text]) => !/result|ended the call/.test(text));
  }

  // A node's color; undefined if it keeps the one that it has for its own state.
  fillOf(name, hasOwnColor, isOwnColorOfState, isDark) {
    if (hasOwnColor && (isOwnColorOfState || !this.ends.includes(name))) return undefined;
    return this.fills[name] ?? IDLE_COLOR[isDark ? "dark" : "light"];
  }
}
