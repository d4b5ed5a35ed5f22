// The picture of a code view: the nodes, the messages since the latest call, and those of one step.

const { document } = globalThis;

const MAX_NAMED_NODES = 20; // of more, only those of the step have names
const BEND_PX = 9;

function shape(tag, attributes, ...children) {
  const element = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  element.append(...children);
  return element;
}

// It leaves room for an arrow between the two closest nodes, as long as a name still fits.
function radiusFor(places, width, height) {
  const apart = ([x, y], [otherX, otherY]) => Math.hypot((x - otherX) * width, (y - otherY) * height);
  const closest = Math.min(...places.flatMap((one, i) => places.slice(0, i).map((other) => apart(one, other))));
  return Math.max(10, Math.min(20, 0.25 * closest));
}

// `earlier` are the steps before `step`, which is null if the run has ended.
export function drawStep(side, step, earlier, [width, height]) {
  const names = Object.keys(side.places), isNamed = names.length <= MAX_NAMED_NODES;
  const radius = isNamed ? radiusFor(Object.values(side.places), width, height) : 5;
  const margin = Math.max(radius + 3, 14);
  const fontPx = Math.max(9, Math.min(13, 0.75 * radius));
  const longest = Math.max(0, ...names.map((name) => name.length));
  const sideMargin = Math.min(Math.max(margin, longest * fontPx / 3 + 2), width / 4); // names may be wider than nodes
  const high = Math.min(height, 1.2 * width);
  const at = (name) => {
    const [x, y] = side.places[name];
    return [sideMargin + x * (width - 2 * sideMargin), (height - high) / 2 + margin + y * (high - 2 * margin)];
  };
  const isDrawn = ([from, to]) => from !== to && Object.hasOwn(side.places, from) && Object.hasOwn(side.places, to);
  const link = ([from, to]) => shape("path", { class: "p2p-link", d: `M${at(from)}L${at(to)}` });

  // It bends to its right, so that a request and its reply do not hide each other, and on a circle inward.
  const arrow = (className) => ([from, to]) => {
    const [x, y] = at(from), [toX, toY] = at(to), far = Math.hypot(toX - x, toY - y) || 1;
    const pull = side.links.length ? 0 : 0.5, bend = className === "p2p-passed" ? 0 : BEND_PX / far;
    const via = [
      (x + toX) / 2 * (1 - pull) + pull * width / 2 - bend * (toY - y),
      (y + toY) / 2 * (1 - pull) + pull * height / 2 + bend * (toX - x),
    ];
    const turn = Math.atan2(toY - via[1], toX - via[0]);
    const before = (px) => [toX - px * Math.cos(turn), toY - px * Math.sin(turn)];
    const shaft = shape("path", { d: `M${x},${y}Q${via} ${before(bend ? radius + 5 : 0)}` });
    const transform = `translate(${before(radius)}) rotate(${turn * 180 / Math.PI})`;
    return shape(
      "g",
      { class: className },
      shaft,
      bend ? shape("polygon", { points: "0,0 -8,-4 -8,4", transform }) : "",
    );
  };

  const recent = step?.is_call ? [] : earlier.slice(Math.max(0, earlier.findLastIndex((one) => one.is_call)));
  const passed = new Map(recent.map(({ sender, node }) => [`${sender}\n${node}`, [sender, node]]));
  const changed = new Set(recent.filter((one) => one.has_changed).map((one) => one.node));
  const involved = new Set(step ? [step.node, step.sender, ...step.targets] : []);
  const node = (name) => {
    const marks = {
      "p2p-runs": name === step?.node,
      "p2p-down": step?.dead.includes(name),
      "p2p-changed": changed.has(name),
    };
    const state = Object.keys(marks).find((one) => marks[one]) ?? "";
    const size = `font-size: ${fontPx}px`;
    const label = shape("text", { y: isNamed ? 0 : -10, style: size }, isNamed || involved.has(name) ? name : "");
    return shape("g", { class: state, transform: `translate(${at(name)})` }, shape("circle", { r: radius }), label);
  };
  return shape(
    "svg",
    { viewBox: `0 0 ${width} ${height}`, role: "img", "aria-label": step?.text ?? "The nodes" },
    ...side.links.filter(isDrawn).map(link),
    ...[...passed.values()].filter(isDrawn).map(arrow("p2p-passed")),
    ...(step ? [[step.sender, step.node]] : []).filter(isDrawn).map(arrow("p2p-in")),
    ...(step?.targets ?? []).map((to) => [step.node, to]).filter(isDrawn).map(arrow("p2p-out")),
    ...names.map(node),
  );
}
