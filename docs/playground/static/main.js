// Connects the page's parts: the address chooses what the workspace shows, and Run gives that to the runner.

import { byId, make, reveal } from "./dom.js";
import { downloadJson } from "./download.js";
import { showError } from "./report.js";
import { Runner } from "./runner.js";
import { chosenScheme } from "./storage.js";
import { Workspace } from "./workspace.js";

const { addEventListener, document, location, matchMedia } = globalThis;

function followTheme(scheme, editors) {
  const system = matchMedia("(prefers-color-scheme: dark)");
  system.onchange = () => {
    const isDark = scheme ? scheme === "slate" : system.matches;
    document.documentElement.style.colorScheme = isDark ? "dark" : "light";
    for (const editor of editors) editor.setDark(isDark);
  };
  system.onchange();
}

export async function start() {
  const { choices, sizes } = await downloadJson("catalog.json");
  const scheme = chosenScheme();
  const workspace = new Workspace(choices, () => runner.noteEdit());
  const runner = new Runner(sizes, scheme, workspace);
  followTheme(scheme, workspace.editors);

  async function followAddress() {
    const { hash } = location;
    const wanted = await workspace.resolve(hash.slice(1));
    if (location.hash !== hash) return;
    workspace.open(wanted);
    await runner.showRecording(wanted.choice); // first, so that it does not wait behind Python's files
    if (location.hash === hash) runner.prepare(wanted.choice, choices[wanted.choice].seed);
  }

  function run() {
    try {
      runner.start(workspace.read());
    } catch ({ message }) {
      showError(message);
      reveal("error");
    }
  }

  function onKey(event) {
    if (event.key !== "Enter" || !(event.ctrlKey || event.metaKey || event.target === byId("seed"))) return;
    event.preventDefault();
    event.stopPropagation();
    if (!event.repeat) run();
  }

  const chooser = byId("choice");
  chooser.append(...Object.entries(choices).map(([value, { title }]) => make("option", { value, text: title })));
  chooser.onchange = () => location.hash = chooser.value;
  byId("run").onclick = run;
  addEventListener("keydown", onKey, { capture: true });
  addEventListener("hashchange", followAddress);
  await followAddress();
}
