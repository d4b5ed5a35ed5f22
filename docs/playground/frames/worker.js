// The worker in the sandbox: starts Python from the bytes of its first message, and passes the others to the engine.

const { postMessage } = globalThis;

const FOLDER = "memory:/";

const importBlob = (blob) => import(URL.createObjectURL(blob));

async function startEngine(buffers) {
  const file = (name, type) => new Blob([buffers[name]], { type });
  // Pyodide fetches its interpreter and its standard library, and the sandbox has no network.
  const { fetch } = globalThis;
  globalThis.fetch = (url) => {
    return Promise.resolve(new Response(file(String(url).slice(FOLDER.length), "application/wasm")));
  };
  const { loadPyodide } = await importBlob(file("pyodide.mjs", "text/javascript"));
  const runtime = await importBlob(file("pyodide.asm.mjs", "text/javascript"));
  const pyodide = await loadPyodide({
    indexURL: FOLDER,
    env: { PYTHONHASHSEED: "0" }, // code that iterates a set then runs alike at every visit
    createPyodideModule: runtime.default,
    lockFileContents: await file("pyodide-lock.json").text(),
  });
  globalThis.fetch = fetch;
  const extractDir = pyodide.runPython("import site; site.getsitepackages()[0]");
  pyodide.unpackArchive(buffers["packages.zip"], "zip", { extractDir });
  return pyodide.pyimport("docs.playground.engine").Engine((text) => postMessage(text));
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

globalThis.onmessage = ({ data }) => startEngine(data).then(serve, reportCrash);
