// Runs bytecode.py in Pyodide. Its arguments: the folder of the npm package, and the archive that it rewrites.

import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { argv } from "node:process";
import { pathToFileURL } from "node:url";

const [folder, archive] = argv.slice(2);
const { loadPyodide } = await import(pathToFileURL(join(folder, "pyodide.mjs")).href);
const pyodide = await loadPyodide();
pyodide.FS.writeFile("/source.zip", readFileSync(archive));
pyodide.runPython(readFileSync(new URL("bytecode.py", import.meta.url), "utf8"));
pyodide.globals.get("compile_archive")("/source.zip", "/target.zip");
writeFileSync(archive, pyodide.FS.readFile("/target.zip"));
