// A followed operation: how its hops look, its cost in words, and the dimming of all else.

import { wireText } from "./packet.js";

const DIMMING = 0.72; // opacity of the background color over what is not involved

// By `Hop.role`; `legend` is the mark and the text of its row in the legend.
const ROLES = {
  again: { width: 0.4, legend: ["line", "to a node already reached"] },
  back: { dashes: [6, 3], width: 0.7, legend: ["dash", "going back"] },
  duplicate: { width: 0.4, isMuted: true, legend: ["line", "duplicate"] },
  unneeded: { dashes: [2, 4], width: 0.7, isMuted: true, legend: ["dash", "no longer needed"] },
  lost: { dashes: [5, 4], isFailed: true, legend: ["dash", "lost"] },
  failed: { dashes: [5, 4], isFailed: true, legend: ["dash", "timed out"] },
};

export const styleOf = ({ role, ok }) => ({ dashes: [], width: 1, ...ROLES[role || (ok ? "" : "failed")] });

export function duration(span_s) {
  return span_s < 1 ? `${Number((1000 * span_s).toPrecision(3))} ms` : `${Number(span_s.toPrecision(3))} s`;
}

const counted = (count, noun) => `${count.toLocaleString("en")} ${noun}${count === 1 ? "" : "s"}`;

export function costText({ messages, is_lower_bound, is_estimate, wire_bytes, header_bytes }, isComplete) {
  const amounts = `${counted(messages, "message")}; ${is_estimate ? "about " : ""}${
    wireText(wire_bytes, header_bytes)
  }`;
  const none = `no messages of its own${is_lower_bound ? " (periodic ones are not counted)" : ""}`;
  const text = messages ? `${is_lower_bound && isComplete ? "at least " : ""}${amounts}` : none;
  return `${isComplete ? "Cost" : "So far"}: ${text}`;
}

// What qualifies the cost, one line each.
export function costDetails({ is_estimate, result_s }, notes) {
  return [
    ...(is_estimate ? ["An estimate: TCP's handshakes and acknowledgments are not counted."] : []),
    ...(result_s === null ? [] : [`Its result came after ${duration(result_s)}.`]),
    ...notes,
  ].join("\n");
}

// Covers the drawing, except for the nodes with these names.
export function dimOthers(context, layer, names, paper) {
  context.save();
  Object.assign(context, { fillStyle: paper, globalAlpha: DIMMING });
  context.fillRect(0, 0, 2 * layer.half.x, 2 * layer.half.y);
  Object.assign(context, { globalCompositeOperation: "destination-out", globalAlpha: 1 });
  context.beginPath();
  for (const name of names) {
    const at = layer.at(name);
    if (!at) continue;
    context.moveTo(...at);
    context.arc(...at, 1.2 * layer.radius(name) + 1, 0, 2 * Math.PI);
  }
  context.fill();
  context.restore();
}
