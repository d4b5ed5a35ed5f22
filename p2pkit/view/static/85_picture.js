// A picture that stays as it is: nodes, edges, legend and caption, to drag and zoom.

import { leaveWheelToPage } from "./modules/wheel.js";

async function showPicture(element, model) {
  const vis = await loadVis(LIBRARY);
  const holder = make("div", { className: "p2p-canvas", role: "img", "aria-label": model.caption });
  const stage = make("div", { className: "p2p-stage" }, make("div", { className: "p2p-place" }, holder));
  const legend = make("div", { className: "p2p-legend", id: "legend" }, ...model.legend.map(legendRow));
  const caption = make("span", { className: "p2p-caption", id: "caption", textContent: model.caption });
  const foot = make("div", { className: "p2p-foot" }, legend, caption);
  const root = make("main", { className: "p2pkit" }, stage, foot);
  element.append(root);
  leaveWheelToPage(stage);
  const network = new vis.Network(holder, { nodes: model.nodes, edges: model.edges }, model.options);
  network.fit({ animation: false });
  network.once("afterDrawing", () => { root.dataset.drawn = "yes"; });
}

function legendRow({ mark, color, text }) {
  if (mark === "note") return make("span", {}, text);
  if (mark === "edge") return legendRow({ mark: "line", color: color.split(",")[0], text });
  return make("span", {}, swatch(mark === "wave" ? "ramp" : mark, color), text);
}
