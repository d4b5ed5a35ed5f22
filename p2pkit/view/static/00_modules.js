// Loads the ES modules of modules/ from MODULES, which browser.py embeds: a notebook cell
// and a saved page have no server to fetch them from. Each becomes a blob, and its
// imports are pointed at the blobs of the others, so they must not form a cycle.

const moduleUrls = new Map();

function moduleUrl(name, importers = []) {
  if (!(name in MODULES)) throw new Error(`cannot import ${name}: it is not in modules/`);
  if (importers.includes(name)) throw new Error(`modules import each other: ${[...importers, name].join(" > ")}`);
  if (!moduleUrls.has(name)) {
    const link = (_, other) => `from "${moduleUrl(other, [...importers, name])}"`;
    const source = `${MODULES[name].replace(/from "\.\/([\w-]+\.js)"/g, link)}\n//# sourceURL=p2pkit/${name}`;
    moduleUrls.set(name, URL.createObjectURL(new Blob([source], { type: "text/javascript" })));
  }
  return moduleUrls.get(name);
}

// What most numbered files use.
import { box, button, choice, fillChoice, hasChanged, make, milliseconds, precise, seconds, section, setText, slider, swatch } from "./modules/dom.js";
