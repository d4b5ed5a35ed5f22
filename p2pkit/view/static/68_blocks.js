// Blocks: the end of the block tree, below the overlay. A node has the color of its tip;
// what is in no node's chain is pale. There is a tree as soon as a node has a block.

const HEIGHT_PX = 44; // from one height to the next
const LANE_PX = 38; // from one branch to the next, where there is room

class Blocks {
  constructor(view) {
    this.view = view;
    this.canvas = make("canvas", { role: "img" });
    this.canvas.addEventListener("mousemove", (event) => { this.canvas.title = this.tell(event); });
    this.element = make("div", { className: "p2p-blocks", hidden: true }, this.canvas);
    this.shown = new Map(); // hash -> block, with its x and y
  }

  tell({ offsetX, offsetY }) {
    const near = [...this.shown].find(([, { x, y }]) => Math.hypot(x - offsetX / this.view.scale, y - offsetY / this.view.scale) < 14);
    return near ? `block ${near[0].slice(0, 8)} at height ${near[1].height}, first at ${near[1].first}` : "";
  }

  update() {
    const { scene, root } = this.view;
    this.element.hidden = !scene.blocks.size;
    root.classList.toggle("p2p-chain", !this.element.hidden);
    if (this.element.hidden) return;
    const { clientWidth: wide, clientHeight: tall } = this.element;
    const drawn = `${scene.number} ${wide} ${tall} ${this.view.theme.isDark}`;
    if (drawn === this.drawn) return;
    this.drawn = drawn;
    const top = Math.max(...[...scene.blocks.values()].map((one) => one.height));
    const first = Math.max(1, top + 1 - Math.floor(wide / HEIGHT_PX));
    const last = [...scene.blocks].filter(([, one]) => one.height >= first);
    const step = Math.min(LANE_PX, (tall - 16) / (1 + Math.max(...last.map(([, one]) => one.lane))));
    this.shown = new Map(last.map(([hash, one]) =>
      [hash, { ...one, x: (one.height - first + 0.5) * HEIGHT_PX, y: 16 + (one.lane + 0.5) * step }]));
    const tips = new Map(); // hash -> how many nodes are there
    for (const [name, hash] of scene.tips) {
      if (scene.nodes.get(name)?.state !== "dead") tips.set(hash, (tips.get(hash) ?? 0) + 1);
    }
    this.draw(wide, tall, Math.min(22, 0.8 * step), tips);
    this.canvas.setAttribute("aria-label", `Block tree: height ${top}, ${tips.size === 1 ? "one tip" : `${tips.size} tips`}`);
  }

  draw(wide, tall, side, tips) {
    const scale = (globalThis.devicePixelRatio || 1) * this.view.scale, followed = new Set(), { shown } = this;
    Object.assign(this.canvas, { width: wide * scale, height: tall * scale });
    const paper = this.canvas.getContext("2d");
    paper.scale(scale, scale);
    Object.assign(paper, { font: "11px system-ui, sans-serif", textAlign: "center", textBaseline: "middle" });
    paper.fillStyle = paper.strokeStyle = this.view.looks.inks.muted;
    for (let hash of tips.keys()) for (; shown.has(hash); hash = shown.get(hash).parent) followed.add(hash);
    for (const [height, x] of new Map([...shown.values()].map((one) => [one.height, one.x]))) paper.fillText(height, x, 8);
    for (const [hash, one] of shown) {
      const parent = shown.get(one.parent);
      paper.globalAlpha = followed.has(hash) ? 1 : 0.3;
      paper.fillStyle = this.view.looks.blockColor(one);
      paper.beginPath();
      paper.rect(one.x - 13, one.y - side / 2, 26, side);
      paper.fill();
      paper.moveTo(one.x - 13, one.y);
      if (parent) paper.lineTo(parent.x + 13, parent.y);
      paper.stroke();
      paper.fillStyle = "#000000";
      if (tips.has(hash)) paper.fillText(tips.get(hash), one.x, one.y + 1);
    }
  }

  legend() {
    if (this.element.hidden) return [];
    return [["ramp", this.view.looks.colors.blocks.join(","), "blocks; a node has the color of its tip"]];
  }
}
