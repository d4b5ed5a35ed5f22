// Controls: the toolbar, and the sections of the side panel that are always there.

class Toolbar {
  constructor(view) {
    this.view = view;
    this.node = choice("Node", [], "", (name) => view.select(name || null));
    this.buttons = {
      add: button("Add node", "Start a new node and let it join", () => view.command("add")),
      partition: button("Partition…", "Select nodes and separate them from the others", () => view.picker.toggle()),
      heal: button("Heal", "Remove every partition, and restore every link", () => view.command("heal")),
      work: button("", "The scene's own operations", () => view.command("work", { on: !view.about.is_working })),
    };
    this.element = make("div", { className: "p2p-row p2p-tools", role: "group", "aria-label": "Cluster" }, this.node, ...Object.values(this.buttons));
  }

  update() {
    const { about, scene, film, selection, picker } = this.view;
    for (const [name, one] of Object.entries(this.buttons)) one.hidden = !about.can.includes(name);
    setText(this.buttons.work, about.is_working ? "Pause workload" : "Resume workload");
    this.buttons.partition.setAttribute("aria-pressed", String(picker.isOn));
    this.buttons.heal.classList.toggle("p2p-primary", film.latest.faults().length > 0);
    const names = [...scene.nodes.values()].map(({ name, state }) => [name, state === "alive" ? name : `${name} (${STATES[state]})`]);
    if (hasChanged(this, names)) fillChoice(this.node.control, [["", "none"], ...names.sort(([a], [b]) => (a < b ? -1 : 1))], "");
    this.node.control.value = selection.node ?? "";
  }
}

// A form for each action that the protocol declares.
class Actions {
  constructor(view) {
    this.view = view;
    this.menus = [];
    this.inputs = new Map(); // action -> its inputs, in the order of its fields
    this.where = make("p", { className: "p2p-note" });
    this.element = section("Actions", true, ...(view.about.actions ?? []).map((action) => this.form(action)), this.where);
  }

  form({ name, label, help, fields }) {
    const inputs = fields.map((field) => this.input(field, `${label}: ${field.name.replaceAll("_", " ")}`));
    this.inputs.set(name, inputs);
    const submit = (event) => {
      event.preventDefault();
      if (!inputs.every((input) => input.reportValidity())) return;
      const given = inputs.map((input, i) => [fields[i].name, input.type === "checkbox" ? String(input.checked) : input.value]);
      this.run(name, Object.fromEntries(given.filter(([, value], i) => value || fields[i].type === "text")));
    };
    const labeled = inputs.map((input, i) => make("label", {}, make("span", { textContent: fields[i].name.replaceAll("_", " ") }), input));
    // No form element: JupyterLab keeps Enter from submitting one.
    const onkeydown = (event) => event.key === "Enter" && !event.isComposing && event.target.matches("input") && submit(event);
    return make("div", { className: "p2p-action", onkeydown }, button(label, help, submit), make("div", {}, ...labeled));
  }

  input({ type, default: usual, choices }, label) {
    const properties = { "aria-label": label };
    if (type === "boolean") return make("input", { type: "checkbox", checked: Boolean(usual), ...properties });
    if (type !== "choice" && type !== "node") {
      const kind = type === "text" ? { type: "text", maxLength: 2000 } : { type: "number", step: type === "integer" ? 1 : "any" };
      return make("input", { ...kind, value: usual ?? "", autocomplete: "off", ...properties });
    }
    const select = make("select", properties);
    if (type === "node") this.menus.push(select);
    else fillChoice(select, choices.map((one) => [one, one]), usual ?? choices[0]);
    return select;
  }

  // The form of an action for the whole cluster has the values that the cluster last accepted.
  showValues({ name, fields }, form) {
    const inputs = this.inputs.get(name);
    if (!inputs || !hasChanged(inputs, form)) return;
    fields.forEach((field, i) => {
      const value = String(form?.values[field.name] ?? field.default ?? "");
      if (field.type === "boolean") inputs[i].checked = value.toLowerCase() === "true";
      else if (value || !inputs[i].options) inputs[i].value = value;
    });
  }

  async run(action, values) {
    const { view } = this, { latest } = view.film, alive = latest.names("alive").filter((name) => !latest.isAttacker(name));
    const node = view.selection.node ?? alive[Math.floor(Math.random() * alive.length)];
    if (node === undefined) return view.say("No node is alive: restart one first.", true);
    const answer = await view.command("act", { action, node, values });
    const isWaiting = view.about.virtual && !view.about.is_running && view.said === answer.said;
    if (answer.ok && isWaiting) view.say(`${answer.said}. Time is paused: press Step or Play.`);
  }

  update() {
    const { about, selection, film } = this.view;
    this.element.hidden = !about.can.includes("act") || !about.actions.length || Boolean(selection.link || selection.message);
    const atNode = about.actions?.filter((one) => one.at_node ?? true).map((one) => one.label) ?? [];
    const which = atNode.length === about.actions?.length ? "These run" : `${atNode.join(", ")} ${atNode.length > 1 ? "run" : "runs"}`;
    setText(this.where, atNode.length ? `${which} at ${selection.node ?? "the selected node, or else at a random one"}.` : "");
    for (const action of about.actions ?? []) this.showValues(action, about.forms?.[action.name]);
    const names = this.menus.length ? film.latest.names() : [];
    if (hasChanged(this, names)) for (const menu of this.menus) fillChoice(menu, names.map((one) => [one, one]), menu.value || names.at(-1));
  }
}

class History {
  constructor(view) {
    this.view = view;
    this.list = make("ol", { className: "p2p-history", tabIndex: 0, "aria-label": "What was done, the latest first" });
    this.code = make("textarea", { readOnly: true, rows: 10, hidden: true, "aria-label": "Python cell", wrap: "off" });
    this.element = section("History", true, this.code, this.list);
  }

  update() {
    const { about: { can, history: all = [] }, isPresent, moment } = this.view;
    const history = isPresent ? all : all.filter(({ at_s }) => at_s <= moment);
    this.element.hidden = !history.length && this.code.hidden;
    this.list.hidden = !history.length;
    if (!hasChanged(this, [history, can])) return;
    const hadFocus = this.list.contains(document.activeElement);
    this.list.replaceChildren(...history.toReversed().map(({ at_s, text, ok, keep }) => {
      const undo = keep !== null && can.includes("rewind")
        ? button("Undo", "Rewind to just before this", () => this.view.rewind(at_s, keep), { "aria-label": `Undo: ${text}`, className: "p2p-small" }) : null;
      return make("li", { className: ok ? "" : "p2p-error" }, make("span", { className: "p2p-when", textContent: seconds(at_s) }), make("span", { textContent: text }), undo);
    }));
    if (hadFocus) this.view.holder.focus();
  }

  async copy() {
    const { view, code } = this, answer = await view.command("python");
    if (!answer.ok) return;
    Object.assign(code, { value: answer.value, hidden: false });
    Object.assign(this.element, { open: true, hidden: false });
    code.scrollIntoView({ block: "nearest" });
    try {
      await navigator.clipboard.writeText(answer.value);
      view.say("Copied. Paste it into a notebook cell to repeat this run.");
    } catch {
      code.select();
      view.say("The browser denied access to the clipboard. The cell is selected: copy it with Ctrl+C.");
    }
  }
}

class Conditions {
  constructor(view) {
    this.view = view;
    const command = (name, unit = 1) => async (value) => {
      if ((await view.command(name, { value: value / unit })).ok) return;
      this.shown = null; // the sliders go back to what the cluster has
      this.update();
    };
    this.loss = slider("Packet loss", 100, 1, (value) => `${value} %`, command("loss", 100));
    this.latency = slider("Latency", 500, 5, (ms) => `${ms} ms`, command("latency", 1000));
    this.churn = slider("Churn", 60, 1, (rate) => `${rate}/min`, command("churn"));
    this.element = section("Network", true, this.loss, this.latency, this.churn);
  }

  update() {
    const { can, loss = 0, latency_s = 0, churn = 0 } = this.view.about;
    this.element.hidden = !can.includes("loss");
    if (!hasChanged(this, [loss, latency_s, churn])) return;
    this.loss.show(Math.round(100 * loss));
    this.latency.show(Math.round(1000 * latency_s));
    this.churn.show(churn);
  }
}

class Display {
  constructor(view) {
    this.view = view;
    const quantities = Object.entries(QUANTITIES);
    this.color = choice("Color by", quantities, "state", (value) => view.set({ color_by: value }));
    this.size = choice("Size by", [["", "nothing"], ...quantities.slice(1)], "", (value) => view.set({ size_by: value || null }));
    this.dead = box("Show dead nodes", true, (on) => view.set({ show_dead: on }));
    this.kinds = make("fieldset", { className: "p2p-kinds" }, make("legend", { textContent: "Edges" }));
    this.physics = box("Spring layout", false, (on) => view.stage.setPhysics(on));
    const all = box("Edges of all nodes", false, (on) => view.drawing.showAllEdges(on));
    const fit = button("Fit", "Show the whole overlay", () => { view.isMoved = false; view.fit(); });
    this.tidy = button("Tidy", "Lay the overlay out again", () => view.command("tidy"));
    this.element = section("Display", false, this.color, this.size, this.kinds,
      make("div", { className: "p2p-row" }, this.dead, all, this.physics), make("div", { className: "p2p-row" }, fit, this.tidy),
      make("p", { className: "p2p-note", textContent: "Ctrl and the mouse wheel zoom; dragging moves the drawing." }));
  }

  update() {
    const { settings, about, scene, looks } = this.view, kinds = scene.kinds();
    this.color.control.value = settings.color_by;
    this.size.control.value = settings.size_by ?? "";
    this.dead.control.checked = settings.show_dead;
    this.tidy.hidden = !about.can.includes("tidy");
    this.physics.hidden = scene.nodes.size > 100;
    this.kinds.hidden = !kinds.length;
    if (hasChanged(this, [kinds, kinds.map((kind) => looks.kindColor(kind))])) {
      this.boxes = new Map(kinds.map((kind) => [kind, box(kind, true, (on) => this.choose(kind, on), looks.kindColor(kind))]));
      this.kinds.replaceChildren(this.kinds.firstChild, ...this.boxes.values());
    }
    for (const [kind, one] of this.boxes) one.control.checked = this.view.isKindShown(kind);
  }

  choose(kind, on) {
    const all = this.view.scene.kinds();
    const shown = all.filter((one) => (one === kind ? on : this.view.isKindShown(one)));
    this.view.set({ kinds: shown.length === all.length ? null : shown });
  }
}
