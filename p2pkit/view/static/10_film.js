// Film: the run so far, as a base scene and the frames since; the same fold as in Python.

import { extended } from "./modules/chart.js";

const RATE_S = 1; // seconds over which a rate per second is smoothed
const MAX_BLOCKS = 500; // of a chain; the oldest go first

const APART = "\n"; // between the names in a key; a name may contain spaces
const edgeKey = (source, target, kind) => source + APART + target + APART + kind;
const pairKey = (a, b) => (a < b ? a + APART + b : b + APART + a);
const ATTACKER = "attacker"; // the role of a node added as one
const isLinkFault = ({ groups }) => groups.length === 2 && groups.every((one) => one.length === 1);

class Scene {
  constructor() {
    this.nodes = new Map(); // name -> node
    this.edges = new Map(); // edgeKey -> [source, target, kind]
    this.pairs = new Map(); // pairKey -> Set of edge keys, both directions
    this.incoming = new Map(); // name -> in-degree
    this.counts = new Map(); // kind -> how many edges
    this.rates = new Map(); // name -> {at_s, load, traffic}: per second
    this.notes = new Map(); // "at_s text" -> note, repeated when it ends
    this.holdings = new Map(); // name -> {row, since, pieces, count}: what it has of a file
    this.bars = new Map(); // name -> {kind: seconds}: what it has of a live show
    this.blocks = new Map(); // hash -> {parent, height, lane, number, first}
    this.tips = new Map(); // name -> hash
    this.meters = []; // {label, text, share, is_harm}: those of an attack
    this.looks = new Map(); // name -> how its protocol wants it drawn
    this.legend = { colors: {}, hues: {}, edges: {} };
    this.samples = []; // of the chart: [at_s, {name: value}]
    this.number = 0;
    this.at_s = 0;
  }

  copy() {
    const other = new Scene();
    other.at_s = this.at_s;
    other.number = this.number;
    other.meters = this.meters;
    other.legend = this.legend;
    other.samples = this.samples;
    other.looks = new Map(this.looks);
    other.notes = new Map(this.notes);
    other.holdings = new Map(this.holdings);
    other.bars = new Map(this.bars);
    other.blocks = new Map(this.blocks);
    other.tips = new Map(this.tips);
    other.nodes = new Map(this.nodes);
    other.rates = new Map(this.rates);
    other.incoming = new Map(this.incoming);
    other.counts = new Map(this.counts);
    other.edges = new Map(this.edges);
    other.pairs = new Map([...this.pairs].map(([key, set]) => [key, new Set(set)]));
    return other;
  }

  apply(frame) {
    this.at_s = frame.at_s;
    this.number = frame.number;
    this.meters = frame.meters ?? this.meters;
    this.legend = frame.legend ?? this.legend;
    this.samples = extended(this.samples, frame.samples ?? []);
    for (const name of frame.gone) for (const byName of [this.nodes, this.looks]) byName.delete(name);
    for (const entry of Object.entries(frame.looks ?? {})) this.looks.set(...entry);
    if (frame.legend || Object.keys(frame.looks ?? {}).length) this.lookedAt = frame.number;
    for (const node of frame.nodes) this.putNode(node);
    for (const [source, target, kind] of frame.unlinked) this.unlink(source, target, kind);
    for (const [source, target, kind] of frame.linked) this.link(source, target, kind);
    for (const note of frame.notes) this.notes.set(`${note.at_s} ${note.text}`, note);
    for (const [name, holding] of Object.entries(frame.holdings ?? {})) this.hold(name, ...holding);
    for (const entry of Object.entries(frame.tips ?? {})) this.tips.set(...entry);
    for (const entry of Object.entries(frame.blocks ?? {})) this.blocks.set(...entry);
    while (this.blocks.size > MAX_BLOCKS) this.blocks.delete(this.blocks.keys().next().value);
  }

  // Each letter of a map stands for a stretch of pieces, and has its time.
  hold(name, map, pieces, count, bars = {}) {
    if (Object.keys(bars).length) return void this.bars.set(name, bars);
    const before = this.holdings.get(name), row = [...map];
    const since = row.map((letter, i) => (letter === before?.row[i] ? before.since[i] : this.at_s));
    this.holdings.set(name, { row, since, pieces, count });
  }

  putNode(node) {
    this.measure(this.nodes.get(node.name), node);
    this.nodes.set(node.name, node);
  }

  // Counters are totals; they fall only when the run is rewound.
  measure(before, node) {
    const was = this.rates.get(node.name);
    const rate = { at_s: this.at_s, load: 0, traffic: 0 };
    const span_s = was ? this.at_s - was.at_s : 0;
    if (before && span_s > 0) {
      const share = 1 - Math.exp(-span_s / RATE_S);
      const change = (...names) => Math.max(0, names.reduce((sum, name) =>
        sum + (node.quantities[name] ?? 0) - (before.quantities[name] ?? 0), 0)) / span_s;
      rate.load = was.load + share * (change("sent", "received") - was.load);
      rate.traffic = was.traffic + share * (change("sent_bytes", "received_bytes") - was.traffic);
    } else if (was) {
      Object.assign(rate, was);
    }
    this.rates.set(node.name, rate);
  }

  link(source, target, kind) {
    const key = edgeKey(source, target, kind);
    if (this.edges.has(key)) return;
    this.edges.set(key, [source, target, kind]);
    this.incoming.set(target, (this.incoming.get(target) ?? 0) + 1);
    this.counts.set(kind, (this.counts.get(kind) ?? 0) + 1);
    const pair = pairKey(source, target);
    if (!this.pairs.has(pair)) this.pairs.set(pair, new Set());
    this.pairs.get(pair).add(key);
  }

  unlink(source, target, kind) {
    const key = edgeKey(source, target, kind);
    if (!this.edges.delete(key)) return;
    this.incoming.set(target, this.incoming.get(target) - 1);
    this.counts.set(kind, this.counts.get(kind) - 1);
    const pair = pairKey(source, target);
    const left = this.pairs.get(pair);
    left.delete(key);
    if (!left.size) this.pairs.delete(pair);
  }

  hasEdge(source, target) {
    return [...(this.pairs.get(pairKey(source, target)) ?? [])].some((key) => this.edges.get(key)[0] === source);
  }

  kinds() {
    return [...this.counts.keys()].filter((kind) => this.counts.get(kind)).sort();
  }

  // Of the cluster's own nodes, or of those in one state.
  names(state) {
    return [...this.nodes.values()].filter((one) => (state ? one.state === state : one.state !== "foreign")).map((one) => one.name);
  }

  isAttacker(name) {
    return this.nodes.get(name)?.role === ATTACKER;
  }

  // Whether an edge is an honest node's entry for an attacker.
  isPoisoned([source, target]) {
    return this.isAttacker(target) && !this.isAttacker(source);
  }

  // The partitions, cut links and slow links that hold.
  faults() {
    return [...this.notes.values()].filter((note) => note.until_s === null && note.groups.length);
  }

  // Name -> number of its side, under all partitions together.
  sides() {
    const groups = new Map(), numbers = new Map();
    this.faults().filter((one) => !isLinkFault(one)).forEach((fault, i) => fault.groups.forEach((names, k) => {
      for (const name of names) groups.set(name, `${groups.get(name) ?? ""} ${i}.${k}`);
    }));
    for (const key of groups.values()) if (!numbers.has(key)) numbers.set(key, numbers.size);
    return new Map([...groups].map(([name, key]) => [name, numbers.get(key)]));
  }

  // What a node is colored or sized by, as a number; rates fade while nothing is heard.
  quantity(name, what) {
    if (what === "in-degree") return this.incoming.get(name) ?? 0;
    const node = this.nodes.get(name);
    if (what !== "load" && what !== "traffic") return node?.quantities[what] ?? 0;
    const rate = this.rates.get(name);
    if (!rate) return 0;
    const silent_s = Math.max(0, this.at_s - rate.at_s - 0.5);
    return rate[what] * Math.exp(-silent_s / RATE_S);
  }
}

class Film {
  // The first frame is the scene to begin with.
  constructor([first, ...frames], limit) {
    this.base = new Scene();
    this.base.apply(first);
    this.latest = this.base.copy();
    this.frames = [];
    this.items = 0;
    this.causes = new Causes();
    this.limit = limit;
    this.keys = []; // [frames folded, scene]: from where scrubbing back need not begin anew
    for (const frame of frames) this.append(frame);
  }

  get first_s() { return this.base.at_s; }
  get last_s() { return this.latest.at_s; }

  append(frame) {
    frame.marks.forEach((mark, index) => { mark.frame = frame.number; mark.index = index; });
    this.causes.delay(frame.marks);
    this.frames.push(frame);
    this.items += weight(frame);
    this.latest.apply(frame);
    if (this.items > this.limit) this.shorten();
  }

  // A quarter at once: to shorten by one frame at a time would cost a shift each.
  shorten() {
    let gone = 0;
    while (gone < this.frames.length - 1 && this.items > 0.75 * this.limit) {
      this.base.apply(this.frames[gone]);
      this.items -= weight(this.frames[gone]);
      gone += 1;
    }
    this.frames.splice(0, gone);
    this.isShortened = true;
    this.keys = [];
  }

  // How many frames lie at or before a moment.
  count(at_s) {
    let low = 0, high = this.frames.length;
    while (low < high) {
      const middle = (low + high) >> 1;
      if (this.frames[middle].at_s <= at_s) low = middle + 1; else high = middle;
    }
    return low;
  }

  sceneAt(at_s) {
    const wanted = this.count(at_s);
    if (wanted === this.frames.length) return this.latest.copy();
    const near = this.keys.findLast(([count]) => count <= wanted);
    const scene = (near ? near[1] : this.base).copy();
    for (let i = near ? near[0] : 0; i < wanted; i++) {
      scene.apply(this.frames[i]);
      if ((i + 1) % 250 === 0) this.keep(i + 1, scene);
    }
    return scene;
  }

  keep(count, scene) {
    if (this.keys.some(([kept]) => kept === count)) return;
    this.keys.push([count, scene.copy()]);
    this.keys.sort((a, b) => a[0] - b[0]);
  }

  between(from_s, to_s) {
    return this.frames.slice(this.count(from_s), this.count(to_s));
  }
}

const weight = (frame) => 1 + frame.nodes.length + frame.linked.length +
  frame.unlinked.length + frame.marks.length +
  [...Object.values(frame.looks ?? {}).flatMap(Object.values), ...(frame.samples ?? []).map(([, values]) => values)]
    .reduce((sum, part) => sum + (typeof part === "object" ? Object.keys(part).length : 1), 0);
