// The heading of a view: its title, the menu of scenes, and buttons to present and save.

import { button, choice, hasChanged, make, setText } from "./dom.js";
import { savePicture, saveRecording } from "./saving.js";

const { document, Option } = globalThis;

const SWITCH_MS = 400; // arrow keys change a select at every step; only the last choice is started

export class Header {
  constructor(view) {
    const { about, port } = view;
    this.view = view;
    this.protocol = choice("Protocol", [], "", () => this.switch());
    this.backend = choice("Runs on", [["", "real sockets"], ["yes", "virtual time"]], "", () => this.switch());
    this.badge = make("span", { className: "p2p-badge" });
    const save = (text, what, act) =>
      button(text, `Save ${what}`, act, { "aria-label": `Save ${text.toLowerCase()}`, className: "p2p-save" });
    this.record = save("Recording", "the run so far as a page that needs no server", () => saveRecording(view));
    const picture = save("Picture", "the drawing as a PNG file", () => savePicture(view));
    this.copy = button("Copy as Python", "Copy a notebook cell that repeats this run", () => view.history.copy());
    const saving = make("span", { className: "p2p-row p2p-at-desk" }, picture, this.record, this.copy);
    const icon = { "aria-label": "Switch theme", className: "p2p-icon" };
    const theme = port.isPage ? button("◐", "Switch between light and dark", () => view.theme.toggle(), icon) : null;
    const heading = make(port.isPage ? "h1" : "h2", { textContent: about.title });
    const controls = [this.protocol, this.backend, saving, ...view.presentation.controls(), theme];
    this.element = make(
      "header",
      { className: "p2p-head" },
      make("div", { className: "p2p-title" }, heading, this.badge),
      make("div", { className: "p2p-row" }, ...controls),
      about.settings ? make("p", { textContent: about.settings, className: "p2p-at-desk" }) : null,
    );
    if (port.isPage) document.title = `${about.title} · p2pkit`;
  }

  update() {
    const { about } = this.view, { menu, live, virtual } = about;
    this.protocol.hidden = this.backend.hidden = !menu || !live;
    this.badge.hidden = Boolean(menu) && live;
    this.record.hidden = !about.can.includes("recording");
    this.copy.hidden = !about.can.includes("python");
    setText(this.badge, source(about));
    if (!menu || this.pending || !hasChanged(this, [menu, virtual])) return;
    this.protocol.control.replaceChildren(...menuItems(menu));
    this.protocol.control.value = menu.current;
    this.backend.control.value = virtual ? "yes" : "";
  }

  switch() {
    clearTimeout(this.pending);
    const pending = this.pending = setTimeout(async () => {
      const { view, protocol: { control } } = this;
      view.say(`Starting ${control.selectedOptions[0].textContent}…`);
      await view.command("switch", { protocol: control.value, virtual: Boolean(this.backend.control.value) });
      if (this.pending === pending) this.pending = this.shown = null;
      view.chrome();
    }, SWITCH_MS);
  }
}

function source({ live, virtual, paced, sockets }) {
  if (!live) return "recording";
  if (virtual) return "virtual time";
  if (paced) return "real time";
  return sockets ? "real sockets" : "capture";
}

// A group for each topic, in the order of its first scene.
function menuItems({ titles, topics }) {
  const items = [], groups = new Map();
  for (const [name, title] of Object.entries(titles)) {
    const label = topics[name], option = new Option(title, name);
    if (!label) items.push(option);
    else if (groups.has(label)) groups.get(label).append(option);
    else items.push(groups.set(label, make("optgroup", { label }, option)).get(label));
  }
  return items;
}
