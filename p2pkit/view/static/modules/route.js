// The route of a story on the overlay, as model/route.py has chosen and colored it.

// The `Hop.role` in whose style an arrow is drawn.
const HOP_ROLES = { useful: "", wasted: "duplicate", other: "again", lost: "lost", result: "answer" };

const IDLE_COLOR = { light: "#c5ccd6", dark: "#4a5566" };

export class Route {
  constructor({ arrows, fills, ends, named, legend, note, outsider }) {
    Object.assign(this, { ends, named, legend, note, outsider });
    this.fills = Object.assign(Object.create(null), fills); // a node may be called "constructor"
    this.arrows = arrows
      .map(([source, target, role, number, label, leads, at_s, recedes]) => (
        { source, target, role: HOP_ROLES[role], ok: role !== "lost", number, label, leads, at_s, recedes }
      ))
      .sort((a, b) => a.leads - b.leads || Boolean(b.role) - Boolean(a.role));
  }

  // A node's color; undefined if it keeps the one that it has for its own state.
  fillOf(name, hasOwnColor, isOwnColorOfState, isDark) {
    if (hasOwnColor && (isOwnColorOfState || !this.ends.includes(name))) return undefined;
    return this.fills[name] ?? IDLE_COLOR[isDark ? "dark" : "light"];
  }
}
