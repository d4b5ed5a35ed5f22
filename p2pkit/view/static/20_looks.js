// Looks: how nodes, edges and marks are drawn. What matters differs in shape or
// lightness too, so nothing is lost to color-blind eyes or in gray print.

import { HUB_SIZE, isSparse, linkOpacity } from "./modules/links.js";

const SCALE = 400; // units of vis-network from the middle of the drawing to its rim

const SHAPES = { alive: "dot", paused: "diamond", dead: "dot", foreign: "square" };
const ADDED_SHAPES = new Map([[ATTACKER, "star"], ["victim", "triangle"]]); // roles beside the protocol's own
const ROLE_SHAPES = ["dot", "triangle", "star", "triangleDown", "hexagon"];

const MESSAGE_SHAPES = ["dot", "diamond", "square", "triangle"];
const STATES = { alive: "alive", paused: "frozen", dead: "dead", foreign: "external" };
const MAX_WIDE_FAINT = 700; // faint edges up to which they are wider than a hairline
const PLAIN_STYLES = ["faint", "incoming"]; // of the kinds of edges that are gray
const FONT = "system-ui, sans-serif";

const QUANTITIES = {
  state: "state",
  load: "load (messages/s)",
  traffic: "traffic (bytes/s)",
  degree: "degree (neighbors)",
  "in-degree": "in-degree (known by)",
};

class Looks {
  // `palette` and `messages` (type -> color) come from Python, so that all pictures agree.
  constructor(palette, theme, messages) {
    Object.assign(this, { palette, theme, messages });
    this.roles = [];
    this.kindOrder = []; // the most frequent first
    this.counts = new Map(); // kind -> about how many edges
    this.range = { color: [0, 1], size: [0, 1] };
    this.retheme();
  }

  retheme() {
    this.inks = this.theme.inks();
    this.colors = JSON.parse(JSON.stringify(this.palette), (_, value) => (typeof value === "string" ? this.themed(value) : value));
    if (this.theme.isDark) this.colors.ramp = ["#27405e", "#2f66a0", "#4f97d6", "#9cc8ee", "#eaf4ff"];
    this.byColor = new Map();
  }

  themed(color) {
    return (this.theme.isDark && this.palette.dark[color]) || color;
  }

  // Finds the lowest and highest of a quantity among nodes that take part.
  measure(scene, settings) {
    for (const use of ["color", "size"]) {
      const what = settings[`${use}_by`];
      if (!what || what === "state") continue;
      let low = Infinity, high = -Infinity;
      for (const [name, node] of scene.nodes) {
        if (node.state === "dead" || node.state === "foreign") continue;
        const value = scene.quantity(name, what);
        low = Math.min(low, value);
        high = Math.max(high, value);
      }
      this.range[use] = high >= low ? [low, high] : [0, 0];
    }
  }

  share(use, value) {
    const [low, high] = this.range[use];
    return high > low ? Math.min(1, Math.max(0, (value - low) / (high - low))) : 0;
  }

  // In a guide, the slide says how an attacker looks.
  isStar(node) {
    return node.role === ATTACKER && !this.drawing.view.guide;
  }

  fill(scene, node, settings) {
    const own = settings.color_by === "state" && !this.isStar(node) && this.drawing.fill(node);
    if (own) return own;
    if (this.hasRouteFills && node.state === "alive" && !this.isStar(node)) return this.drawing.view.player.route.fillOf(node.name, this.theme.isDark);
    if (node.state === "dead") return this.drawing.isLarge ? this.inks.paper : this.colors.states.dead;
    if (settings.color_by === "state" || node.state === "foreign") {
      if (node.role === ATTACKER && node.state === "alive") return this.colors.attacker;
      const tip = scene.blocks.get(scene.tips.get(node.name));
      if (tip) return this.blockColor(tip);
      return this.colors.states[node.state] ?? this.colors.states.alive;
    }
    const share = this.share("color", scene.quantity(node.name, settings.color_by));
    const ramp = this.colors.ramp;
    return ramp[Math.min(Math.floor(share * ramp.length), ramp.length - 1)];
  }

  // A route colors the nodes only if nothing else does, so that a color has one meaning.
  get hasRouteFills() {
    const { player, settings } = this.drawing.view;
    return Boolean(player.route) && settings.color_by === "state" && !this.drawing.colorsNodes;
  }

  // Of the ring around the caller, or around a node that gave the result.
  endColor(usual) {
    if (this.hasRouteFills) return usual;
    return this.drawing.ringColor(usual) ?? this.inks.ink;
  }

  // The rows of the route that is shown.
  routeRows(scene) {
    const { route } = this.drawing.view.player;
    if (!this.hasRouteFills) return route.legend.map(([mark, color, text]) => mark === "ringed" ? ["ring", this.endColor(color), text] : [mark, color, text]);
    const filled = scene.names("alive").filter((name) => !this.isStar(scene.nodes.get(name)));
    return [...route.legend, ...route.fillRows(filled, this.theme.isDark)];
  }

  // In eight steps, so that a value that hardly changes does not redraw everything.
  size(scene, node, settings, count) {
    const usual = Math.min(this.drawing.maxRadius, Math.max(3, Math.min(scene.tips.size || count <= 40 ? this.drawing.radius : 11, 1000 / Math.max(count, 1))));
    if (!settings.size_by || settings.size_by === "state") return this.drawing.isLarge ? this.drawing.largeRadius : usual * (this.drawing.view.hubs.has(node.name) ? HUB_SIZE : 1);
    const share = this.share("size", scene.quantity(node.name, settings.size_by));
    return usual * (0.6 + 1.8 * Math.round(7 * share) / 7);
  }

  shape(node) {
    if (node.state !== "alive" || !node.role || this.drawing.view.guide) return SHAPES[node.state] ?? "dot";
    if (!this.roles.includes(node.role)) this.roles = [...this.roles, node.role].sort();
    if (ADDED_SHAPES.has(node.role)) return ADDED_SHAPES.get(node.role);
    const shapes = ROLE_SHAPES.filter((shape) => !this.roles.some((role) => ADDED_SHAPES.get(role) === shape));
    return shapes[this.roles.filter((one) => !ADDED_SHAPES.has(one)).indexOf(node.role) % shapes.length];
  }

  node(scene, node, settings, count) {
    const ghost = node.state === "dead";
    // A star has half the area of a dot.
    const size = this.size(scene, node, settings, count) * (this.isStar(node) && node.state === "alive" && !this.drawing.isLarge ? 1.6 : 1);
    const color = { background: this.fill(scene, node, settings), border: ghost || settings.color_by !== "state" ? this.inks.muted : this.inks.paper };
    return {
      id: node.name,
      // A dead node has next to no quantity, and must be found nevertheless.
      size: round(ghost ? Math.max(size, count > MAX_LABELS ? 4 : 8) : size),
      shape: this.shape(node),
      color: { ...color, hover: color, highlight: color },
      // Thick rims of a thousand small dots would be all that is seen.
      borderWidth: ghost ? 2 : count > MAX_LABELS ? 0.5 : 1.5,
      shapeProperties: { borderDashes: ghost ? [3, 3] : false },
    };
  }

  // The fewer edges of a kind there are, the stronger each is drawn.
  edge(scene, kind, isCut) {
    const links = Math.min(this.counts.get(kind) ?? 1, scene.pairs.size), isClear = isSparse(links, scene.nodes.size);
    const style = scene.legend.edges[kind], usual = linkOpacity(links, scene.nodes.size);
    const hasRoute = Boolean(this.drawing.view.player.route), isStressed = style && !PLAIN_STYLES.includes(style) && !hasRoute;
    const strength = isStressed || (isCut && isClear) ? 0.9 : hasRoute || style || isCut ? usual : Math.max(usual + 0.1, 0.25);
    const color = translucent(isCut ? this.inks.danger : this.kindColor(kind), strength);
    // Widths are in units of vis-network, of which two make a pixel beside a figure.
    const width = !isClear ? 1 : this.drawing.isLarge && !isStressed ? 2 : 3;
    return { color: { color, hover: color, highlight: color }, width, dashes: isCut && [8, 8] };
  }

  // Of a dense kind, whose edges are stressed for one node only.
  faintEdge(scene, isCut) {
    const strength = linkOpacity(scene.pairs.size, Infinity);
    const color = translucent(isCut ? this.inks.danger : this.inks.edge, isCut ? 0.6 * strength : strength);
    return { color: { color, hover: color, highlight: color }, width: scene.pairs.size < MAX_WIDE_FAINT ? 1.6 : 1, dashes: false };
  }

  poisonedEdge() {
    const color = `${this.colors.attacker}99`;
    return { color: { color, hover: color, highlight: color }, width: 1.5, dashes: false };
  }

  // Returns whether the look of some kind has changed. Small changes of a count are
  // ignored, or every new edge would restyle all.
  rank(scene) {
    const fresh = scene.kinds().filter((kind) => !this.kindOrder.includes(kind));
    this.kindOrder.push(...fresh.sort((a, b) => scene.counts.get(b) - scene.counts.get(a)));
    for (const [kind, count] of scene.counts) {
      if (count && !(Math.abs(Math.log2(count / this.counts.get(kind))) < 0.6)) this.counts.set(kind, count);
    }
    return hasChanged(this, this.kindOrder.map((kind) => this.drawing.isLocal(kind) || this.edge(scene, kind, false)));
  }

  sideColor(side) {
    return this.inks[`side-${"abcd"[side % 4]}`];
  }

  blockColor({ number }) {
    return this.colors.blocks[number % this.colors.blocks.length];
  }

  kindColor(kind) {
    const { hues, edges: styles } = this.drawing.view.scene.legend;
    if (styles[kind]) return hues[styles[kind]] ?? (PLAIN_STYLES.includes(styles[kind]) ? this.inks.edge : this.inks.accent);
    const place = this.kindOrder.indexOf(kind), { edges } = this.colors;
    return place > 0 ? edges[1 + ((place - 1) % (edges.length - 1))] : this.inks.edge;
  }

  // Types without a color of their own share one look.
  message(label) {
    const color = this.messages[label];
    if (!this.byColor.has(color)) {
      const shape = MESSAGE_SHAPES[this.palette.messages.indexOf(color) % MESSAGE_SHAPES.length] ?? "dot";
      this.byColor.set(color, { color: color ? this.themed(color) : this.colors.other, shape, isOther: !color });
    }
    return this.byColor.get(color);
  }

  // The legend of the moving dots.
  messageRows() {
    const rows = Object.keys(this.messages).map((label) => [`${this.message(label).shape} small`, this.message(label).color, label]);
    return this.byColor.has(undefined) ? [...rows, ["dot small", this.colors.other, "other messages"]] : rows;
  }

  // Rows of [mark, color, text].
  legend(scene, settings) {
    // A protocol's words for the parts in its own operation do not fit an attack.
    const rows = this.drawing.view.player.isAttack && scene.legend.is_of_operation && !this.drawing.colorsNodes ? [] : this.drawing.legend();
    const present = new Set();
    const roles = new Set();
    for (const node of scene.nodes.values()) {
      present.add(node.state);
      if (node.state === "alive" && node.role) roles.add(node.role);
    }
    for (const state of Object.keys(this.colors.states)) {
      if (!present.has(state) || (state === "dead" && !settings.show_dead)) continue;
      if (settings.color_by !== "state" && state === "alive") continue;
      if (state === "alive" && (this.drawing.colorsAll || this.hasRouteFills)) continue;
      if (state === "alive" && [...roles].some((role) => !ADDED_SHAPES.has(role))) continue;
      if (state === "dead" && !this.drawing.isLarge) {
        rows.push(["cross", this.inks.ink, STATES.dead]);
        continue;
      }
      const mark = state === "dead" ? "ghost" : SHAPES[state];
      const color = settings.color_by === "state" || state === "foreign" ? this.colors.states[state] : this.inks.muted;
      rows.push([mark, state === "dead" ? this.inks.paper : color, STATES[state]]);
    }
    const alive = settings.color_by === "state" && !scene.tips.size && !this.drawing.colorsAll && !this.hasRouteFills ? this.colors.states.alive : this.inks.muted;
    for (const role of this.roles.filter((one) => roles.has(one))) {
      if (this.drawing.colorsAll && this.shape({ state: "alive", role }) === "dot") continue; // the colors say more
      rows.push([this.shape({ state: "alive", role }), role === ATTACKER ? this.colors.attacker : alive, role]);
    }
    if (settings.color_by !== "state") {
      rows.push(["ramp", this.colors.ramp.join(","), this.span("color", settings.color_by)]);
    }
    if (settings.size_by && settings.size_by !== "state") {
      rows.push(["sizes", "#999999", this.span("size", settings.size_by)]);
    }
    // A word has one row, and the color of nodes needs it more than that of edges.
    const isFill = (kind) => this.drawing.living?.some(([, look]) => look.color === kind);
    const kinds = scene.kinds().filter((kind) => (settings.kinds?.includes(kind) ?? true) && !isFill(kind));
    const isRow = this.drawing.axis?.isRow || scene.nodes.size > MAX_LABELS;
    for (const kind of kinds) {
      if (!this.drawing.isLocal(kind)) rows.push(["line thin", this.edge(scene, kind, false).color.color, kind]);
      else if (isRow) rows.push(["line thin", this.drawing.localColor(kind), `${kind} (of one node)`]);
      else rows.push(["line thin", translucent(this.inks.edge, 0.35), kind]);
    }
    const { selection: { node: chosen }, player, hasOneWayLinks } = this.drawing.view;
    for (const kind of chosen && !isRow && !player.hops.length ? kinds : []) {
      if (this.drawing.isLocal(kind)) rows.push(["line thin", this.drawing.localColor(kind), `${kind} of ${chosen}`]);
      if (scene.legend.edges[kind] === "incoming") rows.push(["line", scene.legend.hues.orange, `${kind} ${chosen}`]);
    }
    if (hasOneWayLinks) rows.push(["note", "", "→ one-way link"]);
    if (this.drawing.view.hasCutLinks) rows.push(["dash thin", this.inks.danger, "cut link"]);
    if (this.drawing.view.hubs.size) rows.push(["large", this.inks.muted, "hub"]);
    if (this.roles.includes(ATTACKER)) {
      const honest = [...scene.edges.values()].filter(([source]) => !scene.isAttacker(source));
      const poisoned = honest.filter((edge) => scene.isPoisoned(edge)).length;
      const isTraffic = scene.kinds().every((kind) => kind === "talked");
      const label = isTraffic ? "talked to an attacker" : `poisoned entries: ${poisoned} of ${honest.length}`;
      if (poisoned) rows.push(["line", this.colors.attacker, label]);
    }
    return rows;
  }

  span(use, what) {
    const [low, high] = this.range[use];
    return `${QUANTITIES[what] ?? what}: ${figure(low)} to ${figure(high)}`;
  }
}

const clamp = (value, low, high) => Math.min(Math.max(value, low), high);
const translucent = (color, opacity) => color + Math.round(255 * opacity).toString(16).padStart(2, "0");
const round = (value) => Math.round(value * 10) / 10;

// Two digits that mean something: 0.53, 4.1, 270, 12k.
function figure(value) {
  if (!isFinite(value)) return "0";
  if (value >= 1e6) return `${(value / 1e6).toPrecision(2)}M`;
  if (value >= 1e4) return `${Math.round(value / 1e3)}k`;
  if (value >= 100) return String(Math.round(value));
  return String(Number(value.toPrecision(2)));
}
