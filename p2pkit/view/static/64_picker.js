// Picker: selects one side of a partition, by clicking nodes or dragging a box over them.

class Picker {
  constructor(view) {
    this.view = view;
    this.isOn = false;
    this.names = new Set();
    this.box = make("div", { className: "p2p-lasso", hidden: true });
    this.sheet = make("div", { className: "p2p-sheet", hidden: true,
      onpointerdown: (event) => this.press(event), onpointermove: (event) => this.drag(event), onpointerup: (event) => this.release(event) }, this.box);
    this.said = make("span", { className: "p2p-told", role: "status" });
    this.element = make("div", { className: "p2p-row p2p-picking", hidden: true }, this.said,
      button("Split", "Separate the selected nodes from the others", () => this.split(), { className: "p2p-primary p2p-small" }),
      button("Cancel", "", () => this.toggle(), { className: "p2p-small" }));
  }

  toggle() {
    const { node } = this.view.selection;
    this.isOn = !this.isOn;
    this.view.figure.showOverlay();
    this.names = new Set(this.isOn && node ? [node] : []);
    this.sheet.hidden = this.element.hidden = !this.isOn;
    this.view.holder.focus();
    this.show();
  }

  flip(name) {
    if (name && !this.names.delete(name)) this.names.add(name);
    this.show();
  }

  show() {
    const ours = new Set(this.view.film.latest.names());
    this.names = new Set([...this.names].filter((name) => ours.has(name)));
    setText(this.said, `Click or drag over the nodes of one side (keyboard: arrows and Enter). ${this.names.size} selected.`);
    this.view.labels.paint();
    this.view.chrome();
  }

  async split() {
    if ((await this.view.command("partition", { nodes: [...this.names] })).ok && this.isOn) this.toggle();
  }

  press(event) {
    this.from = { x: event.offsetX, y: event.offsetY };
    this.sheet.setPointerCapture(event.pointerId);
  }

  area({ offsetX, offsetY }) {
    const { x, y } = this.from;
    return { left: Math.min(x, offsetX), top: Math.min(y, offsetY), width: Math.abs(x - offsetX), height: Math.abs(y - offsetY) };
  }

  drag(event) {
    if (!this.from) return;
    this.box.hidden = false;
    for (const [name, value] of Object.entries(this.area(event))) this.box.style[name] = `${value}px`;
  }

  release(event) {
    if (!this.from) return;
    const { left, top, width, height } = this.area(event), { stage, labels } = this.view;
    const clicked = width + height < 8 && stage.network.getNodeAt(this.from);
    this.from = null;
    this.box.hidden = true;
    for (const name of clicked === false ? stage.shown.nodes.keys() : []) {
      const [x, y] = labels.at(name).map((px) => px * this.view.scale);
      if (x >= left && x <= left + width && y >= top && y <= top + height) this.names.add(name);
    }
    this.flip(clicked);
  }
}
