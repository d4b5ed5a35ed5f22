// Runs bytecode.py in Pyodide. Its arguments: the folder of the npm package, and that of the archives to rewrite.

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { argv, exit, stderr } from "node:process";
import { pathToFileURL } from "node:url";

const [folder, archives] = argv.slice(2);
const { loadPyodide } = await import(pathToFileURL(join(folder, "pyodide.mjs")).href);
const pyodide = await loadPyodide();
pyodide.mountNodeFS("/archives", archives);
pyodide.runPython(readFileSync(new URL("bytecode.py", import.meta.url), "utf8"));
try {
  pyodide.globals.get("compile_archives")("/archives");
} catch ({ message }) { // Node.js would print the line that threw, which is all of Pyodide
  stderr.write(message);
  exit(1);
}
