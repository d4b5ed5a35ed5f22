// The script of sandbox.html: starts the worker, and relays messages between it and the page.

const { addEventListener, origin, parent, Worker } = globalThis;

// Bundles are decompressed here, so that the worker's thread only has to start Python.
async function relay(data, worker) {
  if (typeof data === "string") return worker.postMessage(data);
  const stream = new Response(data).body.pipeThrough(new DecompressionStream("gzip"));
  const bundle = await new Response(stream).arrayBuffer();
  worker.postMessage(bundle, [bundle]);
}

function start({ source, data: { script }, ports: [page] }) {
  if (source !== parent) return;
  const worker = new Worker(`data:text/javascript,${encodeURIComponent(script)}`, { type: "module" });
  worker.onmessage = ({ data }) => typeof data === "string" && page.postMessage(data);
  worker.onerror = ({ message }) => {
    page.postMessage(JSON.stringify({ type: "crash", text: message ?? "the browser refused to start a worker" }));
  };
  let relayed = Promise.resolve();
  page.onmessage = ({ data }) => {
    relayed = relayed.then(() => relay(data, worker)).catch(worker.onerror);
  };
}

// Another site could embed this file without the sandbox attribute, and so run its code in our origin.
if (origin === "null") {
  addEventListener("message", start);
  parent.postMessage("listening", "*");
}
