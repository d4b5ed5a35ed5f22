// Bars: seconds that each node reports of itself, such as a viewer's buffer and its delay.
// A row is a node, and all bars have one scale. A row is red while its node is stalled.

class Bars {
  constructor(view) {
    this.view = view;
    this.element = make("div", { className: "p2p-pieces p2p-bars", hidden: true, tabIndex: 0, role: "group", "aria-label": "Buffers of the nodes" });
  }

  update() {
    const { scene, root } = this.view;
    const nodes = [...scene.bars.keys()].sort().map((name) => scene.nodes.get(name)).filter((node) => this.view.isShown(node));
    this.element.hidden = !nodes.length;
    if (this.element.hidden) return;
    root.classList.add("p2p-shares");
    const rows = nodes.map(({ name, state, role }) => [name, state === "alive" ? role : state, scene.bars.get(name)]);
    const drawn = JSON.stringify(rows);
    if (drawn === this.drawn) return;
    this.drawn = drawn;
    const kinds = Object.keys(rows[0][2]);
    const most = 4 * Math.ceil(Math.max(1, ...rows.flatMap((row) => Object.values(row[2]))) / 4);
    const head = make("div", {}, ...["", ...kinds, ""].map((textContent) => make("span", { textContent })));
    this.element.replaceChildren(head, ...rows.map((row) => this.row(...row, kinds, most)));
  }

  row(name, doing, values, kinds, most) {
    const bars = kinds.map((kind) => {
      const value = values[kind] ?? 0, bar = make("span", { className: "p2p-bar-of", textContent: `${value.toFixed(1)} s` });
      bar.style.backgroundSize = `${(100 * value) / most}% 100%`;
      return bar;
    });
    const row = make("div", {}, make("span", { textContent: name }), ...bars, make("span", { textContent: doing }));
    row.dataset.doing = doing;
    row.addEventListener("pointerdown", () => this.view.select(name));
    return row;
  }
}
