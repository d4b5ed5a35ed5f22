// What a comparison shows first: each side's operation with its cost; see `view/code/answer.py`.

import { make, swatch } from "./dom.js";

// An image runs no script, whoever wrote it.
const image = (svg, alt) => make("img", { alt, src: `data:image/svg+xml,${encodeURIComponent(svg)}` });

function costBar(parts) {
  const segments = parts.map(([title, backgroundColor, share]) => {
    const segment = make("span", { title });
    Object.assign(segment.style, { backgroundColor, width: `${100 * share}%` });
    return segment;
  });
  return make("div", { className: "p2p-result-bar" }, ...segments);
}

// `drawState` returns an element with the nodes' state, for a panel without a route.
export function answerPanel(title, { sentence, cost, bar, route, state }, drawState) {
  const legend = route ? bar.map(([label, color]) => make("span", {}, swatch("dot", color), label)) : [];
  return make(
    "div",
    { className: "p2p-result-panel" },
    make("p", {}, make("strong", {}, title), title && cost ? `: ${cost}` : cost),
    costBar(bar),
    route ? image(route, "The route of the operation") : drawState(state),
    make("p", {}, sentence),
    make("div", { className: "p2p-step-legend" }, ...legend),
  );
}
