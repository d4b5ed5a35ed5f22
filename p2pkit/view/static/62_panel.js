// Panel: the selected node, link or message, and what can be done to it.

import { packetBar } from "./modules/packet.js";

const REFRESH_MS = 1000; // between two requests for the tables of a selected node
const MAX_LISTED = 8; // messages in flight that are listed
const NODE_COMMANDS = {
  kill: ["Kill", "End it abruptly", ["alive", "paused"]],
  pause: ["Freeze", "It keeps its state, and neither receives nor sends", ["alive"]],
  resume: ["Resume", "Let it continue", ["paused"]],
  restart: ["Restart", "Start it again; it forgets whatever its protocol does not save", ["alive", "dead"]],
};

class Panel {
  constructor(view) {
    this.view = view;
    this.title = make(view.port.isPage ? "h2" : "h3", { tabIndex: -1 });
    this.facts = make("p", { className: "p2p-note" });
    this.buttons = make("div", { className: "p2p-row" });
    const close = button("×", "Close", () => { view.select(null); view.holder.focus(); }, { className: "p2p-close p2p-icon", "aria-label": "Close" });
    this.head = make("div", { className: "p2p-panel", hidden: true }, close, this.title, this.facts, this.buttons);
    this.tables = new Tables(view);
    this.flights = new Tables(view);
  }

  open() {
    const { selection } = this.view;
    this.head.hidden = !selection.node && !selection.link && !selection.message;
    if (!hasChanged(this, selection)) return;
    this.arrange(this.view.figure.isCovered);
    this.view.side.scrollTop = 0;
    this.view.point([]);
    this.tables.show([], true);
    this.update();
    this.refresh();
  }

  // Over the figure, the selection and its tables come first. Else they surround the actions.
  arrange(isFirst) {
    const { side, actions } = this.view;
    if (isFirst === Boolean(this.isFirst)) return;
    this.isFirst = isFirst;
    if (isFirst) return side.prepend(this.head, this.tables.element);
    actions.element.before(this.head);
    actions.element.after(this.tables.element);
  }

  // Whether a click was on the selection's own part of a panel that lies over the figure.
  isReading(target) {
    return this.view.figure.isCovered && [this.head, this.tables.element].some((part) => part.contains(target));
  }

  update() {
    const { selection: { node, link, message }, about, isLive } = this.view;
    if (node) this.updateNode(node);
    else if (link) this.updateLink(...link);
    else if (message) this.updateMessage(message);
    const flights = isLive && about.live && !about.is_running ? about.flights ?? [] : [];
    const rows = flights.slice(0, MAX_LISTED).map((one) => ({
      cells: [one.label, `${one.source} → ${one.target}`, milliseconds(one.arrives_s - about.now_s)], nodes: [one.source, one.target], message: one,
    }));
    this.flights.show(rows.length ? [{ title: "In flight", columns: ["type", "link", "arrives in"], rows, more: flights.length - rows.length }] : [], true);
  }

  // Focus stays in the panel when the button that has it goes away.
  setButtons(key, build) {
    if (!hasChanged(this.buttons, [key, this.view.about.can])) return;
    const hadFocus = this.buttons.contains(document.activeElement);
    this.buttons.replaceChildren(...build().filter(Boolean));
    if (hadFocus) (this.buttons.querySelector("button") ?? this.title).focus();
  }

  button(name, text, title, args, input) {
    return this.view.about.can.includes(name) && button(text, title, async () => {
      if (input && !input.reportValidity()) return;
      await this.view.command(name, typeof args === "function" ? args() : args);
      this.refresh();
    }, { className: `p2p-do-${name}` });
  }

  updateNode(name) {
    const { view } = this, node = view.scene.nodes.get(name);
    setText(this.title, node ? `${name}, ${STATES[node.state]}${node.role ? `, ${node.role}` : ""}` : name);
    setText(this.facts, node ? `id ${node.id} · ${node.address}` : "There is no such node at this moment.");
    const state = view.film.latest.nodes.get(name)?.state ?? "foreign", others = view.film.latest.names().filter((one) => one !== name);
    this.setButtons([name, state, others.length], () => [
      ...Object.entries(NODE_COMMANDS).map(([command, [text, title, states]]) => states.includes(state) && this.button(command, text, title, { node: name })),
      state !== "foreign" && view.about.can.includes("traffic") &&
        choice("Link to", [["", "…"], ...others.map((one) => [one, one])], "", (other) => view.select(`${name} ${other}`)),
    ]);
  }

  updateLink(a, b) {
    const fault = this.view.scene.faults().filter(isLinkFault).find(({ groups }) => pairKey(...groups.flat()) === pairKey(a, b));
    setText(this.title, `Link between ${a} and ${b}`);
    setText(this.facts, !fault ? "" : fault.latency_s === null ? "This link is cut." : `This link has a latency of ${milliseconds(fault.latency_s)}.`);
    this.setButtons([a, b], () => {
      const latency = make("input", { type: "number", required: true, step: "any", min: 0, max: 10000, value: fault?.latency_s ? Number((1000 * fault.latency_s).toFixed(3)) : 500, "aria-label": "Latency of this link in ms" });
      return [
        this.button("link", "Cut", "Drop everything between these two nodes", { a, b, cut: true }),
        this.button("link", "Restore", "Remove this link's fault", { a, b }),
        this.view.about.can.includes("link") && make("span", { className: "p2p-row" },
          this.button("link", "Slow", "Set the latency of this link", () => ({ a, b, latency_s: latency.value / 1000 }), latency), "to", latency, "ms"),
      ];
    });
  }

  updateMessage(message) {
    const { view } = this, { id, label, source, target, at_s, took_s, ok } = message;
    const flight = view.about.flights?.find((one) => one.id === id);
    setText(this.title, `${label}: ${source} → ${target}`);
    if (id !== undefined) setText(this.facts, flight ? `In flight; arrives at ${precise(flight.arrives_s)}.` : "No longer in flight.");
    else setText(this.facts, `At ${precise(at_s)}${!ok ? "; it was lost" : took_s ? `; it took ${milliseconds(took_s)}` : ""}.`);
    this.setButtons([id, at_s, Boolean(flight)], () => [
      flight && this.button("drop", "Drop", flight.is_stream ? "Lose it: TCP retransmits it, and those behind it wait" : "Lose it", { id }),
      took_s > 0 && view.about.can.includes("rewind") &&
        button("Rewind to this message", "Go back to when it was in flight", () => view.rewind(at_s + took_s / 2)),
    ]);
  }

  async refresh() {
    const { view } = this, { selection } = view;
    clearTimeout(this.timer);
    if (this.head.hidden || this.isAsking) return;
    this.isAsking = true;
    const sections = await this.sections(selection);
    this.isAsking = false;
    if (JSON.stringify(selection) !== JSON.stringify(view.selection)) return void this.refresh();
    this.tables.show(sections);
    if (view.about.live && !selection.message) this.timer = setTimeout(() => view.isVisible && this.refresh(), REFRESH_MS);
  }

  async sections({ node, link, message }) {
    const { view } = this, { about, saved } = view;
    const ask = async (name, args) => {
      const answer = await view.ask(name, args);
      return answer.ok ? answer.value : { note: answer.error };
    };
    const listed = (value) => (Array.isArray(value) ? value : [value]);
    if (link) return about.live ? listed(await ask("traffic", { a: link[0], b: link[1] })) : [];
    if (message) {
      const { frame, index } = message;
      const content = message.hex !== undefined ? message : about.live ? await ask("message", { frame, index }) : saved.contents?.[`${frame} ${index}`];
      return contentSections(content ?? { note: "The recording does not hold the content of this message." });
    }
    const shown = view.scene.nodes.get(node);
    if (!shown || shown.state === "foreign") return [];
    if (about.can.includes("details")) {
      const moment = view.player.isAtRest ? "paused moment" : "step that is drawn";
      const past = view.isLive && view.player.isAtRest ? [] : [{ note: `These tables show the present, not the ${moment}.` }];
      return [...past, ...listed(await ask("details", { node }))];
    }
    const tables = (saved.tables?.nodes[node] ?? []).map((one) => ({ ...one, title: `${one.title} at ${seconds(saved.tables.at_s)}` }));
    const rows = Object.entries(shown.quantities).map(([name, value]) => ({ cells: [name.replace("_", " "), value.toLocaleString("en")] }));
    return [...tables, { title: "Counters", columns: ["counter", "value"], rows }];
  }
}

function contentSections(content) {
  const sections = content.note ? [{ note: content.note }] : [];
  return content.hex === undefined ? sections : [...sections, { title: "Packet", content }];
}

// Sections of {note}, {title, text}, {title, content} or {title, columns, rows, more}. Pointing at a row
// highlights its nodes. A section stays as it is while the pointer or the focus is in it.
class Tables {
  constructor(view) {
    this.view = view;
    this.element = make("div", { className: "p2p-body" });
    this.parts = new Map(); // title -> element
    this.folded = new Set(["Counters"]);
  }

  show(sections, always = false) {
    const before = this.parts;
    this.parts = new Map(sections.map((one) => {
      const key = one.title ?? one.note, element = before.get(key) ?? this.part(one);
      const isUsed = !always && element.querySelector("tbody:hover, tbody:focus-within");
      if (one.title && !isUsed && hasChanged(element, one)) this.fill(element, one);
      return [key, element];
    }));
    const elements = [...this.parts.values()], { children } = this.element;
    if (elements.length !== children.length || elements.some((one, i) => one !== children[i])) this.element.replaceChildren(...elements);
  }

  part({ title, note }) {
    if (!title) return make("p", { className: "p2p-note", textContent: note });
    const element = section(title, !this.folded.has(title), make("div"));
    element.addEventListener("toggle", () => this.folded[element.open ? "delete" : "add"](title));
    return element;
  }

  fill(element, { text, content, columns, rows, more }) {
    if (element.querySelector("tbody:hover, tbody:focus-within")) this.view.point([]);
    if (content) return element.lastChild.replaceChildren(packetBar(content));
    if (text !== undefined) return element.lastChild.replaceChildren(make("pre", { textContent: text }));
    if (!rows.length) return element.lastChild.replaceChildren(make("p", { className: "p2p-note", textContent: "Empty." }));
    const head = make("tr", {}, ...columns.map((textContent) => make(textContent ? "th" : "td", { textContent })));
    const table = make("table", {}, make("thead", {}, head), make("tbody", {}, ...rows.map((row) => this.row(row))));
    return element.lastChild.replaceChildren(table, more ? make("p", { className: "p2p-note", textContent: `and ${more} more` }) : "");
  }

  // An honest node's entries for attackers are marked.
  cell(text, nodes) {
    const { scene, selection: { node } } = this.view;
    const poisoned = node ? nodes.filter((name) => scene.isPoisoned([node, name])) : [];
    if (!poisoned.length) return make("td", { textContent: text });
    const mark = (textContent) => make("mark", { textContent, title: "Poisoned entry: this peer is an attacker" });
    return make("td", {}, ...text.split(/(, )/).map((part) => (poisoned.includes(part) ? mark(part) : part)));
  }

  row({ cells, nodes = [], message }) {
    const { view } = this, row = make("tr", {}, ...cells.map((text) => this.cell(text, nodes)));
    if (message) {
      const open = () => { view.selectMessage(message); view.panel.title.focus(); };
      row.firstChild.replaceChildren(button(cells[0], "Show its fields and bytes", open, { className: "p2p-link" }));
    }
    if (!nodes.length) return row;
    Object.assign(row, { className: "p2p-points", tabIndex: message ? -1 : 0 });
    for (const event of ["pointerenter", "focusin"]) row.addEventListener(event, () => view.point(nodes));
    for (const event of ["pointerleave", "focusout"]) row.addEventListener(event, () => view.point([]));
    return row;
  }
}
