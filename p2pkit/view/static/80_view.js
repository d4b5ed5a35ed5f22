// View: one overlay in one element. It keeps the film, so time can be scrubbed without
// a request; it sends what was clicked to its port, and receives frames from it.

import { Calls, stepAt } from "./modules/calls.js";
import { CodeView } from "./modules/code.js";
import { GuestView } from "./modules/guest.js";
import { Guide } from "./modules/guide.js";
import { shareKeys } from "./modules/keys.js";
import { findHubs, isSparse } from "./modules/links.js";
import { Pace } from "./modules/pace.js";
import { isCut, islandPlaces, shoresOf } from "./modules/partition.js";
import { Presentation } from "./modules/presentation.js";
import { Theme } from "./modules/theme.js";

const CHROME_MS = 200; // between two updates of what stands around the drawing
const IDLE_CHROME_MS = 1000;
const RESTYLE_MS = 500; // between two colorings by a quantity that always changes
const JOINING_S = 10; // within which nodes count as joining together
const MAX_FAINT_PAIRS = 3000; // edges of the dense kinds; each makes every redrawing slower
const HELLO_MS = 1000; // between two requests for the whole film

class View {
  constructor(element, port) {
    this.me = Math.random().toString(36).slice(2);
    this.port = port;
    this.settings = { color_by: "state", size_by: null, kinds: null, paused: false, at_s: null, selected: null, show_dead: true };
    this.stats = new Stats();
    this.calls = new Map();
    this.changed = { nodes: new Set(), pairs: new Set(), all: true };
    this.isVisible = true;
    this.scale = 1; // magnifies type and markers when presenting; a Layer applies it by itself
    this.chromeAt = this.restyledAt = this.askedAt = 0;
    this.selection = {}; // {node}, {link: [a, b]} or {message}
    this.pointed = [];
    this.sides = new Map();
    this.hubs = new Set();
    this.lastDead = {}; // for hasChanged
    this.root = make(port.isPage ? "main" : "section", { className: "p2pkit", "aria-label": "Live view" });
    this.stopSharingKeys = shareKeys(this.root, () => this.presentation.isOn);
    this.joined = new Map(); // name -> when; the latest nodes to join
    this.root.view = this; // for tests, benchmarks and the curious
    this.notice = make("p", { className: "p2p-notice", role: "alert" });
    element.append(this.root);
    this.theme = new Theme(this.root, () => this.retheme());
    this.presentation = new Presentation(this);
    this.pace = new Pace(this);
    this.observer = new IntersectionObserver((entries) => this.see(entries.at(-1).isIntersecting));
    this.observer.observe(this.root);
    port.onMessage((message) => this.receive(message));
  }

  receive(message) {
    if (message.guest || this.guest) return (this.guest ??= new GuestView(this.root)).receive(message);
    if (message.code || this.code) return (this.code ??= new CodeView(this)).receive(message);
    if (this.guide && message.type !== "reply") return this.guide.hold(message);
    if (message.guide && this.guide === undefined) return (this.guide = new Guide(this, message)).show(); // null after it
    const handlers = { hello: "onHello", frames: "onFrames", set: "onSet", reply: "onReply", play: "onPlay", earlier: "onEarlier", places: "onPlaces", about: "onAbout", ended: "onEnded", lost: "onLost", silence: "onSilence" };
    if (message.type in handlers && message.type !== "frames") this.pace.attend();
    if (message.from !== this.me && message.type in handlers) this[handlers[message.type]](message);
  }

  // --- what comes in ---------------------------------------------------------------

  onHello(message) {
    if (this.about && this.about.scene !== message.about.scene) this.takeDown();
    this.about = message.about;
    this.model = message.model;
    this.isFree = message.is_free;
    this.saved = { tables: message.tables, contents: message.contents };
    this.message = null;
    this.joined.clear();
    this.film = new Film(message.film, message.limit);
    this.layout = { ...message.places }; // `places` differ from it while there are islands
    this.places = message.places;
    this.shores = null;
    this.maySplit = message.may_split;
    this.colors = message.colors;
    this.frozen = this.stepped = null;
    Object.assign(this.settings, message.settings);
    this.say("");
    this.drawnCalls = new Calls(message.calls);
    this.drawnCalls.put(message.play);
    this.onPlay(message.play);
    if (this.stage) {
      this.saySilentCall();
      return this.resume();
    }
    this.building ??= loadVis(LIBRARY).then((vis) => this.stage || this.build(vis), (error) => this.say(`The drawing could not be loaded: ${error}`));
  }

  onFrames(message) {
    if (!this.film) return;
    Object.assign(this.colors, message.colors);
    if (Object.keys(message.places).length || message.may_split !== this.maySplit) this.onPlaces(message);
    if (message.after > this.film.latest.number) return this.askAll();
    const now = performance.now();
    this.stats.heard(message, performance.timeOrigin + now);
    for (const frame of message.frames) {
      if (frame.number <= this.film.latest.number) continue;
      this.noteJoins(frame);
      this.film.append(frame);
      this.pace.onFrame(frame);
      if (this.isLive) {
        this.take(frame);
        if (this.isVisible && this.stage && !this.player.hidesTraffic) for (const mark of frame.marks) this.pulses.add(mark, now, 1000 * (message.now_s - mark.at_s));
      }
    }
    if (!this.isVisible || this.player?.hidesTraffic) this.stats.waiting = [];
    this.wake();
  }

  // Nodes that join together are marked until others join, or until the next call.
  noteJoins({ nodes, at_s }) {
    const { latest } = this.film;
    const names = nodes.filter(({ name, state }) => state === "alive" && (latest.nodes.get(name)?.state ?? "dead") === "dead").map(({ name }) => name);
    if (!names.length || !latest.nodes.size) return;
    for (const [name, joined_s] of this.joined) if (joined_s < at_s - JOINING_S) this.joined.delete(name);
    for (const name of names) this.joined.set(name, at_s);
  }

  onSet({ changes }) {
    const before = JSON.stringify(this.settings);
    Object.assign(this.settings, changes);
    if (JSON.stringify(this.settings) !== before) this.follow();
  }

  onReply({ to, call, ...answer }) {
    if (to !== this.me || !this.calls.has(call)) return;
    this.calls.get(call)(answer);
    this.calls.delete(call);
  }

  // Every hello repeats what is played.
  onPlay(message) {
    if (message.number === this.played?.number) return;
    this.played = message;
    this.drawnCalls.put(message);
    this.playedAt_s = this.settings.at_s;
    if (this.stage) this.followCall(true);
  }

  onEarlier({ call }) {
    this.drawnCalls?.put(call);
    if (this.stage) this.followCall();
  }

  onPlaces({ places, is_free, may_split }) {
    if (!this.film) return;
    this.isFree = is_free ?? this.isFree;
    this.maySplit = may_split;
    Object.assign(this.layout, places);
    this.changed.all ||= this.sides.size > 0; // the islands follow the layout
    if (!this.shores) this.moveNodes(places);
    this.wake();
  }

  moveNodes(places) {
    Object.assign(this.places, places);
    this.stage?.setPlaces(places);
    this.fit();
  }

  onAbout({ changes }) {
    if (!this.about) return;
    const wasSilent = this.about.silent;
    Object.assign(this.about, changes);
    Object.assign(this.colors, changes.message_colors);
    if (!this.stage) return;
    const outcome = changes.history?.at(-1);
    // The headline has the outcome of an action, unless a later one has replaced it, but not all of an error.
    const isInHeadline = outcome?.ok && this.player.sentence?.startsWith(outcome.text.replace(/\.$/, ""));
    if (outcome?.keep === null && this.isPresent) this.say(isInHeadline ? "" : outcome.text, !outcome.ok);
    if (changes.error) this.say(changes.error, true);
    if (changes.speed) this.timeline.speed = changes.speed;
    if ("flights" in changes || "now_s" in changes) this.pulses.setFlights(this.about);
    if ("forms" in changes) this.actions.update();
    if ("silent" in changes && wasSilent && this.said === wasSilent) this.say("");
    if (changes.silent) this.saySilentCall();
    if ("is_running" in changes || "silent" in changes) this.chrome();
    this.wake();
  }

  saySilentCall() {
    if (this.silentLine && !this.player.cost) this.say(this.silentLine); // else it follows the sentence
  }

  onEnded({ text }) {
    if (!this.about) return;
    this.about.live = false;
    this.about.can = [];
    if (this.summary?.textContent === LIVE_SUMMARY) this.summary.textContent = "";
    this.notice.textContent = "";
    for (const answer of this.calls.values()) answer({ ok: false, error: text });
    this.calls.clear();
    this.say(text);
    this.chrome();
  }

  onLost({ text }) {
    if (this.about?.live !== false) this.say(text);
  }

  // Unlike a status, this notice stays until the port takes it back.
  onSilence({ text }) {
    this.notice.textContent = text;
    this.chrome();
  }

  // Something between the film and these frames is missing.
  askAll() {
    const now = performance.now();
    if (now - this.askedAt < HELLO_MS) return;
    this.askedAt = now;
    this.port.send({ type: "hello", from: this.me });
  }

  // --- what goes out ---------------------------------------------------------------

  set(changes) {
    Object.assign(this.settings, changes);
    this.untold = { ...this.untold, ...changes };
    this.telling ??= setTimeout(() => {
      this.port.send({ type: "set", from: this.me, changes: this.untold });
      this.telling = this.untold = undefined;
    }, 60);
    this.follow();
  }

  // A node by its name, or a link by two names with a space between them.
  select(name) {
    this.message = null;
    this.set({ selected: name });
  }

  // A message stays in this tab. Time stops, so that it can be read.
  selectMessage(message) {
    this.message = message;
    this.set({ selected: null });
    if (message?.frame !== undefined) this.timeline.scrub(message.at_s);
    else if (message && this.about.is_running) this.command("run", { on: false });
  }

  selected() {
    const { selected } = this.settings, { nodes } = this.film.latest;
    if (!selected) return this.message ? { message: this.message } : {};
    const links = [...selected.matchAll(/ /g)].map(({ index }) => [selected.slice(0, index), selected.slice(index + 1)]);
    const link = !nodes.has(selected) && links.find((ends) => ends.every((name) => nodes.has(name)));
    return link ? { link } : { node: selected };
  }

  toPresent() {
    if (this.message?.frame !== undefined) this.message = null;
    this.set({ at_s: null, paused: false });
  }

  async rewind(at_s, keep) {
    if (this.isLive && keep === undefined) return this.say("Drag the time slider to an earlier moment first.");
    this.say("Rewinding…");
    return this.command("rewind", { at_s, keep });
  }

  ask(name, args) {
    return this.about.live ? this.call(name, args) : Promise.resolve({ ok: false, error: "The cluster has ended." });
  }

  call(name, args) {
    const call = Math.random().toString(36).slice(2);
    const answered = new Promise((resolve) => this.calls.set(call, resolve));
    this.port.send({ type: "command", from: this.me, call, name, args });
    return answered;
  }

  // Shows the answer. A change happens in the present, so the picture goes there.
  async command(name, args = {}) {
    if (!this.isLive && !["run", "rewind", "python", "tidy"].includes(name)) this.toPresent();
    if (!["act", "run", "python"].includes(name)) this.player.rest(); // its effect is on the overlay as it is now
    const answer = await this.ask(name, args);
    const hasEnded = name === "act" && answer.ok && this.about.history.at(-1)?.keep === null;
    if (answer.error || (answer.said && !hasEnded)) this.say(answer.error ?? answer.said, !answer.ok);
    else if (name === "run" && args.on && this.said?.endsWith("Play.")) this.say("");
    if (name === "step") this.panel.refresh();
    return answer;
  }

  // --- the scene that is shown -----------------------------------------------------

  get isLive() { return this.settings.at_s === null && !this.settings.paused; }
  get isPresent() { return this.settings.at_s === null || this.settings.at_s >= this.timeline.last_s; }
  get scene() { return this.stepped ?? this.frozen ?? this.film.latest; }
  get moment() { return this.settings.at_s ?? this.frozen?.at_s ?? this.timeline.last_s; }

  // On a call that sent nothing, if that is the latest one at the moment shown.
  get silentLine() {
    if (this.isPresent) return this.about.silent;
    const { moment } = this, { began_s, operation } = this.drawnCalls.at(moment);
    return this.about.silent_lines?.findLast(([at_s]) => (!operation || began_s < at_s) && at_s <= moment)?.[1];
  }

  isKindShown(kind) { return this.settings.kinds === null || this.settings.kinds.includes(kind); }
  isShown(node) { return node !== undefined && (node.state !== "dead" || this.settings.show_dead); }

  // Remembers what a frame makes it necessary to draw again.
  take(frame) {
    for (const node of frame.nodes) this.changed.nodes.add(node.name);
    for (const name of Object.keys(frame.tips ?? {})) this.changed.nodes.add(name);
    if (frame.nodes.some((node) => this.isShown(node) !== this.stage?.shown.nodes.has(node.name))) this.changed.all = true;
    if (frame.gone.length) this.changed.all = true;
    for (const [source, target] of frame.linked) this.changed.pairs.add(pairKey(source, target));
    for (const [source, target] of frame.unlinked) this.changed.pairs.add(pairKey(source, target));
    if (frame.notes.some((note) => note.groups.length)) this.changed.all = true;
  }

  // Follows the settings.
  follow() {
    if (!this.stage) return;
    if (this.followed_s !== undefined && this.followed_s !== this.settings.at_s) {
      this.player.rest();
      if (!this.isPresent) this.say(""); // it was about another moment
    }
    this.followed_s = this.settings.at_s;
    if (this.isLive) this.frozen = this.timeline.playing = null;
    else if (this.settings.at_s === null) this.frozen ??= this.film.latest.copy();
    else if (!this.timeline.playing) this.frozen = this.film.sceneAt(this.settings.at_s);
    this.selection = this.selected(); // before the figure decides whether the panel has room
    this.followCall();
    this.changed.all = true;
    this.figure.update();
    this.panel.open();
    this.chrome();
    this.wake();
  }

  // Shows the call of the moment, up to the step that it had reached by then.
  followCall(isNews = false) {
    const { played, player, settings: { at_s, paused } } = this;
    if (paused && at_s === null && player.message) return; // the picture is frozen as it was
    // A path that the user has just asked for is shown, whatever the moment.
    const isAskedFor = !played.operation && played.hops.length > 0 && this.playedAt_s === at_s;
    const isLatest = this.isPresent || isAskedFor;
    const message = isLatest ? played : this.drawnCalls.at(at_s);
    if (message !== player.message) {
      player.play(message, isLatest && isNews);
      this.changed.all = true;
    }
    player.seek(isLatest ? null : stepAt(message, at_s));
    if (at_s !== null && !player.cost && (this.silentLine || this.said?.startsWith("Latest call"))) this.say(this.silentLine ?? "");
  }

  // While the recording plays: applies the frames up to a moment.
  moveTo(at_s) {
    for (const frame of this.film.between(this.settings.at_s, at_s)) {
      this.frozen.apply(frame);
      this.take(frame);
    }
    this.settings.at_s = this.followed_s = at_s;
    this.followCall();
  }

  // While a path is replayed or stepped through: shows the overlay as it was at that step.
  followStep() {
    const { film, stepped, player: { at_s } } = this;
    if ((at_s === null) === Boolean(stepped) && this.selection.node) this.panel.refresh(); // for its note on the present
    if (at_s === null) {
      this.changed.all ||= Boolean(stepped);
      this.stepped = null;
    } else if (stepped && stepped.at_s <= at_s) {
      for (const frame of film.between(stepped.at_s, at_s)) {
        stepped.apply(frame);
        this.take(frame);
      }
    } else if (!stepped || stepped.at_s > film.first_s) {
      this.stepped = film.sceneAt(at_s);
      this.changed.all = true;
    }
  }

  // --- drawing ---------------------------------------------------------------------

  see(isVisible) {
    this.isVisible = isVisible;
    this.changed.all = true;
    if (isVisible && this.stage) this.panel.refresh();
    this.wake();
  }

  wake() {
    if (this.ticking || !this.stage || !this.isVisible) return;
    this.ticking = true;
    this.pace.schedule((now) => this.tick(now));
  }

  tick(now) {
    this.ticking = false;
    if (!this.stage) return;
    this.timeline.advance(now);
    this.followStep();
    this.restyle(now);
    this.drawing.update();
    if (this.changed.all || (this.changed.pairs.size && (this.looks.rank(this.scene) || this.updateHubs()))) this.drawAll();
    else if (this.changed.nodes.size || this.changed.pairs.size) this.drawChanged();
    this.changed = { nodes: new Set(), pairs: new Set(), all: false };
    this.stage.ease();
    this.drawing.repaint();
    const isTelling = this.guide?.paintMessages(this.pulses, now);
    if (!this.guide) this.pulses.paint(now);
    this.stats.painted(performance.timeOrigin + performance.now());
    const chrome_ms = this.pace.isIdle ? IDLE_CHROME_MS : CHROME_MS;
    if (now - this.chromeAt > chrome_ms) this.chrome(now);
    else this.later ??= setTimeout(() => this.chrome(), chrome_ms);
    if (isTelling || this.pulses.isBusy || this.player.isBusy || this.stage.moving.size || this.timeline.playing) this.wake();
  }

  // Quantities change all the time, and each change of color draws everything.
  restyle(now) {
    const { color_by, size_by } = this.settings;
    if ((color_by === "state" && !size_by) || now - this.restyledAt < RESTYLE_MS) return;
    if (!this.changed.all && !this.changed.nodes.size) return;
    this.restyledAt = now;
    this.looks.measure(this.scene, this.settings);
    for (const name of this.scene.nodes.keys()) this.changed.nodes.add(name);
  }

  // Moves the sides of a partition apart, or back to their places in the layout.
  placeIslands() {
    const { scene, layout } = this, hadIslands = Boolean(this.shores);
    const sides = this.sides = scene.sides();
    const mayMove = sides.size && this.maySplit && !this.guide && !(this.isFree && [...scene.looks.values()].some((look) => look.position));
    const islands = mayMove && islandPlaces(new Map([...scene.nodes.keys()].filter((name) => layout[name]).map((name) => [name, layout[name]])), sides);
    this.shores = islands ? shoresOf(islands, sides) : null;
    if (!islands && !hadIslands) return;
    const wanted = Object.entries(islands ? { ...Object.fromEntries(islands), [THE_KEY]: null } : layout);
    const moved = wanted.filter(([name, place]) => String(place) !== String(this.places[name]));
    if (moved.length) this.moveNodes(Object.fromEntries(moved));
  }

  // Returns whether they have changed.
  updateHubs() {
    const { pairs, nodes } = this.scene, before = this.hubs;
    const hasHubs = isSparse(pairs.size, nodes.size) && !this.drawing.isLarge && !this.drawing.axis && !this.settings.size_by;
    this.hubs = findHubs(hasHubs ? [...pairs.keys()].map((key) => key.split(APART)) : []);
    return before.size !== this.hubs.size || [...before].some((name) => !this.hubs.has(name));
  }

  drawAll() {
    this.placeIslands();
    this.drawing.update();
    this.updateHubs();
    this.hasCutLinks = this.hasOneWayLinks = false;
    for (const node of this.scene.nodes.values()) this.looks.shape(node); // all roles, before any is drawn
    this.looks.measure(this.scene, this.settings);
    this.looks.rank(this.scene);
    this.share = MAX_PAIRS / Math.max(this.scene.pairs.size, 1);
    const nodes = new Map(), edges = new Map();
    for (const name of this.scene.nodes.keys()) nodes.set(name, this.nodeItem(name));
    for (const key of this.scene.pairs.keys()) edges.set(key, this.edgeItem(key));
    for (const key of this.stage.shown.nodes.keys()) if (!nodes.has(key)) nodes.set(key, null);
    for (const key of this.stage.shown.edges.keys()) if (!edges.has(key)) edges.set(key, null);
    this.stage.show(nodes, edges);
    this.stage.redraw(); // names, sides and highlights
  }

  drawChanged() {
    const { roles } = this.looks;
    const nodes = new Map([...this.changed.nodes].map((name) => [name, this.nodeItem(name)]));
    if (roles !== this.looks.roles) return this.drawAll(); // a new role may take another's shape
    if (this.marksOneWay && hasChanged(this.lastDead, this.scene.names("dead"))) return this.drawAll(); // see isOneWay
    const edges = new Map([...this.changed.pairs].map((key) => [key, this.edgeItem(key)]));
    this.stage.show(nodes, edges);
  }

  nodeItem(name) {
    const node = this.scene.nodes.get(name);
    return this.isShown(node) ? this.looks.node(this.scene, node, this.settings, this.scene.nodes.size) : null;
  }

  edgeItem(key) {
    const kind = this.kindOf(key);
    const [from, to] = key.split(APART);
    const { nodes } = this.scene, { sides } = this;
    const isFaint = kind === undefined && this.hasFaintEdge(key);
    if (!isFaint && (kind === undefined || !isSampled(key, this.share))) return null;
    if (!this.isShown(nodes.get(from)) || !this.isShown(nodes.get(to))) return null;
    const isSevered = isCut(sides, from, to);
    if (isSevered && this.shores) return null; // the gap says it
    this.hasCutLinks ||= isSevered;
    const isPoisoned = !isSevered && !isFaint && (this.scene.isAttacker(from) || this.scene.isAttacker(to)) &&
      [...this.scene.pairs.get(key)].some((one) => this.scene.isPoisoned(this.scene.edges.get(one)));
    const isOneWay = !isFaint && !isSevered && this.isOneWay(from, to), isForward = isOneWay && this.scene.hasEdge(from, to);
    const arrows = { to: { enabled: isForward }, from: { enabled: isOneWay && !isForward } };
    this.hasOneWayLinks ||= isOneWay;
    return { id: key, from, to, arrows, smooth: this.drawing.edgeCurve(from, to), ...(isPoisoned ? this.looks.poisonedEdge() : isFaint ? this.looks.faintEdge(this.scene, isSevered) : this.looks.edge(this.scene, kind, isSevered)) };
  }

  get marksOneWay() { return !this.guide && isSparse(this.scene.pairs.size, this.scene.nodes.size); }

  // Whether only one of two running nodes has the other as a neighbor.
  isOneWay(a, b) {
    const { scene } = this, isUp = (name) => ["alive", "paused"].includes(scene.nodes.get(name).state);
    return this.marksOneWay && isUp(a) && isUp(b) && scene.hasEdge(a, b) !== scene.hasEdge(b, a);
  }

  // Whether a pair of only dense kinds is in the background. In a row, those would be a gray band.
  hasFaintEdge(key) {
    const { scene } = this;
    if (this.guide || this.drawing.axis?.isRow || scene.nodes.size > MAX_LABELS) return false;
    const isShown = [...(scene.pairs.get(key) ?? [])].some((edge) => this.isKindShown(scene.edges.get(edge)[2]));
    return isShown && isSampled(key, this.share * MAX_FAINT_PAIRS / MAX_PAIRS);
  }

  // The rarest of a pair's kinds that is shown, which says most.
  kindOf(key) {
    const edges = [...(this.scene.pairs.get(key) ?? [])].map((one) => this.scene.edges.get(one)[2]);
    const isAttacked = key.split(APART).some((name) => this.scene.isAttacker(name)) &&
      [...(this.scene.pairs.get(key) ?? [])].some((one) => this.scene.isPoisoned(this.scene.edges.get(one)));
    const kinds = edges.filter((kind) => this.isKindShown(kind) && (isAttacked || !this.drawing.isLocal(kind)));
    return this.looks.kindOrder.findLast((kind) => kinds.includes(kind)) ?? kinds[0];
  }
}
