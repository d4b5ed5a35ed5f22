// A sentence about the picture: each name in it has the color of its node.

import { hasChanged, make } from "./dom.js";

const WORD = /([\p{L}\p{N}_-]+)/u;

export function writeSentence(element, text, { scene, looks, settings }) {
  const unbroken = text.replace(/ (=|XOR) (?=\d)/g, "\u00a0$1\u00a0"); // no break in a formula
  const parts = unbroken.split(WORD).map((word) => {
    // A node may be named by a number or a common word, which the sentence may use otherwise.
    const node = /\p{L}.*\p{N}/u.test(word) && scene.nodes.get(word);
    if (!node) return [word];
    const fill = looks.fill(scene, node, settings);
    return [word, fill, node.state === "dead"];
  });
  if (!hasChanged(element, parts)) return;
  element.replaceChildren(
    make("span", {}, ...parts.map(([word, ...look]) => (look.length ? chip(word, ...look) : word))),
  );
}

function chip(name, fill, isDead) {
  const element = make("b", { className: isDead ? "p2p-name p2p-dead" : "p2p-name", textContent: name });
  element.style.setProperty("--fill", fill);
  return element;
}
