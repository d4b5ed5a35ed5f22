// What a protocol's `Drawing` declares: the nodes' colors and positions, decorations and chart.

import { axisOf } from "./axis.js";
import { paintChart } from "./chart.js";
import { paintGroups, paintIdSpace, paintNodeParts, paintTrails, uncoverNodes } from "./decorations.js";
import { BELOW_ROW, largeRadius, MAX_LARGE_NODES } from "./large.js";
import { font, rangeText } from "./shapes.js";

const SCALE = 400; // units of vis-network in one of the layout
const BOX_MARGIN = 0.12; // for the box of a group and its label, in units of the layout
const MIN_COMPLETE_NODES = 6;
const COMPLETE_SHARE = 0.8; // of all possible edges, from which they are only a gray disc
const DENSE_DEGREE = 20; // edges for each node, likewise
const MAX_LEGEND_ROWS = 12;
const MAX_LETTERS = 9; // of a line inside a large node
const LEGIBLE_PX = [12, 17, 22]; // the radius from which a node holds one line, two and three
const MAX_SMALL_BADGE = 3; // letters that a node holds in place of its name
const MAX_BADGES_BESIDE = 32; // more would bury the nodes and their names
const NODE_MARKS = ["dot", "ring"]; // of the legend's rows that give a color to nodes
const ROUTE_HUES = ["green", "red", "yellow"];
const SPARE_HUES = ["pink", "cyan", "orange", "blue", "purple"];
const PALE = { light: "#dfe3ea", dark: "#39424f" }; // a large gray node differs from the others in lightness too

// The parts of a look that no single operation decides.
const lasting = ({ at, position, group, ranges, sees }) => ({ at, position, group, ranges, sees });

const trailTexts = (looks) => new Set([...looks.values()].flatMap((look) => look.trails ?? []).map(String));

export class Drawing {
  constructor(view) {
    this.view = view;
    this.fills = new Map(); // name -> the color that its look gives it
    this.positioned = new Set(); // the nodes that stand where their looks say
    this.axis = this.viewer = null;
    this.maxRadius = Infinity;
    this.radius = 16;
    this.complete = [];
    this.cleared = new Set(); // the trails of a call that the reader has cleared, as text
    this.marks = new Map(); // category -> its mark in the legend when it was last drawn
    this.ringColors = new Map(); // the usual color of a ring at a route's end -> the one that replaces it
  }

  // Follows the scene and the selection; call it before drawing.
  update() {
    const { view, view: { scene, stage, changed } } = this;
    const { picture, hops, current } = view.player;
    const inputs = [
      scene,
      scene.number,
      view.selection.node,
      view.settings.size_by,
      hops,
      view.player.route,
      picture,
      current,
      view.looks.colors,
      stage.placings,
    ];
    if (inputs.every((one, i) => one === this.inputs?.[i])) return;
    const isNewFilm = this.film !== view.film, isPlaced = stage.placings !== this.inputs?.at(-1);
    const framing = () =>
      JSON.stringify([
        this.radius,
        this.largeRadius,
        this.maxRadius,
        this.complete,
        this.axis?.isRow,
        this.chart,
        this.corners(),
      ]);
    const before = framing();
    this.film = view.film;
    if (isNewFilm) {
      this.marks.clear();
      this.ringColors.clear();
    }
    this.findComplete();
    this.isUnpainted ||= picture !== this.picture || current !== this.current;
    Object.assign(this, { picture, current });
    this.looks = picture ? this.looksIn(picture) : scene.looks;
    this.chart = this.shown.legend.chart;
    this.living = [...this.looks].filter(([name]) => (scene.nodes.get(name)?.state ?? "dead") !== "dead");
    if (this.cleared.size) this.cleared = this.cleared.intersection(trailTexts(scene.looks));
    if (isNewFilm || isPlaced || scene.looks.size !== this.lookCount) this.findAxis();
    this.lookCount = scene.looks.size;
    if (this.living.some(([, look]) => look.badge)) this.radius = 21;
    this.findForm();
    this.findViewer();
    this.findFills();
    this.move();
    this.inputs = [...inputs.slice(0, -1), stage.placings];
    if (framing() !== before) {
      changed.all = true;
      view.fit();
    }
    const isChartMoving = this.chart && !(this.chart[1] === "bars" && view.pace?.isIdle); // bars have no time axis
    this.isUnpainted ||= scene.looks.size > 0 && (isChartMoving || scene.lookedAt !== this.lookedAt || changed.all);
    this.lookedAt = scene.lookedAt;
  }

  // What has the legend and the chart: a step of the operation that is played, or else the scene.
  get shown() {
    return this.picture ?? this.view.scene;
  }

  // The outcome of an operation stays, while the overlay under it goes on changing.
  looksIn({ looks }) {
    const { scene, player } = this.view;
    return new Map([...scene.looks].map(([name, look]) => {
      const own = looks.get(name);
      return [name, own && !player.isAtRest ? own : { ...own, ...lasting(look) }];
    }));
  }

  // Call it after the nodes have their fills. vis-network draws those in a later frame, and then
  // the labels too; a badge that is painted now would stand on the old fill.
  repaint() {
    const { stage, labels } = this.view;
    if (this.isUnpainted && !stage.network.renderer.redrawRequested) labels.paint();
    this.isUnpainted = false;
  }

  findComplete() {
    const { scene } = this.view, count = scene.names("alive").length, kinds = scene.kinds();
    const most = count < MIN_COMPLETE_NODES ? Infinity : count * Math.min(COMPLETE_SHARE * (count - 1), DENSE_DEGREE);
    const edges = (kind) => (kinds.length === 1 ? 2 * scene.pairs.size : scene.counts.get(kind));
    this.complete = kinds.filter((kind) => edges(kind) >= most);
  }

  // Whether edges of a kind are drawn only for the selected node.
  isLocal(kind) {
    const style = this.view.scene.legend.edges[kind];
    return !this.showsAllEdges && (style ? style === "selected" : this.complete.includes(kind));
  }

  showAllEdges(on) {
    this.showsAllEdges = on;
    this.view.follow();
  }

  // For vis-network: straight edges between the nodes of a row would cover each other.
  edgeCurve(from, to) {
    if (!this.axis?.isRow) return false;
    const { places } = this.view, type = places[from]?.[0] < places[to]?.[0] ? "curvedCCW" : "curvedCW";
    return { enabled: true, type, roundness: 0.25 };
  }

  findAxis() {
    const { scene, places } = this.view, looks = [...scene.looks].filter(([name]) => places[name]);
    const isMoving = this.view.isFree && looks.some(([, look]) => look.position);
    this.axis = isMoving ? null : axisOf(looks.map(([name, look]) => [look.at, places[name]]));
    this.maxRadius = this.axis ? Math.max(2, Math.floor(0.42 * SCALE * this.axis.gap)) : Infinity;
  }

  // Panels of pieces or blocks leave no room for large nodes, and a protocol's own positions may be close or move.
  // Long names do not fit inside.
  findForm() {
    const { scene, stage, guide, isFree, settings } = this.view;
    const isSmall = scene.nodes.size <= MAX_LARGE_NODES && !settings.size_by &&
      [...scene.nodes.values()].every(({ name, state }) => name.length <= MAX_LETTERS || state === "foreign") &&
      !(scene.tips.size || scene.holdings.size || scene.bars.size) &&
      !(isFree && this.living.some(([, look]) => look.position));
    const names = guide ? Object.keys(guide.places) : isSmall ? [...scene.nodes.keys()] : [];
    this.points = names.map((name) => stage.places.get(name)).filter(Boolean).map(({ x, y }) => [x, y]);
    this.isLarge = this.points.length > 0;
    this.largeRadius = this.isLarge ? largeRadius(this.points, this.axis?.isRow) : null;
  }

  get radiusInLayout() {
    return this.largeRadius / SCALE;
  }

  // The trails of an operation give way to its route; those of the nodes' state stay.
  get hasTrails() {
    const { player: { hops, cost }, scene } = this.view;
    return !((hops.length || cost) && scene.legend.is_of_operation);
  }

  get trails() {
    const trails = this.living.flatMap(([, look]) => look.trails ?? []);
    return this.cleared.size && this.view.isPresent ? trails.filter((x) => !this.cleared.has(String(x))) : trails;
  }

  // The nodes go on reporting the latest operation after its route is cleared.
  clearTrails() {
    const { scene, isPresent, guide } = this.view;
    if (isPresent && !guide && scene.legend.is_of_operation) this.cleared = trailTexts(scene.looks);
  }

  // Beside a route, no trail has a color that the route's arrows may have.
  trailColor(category) {
    const { player, looks } = this.view, { colors, hues } = this.shown.legend, color = this.color(category);
    if (!player.route || !ROUTE_HUES.some((hue) => hues[hue] === color)) return color ?? looks.inks.ink;
    const spare = SPARE_HUES.map((hue) => hues[hue]).filter((hue) => !Object.values(colors).includes(hue));
    return spare[ROUTE_HUES.findIndex((hue) => hues[hue] === color) % spare.length] ?? looks.inks.ink;
  }

  // The color of a ring at an end of the route: its usual one, unless the protocol may give that to nodes.
  // A ring that has had to give way keeps its new color, whatever the protocol draws later. Null if none is free.
  ringColor(usual) {
    const { route } = this.view.player, rows = this.legend();
    const kept = this.ringColors.has(usual) ? this.ringColors.get(usual) : usual;
    if (!rows.some(([mark, color]) => NODE_MARKS.includes(mark) && color === kept)) return kept;
    const spare = route.spare_colors[usual].find((hue) => !rows.some(([, color]) => color === hue)) ?? null;
    if (route.ends.some((name) => route.fills[name] === usual)) this.ringColors.set(usual, spare);
    return spare;
  }

  // What a viewer sees in a node is also written on it, unless it is what the viewer sees in itself.
  badgeOf(name) {
    const { sees, name: viewer } = this.viewer ?? {}, seen = sees?.[name];
    return this.looks.get(name)?.badge || (sees?.[viewer] && seen !== sees[viewer] && seen) || "";
  }

  // Beside the nodes of a ring or a row, a badge for every node would hide the picture.
  get hasRoomForBadges() {
    const count = this.living.filter(([name]) => this.badgeOf(name)).length;
    return count <= MAX_BADGES_BESIDE && !(this.isLarge && this.axis && this.living.every(([, look]) => look.badge));
  }

  // The name of a large node, and its badge if that fits too.
  linesInside(layer, name) {
    if (!this.isLarge) return [];
    const { scene, stage, guide } = this.view, radius = layer.radius(name), node = scene.nodes.get(name);
    const isRound = stage.network.body.nodes[name]?.options.shape === "dot";
    if (!node || !isRound || (!guide && (radius < LEGIBLE_PX[0] || name.length > MAX_LETTERS))) return [];
    const lines = this.badgeOf(name).split("\n").filter(Boolean);
    const badge = radius < LEGIBLE_PX[2] && lines.length > 1 && this.axis ? lines.slice(-1) : lines;
    const fits = guide || (radius >= LEGIBLE_PX[1] && badge.every((line) => line.length <= MAX_LETTERS));
    if (!fits) return badge.length && badge[0].length <= MAX_SMALL_BADGE ? [] : [name];
    return node.state === "dead" && !this.viewer?.sees ? [name, ...badge.slice(0, -1), "dead"] : [name, ...badge];
  }

  findViewer() {
    const { selection, player } = this.view, able = this.living.filter(([, look]) => look.sees || look.ranges);
    const chosen = selection.node ?? player.hops[0]?.source ?? player.message?.origin;
    if (player.route && !selection.node && !this.axis && !able.some(([, look]) => look.sees)) {
      return void (this.viewer = null);
    }
    const found = chosen ? able.find(([name]) => name === chosen) : able.find(([, look]) => look.is_viewer) ?? able[0];
    this.viewer = found ? { name: found[0], ...found[1] } : null;
  }

  findFills() {
    const { scene, changed } = this.view, sees = this.viewer?.sees;
    for (const [name, look] of this.looks) {
      const isSeen = sees || scene.nodes.get(name)?.state !== "dead";
      const fill = isSeen ? this.fillOf(sees?.[name] ?? look.color ?? this.rangeColor(name, look)) : undefined;
      if (fill !== this.fills.get(name)) changed.nodes.add(name);
      this.fills.set(name, fill);
    }
    this.colorsAll = this.living.length > 0 &&
      this.living.every(([name]) => this.fills.get(name) || scene.isAttacker(name));
    const colorsNodes = this.hasOwnColors();
    changed.all ||= colorsNodes !== this.colorsNodes;
    this.colorsNodes = colorsNodes;
  }

  // Whether the protocol colors a node, now or at the end of the call; the caller's usual color aside.
  hasOwnColors() {
    const { scene, player: { route, pictures: { outcome } } } = this.view;
    const isOwn = (name, fill) =>
      fill && !scene.isAttacker(name) && !(name === route?.caller && fill === route.fills[name]);
    return scene.tips.size > 0 || this.living.some(([name]) => isOwn(name, this.fills.get(name))) ||
      [...outcome?.looks ?? []].some(([name, { color }]) => isOwn(name, outcome.legend.colors[color]));
  }

  // A neighbor of the viewer takes the color of the range that it is in; the others are gray.
  rangeColor(name, { at }) {
    const { viewer, view: { scene } } = this;
    const range = this.axis?.isRow && viewer?.ranges?.find(([first, last]) => first <= at && at < last);
    if (!range || name === viewer.name) return undefined;
    return scene.hasEdge(viewer.name, name) ? range[3] : "gray";
  }

  // Of an edge that is drawn for one node only: the first such kind stands out.
  localColor(kind) {
    const { scene: { legend: { edges } }, looks: { inks } } = this.view;
    const first = Object.keys(edges).find((one) => edges[one] === "selected");
    return edges[kind] !== "selected" || kind === first ? inks.accent : inks.muted;
  }

  fill(node) {
    return this.view.scene.looks.has(node.name) ? this.fills.get(node.name) : undefined;
  }

  // Of a category, a hue or a number; undefined for none.
  color(color) {
    const { colors, hues, scale } = this.shown.legend, { wave } = this.view.looks.colors;
    if (typeof color !== "number") return colors[color] ?? hues[color];
    const share = (color - scale[1]) / (scale[2] - scale[1] || 1);
    return wave[Math.max(0, Math.min(wave.length - 1, Math.floor(share * wave.length)))];
  }

  fillOf(category) {
    const color = this.color(category), isGray = color && color === this.shown.legend.hues.gray;
    return this.isLarge && isGray ? PALE[this.view.theme.isDark ? "dark" : "light"] : color;
  }

  // A node whose look no longer has a position returns to its place in the layout.
  move() {
    const { view, view: { stage } } = this, moved = {}, before = this.positioned.size;
    if (!view.isFree) return;
    for (const [name, { position }] of view.scene.looks) {
      const wanted = position ?? (this.positioned.delete(name) && view.places[name]);
      if (!wanted) continue;
      if (position) this.positioned.add(name);
      const place = stage.places.get(name);
      if (place?.x !== wanted[0] * SCALE || place.y !== wanted[1] * SCALE) moved[name] = wanted;
    }
    if (this.positioned.size !== before) this.findAxis();
    if (!Object.keys(moved).length) return;
    stage.setPlaces(moved);
    view.fit();
  }

  corners() {
    if (this.isLarge) return this.largeCorners().map(([x, y]) => ({ x, y }));
    const ys = (this.living ?? []).filter(([, look]) => look.group && look.position).map(([, look]) =>
      look.position[1]
    );
    const boxes = ys.length && this.view.isFree
      ? [[0, Math.min(...ys) - BOX_MARGIN], [0, Math.max(...ys) + BOX_MARGIN]]
      : [];
    return (this.axis?.corners() ?? boxes).map(([x, y]) => ({ x: x * SCALE, y: y * SCALE }));
  }

  // The rims of the nodes, the labels of their groups, and the tree and the arcs of a row.
  largeCorners() {
    const rim = 1.2 * this.largeRadius, around = (this.axis?.corners() ?? []).map(([x, y]) => [x * SCALE, y * SCALE]);
    if (this.axis?.isRow) return [[-SCALE, around[0][1]], [SCALE, BELOW_ROW * SCALE]];
    const below = this.living.some(([, look]) => look.cells) ? 1.8 * rim : rim;
    const hasGroups = this.view.guide?.hasGroups || this.living.some(([, look]) => look.group);
    const above = hasGroups ? rim + BOX_MARGIN * SCALE : rim;
    const beside = this.axis && this.living.some(([, look]) => look.keys) ? 2 * rim : rim; // keys lie outside a ring
    return [...this.points, ...around].flatMap(([x, y]) => [[x - beside, y - above], [x + beside, y + below]]);
  }

  // In pixels, with its margin.
  chartSize(wide, high) {
    if (!this.chart || this.view.figure.isShown) return [0, 0];
    const across = Math.min(Math.max(0.29 * wide, 210), 460);
    return [across, Math.min(0.66 * across, (this.axis?.isRow ? 0.25 : 0.45) * high)];
  }

  // The control point of a curve between two nodes of a ring or a row; else null.
  bend(layer, [x1, y1, x2, y2]) {
    if (!this.axis) return null;
    const [x, y] = [(x1 + x2) / 2, (y1 + y2) / 2], long = Math.hypot(x2 - x1, y2 - y1), unit = SCALE * layer.scale;
    // Between large nodes there is room for the way back beside the way there.
    if (this.axis.isRow) return [x, y + (this.isLarge && x1 > x2 ? 0.36 : 0.5) * Math.sqrt(long * unit)];
    const [middle_x, middle_y] = layer.toPage({ x: 0, y: 0 }), share = 0.55 * Math.min(1, Math.sqrt(long / unit));
    return [x + (middle_x - x) * share, y + (middle_y - y) * share];
  }

  // The direction from a node to its name, if that is not outward.
  nameSide(name) {
    if (this.axis?.isRow) return [0, 1];
    const { cells, badge } = this.looks?.get(name) ?? {};
    if (badge?.length > 3) return [-1, 0]; // such a badge is at the upper right
    return cells ? [0, -1] : undefined;
  }

  // A node's radius with its rings, in pixels.
  reach(layer, name) {
    return layer.radius(name) + this.ringPx(layer) * (this.looks?.get(name)?.rings?.length ?? 0);
  }

  // The room for one ring around a node.
  ringPx(layer) {
    return this.isLarge ? Math.max(4, 0.17 * this.largeRadius * layer.scale) : 4;
  }

  // What the painters of decorations.js and large.js take. `px` is the size of type.
  tools(context, layer) {
    const usual = Math.min(Math.min(layer.half.x / 37.5, layer.half.y / 21), 20);
    const px = Math.round(Math.max(11, this.isLarge ? 0.44 * this.largeRadius * layer.scale : usual));
    const point = ([x, y]) => layer.toPage({ x: x * SCALE, y: y * SCALE });
    return { context, layer, inks: this.view.looks.inks, px, point, unit: SCALE * layer.scale, drawing: this };
  }

  paint(context, layer) {
    const { scene, looks: { inks } } = this.view, [wide, high] = [2 * layer.half.x, 2 * layer.half.y];
    if (!scene.looks.size || !this.living) return;
    const tools = this.tools(context, layer), px = Math.min(tools.px, Math.max(11, Math.round(wide / 75)));
    const [across, down] = this.chartSize(wide, high);
    layer.room.take([wide - across / 2, high - down / 2], [across, down]);
    context.save();
    paintGroups(tools, scene.looks);
    if (this.axis) paintIdSpace(tools, this.axis);
    uncoverNodes(tools);
    if (this.hasTrails) paintTrails(tools, this.view.guide?.slide.messages);
    if (this.isLarge) uncoverNodes(tools);
    paintNodeParts(tools);
    if (across) {
      const charted = this.shown.legend.is_of_operation ? this.shown : scene;
      paintChart(context, [wide - across, high - down, across - 10, down - 6], charted, inks, px);
    }
    Object.assign(context, { font: font(px), textAlign: "right" });
    if (this.viewer?.sees) layer.ring(context, this.viewer.name, inks.ink, 2.5);
    const { error, is_truncated } = this.shown.legend;
    const note = [
      this.viewer && !this.view.guide && `as ${this.viewer.name} sees it`,
      is_truncated && "too many events: only the latest are drawn",
    ].filter(Boolean).join("; ");
    const text = error ? `The drawing failed in ${error}` : note, [right, y] = [wide - 12, 14];
    layer.write(context, text, right, y, error ? inks.danger : inks.ink);
    const long = context.measureText(text).width;
    layer.room.take([right - long / 2, y], [long, px]);
    context.restore();
  }

  // Rows of [mark, color, text].
  legend() {
    const { settings, looks } = this.view, { colors, scale, notes = [] } = this.shown.legend;
    const drawn = [...this.living ?? [], ...this.view.player.pictures.outcome?.looks ?? []];
    const has = (part, name) => drawn.some(([, look]) => look[part]?.some((one) => one[2] === name));
    const isFill = (name) => drawn.some(([, look]) => look.color === name);
    const drawnAs = (name) => {
      if (isFill(name)) return "dot";
      if (has("trails", name)) return "line";
      if (drawn.some(([, look]) => look.rings?.includes(name))) return "ring";
      if (has("keys", name)) return "diamond";
      if (drawn.some(([, look]) => look.ranges?.some((range) => range[3] === name))) return "line range";
      if (drawn.some(([, look]) => look.cells?.includes(name))) return this.viewer?.sees ? "dot" : "square";
    };
    // A category that comes and goes, such as a transfer, keeps its mark meanwhile.
    const used = new Map(Object.keys(colors).map((name) => [name, drawnAs(name)]).filter(([, shape]) => shape));
    for (const entry of used) this.marks.set(...entry);
    const mark = (name) => this.marks.get(name) ?? "dot";
    // Where a route colors the nodes, a category that none has would claim one of its colors.
    const isDrawn = (name) => {
      if (mark(name) === "line" && !this.hasTrails) return false;
      return !looks.hasRouteFills || isFill(name) || (used.has(name) && mark(name) !== "dot");
    };
    const rows = Object.entries(colors).filter(([name]) => isDrawn(name)).slice(0, MAX_LEGEND_ROWS)
      .map(([name, color]) => [mark(name), mark(name) === "dot" ? this.fillOf(name) ?? color : color, name])
      .map(([shape, color, name]) => [shape, shape === "line" ? this.trailColor(name) : color, name]);
    if (this.axis?.isRow && this.viewer?.ranges) {
      rows.push(["dot", this.color(this.viewer.ranges[0]?.[3] ?? "blue"), `known to ${this.viewer.name}`]);
      rows.push(["dot", this.fillOf("gray"), `unknown to ${this.viewer.name}`]);
    }
    rows.push(...notes.map((text) => ["note", "", text]));
    if (!scale || settings.color_by !== "state") return rows;
    return [["ramp", looks.colors.wave.join(","), `${scale[0]} ${rangeText(scale[1], scale[2])}`], ...rows];
  }
}
