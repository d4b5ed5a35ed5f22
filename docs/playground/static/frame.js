// Sandboxed frames. Each has an origin of its own, so it reaches neither the page nor its storage.

import { make } from "./dom.js";

const { addEventListener, MessageChannel, removeEventListener } = globalThis;

// Returns the frame and a port to it. Once the frame says that it listens, it gets `opening`.
export function sandboxedFrame(file, title, permissions, opening) {
  const { port1, port2 } = new MessageChannel();
  const frame = make("iframe", { title });
  frame.setAttribute("sandbox", ["allow-scripts", ...permissions].join(" "));
  frame.src = new URL(file, import.meta.url);
  addEventListener("message", function introduce({ source }) {
    if (source !== frame.contentWindow) return;
    removeEventListener("message", introduce);
    source.postMessage(opening, "*", [port2]);
  });
  return { frame, port: port1 };
}

// Returns the object in a frame's JSON text, or an empty one: what a frame sends is untrusted.
export function parseMessage(text) {
  try {
    return Object(JSON.parse(text));
  } catch {
    return {};
  }
}
