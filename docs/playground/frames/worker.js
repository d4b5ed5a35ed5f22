// The worker in the sandbox: starts Python from the bundles in its first messages, and passes the others to the engine.
// It uses no blobs: WebKit can neither import nor read one in a worker without an origin.

const { postMessage } = globalThis;

const FOLDER = "memory:/";
const NEWLINE = 10;
const ALLOCATIONS_PER_COLLECTION = 50_000; // a run keeps most of what it allocates

const decode = (bytes) => new TextDecoder().decode(bytes);

// Each stage of the start works on one bundle while the next is downloaded and decompressed.
const bundles = new ReadableStream({
  start(queue) {
    globalThis.onmessage = ({ data }) => queue.enqueue(data);
  },
}).getReader();

// Returns the next bundle's files, by name. `write_bundle` in the build describes the format.
async function nextBundle() {
  const { value } = await bundles.read();
  const bytes = new Uint8Array(value);
  let offset = bytes.indexOf(NEWLINE) + 1;
  const files = {};
  for (const [name, size] of JSON.parse(decode(bytes.subarray(0, offset)))) {
    files[name] = bytes.subarray(offset, offset + size);
    offset += size;
  }
  return files;
}

function importScript(files, name) {
  const script = `${decode(files[name])}\n//# sourceURL=${name}`; // or each line of a stack trace holds the script
  return import(`data:text/javascript;charset=utf-8,${encodeURIComponent(script)}`);
}

async function startPython(files) {
  // Pyodide fetches its interpreter and its standard library, and the sandbox has no network.
  const { fetch } = globalThis;
  const headers = { "Content-Type": "application/wasm" };
  globalThis.fetch = (url) => Promise.resolve(new Response(files[String(url).slice(FOLDER.length)], { headers }));
  const { loadPyodide } = await importScript(files, "pyodide.mjs");
  const runtime = await importScript(files, "pyodide.asm.mjs");
  const pyodide = await loadPyodide({
    indexURL: FOLDER,
    env: { PYTHONHASHSEED: "0" }, // code that iterates a set then runs alike at every visit
    createPyodideModule: runtime.default,
    lockFileContents: decode(files["pyodide-lock.json"]),
  });
  globalThis.fetch = fetch;
  return pyodide;
}

function install(pyodide, files) {
  const { FS, PATH } = pyodide;
  const root = pyodide.runPython("import site; site.getsitepackages()[0]");
  for (const folder of new Set(Object.keys(files).map(PATH.dirname))) FS.mkdirTree(`${root}/${folder}`);
  for (const [name, bytes] of Object.entries(files)) FS.writeFile(`${root}/${name}`, bytes, { canOwn: true });
  pyodide.runPython(`import sys; sys.path_importer_cache.pop("${root}", None)`);
}

async function startEngine() {
  const pyodide = await startPython(await nextBundle());
  install(pyodide, await nextBundle());
  // What the imports create is never garbage, so the collector need not look at it, now or later.
  const gc = pyodide.pyimport("gc");
  gc.disable();
  const { Engine } = pyodide.pyimport("docs.playground.engine");
  gc.freeze();
  gc.set_threshold(ALLOCATIONS_PER_COLLECTION);
  gc.enable();
  install(pyodide, await nextBundle());
  return Engine((text) => postMessage(text));
}

function reportCrash(error) {
  const text = String(error.message ?? error).trim().split("\n").at(-1);
  postMessage(JSON.stringify({ type: "crash", text }));
}

function serve(engine) {
  globalThis.onmessage = ({ data }) => {
    try {
      engine.handle(data);
    } catch (error) {
      reportCrash(error);
    }
  };
  postMessage(JSON.stringify({ type: "ready" }));
}

startEngine().then(serve, reportCrash);
